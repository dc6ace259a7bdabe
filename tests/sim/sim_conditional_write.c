/* Simulates conditional writes (engine/conditional/conditional_write.h): batches with conditions, read-modify-write
 * steps, pairs of keys that are written only if they are unchanged since they were read, and transactions that also
 * read a range. They compete for a few keys in bursts, mixed with plain writes.
 *
 * The simulator checks every block: the conditions of a commit must hold for the history before it. It also checks the
 * replies: a reported conflict must be with a committed write, which must then survive like an acknowledged write. */
#include "engine/conditional/conditional_write.h"
#include "tests/sim/sim.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/hash.h"
#include "wal/base/status.h"

#define HOT_KEYS 6u

typedef unsigned long long ull;

enum sim_cond_kind { IF_ABSENT, IF_PRESENT, IF_VALUE, IF_UNCHANGED };
struct sim_cond {
  enum sim_cond_kind kind;
  uint8_t key, to; /* to: not 0: all keys before it, from `key` on */
  uint32_t value;
  dw_point point;
  struct rec *at; /* where it was read */
};

struct sim_exact {
  struct sim_cond cond[2];
  unsigned conds;
  struct rec *from; /* the log's end when it was queued */
  dw_txn *txn;      /* until it is committed */
  uint32_t life;    /* node_life of where it began; 0: it is no transaction */
  /* A step: the first `own` operations it brings itself, the others are decided, upon this value of the first key. */
  bool steps, found;
  unsigned own;
  uint64_t hash;
};

void exactly_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 2054); /* as sim_newer.c's */
  w->plan.exact = rng_percent(&r, 20);
  w->plan.full |= w->plan.exact && rng_percent(&r, 50);
}

/* ---- what is before a commit --------------------------------------------------------------------- */

/* Does this write change the key? */
static bool changes_key(const struct wreq *q, unsigned key, uint32_t *value) {
  for (unsigned i = q->ops; i-- > 0;) {
    const struct sim_op *op = &q->op[i];
    if (key < op->key || key >= (op->to ? op->to : op->key + 1u)) continue;
    if (value) *value = op->value;
    return true;
  }
  return false;
}

/* Does it change anything that was to be unchanged? */
static bool disturbs(const struct wreq *q, const struct sim_cond *c) {
  for (unsigned key = c->key; key < (c->to ? c->to : c->key + 1u); key++)
    if (changes_key(q, key, NULL)) return true;
  return false;
}

static struct wreq *disturber(const struct rec *r, uint32_t commits, const struct sim_cond *c) {
  for (; r && r != c->at; r = r->parent, commits = r ? r->commits : 0)
    for (uint32_t i = commits; i-- > 0;)
      if (disturbs(r->who[i], c)) return r->who[i];
  return NULL;
}

/* The last write to the key among the first `commits` of r and what is before r. */
static struct wreq *last_change(const struct rec *r, uint32_t commits, unsigned key) {
  for (; r; r = r->parent, commits = r ? r->commits : 0)
    for (uint32_t i = commits; i-- > 0;)
      if (changes_key(r->who[i], key, NULL)) return r->who[i];
  return NULL;
}

static uint32_t value_after(const struct rec *r, uint32_t commits, unsigned key) {
  uint32_t value = r->parent ? r->parent->state[key] : 0;
  for (uint32_t i = commits; i-- > 0;)
    if (changes_key(r->who[i], key, &value)) break;
  return value;
}

static uint64_t hash_of(const struct world *w, uint32_t value) {
  const uint32_t n = w->values[value].bytes;
  uint8_t *bytes = malloc(n + 1);
  model_value_bytes(w, value, bytes);
  const uint64_t hash = hash64(bytes, n);
  free(bytes);
  return hash;
}

static bool same(const struct world *w, uint32_t a, uint32_t b) {
  return a == b || (a && b && w->values[a].bytes == w->values[b].bytes && hash_of(w, a) == hash_of(w, b));
}

/* Not of those that ask for changes. */
static bool holds(const struct world *w, const struct sim_cond *c, uint32_t value) {
  return c->kind == IF_ABSENT ? !value : c->kind == IF_PRESENT ? value != 0 : same(w, value, c->value);
}

void exactly_commit(struct world *w, struct sim_node *n, const struct rec *r, uint32_t i) {
  const struct wreq *q = r->who[i];
  const struct sim_exact *x = q->exact;
  const ull lsn = r->first_lsn + i;
  for (unsigned k = 0; x && k < x->conds; k++) {
    const struct sim_cond *c = &x->cond[k];
    if (c->kind != IF_UNCHANGED) {
      if (!holds(w, c, r->state[c->key]))
        world_violation(w, n, "conditions hold", "write %u has LSN %llu, where its condition %u on k%02u is false",
                        q->id, lsn, k, c->key);
      continue;
    }
    const bool foreign = c->at && !model_before(w, c->at, r->parent);
    /* A point is an epoch and an LSN: where a machine's snapshot has begun an epoch again, it names two places. */
    if (foreign && c->point.lsn < lsn && epochs_twice(w, c->point.epoch)) continue;
    if (foreign)
      world_violation(w, n, "conditions hold", "write %u has LSN %llu, k%02u was read at LSN %llu of another history",
                      q->id, lsn, c->key, (ull)c->at->last_lsn);
    const struct wreq *other = disturber(r, i, c);
    if (other)
      world_violation(w, n, "conditions hold",
                      "write %u has LSN %llu, k%02u was read at LSN %llu, write %u came between", q->id, lsn, c->key,
                      c->at ? (ull)c->at->last_lsn : 0ull, other->id);
  }
  if (!x || !x->steps) return;
  const uint32_t before = r->state[q->op[0].key];
  if (x->found != (before != 0) || (before && hash_of(w, before) != x->hash))
    world_violation(w, n, "no lost update",
                    "write %u has LSN %llu and builds on another value of k%02u than it follows", q->id, lsn,
                    q->op[0].key);
  w->st.stepped++;
}

/* ---- answers ------------------------------------------------------------------------------------- */

static void relies_on(struct world *w, struct sim_node *n, struct wreq *q) {
  if (q) epochs_relied(w, n, q);
}

/* Somewhere between the log's end when it was asked for and what is committed the condition has to be false. */
static void check_false(struct world *w, struct sim_node *n, const struct wreq *q, const struct sim_cond *c) {
  struct rec *from = q->exact->from;
  if (model_before(w, n->commit, from)) from = n->commit;
  if (!model_before(w, from, n->commit)) return;
  for (struct rec *r = n->commit; r; r = r == from ? NULL : r->parent)
    for (uint32_t i = r->commits + 1; i-- > 0;)
      if (!holds(w, c, value_after(r, i, c->key))) {
        relies_on(w, n, last_change(r, i, c->key));
        return;
      }
  world_violation(w, n, "conflicts are committed",
                  "write %u is refused for k%02u, its condition holds in all that is committed, up to LSN %llu", q->id,
                  c->key, (ull)n->commit->last_lsn);
}

/* One of these; it may be taken for changed if nobody remembers. */
static void check_changed(struct world *w, struct sim_node *n, const struct wreq *q, const struct sim_cond *c,
                          unsigned conds) {
  struct wreq *other = NULL;
  if (!strstr(dw_last_error(), "the data was modified at LSN")) return;
  for (unsigned i = 0; i < conds && !other; i++) {
    if (c[i].at && !model_before(w, c[i].at, n->commit)) return;
    other = disturber(n->commit, n->commit->commits, &c[i]);
  }
  if (!other)
    world_violation(w, n, "conflicts are committed",
                    "write %u is refused since k%02u has changed, in all that is committed, up to LSN %llu, it has not",
                    q->id, c->key, (ull)n->commit->last_lsn);
  relies_on(w, n, other);
}

void exactly_refused(struct world *w, struct sim_node *n, struct wreq *q, dw_lsn lsn) {
  const struct sim_exact *x = q->exact;
  const uint32_t failed = dw_failed_condition();
  if (lsn || !x || (x->life ? failed != UINT32_MAX : failed >= x->conds))
    world_violation(w, n, "answers", "write %u is answered DW_CONFLICT, with LSN %llu and condition %u", q->id,
                    (ull)lsn, failed);
  w->st.conflicts++;
  if (n->role_ns > q->at_ns || n->role != DW_PRIMARY) return; /* said by the primary that it was */
  char why[400];
  dw_error_copy(why, sizeof why);
  check_node(w, n);
  dw_fail(DW_CONFLICT, "%s", why);
  if (!n->commit || n->replaced_ns > q->at_ns) return;
  if (x->life)
    check_changed(w, n, q, x->cond, x->conds);
  else if (x->cond[failed].kind == IF_UNCHANGED)
    check_changed(w, n, q, &x->cond[failed], 1);
  else
    check_false(w, n, q, &x->cond[failed]);
}

/* ---- what is asked for --------------------------------------------------------------------------- */

static void add_cond(struct world *w, struct wreq *q, unsigned key, bool unchanged) {
  struct rng *r = &w->r_exact;
  struct sim_node *n = &w->node[rng_below(r, w->plan.nodes)];
  struct sim_cond *c = &q->exact->cond[q->exact->conds];
  char name[8];
  dw_value v = {0};
  if (rng_percent(r, 60)) n = &w->node[w->primary];
  if (!node_up(n) || n->freeze_ns > w->now) return;
  *c = (struct sim_cond){.key = (uint8_t)key};
  const int rc = dw_get_at(n->e, NULL, name + 1, model_key(key, name) - 1, &v, &c->point);
  if (rc == DW_OK) dw_value_release(&v);
  if (rc != DW_OK && rc != DW_NOT_FOUND) world_violation(w, n, "reads", "%s: %s", dw_rc_name(rc), dw_last_error());
  c->at = check_applied(w, n);
  c->value = c->at ? c->at->state[key] : 0;
  if (c->point.lsn != (c->at ? c->at->last_lsn : 0) || (c->at && c->point.epoch != c->at->epoch))
    world_violation(w, n, "reads", "what was read at LSN %llu is said to be of LSN %llu, epoch %llu",
                    c->at ? (ull)c->at->last_lsn : 0ull, (ull)c->point.lsn, (ull)c->point.epoch);
  const bool wrong = rng_percent(r, 10);
  if (unchanged)
    c->kind = IF_UNCHANGED;
  else if (!c->value)
    c->kind = wrong ? IF_PRESENT : IF_ABSENT;
  else
    c->kind = wrong ? IF_ABSENT : rng_percent(r, 25) ? IF_PRESENT : IF_VALUE;
  q->exact->conds++;
}

static void add_op(struct world *w, struct wreq *q, unsigned key, bool deletes) {
  struct rng *r = &w->r_exact;
  uint32_t bytes = (uint32_t)rng_between(r, 16, 60);
  if (rng_percent(r, 8))
    bytes = 5000; /* not remembered, engine/conditional/write_tracking.c: who needs it waits for the store */
  if (w->plan.even && w->plan.value_max >= 16) bytes = w->plan.value_max;
  q->op[q->ops++] = (struct sim_op){.key = (uint8_t)key, .value = deletes ? 0 : model_value_new(w, bytes)};
}

static void see_key(struct world *w, struct sim_node *n, dw_txn *t, unsigned key, uint32_t value) {
  char name[8];
  dw_value v = {0};
  const int rc = dw_txn_get(t, name + 1, model_key(key, name) - 1, &v);
  if (rc != (value ? DW_OK : DW_NOT_FOUND) || (value && hash64(v.data, v.size) != hash_of(w, value)))
    world_violation(w, n, "state", "a transaction sees another k%02u than there is: %s", key, dw_rc_name(rc));
  if (value) dw_value_release(&v);
}

static void see_range(struct world *w, struct sim_node *n, dw_txn *t, const struct sim_cond *c) {
  char from[8], to[8];
  const size_t from_len = model_key(c->key, from) - 1, to_len = model_key(c->to, to) - 1;
  const dw_range range = {.from = from + 1, .from_len = from_len, .to = to + 1, .to_len = to_len};
  dw_iter *it;
  unsigned seen = 0, there = 0;
  for (unsigned k = c->key; k < c->to; k++) there += c->at && c->at->state[k] != 0;
  if (dw_txn_iter(t, &range, &it)) world_violation(w, n, "reads", "no iterator: %s", dw_last_error());
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) seen++;
  dw_iter_destroy(it);
  if (seen != there)
    world_violation(w, n, "state", "a transaction sees %u keys from k%02u on, there are %u", seen, c->key, there);
}

/* It reads the key that it writes, and another one or a few in a row. */
static void begin_txn(struct world *w, struct wreq *q, unsigned a, unsigned b) {
  struct rng *r = &w->r_exact;
  struct sim_exact *x = q->exact;
  struct sim_node *n = workload_target(w, r);
  if (!node_up(n) || dw_txn_begin(n->e, NULL, &x->txn)) return;
  struct rec *at = check_applied(w, n);
  x->life = node_life(n);
  x->conds = 2;
  x->cond[0] = (struct sim_cond){.kind = IF_UNCHANGED, .key = (uint8_t)a, .at = at};
  x->cond[1] = (struct sim_cond){.kind = IF_UNCHANGED, .key = (uint8_t)b, .at = at};
  if (rng_percent(r, 50)) x->cond[1].to = (uint8_t)(b + 3);
  see_key(w, n, x->txn, a, at ? at->state[a] : 0);
  if (x->cond[1].to)
    see_range(w, n, x->txn, &x->cond[1]);
  else
    see_key(w, n, x->txn, b, at ? at->state[b] : 0);
  if (workload_add(w, q->op, q->ops, dw_txn_batch(x->txn))) abort();
  see_key(w, n, x->txn, q->op[0].key, q->op[0].value);
}

/* Each has a put whose value nobody else writes, so its commit is known. */
static struct wreq *draw(struct world *w, bool *later) {
  struct rng *r = &w->r_exact;
  struct wreq *q = workload_request(w, r);
  struct sim_exact *x = q->exact = calloc(1, sizeof *x);
  const unsigned a = (unsigned)rng_below(r, HOT_KEYS), b = (a + 1 + (unsigned)rng_below(r, HOT_KEYS - 1)) % HOT_KEYS;
  const unsigned kind = (unsigned)rng_below(r, 10);
  *later = false;
  if (kind < 3) {
    x->steps = true;
    add_op(w, q, a, false);
    if (rng_percent(r, 30)) add_op(w, q, b, rng_percent(r, 50));
    x->own = (unsigned)rng_below(r, q->ops + 1);
  } else if (kind < 6) {
    const bool gives_back = rng_percent(r, 40);
    add_cond(w, q, a, false);
    add_op(w, q, a, gives_back);
    if (gives_back) add_op(w, q, b, false);
  } else if (kind < 8) {
    add_op(w, q, rng_percent(r, 50) ? a : b, false);
    begin_txn(w, q, a, b);
    *later = rng_percent(r, 80);
  } else {
    add_cond(w, q, a, true);
    add_cond(w, q, b, true);
    add_op(w, q, a, rng_percent(r, 20));
    add_op(w, q, b, false);
    *later = rng_percent(r, 60);
  }
  model_request(w, q);
  return q;
}

/* ---- writing ------------------------------------------------------------------------------------- */

static int see(void *arg, const struct value_head *head, const char *val, size_t n) {
  struct sim_exact *x = arg;
  (void)head;
  x->found = true;
  x->hash = hash64(val, n);
  return DW_OK;
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct wreq *q = arg;
  struct sim_exact *x = q->exact, mine = {0};
  char key[8];
  const size_t klen = model_key(q->op[0].key, key) - 1;
  x->found = false;
  int rc = write_view_get(v, NS_USER, key + 1, klen, see, x);
  if (rc != DW_OK && rc != DW_NOT_FOUND) return rc;
  rc = workload_add(q->w, q->op + x->own, q->ops - x->own, out);
  if (rc || x->own) return rc;
  rc = write_view_get(v, NS_USER, key + 1, klen, see, &mine); /* what it has just said itself */
  if (rc == DW_OK && mine.hash != hash_of(q->w, q->op[0].value))
    world_violation(q->w, &q->w->node[q->node], "state", "write %u does not see its own value", q->id);
  return rc;
}

static void add_conditions(const struct world *w, const struct sim_exact *x, dw_batch *b) {
  for (unsigned i = 0; i < x->conds; i++) {
    const struct sim_cond *c = &x->cond[i];
    char key[8];
    const size_t klen = model_key(c->key, key) - 1, n = w->values[c->value].bytes;
    uint8_t *val = malloc(n + 1);
    if (c->kind == IF_VALUE) model_value_bytes(w, c->value, val);
    int rc = c->kind == IF_ABSENT    ? dw_batch_if_absent(b, key + 1, klen)
             : c->kind == IF_PRESENT ? dw_batch_if_present(b, key + 1, klen)
             : c->kind == IF_VALUE   ? dw_batch_if_value(b, key + 1, klen, val, n)
                                     : dw_batch_if_unchanged(b, key + 1, klen, &c->point);
    free(val);
    if (rc) abort();
  }
}

static void send(struct world *w, struct sim_node *none, void *arg) {
  struct wreq *q = arg;
  struct sim_exact *x = q->exact;
  struct sim_node *n = workload_target(w, &w->r_exact);
  (void)none;
  for (unsigned i = 0; x->txn && i < w->plan.nodes; i++)
    if (node_life(&w->node[i]) == x->life) n = &w->node[i]; /* where it began */
  if (w->healing || !node_up(n) || (x->txn && node_life(n) != x->life)) {
    q->state = WRITE_NOT_DONE;
    return;
  }
  x->from = n->tail;
  workload_expect(w, n, q);
  dw_batch *b = x->txn ? NULL : dw_batch_create();
  if (b && workload_add(w, q->op, x->steps ? x->own : q->ops, b)) abort();
  if (b) add_conditions(w, x, b);
  int rc = x->txn     ? dw_txn_commit_async(x->txn, &q->wo, workload_answered, q)
           : x->steps ? conditional_write_async(n->e, &q->wo, x->own ? b : NULL, &(struct conditional_write){decide, q},
                                                false, workload_answered, q)
                      : dw_write_async(n->e, &q->wo, b, workload_answered, q);
  dw_batch_destroy(b);
  dw_txn_destroy(x->txn); /* it may be answered later */
  x->txn = NULL;
  if (rc) workload_refused(w, n, q, rc);
  node_kick(w, n);
}

/* The log refuses some of what comes next, together with what was decided upon it. */
static void refuse_some(struct world *w) {
  struct sim_node *n = &w->node[w->primary];
  if (!node_up(n)) return;
  disk_rates(n->disk)->no_space = 300000;
  faults_disk_ends(w, n);
}

static void exact_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->r_exact;
  (void)none, (void)arg;
  if (w->healing) return;
  if (w->plan.full && rng_percent(r, 5)) refuse_some(w);
  for (uint64_t i = rng_between(r, 1, 4); i; i--) {
    bool later;
    struct wreq *q = draw(w, &later);
    if (later)
      world_at(w, w->now + rng_skewed(r, 1000, 200 * MS), NULL, send, q);
    else
      send(w, NULL, q);
  }
  world_at(w, w->now + rng_skewed(r, 1000, 20 * w->plan.write_gap_ns), NULL, exact_event, NULL);
}

void exactly_free(struct sim_exact *x) {
  if (x) dw_txn_destroy(x->txn);
  free(x);
}

void exactly_start(struct world *w) {
  if (w->plan.exact) world_at(w, w->now + 55 * MS, NULL, exact_event, NULL);
}
