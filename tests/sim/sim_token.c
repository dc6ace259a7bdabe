/* Simulates writes with idempotency tokens (engine/txn/token_internal.h). Clients send the same payments repeatedly to
 * the current primary, with a different value in each attempt. No history may contain two commits with the same token.
 * An OK reply must give the LSN of a committed write with that token, which must then survive like an acknowledged
 * write. Other clients query the outcome: a reply that the payment never happened must give the LSN that revoked the
 * token, and no payment may have that token. */
#include "engine/core/internal.h"
#include "tests/sim/sim.h"

#include <string.h>

#include "wal/base/status.h"

typedef unsigned long long ull;

void token_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1920); /* as sim_newer.c's */
  w->plan.tokens = w->plan.newer && rng_percent(&r, 60);
}

void token_opened(struct sim_node *n) {
  n->e->tuned.token_ms = 1ull << 50; /* clocks jump by years here, and what is taken off nobody has asked for */
}

bool token_is(const struct wal_op *op) {
  return op->type == OP_PUT && op->key[0] == NS_TOKENS && op->klen == 1 + sizeof(dw_token);
}

static bool same(const struct wreq *a, const struct wreq *b) {
  return a->named && b->named && memcmp(a->token.bytes, b->token.bytes, sizeof(dw_token)) == 0;
}

void token_commit(struct world *w, struct sim_node *n, const struct rec *r, uint32_t i) {
  const struct wreq *q = r->who[i];
  if (!q->named) return;
  for (const struct rec *at = r; at; at = at->parent, i = at ? at->commits : 0)
    for (uint32_t k = i; k-- > 0;)
      if (same(at->who[k], q))
        world_violation(w, n, "once", "write %u has the name of write %u, which has LSN %llu before it", q->id,
                        at->who[k]->id, (ull)at->first_lsn + k);
  w->st.named += !q->asks;
}

static void relies_on(struct world *w, struct sim_node *n, struct wreq *first, const struct rec *r) {
  if (first->rec == r) epochs_relied(w, n, first); /* questions look all the same */
}

/* What stands under this LSN has the same name, and is what became of it. */
static void check_first(struct world *w, struct sim_node *n, struct wreq *q, dw_lsn lsn, bool never) {
  struct engine_positions p;
  struct rec *r = n->tail;
  if (n->role_ns > q->at_ns || n->replaced_ns > q->at_ns) return; /* another log is there by now */
  while (r && (!r->commits || lsn < r->first_lsn)) r = r->parent;
  struct wreq *first = r && lsn <= r->last_lsn ? r->who[lsn - r->first_lsn] : NULL;
  if (!first || !same(first, q) || first->asks != never)
    world_violation(w, n, "once", "write %u is answered LSN %llu, where %s", q->id, (ull)lsn,
                    first && same(first, q) ? "the name has another fate" : "another name stands");
  engine_positions(n->e, &p);
  check_node(w, n);
  if (!r->committed || p.applied.lsn < lsn)
    world_violation(w, n, "once", "write %u is answered LSN %llu, which is not %s", q->id, (ull)lsn,
                    r->committed ? "applied" : "committed");
  relies_on(w, n, first, r);
}

bool token_repeats(struct world *w, struct sim_node *n, struct wreq *q, dw_lsn lsn) {
  if (!q->named || (q->rec && !q->asks)) return false;
  w->st.repeats++;
  check_first(w, n, q, lsn, false);
  return true;
}

void token_never(struct world *w, struct sim_node *n, struct wreq *q, dw_lsn lsn) {
  if (!q->asks) world_violation(w, n, "answers", "write %u is answered DW_NOT_FOUND", q->id);
  w->st.never++;
  check_first(w, n, q, lsn, true);
}

/* The name was given up. */
bool token_refused(struct world *w, struct sim_node *n, struct wreq *q) {
  if (!q->named) return false;
  if (n->role_ns > q->at_ns || n->replaced_ns > q->at_ns || n->role != DW_PRIMARY) return true;
  check_node(w, n);
  for (struct rec *r = n->commit; r; r = r->parent)
    for (uint32_t i = r->commits; i--;)
      if (r->who[i]->asks && same(r->who[i], q)) {
        relies_on(w, n, r->who[i], r);
        return true;
      }
  world_violation(w, n, "once", "write %u is refused, and nothing that is committed gives its name up", q->id);
}

static void new_name(struct world *w, const struct sim_node *n, dw_token *t) {
  const uint64_t ms = n->tail->wall_ns / MS, a = rng_next(&w->r_token), b = rng_next(&w->r_token);
  for (int i = 0; i < 6; i++) t->bytes[i] = (uint8_t)(ms >> (40 - 8 * i));
  memcpy(t->bytes + 6, &a, 2);
  memcpy(t->bytes + 8, &b, 8);
  t->bytes[6] = (uint8_t)(0x70 | (t->bytes[6] & 0x0f));
  t->bytes[8] = (uint8_t)(0x80 | (t->bytes[8] & 0x3f));
}

static void ask(struct world *w, struct sim_node *n, const dw_token *t) {
  struct wreq *q = workload_request(w, &w->r_token);
  q->tag = atomic_load(&n->e->value_tag);
  q->newer = q->named = q->asks = true;
  q->token = *t;
  model_request(w, q);
  workload_expect(w, n, q);
  int rc = engine_outcome_async(n->e, &q->wo, &q->token, workload_answered, q);
  if (rc) workload_refused(w, n, q, rc);
}

static void pay(struct world *w, struct sim_node *n) {
  struct rng *r = &w->r_token;
  dw_token *t = &w->name[rng_below(r, SIM_NAMES)];
  if (!t->bytes[6] || rng_percent(r, 25)) new_name(w, n, t);
  if (rng_percent(r, 15)) {
    ask(w, n, t);
    return;
  }
  struct wreq *q = workload_request(w, r);
  q->tag = atomic_load(&n->e->value_tag);
  q->newer = q->named = true;
  q->token = *t;
  q->op[q->ops++] = (struct sim_op){.key = (uint8_t)rng_below(r, SIM_KEYS), .value = model_value_new(w, 24)};
  model_request(w, q);
  workload_expect(w, n, q);
  dw_batch *b = dw_batch_create();
  int rc = workload_add(w, q->op, q->ops, b);
  if (rc == DW_OK) rc = dw_batch_token(b, &q->token);
  if (rc == DW_OK) rc = dw_write_async(n->e, &q->wo, b, workload_answered, q);
  dw_batch_destroy(b);
  if (rc) workload_refused(w, n, q, rc);
}

static void token_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = workload_target(w, &w->r_token);
  (void)none, (void)arg;
  if (w->healing) return;
  if (node_up(n) && n->role == DW_PRIMARY && n->tail && atomic_load(&n->e->value_tag)) {
    for (uint64_t i = rng_between(&w->r_token, 1, 4); i; i--) pay(w, n);
    node_kick(w, n);
  }
  world_at(w, w->now + rng_skewed(&w->r_token, 1000, 20 * w->plan.write_gap_ns), NULL, token_event, NULL);
}

void token_start(struct world *w) {
  if (w->plan.tokens) world_at(w, w->now + 60 * MS, NULL, token_event, NULL);
}
