/* Simulates hashes, lists and sorted sets, and the cleanup of their orphaned records.
 *
 * Each write puts a unique value, by which the model recognizes its commit, and changes one collection through the
 * engine's own code. The model applies the same change to a plain array in each history. A pop must take the elements
 * that the model takes, and every node must show the model's elements at its applied position. At the end, the stores
 * must hold no record of a deleted collection.
 *
 * In some seeds, half of the changes are long writes. Their workers pause, stage parts and rebuild collections. */
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/collections/list.h"
#include "engine/collections/peek.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/commit/pipeline.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/format_key.h"
#include "engine/conditional/long_write.h"
#include "tests/sim/sim.h"
#include "wal/base/status.h"

#define FIRST_SEED 50000000u
#define FIRST_FEED_SEED 60000000u /* these have a reader of the change feed, and every other one has collections */
#define SEEDS 10000000u
#define MAX_ITEMS 40u
#define MAX_CHANGED 8u
#define MAX_TEXT_BYTES 300u

typedef unsigned long long ull;

/* A hash's field and value, a list's element, or a sorted set's member and score. Values are unique, and never 0. */
struct item {
  uint32_t name, value;
};

/* Never changes once a block refers to it. */
struct sim_items {
  unsigned n;
  struct item item[MAX_ITEMS];
};

enum change_kind { ADD, REPLACE, POP, DELETE, RENAME };

struct sim_change {
  enum change_kind kind;
  unsigned key, n;
  uint32_t text_bytes;
  bool is_long;
  unsigned pauses; /* of its worker, before it saves the collection */
  struct write_stream stream;
  struct item item[MAX_CHANGED]; /* to add; a pop from a hash removes these names */
  uint32_t taken[MAX_CHANGED];   /* the values that the primary has popped */
  struct sim_items after;        /* the collection after the write's commit */
};

void collections_plan(struct world *w) {
  struct sim_plan *p = &w->plan;
  p->feed = w->seed / SEEDS == FIRST_FEED_SEED / SEEDS;
  if (p->feed ? w->seed % 2 : w->seed / SEEDS != FIRST_SEED / SEEDS) return;
  w->r_collections = rng_make(w->seed, 31);
  p->newer = true;
  p->long_writes = w->seed % SEEDS >= SEEDS / 2;
  p->element_bytes = (uint32_t)PICK(&w->r_collections, 8, 100, MAX_TEXT_BYTES);
  p->cleanup_work = (uint32_t)PICK(&w->r_collections, 20, 60, SWEEP_STEP_WORK);
}

/* The keys 0 and 1 are hashes, 2 and 3 are lists, and 4 and 5 are sorted sets. They sort before all other keys, so the
 * range deletes of other workloads do not cover them. */
static struct slice key_of(unsigned key) {
  return (struct slice){(const uint8_t *)"ABCDEF" + key, 1};
}

static uint8_t type_of(unsigned key) {
  return key < 2 ? VALUE_HASH : key < 4 ? VALUE_LIST : VALUE_ZSET;
}

static struct slice text_of(uint32_t number, uint32_t bytes, uint8_t out[MAX_TEXT_BYTES]) {
  memset(out, 'x', bytes);
  put_u32(out, number);
  return (struct slice){out, bytes};
}

static uint32_t number_of(struct slice text) {
  return text.n < 4 ? 0 : get_u32(text.data);
}

/* ---- the engine's side --------------------------------------------------------------------------- */

static int add_element(struct collection *c, const struct sim_change *x, struct item item) {
  uint8_t name_room[MAX_TEXT_BYTES], value_room[MAX_TEXT_BYTES];
  const struct slice name = text_of(item.name, x->text_bytes, name_room);
  const struct slice value = text_of(item.value, x->text_bytes, value_room);
  if (c->type == VALUE_HASH) return map_put(c, name, value, NULL);
  if (c->type == VALUE_ZSET) return zset_put(c, name, item.value);
  return c->count < MAX_ITEMS ? list_push(c, LIST_RIGHT, value) : DW_OK;
}

static int lowest_member(struct collection *c, uint32_t *name) {
  struct tree_cursor cursor = {0};
  struct slice member = {0};
  double score;
  int rc = zset_seek(&cursor, c, 0, (struct slice){0}, false, false);
  if (rc == DW_OK) rc = zset_next(&cursor, &member, &score);
  *name = number_of(member);
  tree_cursor_free(&cursor);
  return rc;
}

static int pop_element(struct collection *c, struct sim_change *x, unsigned i) {
  uint8_t room[MAX_TEXT_BYTES];
  struct slice element = {0};
  struct map_entry entry;
  uint32_t name = x->item[i].name;
  if (!c->count) return DW_OK;
  if (c->type == VALUE_LIST) {
    const int rc = list_pop(c, LIST_LEFT, &element);
    x->taken[i] = number_of(element);
    return rc;
  }
  int rc = c->type == VALUE_ZSET ? lowest_member(c, &name) : DW_OK;
  if (rc == DW_OK) rc = map_find(c, text_of(name, x->text_bytes, room), &entry);
  if (rc || !entry.found) return rc;
  x->taken[i] = c->type == VALUE_ZSET ? (uint32_t)zset_score_of(entry.value) : number_of(entry.value);
  return c->type == VALUE_ZSET ? zset_erase(c, &entry) : map_erase(c, &entry);
}

/* These collections are too small for the engine to do this by itself. */
static int take_long(struct collection *c, const struct sim_change *x) {
  dw_engine *e = write_view_engine(c->keyspace.log);
  int rc = DW_OK;
  if (x->kind == REPLACE && c->large) rc = collection_stage(c);
  if (x->kind == POP && c->id_n && collection_may_rebuild(c, 0)) rc = collection_rebuild(c);
  for (unsigned i = 0; rc == DW_OK && i < x->pauses && (rc = write_view_step(c->keyspace.log)) == DW_OK; i++) {
    engine_lock(e);
    pipeline_wait_moved(e, 0);
    engine_unlock(e);
  }
  return rc;
}

static int change(struct collection *c, struct sim_change *x) {
  int rc = DW_OK;
  if (x->kind == RENAME) return c->exists ? collection_rename(c, NS_USER, key_of(x->key ^ 1), DID_RENAME) : DW_OK;
  if (x->kind == REPLACE) collection_clear(c);
  for (unsigned i = 0; rc == DW_OK && i < x->n; i++)
    rc = x->kind == POP ? pop_element(c, x, i) : add_element(c, x, x->item[i]);
  if (rc == DW_OK && x->is_long) rc = take_long(c, x);
  return rc ? rc : collection_save(c, c->is_copy ? DID_LPOP : DID_RESTORE);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct sim_change *x = arg;
  struct collection c;
  memset(x->taken, 0, sizeof x->taken);
  if (x->kind == DELETE) return batch_delete_in(out, NS_USER, key_of(x->key).data, 1);
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, key_of(x->key), type_of(x->key));
  if (rc == DW_OK) rc = change(&c, x);
  collection_close(&c);
  return rc;
}

static int decide_on_worker(void *arg, struct write_view *v, dw_batch *out) {
  return write_view_run_long(v, out, decide, arg);
}

/* ---- the model's side ---------------------------------------------------------------------------- */

static unsigned index_of(const struct sim_items *s, uint32_t name) {
  unsigned i = 0;
  while (i < s->n && s->item[i].name != name) i++;
  return i;
}

static void model_add(struct sim_items *s, uint8_t type, struct item item) {
  const unsigned at = type == VALUE_LIST ? s->n : index_of(s, item.name);
  if (at == MAX_ITEMS) return;
  s->item[at] = item;
  s->n += at == s->n;
}

static uint32_t model_pop(struct sim_items *s, uint8_t type, uint32_t name) {
  unsigned at = type == VALUE_HASH ? index_of(s, name) : 0;
  for (unsigned i = 1; type == VALUE_ZSET && i < s->n; i++)
    if (s->item[i].value < s->item[at].value) at = i;
  if (at == s->n) return 0;
  const uint32_t value = s->item[at].value;
  memmove(s->item + at, s->item + at + 1, (--s->n - at) * sizeof *s->item);
  return value;
}

static bool is_internal(const struct wal_op *op) {
  return op->key[0] == NS_ELEMENTS || op->key[0] == NS_OWNERS;
}

bool collections_is(const struct wal_op *op) {
  if (op->key[0] == NS_CLUSTER)
    return format_key_is(op) || format_key_feature(op) & (BLOCK_FEATURE_COLLECTIONS | BLOCK_FEATURE_STAGED_RESULTS |
                                                          BLOCK_FEATURE_REBUILT_COLLECTIONS);
  return is_internal(op) || (op->key[0] == NS_USER && op->klen == 2 && op->key[1] - (unsigned)'A' < SIM_COLLECTIONS);
}

struct wreq *collections_cleaned(struct world *w, const struct wal_commit *c) {
  struct wal_op op;
  for (size_t off = 0; body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;)
    if (w->plan.long_writes ? op.key[0] == NS_USER || !collections_is(&op) : op.type != OP_DELETE || !is_internal(&op))
      return NULL;
  struct wreq *q = calloc(1, sizeof *q);
  *q = (struct wreq){.w = w, .id = ++w->next_req, .node = -1, .newer = true, .state = WRITE_DOUBT, .next = w->reqs};
  w->st.cleaned += c->op_count;
  return w->reqs = q;
}

void collections_commit(struct world *w, struct sim_node *n, struct rec *r, uint32_t i, const struct wal_commit *c) {
  struct wreq *q = r->who[i];
  struct sim_change *x = q->change;
  struct wal_op op;
  if (!x) return;
  for (size_t off = 0; body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;) q->newer |= op.key[0] != NS_USER;
  const struct sim_items *before = r->items[x->key];
  x->after = before && x->kind != REPLACE && x->kind != DELETE ? *before : (struct sim_items){0};
  for (unsigned k = 0; k < x->n; k++) {
    if (x->kind != POP) model_add(&x->after, type_of(x->key), x->item[k]);
    const uint32_t value = x->kind == POP ? model_pop(&x->after, type_of(x->key), x->item[k].name) : 0;
    if (value != x->taken[k])
      world_violation(w, n, "popped once", "write %u at LSN %llu pops %u from collection %u, but the model pops %u",
                      q->id, (ull)r->first_lsn + i, x->taken[k], x->key, value);
  }
  r->items[x->key] = x->kind == RENAME ? NULL : &x->after;
  if (x->kind == RENAME && x->after.n) r->items[x->key ^ 1] = &x->after;
  w->st.collection_writes++;
}

/* ---- reads --------------------------------------------------------------------------------------- */

/* Reads the element at an index, or in a slot. */
static int read_item(struct collection *c, unsigned i, struct item *out) {
  struct slice element = {0};
  struct map_entry entry = {0};
  const int rc = c->type == VALUE_LIST ? list_get(c, i, &element) : map_at(c, i, &entry);
  if (rc) return rc;
  out->name = number_of(entry.field);
  out->value = c->type == VALUE_ZSET ? (uint32_t)zset_score_of(entry.value)
                                     : number_of(c->type == VALUE_LIST ? element : entry.value);
  return DW_OK;
}

static void check_elements(struct world *w, struct sim_node *n, struct collection *c, struct sim_items want) {
  if (c->count != want.n)
    world_violation(w, n, "elements", "collection %c has %llu elements, but the model has %u", *c->key.data,
                    (ull)c->count, want.n);
  for (unsigned i = 0; i < c->count; i++) {
    struct item got = {0};
    if (read_item(c, i, &got))
      world_violation(w, n, "elements", "element %u of collection %c is lost: %s", i, *c->key.data, dw_last_error());
    if (got.value != model_pop(&want, c->type == VALUE_LIST ? VALUE_LIST : VALUE_HASH, got.name))
      world_violation(w, n, "elements", "element %u of collection %c differs from the model", i, *c->key.data);
  }
}

/* Returns the number of large collections. */
static unsigned check_all(struct world *w, struct sim_node *n) {
  const struct rec *at = check_applied(w, n);
  struct keyspace keyspace = {0};
  unsigned large = 0;
  if (dw_snapshot_create(n->e, NULL, &keyspace.snapshot))
    world_violation(w, n, "reads", "no snapshot: %s", dw_last_error());
  for (unsigned key = 0; key < SIM_COLLECTIONS; key++) {
    struct collection c;
    if (collection_open(&c, &keyspace, NS_USER, key_of(key), type_of(key)))
      world_violation(w, n, "elements", "collection %u does not open: %s", key, dw_last_error());
    check_elements(w, n, &c, at && at->items[key] ? *at->items[key] : (struct sim_items){0});
    large += c.large;
    collection_close(&c);
  }
  dw_snapshot_destroy(keyspace.snapshot);
  return large;
}

static unsigned count_records(struct sim_node *n, uint8_t ns, const dw_range *range) {
  dw_iter *it;
  unsigned count = 0;
  if (engine_iter(n->e, NULL, ns, range, true, &it)) world_violation(n->w, n, "reads", "%s", dw_last_error());
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) count++;
  dw_iter_destroy(it);
  return count;
}

/* Returns the number of owner records. The cleanup could never find an element that has none. */
static unsigned check_owners(struct world *w, struct sim_node *n) {
  unsigned owners = 0, owned = 0;
  dw_iter *it;
  if (engine_iter(n->e, NULL, NS_OWNERS, NULL, true, &it)) world_violation(w, n, "reads", "%s", dw_last_error());
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it), owners++) {
    uint8_t end[COLLECTION_ID_BYTES];
    struct slice id;
    id.data = (const uint8_t *)dw_iter_key(it, &id.n);
    const dw_range range = collection_record_range(id, end);
    owned += count_records(n, NS_ELEMENTS, &range);
  }
  dw_iter_destroy(it);
  const unsigned all = count_records(n, NS_ELEMENTS, NULL);
  if (all != owned) world_violation(w, n, "no orphan remains", "%u records have no owner record", all - owned);
  return owners;
}

bool collections_converged(struct world *w) {
  const struct sim_node *p = &w->node[w->primary];
  if (!w->plan.element_bytes) return true;
  const bool writable = w->plan.opt.mode != DW_SYNC || p->e->gate.marks.connected >= plan_acks(w, p->idx);
  bool clean = true;
  for (unsigned i = 0; i < w->plan.nodes; i++) clean &= check_all(w, &w->node[i]) == check_owners(w, &w->node[i]);
  return clean || !writable;
}

/* ---- clients ------------------------------------------------------------------------------------- */

/* Small steps make faults hit the cleanup in the middle of a collection. */
void collections_look(struct world *w, struct sim_node *n) {
  if (w->plan.element_bytes) n->e->sweep->orphans.plan.min_work = w->healing ? SWEEP_STEP_WORK : w->plan.cleanup_work;
}

static void write_one(struct world *w, struct sim_node *n) {
  struct rng *r = &w->r_collections;
  struct wreq *q = workload_request(w, r);
  struct sim_change *x = q->change = calloc(1, sizeof *x);
  x->kind = (enum change_kind)PICK(r, ADD, ADD, ADD, ADD, ADD, POP, POP, POP, REPLACE, DELETE, RENAME);
  x->key = (unsigned)rng_below(r, SIM_COLLECTIONS);
  x->n = x->kind == DELETE || x->kind == RENAME ? 0 : (unsigned)rng_between(r, 1, MAX_CHANGED);
  x->text_bytes = w->plan.element_bytes;
  for (unsigned i = 0; i < x->n; i++) /* the high byte shuffles the scores */
    x->item[i] =
        (struct item){(uint32_t)rng_below(r, MAX_ITEMS), (uint32_t)rng_below(r, 256) << 24 | (q->id * MAX_CHANGED + i)};
  q->op[q->ops++] = (struct sim_op){.key = (uint8_t)rng_below(r, SIM_KEYS), .value = model_value_new(w, 24)};
  x->is_long = w->plan.long_writes && rng_percent(r, 50);
  if (x->is_long) x->pauses = (unsigned)PICK(r, 0, 1, 3, 100);
  model_request(w, q);
  dw_batch *b = dw_batch_create();
  int rc = workload_add(w, q->op, q->ops, b);
  workload_expect(w, n, q);
  if (w->plan.long_writes) write_source_of_thread.stream = &x->stream;
  if (rc == DW_OK)
    rc =
        conditional_write_async(n->e, &q->wo, b, &(struct conditional_write){x->is_long ? decide_on_worker : decide, x},
                                false, workload_answered, q);
  write_source_of_thread.stream = NULL;
  dw_batch_destroy(b);
  if (rc) workload_refused(w, n, q, rc);
  node_kick(w, n);
}

static bool serves(const struct world *w, const struct sim_node *n) {
  return node_up(n) && n->freeze_ns <= w->now && engine_format(n->e) >= BATCH_NEWER_BLOCK;
}

static void collections_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->r_collections;
  struct sim_node *writes = workload_target(w, r), *reads = &w->node[rng_below(r, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  for (uint64_t i = rng_between(r, 1, 4); i && serves(w, writes); i--) write_one(w, writes);
  if (rng_percent(r, 20) && serves(w, reads) && !lag_inside_block(reads)) {
    (void)check_all(w, reads);
    (void)check_owners(w, reads);
  }
  world_at(w, w->now + rng_skewed(r, MS, 400 * MS), NULL, collections_event, NULL);
}

void collections_start(struct world *w) {
  workers_start(w->plan.long_writes ? w : NULL);
  if (w->plan.element_bytes) world_at(w, w->now + 75 * MS, NULL, collections_event, NULL);
}
