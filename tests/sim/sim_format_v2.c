/* Simulates the upgrade to data format 2 and the writes that depend on it: extensions, a second namespace, range
 * deletes, values with a header, and user values that look as if they had a header.
 *
 * Writers request the upgrade when they need a new feature, and are told which node blocks it. In half of these worlds
 * an operator forces the upgrade with "finish" at a random time. The operator upgrades old nodes one by one under load.
 * At the end all nodes support format 2, so the upgrade must be complete or possible without the operator. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/format/format_upgrade_policy.h"
#include "tests/sim/sim.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

void newer_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1922); /* leaves the rare finds of mutants/seeds.txt as they are */
  w->plan.newer = rng_percent(&r, w->plan.older ? 50 : 12);
}

static uint64_t tag_of(const struct sim_node *n) {
  return atomic_load(&n->e->value_tag);
}

/* ---- the step ---------------------------------------------------------------------------------- */

static struct wreq *step_request(struct world *w, const struct sim_node *n, bool finish) {
  struct wreq *q = calloc(1, sizeof *q);
  *q = (struct wreq){.w = w, .id = ++w->next_req, .node = n->idx, .life = n->life, .at_ns = w->now};
  q->at_mono = node_mono((void *)(uintptr_t)n);
  q->step = q->has_put = true;
  q->finish = finish;
  q->next = w->reqs;
  q->next_pending = w->pending;
  w->reqs = w->pending = q;
  return q;
}

static int ask_step(struct world *w, struct sim_node *n, bool finish) {
  struct wreq *q = step_request(w, n, finish);
  int rc = engine_upgrade_async(n->e, finish, workload_answered, q);
  if (rc) {
    w->reqs = q->next;
    w->pending = q->next_pending;
    free(q);
    w->st.held_up += rc == DW_UNSUPPORTED;
    if (rc == DW_UNSUPPORTED) world_trace(w, n, "no step to format 2: %s", dw_last_error());
    return rc;
  }
  world_trace(w, n, "write %u: the step to format 2%s", q->id, finish ? ", asking nobody" : "");
  w->st.writes++;
  w->st.steps++;
  w->st.finished += finish;
  if (!finish) releases_may_step(w, n);
  return DW_OK;
}

struct wreq *newer_step_of(struct world *w, const struct sim_node *n) {
  for (struct wreq *q = w->reqs; q; q = q->next)
    if (q->step && q->node == n->idx && q->life == n->life) return q;
  return NULL;
}

/* ---- writes ------------------------------------------------------------------------------------ */

static void draw_range(struct rng *r, struct sim_op *op) {
  const unsigned from = op->key < SIM_KEYS ? 0 : SIM_KEYS, end = op->key < SIM_KEYS ? SIM_KEYS : SIM_ALL_KEYS;
  const bool all = rng_percent(r, 10), long_one = rng_percent(r, 20);
  if (all) op->key = (uint8_t)from;
  op->to = (uint8_t)(all ? end : rng_between(r, op->key + 1u, long_one || op->key + 6u > end ? end : op->key + 6u));
  op->value = 0;
}

static void draw_op(struct world *w, struct wreq *q, struct sim_op *op) {
  struct rng *r = &w->r_newer;
  const unsigned what = (unsigned)rng_below(r, 12);
  if (what < 3) op->key = (uint8_t)rng_between(r, SIM_KEYS, SIM_ALL_KEYS - 1);
  if (what == 2 || what == 3) draw_range(r, op);
  q->newer |= what < 4;
  if (!op->value || !q->tag) return;
  op->headed = what > 8 || what == 0;
  if (what > 6 && what < 11 && w->values[op->value].bytes >= 24) w->values[op->value].tag = q->tag;
}

void newer_draw(struct world *w, struct sim_node *n, struct wreq *q) {
  struct rng *r = &w->r_newer;
  q->tag = tag_of(n);
  if (!q->tag && rng_percent(r, 20)) (void)ask_step(w, n, false);
  if (!rng_percent(r, q->tag ? 60 : 4)) return; /* without the step they are refused */
  for (unsigned i = 0; i < q->ops; i++) draw_op(w, q, &q->op[i]);
  if (rng_percent(r, 20)) q->ext_bytes = (uint32_t)rng_skewed(r, 4, WAL_MAX_EXTENSION_BYTES - 3);
  q->newer |= q->ext_bytes != 0;
  w->st.newer += q->newer;
}

static int add_op(const struct world *w, const struct wreq *q, const struct sim_op *op, dw_batch *b) {
  char key[8], to[8];
  const size_t klen = model_key(op->key, key) - 1, to_len = model_key(op->to, to) - 1;
  const uint8_t ns = (uint8_t)key[0];
  if (op->to) {
    const bool open = op->to == SIM_KEYS || op->to == SIM_ALL_KEYS;
    const dw_range range = {.from = key + 1, .from_len = klen, .to = open ? NULL : to + 1, .to_len = open ? 0 : to_len};
    return batch_delete_range(b, ns, &range);
  }
  if (!op->value) return batch_delete_in(b, ns, key + 1, klen);
  const struct sim_value *v = &w->values[op->value];
  const struct value_head head = {.deadline_ms = SIM_NEVER_MS + v->salt};
  uint8_t *val = malloc(v->bytes + 1);
  model_value_bytes(w, op->value, val);
  int rc = op->headed      ? batch_put_head(b, q->tag, ns, key + 1, klen, &head, val, v->bytes)
           : ns == NS_USER ? dw_batch_put(b, key + 1, klen, val, v->bytes)
                           : batch_put_in(b, ns, key + 1, klen, val, v->bytes);
  free(val);
  return rc;
}

dw_batch *newer_batch(const struct world *w, const struct wreq *q) {
  uint8_t ext[WAL_MAX_EXTENSION_BYTES];
  dw_batch *b = dw_batch_create();
  int rc = DW_OK;
  for (unsigned i = 0; rc == DW_OK && i < q->ops; i++) rc = add_op(w, q, &q->op[i], b);
  if (q->ext_bytes) model_ext(q, ext);
  if (rc == DW_OK && q->ext_bytes) rc = batch_extend(b, EXT_TOKEN | EXT_MUST, ext, q->ext_bytes);
  if (rc) world_violation(q->w, &w->node[q->node], "answers", "a batch can't be made: %s", dw_last_error());
  return b;
}

/* ---- the operator ------------------------------------------------------------------------------ */

static void finish_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = &w->node[w->primary];
  (void)none, (void)arg;
  if (w->healing) return;
  if (node_up(n) && n->role == DW_PRIMARY && !tag_of(n) && ask_step(w, n, true) == DW_OK) node_kick(w, n);
  world_at(w, w->now + rng_skewed(&w->r_newer, 10 * MS, 4 * SEC), NULL, finish_event, NULL);
}

static void upgrade_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = &w->node[rng_below(&w->r_newer, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  if (node_up(n) && !n->on_stack && n->freeze_ns <= w->now && n->reads < ENGINE_READS) {
    n->upgrade = true;
    node_stop_cleanly(w, n);
  }
  world_at(w, w->now + rng_skewed(&w->r_newer, 10 * MS, w->plan.run_ns / 2), NULL, upgrade_event, NULL);
}

void newer_start(struct world *w) {
  struct rng *r = &w->r_newer;
  if (!w->plan.newer) return;
  if (rng_percent(r, 50)) world_at(w, w->now + rng_skewed(r, 10 * MS, w->plan.run_ns), NULL, finish_event, NULL);
  if (w->plan.older && rng_percent(r, 70))
    world_at(w, w->now + rng_skewed(r, 10 * MS, w->plan.run_ns), NULL, upgrade_event, NULL);
}

/* ---- invariants -------------------------------------------------------------------------------- */

void newer_block(struct world *w, struct sim_node *n, const struct rec *r) {
  bool newer = r->need.regions != 0, step = false;
  for (uint32_t i = 0; i < r->commits; i++) {
    newer |= r->who[i]->newer;
    step |= r->who[i]->step;
  }
  if ((r->version > 1) != (newer || step))
    world_violation(w, n, "releases", "LSN %llu is of format %u, and %s in it needs that", (ull)r->first_lsn,
                    r->version, newer || step ? "something" : "nothing");
  if (newer && !r->parent->tag)
    world_violation(w, n, "releases", "LSN %llu has what only format 2 has, and there was no step", (ull)r->first_lsn);
  if (r->version > n->reads)
    world_violation(w, n, "releases", "it writes LSN %llu of format %u, and reads format %u", (ull)r->first_lsn,
                    r->version, n->reads);
}

void newer_check(struct world *w, struct sim_node *n) {
  if (!w->plan.newer) return;
  const uint64_t tag = tag_of(n), want = n->applied ? n->applied->tag : 0;
  if (tag != want || (engine_format(n->e) >= UPGRADE_FORMAT) != (want != 0))
    world_violation(w, n, "one value tag",
                    "it is of format %u with the tag %016llx, its history at LSN %llu has %016llx", engine_format(n->e),
                    (ull)tag, n->applied ? (ull)n->applied->last_lsn : 0ull, (ull)want);
  if (engine_format(n->e) > n->reads)
    world_violation(w, n, "releases", "its store is of format %u, it reads format %u", engine_format(n->e), n->reads);
  if (w->step % 32 == 0) newer_check_store(w, n);
}

struct looked {
  const struct world *w;
  uint32_t value;
  uint64_t tag;
  bool equal;
};

static int see(void *arg, const char *val, size_t n) {
  struct looked *l = arg;
  const uint32_t bytes = l->w->values[l->value].bytes;
  const size_t head = value_head_bytes(l->tag, val, n);
  uint8_t *want = malloc(bytes + 1);
  model_value_bytes(l->w, l->value, want);
  l->equal = l->value && n - head == bytes && memcmp(val + head, want, bytes) == 0;
  free(want);
  return DW_OK;
}

void newer_check_store(struct world *w, struct sim_node *n) {
  struct store *s = n->e->store->store;
  for (unsigned k = SIM_KEYS; w->plan.newer && n->applied && k < SIM_ALL_KEYS; k++) {
    char key[8];
    const size_t klen = model_key(k, key);
    struct looked l = {.w = w, .value = n->applied->state[k], .tag = n->applied->tag};
    const int rc = s->ops->look(s, key, klen, see, &l);
    if (rc == DW_NOT_FOUND ? l.value != 0 : !l.equal)
      world_violation(w, n, "state", "key k%02u of namespace %u is not as at LSN %llu: %s", k, key[0],
                      (ull)n->applied->last_lsn, rc ? dw_rc_name(rc) : "another value");
  }
}

/* All else is well. Who is expected and has never come since may hold it up; then an operator has the last word. */
bool newer_converged(struct world *w) {
  struct sim_node *p = &w->node[w->primary];
  struct upgrade_decision v;
  if (!w->plan.newer || w->newer_seen) return true;
  if (w->plan.opt.mode == DW_SYNC && p->e->gate.marks.connected < plan_acks(w, p->idx))
    return true; /* the others follow a follower: no write ends here */
  if (tag_of(p)) {
    w->newer_seen = true;
    for (int i = 0; i < 3; i++) workload_write(w, p);
    return false;
  }
  engine_upgrade_look(p->e, &v);
  (void)ask_step(w, p, v.unsure && !v.blockers);
  node_kick(w, p);
  return false;
}
