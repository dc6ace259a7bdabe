/* Searches every file of a simulated disk for erased values, both as processes see it and as a power cut would leave
 * it. Each value has its id and ERASURE_MARKER in its bytes, so this needs no knowledge of the files' formats. */
#include <stdio.h>
#include <string.h>

#include "engine/role/diverged.h"
#include "tests/sim/erasure/sim_erasure.h"
#include "wal/base/bytes.h"

#define DIVERGED_PATH SIM_DIR "/" DIVERGED_DIR

typedef unsigned long long ull;
typedef void value_fn(void *arg, uint32_t value);

static void each_value(const struct world *w, const uint8_t *bytes, uint64_t size, value_fn *visit, void *arg) {
  uint8_t marker[4];
  put_u32(marker, ERASURE_MARKER);
  for (uint64_t at = 4; at < size; at += 4) {
    const uint8_t *found = memmem(bytes + at, size - at, marker, sizeof marker);
    if (!found) return;
    at = (uint64_t)(found - bytes);
    const uint32_t value = get_u32(found - 4);
    if (value && value < w->values_n) visit(arg, value);
  }
}

/* A rewritten file has compressed blocks. */
static void each_diverged_value(const struct world *w, const uint8_t *bytes, uint64_t size, value_fn *visit,
                                void *arg) {
  struct buf scratch = {0};
  struct block_header h;
  for (uint64_t at = DIVERGED_HEADER_BYTES; at + WAL_BLOCK_HEADER_BYTES <= size; at += block_total_bytes(&h)) {
    struct wal_block *block;
    const uint8_t *raw;
    size_t n;
    if (block_header_decode(bytes + at, &h) || block_total_bytes(&h) > size - at ||
        wal_block_parse(bytes + at, block_total_bytes(&h), &block))
      break;
    if (h.kind == BLOCK_COMMITS && wal_block_raw(block, &scratch, &raw, &n) == DW_OK) each_value(w, raw, n, visit, arg);
    wal_block_unref(block);
  }
  buf_free(&scratch);
}

static const struct wreq *writer_of(const struct world *w, uint32_t value, unsigned *key) {
  for (const struct wreq *q = w->reqs; q; q = q->next)
    for (unsigned i = 0; i < q->ops; i++)
      if (q->op[i].value == value) return *key = q->op[i].key, q;
  return NULL;
}

/* ---- erased values ---------------------------------------------------------------------------- */

struct search {
  struct sim_node *n;
  const struct sim_erasure *erasure;
  const char *dir, *name;
  uint32_t last_value; /* a long value has its id many times */
};

/* In the erasure's own history, the order of the log decides. In another one, a value that was sent while the call ran
 * may count as either earlier or later. */
static bool is_earlier(const struct world *w, const struct sim_erasure *x, const struct wreq *q, uint32_t value) {
  if (!q->rec || !model_before(w, q->rec, x->rec))
    return q->rec && !model_before(w, x->rec, q->rec) && value < x->later_value;
  for (dw_lsn lsn = x->lsn; q->rec == x->rec && lsn <= x->rec->last_lsn; lsn++)
    if (x->rec->who[lsn - x->rec->first_lsn] == q) return false;
  return true;
}

static void check_value(void *arg, uint32_t value) {
  struct search *s = arg;
  struct world *w = s->n->w;
  unsigned key;
  if (value == s->last_value) return;
  s->last_value = value;
  const struct wreq *q = writer_of(w, value, &key);
  if (q && erasure_covers(s->erasure, key) && is_earlier(w, s->erasure, q, value))
    world_violation(w, s->n, "complete means erased",
                    "%s/%s has the value of k%02u from write %u (LSN %llu, epoch %llu), which the erasure at LSN %llu "
                    "of epoch %llu covers",
                    s->dir, s->name, key, q->id, (ull)q->rec->first_lsn, (ull)q->rec->epoch, (ull)s->erasure->lsn,
                    (ull)s->erasure->rec->epoch);
}

static void search_file(void *arg, const char *name, struct inode *inode, const uint8_t *bytes, uint64_t size) {
  struct search *s = arg;
  (void)inode;
  s->name = name;
  each_value(s->n->w, bytes, size, check_value, s);
  if (strcmp(s->dir, DIVERGED_PATH) == 0) each_diverged_value(s->n->w, bytes, size, check_value, s);
}

static void search_dir(void *arg, const char *name) {
  struct search s = *(const struct search *)arg;
  char path[256];
  snprintf(path, sizeof path, "%s/%s", s.dir, name);
  s.dir = path;
  disk_each(s.n->disk, path, false, search_file, &s);
  disk_each(s.n->disk, path, true, search_file, &s);
  disk_each_dir(s.n->disk, path, search_dir, &s);
}

void erasure_check_disk(struct sim_node *n, const struct sim_erasure *x) {
  search_dir(&(struct search){.n = n, .erasure = x, .dir = ""}, &SIM_DIR[1]);
}

/* ---- what a rewrite of diverged writes must keep ------------------------------------------------ */

struct rewrite {
  struct sim_node *n;
  const char *name;
  value_fn *visit;
  struct buf kept; /* a flag for each value */
};

static void note_kept(void *arg, uint32_t value) {
  ((struct rewrite *)arg)->kept.data[value] = true;
}

static bool may_be_erased(const struct world *w, const struct wreq *q, unsigned key) {
  for (const struct sim_erasure *x = w->erasures->all; x; x = x->next)
    if (x->rec && erasure_covers(x, key) &&
        !(model_before(w, x->rec, q->rec) && q->rec->wall_ns > x->rec->wall_ns + MS))
      return true;
  return false;
}

static void check_kept(void *arg, uint32_t value) {
  struct rewrite *r = arg;
  unsigned key;
  const struct wreq *q = r->kept.data[value] ? NULL : writer_of(r->n->w, value, &key);
  if (q && !may_be_erased(r->n->w, q, key))
    world_violation(r->n->w, r->n, "an erasure spares other data", "write %u is removed from %s", q->id, r->name);
}

static void read_file(void *arg, const char *name, struct inode *inode, const uint8_t *bytes, uint64_t size) {
  struct rewrite *r = arg;
  (void)inode;
  if (strcmp(name, r->name) == 0) each_diverged_value(r->n->w, bytes, size, r->visit, r);
}

bool erasure_rewrites(struct sim_node *n, enum disk_step step, const char *name) {
  struct world *w = n->w;
  if (!w->erasures || !n->in_engine) return false;
  if (step != DISK_REPLACES) return true;
  struct rewrite r = {.n = n, .name = "erasure.tmp", .visit = note_kept};
  if (buf_reserve(&r.kept, w->values_n)) world_violation(w, n, "simulator", "out of memory");
  memset(r.kept.data, 0, w->values_n);
  disk_each(n->disk, DIVERGED_PATH, false, read_file, &r);
  r.name = name;
  r.visit = check_kept;
  disk_each(n->disk, DIVERGED_PATH, false, read_file, &r);
  buf_free(&r.kept);
  n->rewritten = true;
  w->st.erasure_rewrites++;
  return true;
}
