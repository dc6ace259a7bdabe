/* Simulates a reader that rebuilds database 0 from the change feed.
 *
 * The reader moves from node to node, and sometimes applies commits a second time. It undoes the commits that it is
 * told were dropped, and takes a new snapshot only if the feed leaves it no choice. Whenever it has caught up with a
 * node, its copy must equal that node's store. */
#include <stdlib.h>

#include "dabbawal_feed.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "engine/core/internal.h"
#include "tests/sim/sim.h"

#define KEY_BYTES 32u
#define MAX_ROWS 512u

typedef unsigned long long ull;

/* A string, a collection's key, or one element. */
struct row {
  uint8_t key[KEY_BYTES];
  size_t klen;
  uint64_t name, value; /* hashes; `name` is 0 unless it is an element */
  dw_lsn added, removed;
};

struct sim_feed {
  struct rng r;
  dw_feed *feed;
  struct sim_node *node; /* of the feed */
  uint32_t life;
  bool has_position;
  dw_position position, earlier;
  dw_lsn newest;    /* the highest LSN applied; commits that are applied again count as part of it */
  dw_lsn permanent; /* commits up to this LSN cannot be undone */
  struct row rows[MAX_ROWS];
  size_t count;
  struct buf removed; /* struct row, oldest first */
};

/* ---- the copy ------------------------------------------------------------------------------------ */

static uint64_t name_of(const void *field, size_t n, int64_t list_position) {
  return hash64(field, n) + (uint64_t)list_position;
}

static uint64_t hash_of(const struct row *r) {
  const uint64_t parts[] = {hash64(r->key, r->klen), r->name, r->value};
  return hash64(parts, sizeof parts);
}

static bool is_replaced(const struct row *r, const dw_change *c, uint64_t name) {
  const int order = key_cmp(r->key, r->klen, c->key.data, c->key.size);
  if (c->kind == DW_CHANGE_DELETE_RANGE)
    return order >= 0 && (!c->value.size || key_cmp(r->key, r->klen, c->value.data, c->value.size) < 0);
  const bool one_row =
      c->kind == DW_CHANGE_ELEMENT || (c->kind == DW_CHANGE_COLLECTION && !(c->flags & DW_CHANGE_RESET));
  return order == 0 && (!one_row || r->name == name);
}

static void apply(struct world *w, struct sim_feed *f, const dw_change *c) {
  struct row row = {.klen = c->key.size, .added = f->newest};
  if (c->kind == DW_CHANGE_ELEMENT) row.name = name_of(c->field.data, c->field.size, c->list_position);
  row.value = hash64(c->value.data, c->value.size) + (uint64_t)c->score + (row.name ? 0 : c->deadline_ms + c->count);
  for (size_t i = f->count; i-- > 0;) {
    if (!is_replaced(&f->rows[i], c, row.name)) continue;
    f->rows[i].removed = f->newest;
    (void)buf_append(&f->removed, &f->rows[i], sizeof row);
    f->rows[i] = f->rows[--f->count];
  }
  if (c->kind == DW_CHANGE_DELETE || c->kind == DW_CHANGE_DELETE_RANGE || c->flags & DW_CHANGE_REMOVED) return;
  if (f->count == MAX_ROWS || row.klen > KEY_BYTES)
    world_violation(w, f->node, "feed", "it delivers more keys, or a longer one, than the clients write");
  memcpy(row.key, c->key.data, row.klen);
  f->rows[f->count++] = row;
}

static void undo(struct sim_feed *f, const dw_dropped *d) {
  for (size_t i = f->count; i-- > 0;)
    if (f->rows[i].added >= d->first) f->rows[i] = f->rows[--f->count];
  for (; f->removed.len; f->removed.len -= sizeof(struct row)) {
    const struct row *r = (const struct row *)(f->removed.data + f->removed.len) - 1;
    if (r->removed < d->first) break;
    if (r->added < d->first) f->rows[f->count++] = *r;
  }
  f->position = f->earlier = d->resume;
  f->newest = d->resume.lsn;
}

/* ---- the store ----------------------------------------------------------------------------------- */

static uint64_t sum_elements(struct world *w, struct sim_node *n, struct collection *c, struct row row) {
  uint64_t sum = 0;
  for (uint64_t i = 0; i < c->count; i++) {
    struct map_entry e = {0};
    if (c->type == VALUE_LIST ? list_get(c, i, &e.value) : map_at(c, i, &e))
      world_violation(w, n, "reads", "%s", dw_last_error());
    row.name = name_of(e.field.data, e.field.n, c->type == VALUE_LIST ? list_first_position(c) + (int64_t)i : 0);
    row.value =
        c->type == VALUE_ZSET ? hash64("", 0) + (uint64_t)zset_score_of(e.value) : hash64(e.value.data, e.value.n);
    sum += hash_of(&row);
  }
  return sum;
}

static uint64_t sum_store(struct world *w, struct sim_node *n) {
  struct keyspace keyspace = {0};
  uint64_t sum = 0;
  dw_iter *it;
  if (dw_snapshot_create(n->e, NULL, &keyspace.snapshot) ||
      engine_snapshot_iter(keyspace.snapshot, NS_USER, NULL, true, &it))
    world_violation(w, n, "reads", "%s", dw_last_error());
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    struct collection c = {0};
    struct row row = {0};
    size_t vlen;
    const char *key = dw_iter_key(it, &row.klen), *value = dw_iter_value(it, &vlen);
    memcpy(row.key, key, row.klen);
    if (engine_iter_type(it) && collection_open(&c, &keyspace, NS_USER, (struct slice){row.key, row.klen}, VALUE_BYTES))
      world_violation(w, n, "reads", "%s", dw_last_error());
    row.value = hash64(value, c.exists ? 0 : vlen) + dw_iter_deadline(it) + c.count;
    sum += hash_of(&row) + sum_elements(w, n, &c, row);
    collection_close(&c);
  }
  dw_iter_destroy(it);
  dw_snapshot_destroy(keyspace.snapshot);
  return sum;
}

/* Returns false if the reader is not at the node's applied position. */
static bool compare(struct world *w, struct sim_feed *f) {
  struct sim_node *n = f->node;
  uint64_t sum = 0;
  if (f->position.lsn != atomic_load(&n->e->applied_lsn) || f->position.lsn < f->permanent ||
      (f->position.epoch && !engine_epoch_hash(n->e, f->position.epoch)))
    return false;
  for (size_t i = 0; i < f->count; i++) sum += hash_of(&f->rows[i]);
  if (sum != sum_store(w, n))
    world_violation(w, n, "feed", "the reader's copy differs from the store at LSN %llu", (ull)f->position.lsn);
  w->st.feed_comparisons++;
  return true;
}

/* ---- reading ------------------------------------------------------------------------------------- */

static void close_feed(struct sim_feed *f) {
  dw_feed_close(f->feed);
  f->feed = NULL;
}

static void take(struct world *w, struct sim_feed *f, const dw_change *c) {
  if (c->lsn > atomic_load(&f->node->e->applied_lsn))
    world_violation(w, f->node, "feed", "it delivers LSN %llu, which the node has not applied", (ull)c->lsn);
  if (c->kind == DW_CHANGE_SNAPSHOT_BEGIN) {
    f->count = f->removed.len = 0;
    f->newest = f->permanent = c->lsn;
    w->st.feed_snapshots++;
  }
  if (c->lsn > f->newest) f->newest = c->lsn;
  if (c->exact_at > f->permanent) f->permanent = c->exact_at;
  if (c->kind <= DW_CHANGE_ELEMENT) apply(w, f, c);
  if (c->kind == DW_CHANGE_SNAPSHOT_END) f->earlier = *c->position;
  f->has_position = c->position != NULL; /* a commit or a snapshot that ends in an error spoils the copy */
  if (c->position) f->position = *c->position;
}

static void handle_error(struct world *w, struct sim_feed *f, int rc) {
  dw_dropped dropped;
  world_trace(w, f->node, "its feed ends: %s", dw_rc_name(rc));
  if (rc == DW_INVALID) world_violation(w, f->node, "feed", "a position is refused: %s", dw_last_error());
  if (dw_feed_dropped(f->feed, &dropped) == DW_OK) {
    f->has_position &= dropped.exact && dropped.first > f->permanent;
    if (f->has_position) undo(f, &dropped);
    w->st.feed_undos += f->has_position;
  }
  if (rc == DW_STALE) f->has_position = false;
  close_feed(f);
}

/* Reads until the node has nothing more or, unless `all` is set, until some commit ends. Returns DW_OK in that case. */
static int read_changes(struct world *w, struct sim_feed *f, bool all) {
  const dw_change *c;
  int rc;
  while ((rc = dw_feed_next(f->feed, 0, &c)) == DW_OK) {
    take(w, f, c);
    if (c->position && !all && rng_percent(&f->r, 5)) return DW_OK;
  }
  if (rc == DW_TIMEOUT) (void)dw_feed_position(f->feed, &f->position);
  return rc;
}

static int open_feed(struct sim_feed *f, struct sim_node *n, const dw_position *from) {
  close_feed(f);
  f->node = n;
  f->life = n->life;
  return dw_feed_open(n->e, &(dw_feed_options){.from = from, .flags = from ? 0 : DW_FEED_SNAPSHOT, .databases = 1},
                      &f->feed);
}

/* Returns true if the copy was compared with the node's store. */
static bool read_from(struct world *w, struct sim_feed *f, struct sim_node *n) {
  int rc = DW_OK;
  if (!f->feed || f->node != n || f->life != n->life) rc = open_feed(f, n, f->has_position ? &f->position : NULL);
  if (rc == DW_INVALID) world_violation(w, n, "feed", "a position is refused: %s", dw_last_error());
  if (rc) return false;
  rc = read_changes(w, f, w->healing);
  bool compared = rc == DW_TIMEOUT && compare(w, f);
  if (compared && rng_percent(&f->r, 20)) {
    const dw_position reached = f->position;
    if (open_feed(f, n, &f->earlier)) return true;
    rc = read_changes(w, f, true);
    if (rc != DW_TIMEOUT || !compare(w, f)) f->has_position = false;
    if (!f->has_position && rc == DW_TIMEOUT) close_feed(f);
    f->earlier = reached;
  }
  if (rc && rc != DW_TIMEOUT) handle_error(w, f, rc);
  return compared;
}

/* A fault may kill the node during the call. */
static bool visit(struct world *w, struct sim_node *n) {
  if (!node_up(n) || n->on_stack || n->freeze_ns > w->now) return false;
  n->on_stack++;
  const bool compared = read_from(w, w->feed, n);
  n->on_stack--;
  return compared;
}

static void feed_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_feed *f = w->feed;
  (void)none, (void)arg;
  if (w->healing) return;
  const bool stays = f->node && node_up(f->node) && rng_percent(&f->r, 85);
  (void)visit(w, stays ? f->node
                       : &w->node[rng_percent(&f->r, 50) ? (uint64_t)w->primary : rng_below(&f->r, w->plan.nodes)]);
  world_at(w, w->now + rng_skewed(&f->r, MS, 300 * MS), NULL, feed_event, NULL);
}

void feed_start(struct world *w) {
  if (!w->plan.feed) return;
  w->feed = calloc(1, sizeof *w->feed);
  w->feed->r = rng_make(w->seed, 32);
  world_at(w, w->now + 50 * MS, NULL, feed_event, NULL);
}

bool feed_converged(struct world *w) {
  return !w->feed || visit(w, &w->node[w->primary]);
}

void feed_free(struct world *w) {
  if (!w->feed) return;
  close_feed(w->feed);
  buf_free(&w->feed->removed);
  free(w->feed);
}
