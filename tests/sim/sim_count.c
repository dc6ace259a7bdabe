/* Simulates bounded counters (dw_batch_add). Each batch writes a value and then adds to two counters. In every block,
 * each sum must equal the previous value plus the increment and lie within the bounds. A successful writer must receive
 * the values of its own commit, and a refused writer must receive a committed value. */
#include "tests/sim/sim.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

#define ADDS 3u
#define MOST 20

typedef unsigned long long ull;

struct sim_adds {
  unsigned n;
  struct {
    unsigned counter;
    int64_t delta, sum; /* sum: in the block that has it */
  } add[ADDS];
  int64_t stands[SIM_COUNTERS]; /* likewise, behind all of them */
  struct rec *from;             /* the log's end when it was queued */
};

void count_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1914); /* as sim_newer.c's */
  w->plan.counters = rng_percent(&r, 12);
}

static int number_of(const uint8_t *key, size_t n) { /* -1: no counter */
  return n == 2 && key[0] == 'c' ? key[1] - '0' : -1;
}

bool count_is(const struct wal_op *op) {
  return op->type == OP_PUT && op->key[0] == NS_USER && number_of(op->key + 1, op->klen - 1) >= 0;
}

static bool is_number(const void *val, size_t n, int64_t want) {
  char text[24];
  return (size_t)snprintf(text, sizeof text, "%lld", (long long)want) == n && memcmp(text, val, n) == 0;
}

void count_commit(struct world *w, struct sim_node *n, struct rec *r, uint32_t i, const struct wal_commit *c) {
  struct wreq *q = r->who[i];
  struct sim_adds *a = q->adds;
  const ull lsn = r->first_lsn + i;
  struct wal_op op;
  size_t off = 0;
  unsigned k = 0;
  if (!a) return;
  q->newer = c->ext_bytes != 0; /* what was added is noted where the log can say it */
  while (body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK) {
    if (!count_is(&op)) continue;
    if (k == a->n) world_violation(w, n, "sums", "write %u has LSN %llu and adds too often", q->id, lsn);
    const unsigned at = a->add[k].counter;
    const int64_t sum = r->count[at] + a->add[k].delta;
    if (!is_number(op.val, op.vlen, sum) || sum < 0 || sum > MOST)
      world_violation(w, n, "sums", "write %u has LSN %llu: counter %u stands at %lld, with %lld it becomes %.*s",
                      q->id, lsn, at, (long long)r->count[at], (long long)a->add[k].delta, (int)op.vlen,
                      (const char *)op.val);
    r->count[at] = a->add[k++].sum = sum;
    r->counted |= (uint8_t)(1u << at);
  }
  if (k != a->n) world_violation(w, n, "sums", "write %u has LSN %llu and adds %u times", q->id, lsn, k);
  memcpy(a->stands, r->count, sizeof a->stands);
  w->st.added += a->n;
}

/* What an iterator shows beside the other keys. */
bool count_shown(struct world *w, struct sim_node *n, const struct rec *at, const char *key, size_t klen,
                 const char *val, size_t vlen) {
  const int k = number_of((const uint8_t *)key, klen);
  if (k < 0) return false;
  if (!at || !(at->counted & (1u << k)) || !is_number(val, vlen, at->count[k]))
    world_violation(w, n, "state", "an iterator shows counter %d at %.*s, it stands at %lld at LSN %llu", k, (int)vlen,
                    val, at ? (long long)at->count[k] : 0ll, at ? (ull)at->last_lsn : 0ull);
  return true;
}

/* ---- answers ------------------------------------------------------------------------------------- */

void count_acked(struct world *w, struct sim_node *n, const struct wreq *q) {
  const struct sim_adds *a = q->adds;
  int64_t heard[ADDS] = {0};
  if (!a) return;
  bool right = dw_added(heard, ADDS) == a->n;
  for (unsigned i = 0; i < a->n; i++) right &= heard[i] == a->add[i].sum;
  if (!right) world_violation(w, n, "sums", "write %u hears other numbers than it has in the log", q->id);
}

/* Did the counter stand there somewhere between the log's end when it was asked for and what is committed? */
static bool stood(const struct world *w, const struct sim_node *n, const struct rec *from, unsigned k, int64_t value) {
  if (model_before(w, n->commit, from)) from = n->commit;
  if (!model_before(w, from, n->commit)) return true;
  for (const struct rec *r = n->commit; r; r = r == from ? NULL : r->parent) {
    if (r->count[k] == value || (r->parent && r->parent->count[k] == value)) return true;
    for (uint32_t i = 0; i < r->commits; i++)
      if (r->who[i]->adds && r->who[i]->adds->stands[k] == value) return true;
  }
  return false;
}

bool count_refused(struct world *w, struct sim_node *n, const struct wreq *q) {
  const struct sim_adds *a = q->adds;
  int64_t heard[ADDS] = {0};
  if (!a) return false;
  const unsigned k = dw_added(heard, ADDS) - 1;
  w->st.conflicts++;
  if (k >= a->n) world_violation(w, n, "sums", "write %u is refused, and hears of %u numbers", q->id, k + 1);
  if (n->role_ns > q->at_ns || n->role != DW_PRIMARY) return true;
  check_node(w, n);
  if (!n->commit || n->replaced_ns > q->at_ns) return true;
  const int64_t beyond = heard[k] + a->add[k].delta;
  int64_t before = heard[k];
  for (unsigned i = 0; i < k; i++) before -= a->add[i].counter == a->add[k].counter ? a->add[i].delta : 0;
  if ((beyond >= 0 && beyond <= MOST) || !stood(w, n, a->from, a->add[k].counter, before))
    world_violation(w, n, "conflicts are committed",
                    "write %u is refused %lld more of counter %u, which is said to stand at %lld", q->id,
                    (long long)a->add[k].delta, a->add[k].counter, (long long)heard[k]);
  return true;
}

/* ---- writing ------------------------------------------------------------------------------------- */

static void add_some(struct world *w, struct sim_node *n) {
  struct rng *r = &w->r_count;
  struct wreq *q = workload_request(w, r);
  struct sim_adds *a = q->adds = calloc(1, sizeof *a);
  const dw_bounds bounds = {0, MOST};
  q->op[q->ops++] = (struct sim_op){.key = (uint8_t)rng_below(r, SIM_KEYS), .value = model_value_new(w, 24)};
  model_request(w, q);
  a->from = n->tail;
  dw_batch *b = dw_batch_create();
  int rc = workload_add(w, q->op, q->ops, b);
  for (a->n = 0; rc == DW_OK && a->n < 1 + rng_below(r, ADDS); a->n++) {
    char key[2] = "c";
    const unsigned at = a->add[a->n].counter = (unsigned)rng_below(r, SIM_COUNTERS);
    const int64_t delta = a->add[a->n].delta = (int64_t)rng_between(r, 0, 17) - 8;
    key[1] = (char)('0' + at);
    rc = dw_batch_add(b, key, sizeof key, delta, &bounds);
  }
  workload_expect(w, n, q);
  if (rc == DW_OK) rc = dw_write_async(n->e, &q->wo, b, workload_answered, q);
  dw_batch_destroy(b);
  if (rc) workload_refused(w, n, q, rc);
}

static void count_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = workload_target(w, &w->r_count);
  (void)none, (void)arg;
  if (w->healing) return;
  for (uint64_t i = rng_between(&w->r_count, 1, 4); node_up(n) && i; i--) add_some(w, n);
  if (node_up(n)) node_kick(w, n);
  world_at(w, w->now + rng_skewed(&w->r_count, 1000, 20 * w->plan.write_gap_ns), NULL, count_event, NULL);
}

void count_start(struct world *w) {
  if (w->plan.counters) world_at(w, w->now + 65 * MS, NULL, count_event, NULL);
}
