/* The container of diverged.h: its header, reading one, listing the directory. */
#include "engine/role/diverged.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "wal/base/status.h"

#define MAGIC "DWDIVRG\n"
#define PLAIN 1u
#define TAGGED 2u
#define VERSION 3u /* with shared blocks; the newest that is known */
#define TAG_AT 200
#define START_AT 208
#define SUM_AT (DIVERGED_HEADER_BYTES - 8)

typedef unsigned long long ull;

/* ---- header ---------------------------------------------------------------------------------- */

static uint32_t version_of(const struct diverged_header *h) {
  return h->has_shared ? VERSION : h->value_tag ? TAGGED : PLAIN;
}

void diverged_header_encode(const struct diverged_header *h, uint8_t p[DIVERGED_HEADER_BYTES]) {
  memset(p, 0, DIVERGED_HEADER_BYTES);
  memcpy(p, MAGIC, 8);
  put_u32(p + 8, version_of(h));
  put_u32(p + 12, DIVERGED_HEADER_BYTES);
  memcpy(p + 16, h->cluster_id.b, 16);
  memcpy(p + 32, h->incarnation.b, 16);
  put_u64(p + 48, h->node_id);
  put_u64(p + 56, h->peer_id);
  put_u64(p + 64, h->wall_ns);
  wal_pos_put(p + 72, &h->parted);
  wal_pos_put(p + 104, &h->from);
  wal_pos_put(p + 136, &h->end);
  put_u64(p + 168, h->blocks);
  put_u64(p + 176, h->commits);
  put_u64(p + 184, h->bytes);
  p[192] = h->reason;
  p[193] = h->complete;
  memcpy(p + TAG_AT, &h->value_tag, sizeof h->value_tag);
  if (h->has_shared) wal_pos_put(p + START_AT, &h->start);
  put_u64(p + SUM_AT, hash64(p, SUM_AT));
}

static bool all_zero(const uint8_t *p, size_t n) {
  for (size_t i = 0; i < n; i++)
    if (p[i]) return false;
  return true;
}

int diverged_header_decode(const uint8_t *p, size_t n, struct diverged_header *h) {
  if (n < DIVERGED_HEADER_BYTES || memcmp(p, MAGIC, 8) != 0) return dw_fail(DW_CORRUPT, "not a diverged-commits file");
  if (get_u64(p + SUM_AT) != hash64(p, SUM_AT))
    return dw_fail(DW_CORRUPT, "the diverged-commits file has a header checksum mismatch");
  if (get_u32(p + 8) > VERSION)
    return dw_fail(DW_UNSUPPORTED,
                   "the diverged-commits file has format version %u, but this release reads only up to version %u",
                   get_u32(p + 8), VERSION);
  *h = (struct diverged_header){.node_id = get_u64(p + 48),
                                .peer_id = get_u64(p + 56),
                                .wall_ns = get_u64(p + 64),
                                .parted = wal_pos_get(p + 72),
                                .from = wal_pos_get(p + 104),
                                .end = wal_pos_get(p + 136),
                                .blocks = get_u64(p + 168),
                                .commits = get_u64(p + 176),
                                .bytes = get_u64(p + 184),
                                .reason = p[192],
                                .complete = p[193] & 1,
                                .has_shared = get_u32(p + 8) == VERSION,
                                .start = wal_pos_get(p + START_AT)};
  const size_t unused_at = START_AT + (h->has_shared ? 32 : 0);
  memcpy(h->cluster_id.b, p + 16, 16);
  memcpy(h->incarnation.b, p + 32, 16);
  memcpy(&h->value_tag, p + TAG_AT, sizeof h->value_tag);
  if (get_u32(p + 8) != version_of(h) || get_u32(p + 12) != DIVERGED_HEADER_BYTES || p[193] > 1 ||
      !all_zero(p + 194, TAG_AT - 194) || !all_zero(p + unused_at, SUM_AT - unused_at))
    return dw_fail(DW_CORRUPT,
                   "the diverged-commits file has an invalid header: its version, size or reserved bytes are wrong");
  if (h->reason != DIVERGED_CUT && h->reason != DIVERGED_REJOIN)
    return dw_fail(DW_CORRUPT, "the diverged-commits file has an unknown reason code in its header");
  if (h->end.lsn < h->from.lsn || h->from.lsn < h->start.lsn || h->commits != h->end.lsn - h->from.lsn ||
      h->blocks > h->bytes / WAL_BLOCK_HEADER_BYTES)
    return dw_fail(DW_CORRUPT, "the diverged-commits file has inconsistent block and commit counts in its header");
  return DW_OK;
}

/* ---- reading --------------------------------------------------------------------------------- */

struct diverged_file {
  struct env *env;
  struct env_file *file;
  struct diverged_header h;
  struct wal_pos at; /* behind the blocks read so far */
  uint64_t off, end, blocks, commits;
  char path[4096];
};

static int read_header(struct diverged_file *f) {
  uint8_t bytes[DIVERGED_HEADER_BYTES];
  uint64_t size = 0;
  int rc = f->env->ops->open(f->env, f->path, ENV_READ, &f->file);
  if (rc == DW_OK) rc = f->env->ops->size(f->file, &size);
  if (rc) return rc;
  if (size < sizeof bytes) return dw_fail(DW_CORRUPT, "%s: not a diverged-commits file", f->path);
  rc = env_pread_exact(f->env, f->file, f->path, 0, bytes, sizeof bytes);
  if (rc == DW_OK && (rc = diverged_header_decode(bytes, sizeof bytes, &f->h)))
    return dw_fail_prefix(rc, "%s", f->path);
  if (rc == DW_OK && size - sizeof bytes != f->h.bytes)
    rc = dw_fail(DW_CORRUPT, "%s: the file holds %llu bytes of blocks, but its header says %llu", f->path,
                 (ull)(size - sizeof bytes), (ull)f->h.bytes);
  f->off = DIVERGED_HEADER_BYTES;
  f->end = size;
  f->at = *diverged_start(&f->h);
  return rc;
}

int diverged_open(struct env *env, const char *path, struct diverged_header *h, struct diverged_file **out) {
  struct diverged_file *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->env = env;
  int n = snprintf(f->path, sizeof f->path, "%s", path);
  int rc = n > 0 && (size_t)n < sizeof f->path ? read_header(f) : dw_fail(DW_INVALID, "path too long: %s", path);
  if (rc == DW_CORRUPT && f->file) { /* see open_replacement */
    env->ops->close(f->file);
    f->file = NULL;
    rc = read_header(f);
  }
  if (rc) {
    diverged_close(f);
    return rc;
  }
  *h = f->h;
  *out = f;
  return DW_OK;
}

void diverged_close(struct diverged_file *f) {
  if (!f) return;
  if (f->file) f->env->ops->close(f->file);
  free(f);
}

static int check_end(const struct diverged_file *f) {
  const struct wal_pos *end = &f->h.end;
  if (f->blocks == f->h.blocks && f->commits == f->h.commits && f->at.lsn == end->lsn && f->at.epoch == end->epoch &&
      hash128_eq(&f->at.chain, &end->chain))
    return dw_fail(DW_NOT_FOUND, "end of %s: no more diverged commits to read", f->path);
  return dw_fail(DW_CORRUPT, "%s: the blocks in the file do not end at the log position that its header gives",
                 f->path);
}

/* Does b continue what was read? */
static int check_order(const struct diverged_file *f, const struct wal_block *b) {
  if (b->h.first_lsn == f->at.lsn + 1 && b->h.epoch >= f->at.epoch && block_chain_ok(b->bytes, &f->at.chain))
    return DW_OK;
  return dw_fail(DW_CORRUPT, "the diverged-commits file is corrupt: the block of LSN %llu does not follow LSN %llu",
                 (ull)b->h.first_lsn, (ull)f->at.lsn);
}

static int read_block(struct diverged_file *f, struct wal_block **out) {
  uint8_t head[WAL_BLOCK_HEADER_BYTES], *bytes = NULL;
  struct block_header h;
  if (f->end - f->off < sizeof head) return dw_fail(DW_CORRUPT, "the file ends in the middle of a block header");
  int rc = env_pread_exact(f->env, f->file, f->path, f->off, head, sizeof head);
  if (rc == DW_OK) rc = block_header_decode(head, &h);
  if (rc) return rc;
  size_t n = block_total_bytes(&h);
  if (n > f->end - f->off)
    return dw_fail(DW_CORRUPT, "the file ends in the middle of the block of LSN %llu", (ull)h.first_lsn);
  if (!(bytes = malloc(n))) return dw_fail_nomem(n);
  rc = env_pread_exact(f->env, f->file, f->path, f->off, bytes, n);
  if (rc == DW_OK) rc = wal_block_parse(bytes, n, out);
  free(bytes);
  if (rc == DW_OK && (rc = check_order(f, *out))) wal_block_unref(*out);
  if (rc == DW_OK) f->off += n;
  return rc;
}

/* A running node may replace the file and fill the old one with zeros (diverged_rewrite.h). The new file has blocks
 * with the same LSNs, so the reader can use it. Returns false, and keeps the error message, if there is none. */
static bool open_replacement(struct diverged_file *f) {
  const struct dw_message why = dw_error_keep();
  struct diverged_file *now = NULL;
  struct diverged_header h;
  const bool replaced = diverged_open(f->env, f->path, &h, &now) == DW_OK && h.wall_ns == f->h.wall_ns &&
                        h.blocks == f->h.blocks && !hash128_eq(&h.end.chain, &f->h.end.chain);
  if (replaced) {
    struct env_file *old = f->file;
    *f = *now;
    now->file = old;
  }
  diverged_close(now);
  (void)dw_fail_again(DW_CORRUPT, &why);
  return replaced;
}

static int next_block(struct diverged_file *f, struct wal_block **out) {
  struct wal_block *b = NULL;
  if (f->off == f->end) return check_end(f);
  uint64_t off = f->off;
  int rc = read_block(f, &b);
  if (rc) return dw_fail_prefix(rc, "%s, offset %llu", f->path, (ull)off);
  f->at = (struct wal_pos){block_last_lsn(&b->h), b->h.epoch, b->h.chain};
  f->blocks++;
  if (b->h.first_lsn > f->h.from.lsn) f->commits += b->h.commit_count;
  *out = b;
  return DW_OK;
}

int diverged_next(struct diverged_file *f, struct wal_block **out) {
  const uint64_t returned = f->blocks;
  for (;;) {
    struct wal_block *b = NULL;
    const int rc = next_block(f, &b);
    if (rc == DW_CORRUPT && open_replacement(f)) continue;
    if (rc) return rc;
    if (f->blocks > returned) {
      *out = b;
      return DW_OK;
    }
    wal_block_unref(b);
  }
}

/* ---- the directory --------------------------------------------------------------------------- */

struct names {
  char (*name)[DIVERGED_NAME_BYTES];
  size_t n, cap;
  int rc;
};

static int add_name(void *arg, const char *name, bool is_dir) {
  struct names *l = arg;
  size_t n = strlen(name);
  if (is_dir || n < 8 || n >= DIVERGED_NAME_BYTES || strcmp(name + n - 7, ".blocks") != 0) return 0;
  if (l->n == l->cap) {
    size_t cap = l->cap ? 2 * l->cap : 16;
    void *grown = realloc(l->name, cap * sizeof *l->name);
    if (!grown) {
      l->rc = dw_fail_nomem(cap * sizeof *l->name);
      return 1;
    }
    l->name = grown;
    l->cap = cap;
  }
  memcpy(l->name[l->n++], name, n + 1);
  return 0;
}

static int by_name(const void *a, const void *b) {
  return strcmp(a, b);
}

int diverged_list(struct env *env, const char *dir, diverged_fn fn, void *arg) {
  struct names l = {0};
  char *at = path_join(dir, DIVERGED_DIR);
  if (!at) return DW_NO_MEMORY;
  int rc = env->ops->list(env, at, add_name, &l);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  if (rc == DW_OK) rc = l.rc;
  if (rc == DW_OK && l.n) qsort(l.name, l.n, sizeof *l.name, by_name);
  for (size_t i = 0; rc == DW_OK && i < l.n; i++) {
    struct diverged_header h = {0};
    struct diverged_file *f = NULL;
    char *path = path_join(at, l.name[i]);
    int one = path ? diverged_open(env, path, &h, &f) : DW_NO_MEMORY;
    free(path);
    diverged_close(f);
    if (fn(arg, l.name[i], one, &h)) break;
  }
  free(l.name);
  free(at);
  return rc;
}
