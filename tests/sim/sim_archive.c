/* Simulates archiving. Every node archives and merges in an object store that fails, becomes unavailable, and executes
 * calls late or twice. Other nodes archive and merge in the middle of a call or a listing. The simulator checks every
 * object that arrives, and checks at the end that all commits are archived. */
#include "tests/sim/sim_archive.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/bucket/bucket_internal.h"
#include "replication/archive/log/day_index.h"
#include "replication/archive/log/merging/merge.h"

typedef unsigned long long ull;

struct sim_late {
  struct sim_late *next;
  struct archive_name name;
  struct buf bytes;
  bool deletes;
};

static struct sim_archive *the_archive; /* of the world that runs */

void archive_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 2331); /* one that draws no seed of another part's mutants */
  /* Two histories under one epoch are refused, not archived. */
  w->plan.archive = rng_percent(&r, 12) && !(w->plan.restores && w->plan.same_luck);
  if (!w->plan.archive) return;
  w->plan.opt.archive = "s3://sim";
  w->plan.opt.archive_ms = PICK(&r, 40, 100, 300);
}

/* ---- what arrives ---------------------------------------------------------------------------- */

/* The first object whose name is not before this one. */
static size_t place_of(const struct sim_archive *a, const char *name) {
  size_t low = 0, high = a->object_count;
  while (low < high) {
    const size_t middle = (low + high) / 2;
    if (strcmp(a->objects[middle]->name.text, name) < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

static struct sim_object *ever_put(const struct sim_archive *a, const char *name) {
  const size_t at = place_of(a, name);
  return at < a->object_count && strcmp(a->objects[at]->name.text, name) == 0 ? a->objects[at] : NULL;
}

static void judge_object(struct sim_archive *a, const char *name, const struct buf *bytes) {
  struct world *w = a->w;
  struct object_header h;
  struct block_header b;
  const struct sim_object *old = ever_put(a, name);
  if (object_check(bytes->data, bytes->len, &h) || strcmp(object_name(&h).text, name) != 0)
    world_violation(w, NULL, "archive", "%s is not valid: %s", name, dw_last_error());
  if (old && (old->bytes.len != bytes->len || memcmp(old->bytes.data, bytes->data, bytes->len) != 0))
    world_violation(w, NULL, "equal names, equal bytes", "%s is written again, differently", name);
  a->cluster = h.cluster;
  for (size_t at = OBJECT_HEADER_BYTES; at < bytes->len; at += block_total_bytes(&b)) {
    (void)block_header_decode(bytes->data + at, &b);
    struct rec *r = model_find(w, &b.chain);
    if (!r || !r->committed)
      world_violation(w, NULL, "archived is committed", "LSN %llu of epoch %llu is not", (ull)b.first_lsn,
                      (ull)b.epoch);
    if (r->archived || !r->commits) continue;
    r->archived = true;
    a->recs = realloc(a->recs, (a->rec_count + 1) * sizeof(struct rec *));
    a->recs[a->rec_count++] = r;
  }
}

static void judge_index(const struct sim_archive *a, const char *name, uint32_t day, const struct buf *bytes) {
  size_t entries;
  if (day_index_check(bytes->data, bytes->len, &a->cluster, day, &entries))
    world_violation(a->w, NULL, "archive", "%s is not valid: %s", name, dw_last_error());
  for (size_t i = 0; i < entries; i++) {
    const struct object_header h = day_index_entry(bytes->data, i);
    if (!ever_put(a, object_name(&h).text))
      world_violation(a->w, NULL, "object before index", "%s is named, and was never there", object_name(&h).text);
  }
}

static void put_arrives(struct sim_archive *a, const char *name, const struct buf *bytes) {
  uint32_t day;
  if (day_index_name_parse(name, &day))
    judge_index(a, name, day, bytes);
  else
    judge_object(a, name, bytes);
  struct sim_object *o = ever_put(a, name);
  if (!o) {
    const size_t at = place_of(a, name);
    a->objects = realloc(a->objects, (a->object_count + 1) * sizeof(struct sim_object *));
    memmove(a->objects + at + 1, a->objects + at, (a->object_count++ - at) * sizeof(struct sim_object *));
    o = a->objects[at] = calloc(1, sizeof *o);
    snprintf(o->name.text, sizeof o->name.text, "%s", name);
  }
  o->bytes.len = 0;
  (void)buf_append(&o->bytes, bytes->data, bytes->len);
  o->there = true;
  a->w->st.archived++;
  world_trace(a->w, NULL, "archive: put %.70s", name + 33);
}

static void delete_arrives(struct sim_archive *a, const char *name) {
  struct sim_object *o = ever_put(a, name);
  struct object_header h, other;
  if (!o || !o->there || !object_name_parse(name, &h)) return;
  o->there = false;
  a->w->st.merged++;
  world_trace(a->w, NULL, "archive: delete %.70s", name + 33);
  for (size_t i = 0; i < a->object_count; i++)
    if (a->objects[i]->there && object_name_parse(a->objects[i]->name.text, &other) && other.to.epoch == h.to.epoch &&
        other.from.lsn <= h.from.lsn && other.to.lsn >= h.to.lsn)
      return;
  world_violation(a->w, NULL, "archived stays", "%s is deleted, and no other object has its commits", name);
}

static void late_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_late *late = arg;
  (void)none;
  if (late->deletes)
    delete_arrives(w->archive, late->name.text);
  else
    put_arrives(w->archive, late->name.text, &late->bytes);
}

/* ---- the store ------------------------------------------------------------------------------- */

static void act(struct sim_archive *a, struct sim_node *n, bool merges);

/* Others go on while a call is under way. */
static void meanwhile(struct sim_archive *a) {
  if (a->depth > 0 || !rng_percent(&a->r, a->meddle_pct)) return;
  a->depth++;
  act(a, &a->w->node[rng_below(&a->r, a->w->plan.nodes)], rng_percent(&a->r, 60));
  a->depth--;
}

static bool fails(struct sim_archive *a) {
  meanwhile(a);
  if (a->w->healing || a->reliable) return false;
  return a->w->now < a->away_until_ns || rng_percent(&a->r, a->fail_pct);
}

static int refuse(const char *name) {
  return dw_fail(DW_IO, "%s: the archive does not answer", name);
}

/* bytes NULL: a delete. */
static int change(struct sim_archive *a, const char *name, const struct buf *bytes) {
  const bool failed = fails(a), now = !failed || rng_percent(&a->r, 25);
  if (now && bytes) put_arrives(a, name, bytes);
  if (now && !bytes) delete_arrives(a, name);
  if (!a->w->healing && rng_percent(&a->r, failed ? 30 : a->fail_pct)) {
    struct sim_late *late = calloc(1, sizeof *late);
    *late = (struct sim_late){.next = a->late, .deletes = !bytes};
    snprintf(late->name.text, sizeof late->name.text, "%s", name);
    if (bytes) (void)buf_append(&late->bytes, bytes->data, bytes->len);
    a->late = late;
    world_at(a->w, a->w->now + rng_skewed(&a->r, MS, 5 * SEC), NULL, late_event, late);
  }
  return failed ? refuse(name) : DW_OK;
}

static int store_put(struct bucket *b, const char *name, const void *data, size_t n) {
  (void)b;
  if (strcmp(name, BUCKET_MARK) == 0) return DW_OK; /* the probe for write-once buckets; this bucket is not one */
  return change(the_archive, name, &(struct buf){(uint8_t *)data, n, n});
}

static int store_remove(struct bucket *b, const char *name) {
  (void)b;
  return change(the_archive, name, NULL);
}

static int store_get(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  struct sim_archive *a = the_archive;
  (void)b;
  if (fails(a)) return refuse(name);
  const struct sim_object *o = ever_put(a, name);
  if (!o || !o->there) return dw_fail(DW_NOT_FOUND, "%s is not there", name);
  const size_t left = offset < o->bytes.len ? o->bytes.len - offset : 0;
  return left ? buf_append(out, o->bytes.data + offset, n < left ? n : left) : DW_OK;
}

/* In pages of one object. */
static int store_list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *visit,
                      void *arg) {
  struct sim_archive *a = the_archive;
  (void)b, (void)folders;
  if (fails(a)) return refuse(prefix);
  for (const char *last = strcmp(after, prefix) > 0 ? after : prefix;; meanwhile(a)) {
    size_t at = place_of(a, last);
    while (at < a->object_count && (!a->objects[at]->there || strcmp(a->objects[at]->name.text, last) == 0)) at++;
    if (at == a->object_count || strncmp(a->objects[at]->name.text, prefix, strlen(prefix)) != 0) return DW_OK;
    last = a->objects[at]->name.text;
    int rc = visit(arg, &(struct bucket_entry){.name = last, .bytes = a->objects[at]->bytes.len});
    if (rc) return rc;
  }
}

static void store_close(struct bucket *b) {
  free(b);
}

static const struct bucket_ops store_ops = {
    .close = store_close, .put = store_put, .get = store_get, .list = store_list, .remove = store_remove};

/* These two stand in the place of bucket_s3.c. */
int bucket_s3_check(const char *place) {
  (void)place;
  return DW_OK;
}

int bucket_s3_open(struct env *env, const char *url, struct bucket **out) {
  (void)env, (void)url;
  *out = calloc(1, sizeof **out);
  (*out)->ops = &store_ops;
  return DW_OK;
}

/* ---- the nodes ------------------------------------------------------------------------------- */

static void end_archiver(struct sim_archiver *of) {
  archiver_runner_free(&of->drive);
  catalog_free(&of->recent);
  of->begun = false;
}

static void merge_now(struct sim_archive *a, struct sim_archiver *of) {
  const uint32_t today = (uint32_t)(node_wall(&a->w->node[0]) / ARCHIVE_DAY_NS) + rng_percent(&a->r, 30);
  const struct merge_limits limits = {a->config.object_bytes, 3, today};
  if (of->drive.machine.archived.known &&
      catalog_load(&of->recent, &a->bucket, &of->drive.log.cluster, CATALOG_RECENT) == DW_OK)
    (void)merge_round(&of->recent, &limits);
}

static void act(struct sim_archive *a, struct sim_node *n, bool merges) {
  struct world *w = a->w;
  struct sim_archiver *of = &a->node[n->idx];
  if (!node_up(n) || n->on_stack || of->busy || n->freeze_ns > w->now || n->stall_ns > w->now) return;
  if (of->begun && of->life != n->life) end_archiver(of);
  if (!of->begun) {
    a->config.draw = (uint32_t)rng_next(&a->r);
    archiver_runner_init(&of->drive, n->e, &a->bucket, &a->config);
    of->begun = true;
    of->life = n->life;
  }
  of->busy = true;
  n->on_stack++;
  if (merges) merge_now(a, of);
  for (int steps = 0; !merges && steps < 8 && node_up(n) && archiver_runner_step(&of->drive) == 0;) steps++;
  n->on_stack--;
  of->busy = false;
}

static void tick_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_archive *a = w->archive;
  const uint64_t interval = a->config.interval_ns;
  (void)none, (void)arg;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[i];
    const struct archiver_runner *d = &a->node[i].drive;
    act(a, n, false);
    if (node_up(n) && rng_percent(&a->r, 3) && archiver_should_maintain(&d->machine, &d->log, node_mono(n)))
      act(a, n, true);
  }
  if (a->fail_pct && rng_ppm(&a->r, 4000)) a->away_until_ns = w->now + rng_skewed(&a->r, interval, 30 * interval);
  if (!w->healing && rng_percent(&a->r, 2)) archive_read_points(a, 1);
  world_at(w, w->now + rng_between(&a->r, interval / 25, interval / 5), NULL, tick_event, NULL);
}

void archive_start(struct world *w) {
  if (!w->plan.archive) return;
  struct sim_archive *a = the_archive = w->archive = calloc(1, sizeof *a);
  a->bucket.ops = &store_ops;
  snprintf(a->bucket.url, sizeof a->bucket.url, "%s", w->plan.opt.archive);
  a->w = w;
  a->r = rng_make(w->seed, 1960);
  a->config.interval_ns = w->plan.opt.archive_ms * MS;
  a->config.object_bytes = PICK(&a->r, 4096, 32768, 1 << 20);
  a->fail_pct = (uint32_t)PICK(&a->r, 0, 3, 20);
  a->meddle_pct = (uint32_t)PICK(&a->r, 0, 1, 5);
  world_at(w, w->now + MS, NULL, tick_event, NULL);
}

/* The last commit is archived, unless no log has it any more as one that an object could begin with. */
bool archive_converged(struct world *w) {
  bool can = false;
  const struct rec *last = w->archive ? w->node[w->primary].commit : NULL;
  while (last && !last->commits) last = last->parent;
  if (!last || last->archived) return true;
  for (size_t i = 0; i < w->archive->rec_count; i++) /* it lies in a gap, and gaps are not filled */
    if (model_before(w, last, w->archive->recs[i])) return true;
  const struct rec *before = last->parent;
  while (before->parent && !before->commits) before = before->parent;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct engine_positions p;
    if (!node_up(&w->node[i])) continue;
    engine_positions(w->node[i].e, &p);
    const struct rec *oldest = model_find(w, &p.oldest.chain);
    can |= oldest && model_before(w, oldest, before) && p.commit_lsn >= last->last_lsn;
  }
  return !can;
}

void archive_end(struct world *w) {
  struct sim_archive *a = w->archive;
  if (!a) return;
  archive_read_points(a, 20);
  for (unsigned i = 0; i < w->plan.nodes; i++) end_archiver(&a->node[i]);
  for (struct sim_late *late; (late = a->late); free(late)) {
    a->late = late->next;
    buf_free(&late->bytes);
  }
  for (size_t i = 0; i < a->object_count; free(a->objects[i++])) buf_free(&a->objects[i]->bytes);
  free(a->objects);
  free(a->recs);
  free(a);
  w->archive = NULL;
}
