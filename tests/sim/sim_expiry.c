/* Simulates expiry. A few extra keys get short TTLs, are renewed, made persistent and used as locks, while clocks jump
 * and drift. Some worlds also use eviction.
 *
 * In blocks, the primary may delete only expired keys, and a lock may be taken only after the previous one has ended. A
 * read must return a value if and only if the node's time is not past its expiry time. A follower's time must not be
 * ahead of every primary's, lag its primary's by more than its staleness, or go back when the follower is promoted. */
#include <stdlib.h>

#include "engine/clock/cluster_time_internal.h"
#include "engine/core/internal.h"
#include "tests/sim/sim.h"

#define LASTING UINT64_MAX
#define RECORD_BYTES 3u
#define LID_KEYS 4u
#define UNSEEN_NS (100 * MS) /* a primary's time between two looks at it */

typedef unsigned long long ull;

void expiry_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1930); /* as sim_newer.c's */
  w->plan.expiry = w->plan.newer && rng_percent(&r, 50);
  if (!w->plan.expiry || !rng_percent(&r, 20)) return;
  w->plan.opt.max_bytes = (uint64_t)LID_KEYS * RECORD_BYTES;
  w->plan.opt.max_bytes_prefix = "e";
}

static int number_of(const struct wal_op *op) { /* -1: none of them */
  return op->klen == 3 && op->key[0] == NS_USER && op->key[1] == 'e' ? op->key[2] - '0' : -1;
}

bool expiry_is(const struct wal_op *op) {
  return op->key[0] == NS_DEADLINES || number_of(op) >= 0;
}

static bool lives(const struct rec *r, unsigned k, uint64_t now_ms) {
  return r && r->ends[k] && now_ms <= r->ends[k];
}

/* ---- blocks -------------------------------------------------------------------------------------- */

struct wreq *expiry_swept(struct world *w, const struct wal_commit *c) {
  struct wal_op op;
  for (size_t off = 0; body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;)
    if (op.type != OP_DELETE || number_of(&op) < 0) return NULL;
  struct wreq *q = calloc(1, sizeof *q);
  *q = (struct wreq){.w = w, .id = ++w->next_req, .node = -1, .newer = true, .state = WRITE_DOUBT, .next = w->reqs};
  w->st.swept += c->op_count;
  return w->reqs = q;
}

void expiry_commit(struct world *w, struct sim_node *n, struct rec *r, uint32_t i, const struct wal_commit *c) {
  struct wreq *q = r->who[i];
  const ull lsn = r->first_lsn + i, now_ms = r->wall_ns / MS;
  struct wal_op op;
  struct value_head head;
  for (size_t off = 0; w->plan.expiry && body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;) {
    q->newer |= op.key[0] == NS_DEADLINES;
    if (number_of(&op) < 0) continue;
    const unsigned k = (unsigned)number_of(&op);
    if (lives(r, k, now_ms) && (op.type == OP_DELETE ? !w->plan.opt.max_bytes : q->locks))
      world_violation(w, n, "none dies early", "LSN %llu, of %llu ms, %s e%u, which lives until %llu", lsn, now_ms,
                      q->locks ? "takes the lock" : "deletes", k, (ull)r->ends[k]);
    r->ends[k] = 0;
    if (op.type == OP_DELETE) continue;
    value_head_get(r->tag, op.val, op.vlen, &head);
    r->ends[k] = head.deadline_ms ? head.deadline_ms : LASTING;
    if (r->ends[k] != (q->life_ms ? now_ms + q->life_ms : LASTING))
      world_violation(w, n, "deadlines", "LSN %llu, of %llu ms, gives e%u until %llu for %u ms", lsn, now_ms, k,
                      (ull)head.deadline_ms, q->life_ms);
    w->st.ending++;
  }
}

/* ---- time ---------------------------------------------------------------------------------------- */

/* By the fastest monotonic clock that there is. */
static uint64_t fast(uint64_t true_ns) {
  return true_ns + true_ns / 100;
}

void expiry_time_said(struct world *w, uint64_t time, uint64_t true_ns) {
  if (time > fast(true_ns) + w->time_ahead) w->time_ahead = time - fast(true_ns);
}

static void look_at_primary(struct world *w, struct sim_node *n) {
  const struct commit_clock *c = &n->e->time->clock;
  struct sim_time *t = &n->time;
  if (t->followed_ms && dw_now_ms(n->e) < t->followed_ms)
    world_violation(w, n, "none comes back", "as a follower it went by %llu ms, promoted by %llu", (ull)t->followed_ms,
                    (ull)dw_now_ms(n->e));
  t->followed_ms = 0;
  expiry_time_said(w, c->highest, node_true_after(n, c->highest_mono));
  if (engine_format(n->e) < 2 || w->now < t->said[0].at + 500 * MS) return;
  t->said[1] = t->said[0];
  t->said[0].at = w->now;
  t->said[0].ms = c->highest / MS;
}

static void check_time(struct world *w, struct sim_node *n, uint64_t now_ms) {
  const struct sim_node *p = roles_root(w, n);
  const uint64_t fresh = atomic_load(&n->e->fresh_as_of), most = w->time_ahead + fast(w->now) + UNSEEN_NS;
  if (now_ms * MS > most)
    world_violation(w, n, "none dies early", "it goes by %llu ms, no primary can be beyond %llu", (ull)now_ms,
                    most / MS);
  if (!p || !node_up(p) || p->time.life != p->life || fresh == UINT64_MAX) return;
  for (int i = 0; i < 2; i++)
    if (p->time.said[i].at > w->topology_ns && p->time.said[i].at + MS < node_true_after(n, fresh) &&
        now_ms < p->time.said[i].ms)
      world_violation(w, n, "none outlives", "it goes by %llu ms, and is fresher than when its primary said %llu",
                      (ull)now_ms, (ull)p->time.said[i].ms);
}

void expiry_look(struct world *w, struct sim_node *n) {
  if (!w->plan.expiry) return;
  if (n->time.life != n->life || n->role != DW_PRIMARY) n->time = (struct sim_time){.life = n->life};
  if (n->role == DW_PRIMARY) {
    look_at_primary(w, n);
  } else if (engine_format(n->e) >= 2 && !n->in_sync &&
             !lag_of(n)) { /* else its promotion may have set the time already */
    n->time.followed_ms = dw_now_ms(n->e);
    check_time(w, n, n->time.followed_ms);
  }
}

/* ---- clients ------------------------------------------------------------------------------------- */

static void read_all(struct world *w, struct sim_node *n) {
  const struct rec *at = check_applied(w, n);
  const uint64_t now_ms = dw_now_ms(n->e);
  unsigned passed = 0;
  dw_iter *it;
  if (dw_iter_create_prefix(n->e, NULL, "e", 1, &it))
    world_violation(w, n, "reads", "no iterator: %s", dw_last_error());
  for (dw_iter_seek_last(it); dw_iter_valid(it); dw_iter_prev(it)) passed |= 1u << (dw_iter_key(it, NULL)[1] - '0');
  dw_iter_destroy(it);
  for (unsigned k = 0; k < SIM_ENDING; k++) {
    size_t vlen;
    const bool got = dw_get_into(n->e, NULL, (char[]){'e', (char)('0' + k)}, 2, NULL, 0, &vlen) == DW_OK;
    const bool should = lives(at, k, now_ms);
    if (got != should || (passed >> k & 1) != should)
      world_violation(w, n, should ? "none dies early" : "none outlives",
                      "at %llu ms %s is wrong about e%u, which ends at %llu", (ull)now_ms,
                      got != should ? "a get" : "an iterator", k, at ? (ull)at->ends[k] : 0ull);
  }
  expiry_look(w, n);
}

static void write_one(struct world *w, struct sim_node *n) {
  struct rng *r = &w->r_expiry;
  struct wreq *q = workload_request(w, r);
  const char key[2] = {'e', (char)('0' + rng_below(r, SIM_ENDING))};
  q->op[q->ops++] = (struct sim_op){.key = (uint8_t)rng_below(r, SIM_KEYS), .value = model_value_new(w, 24)};
  q->life_ms = rng_percent(r, 90) ? (uint32_t)rng_skewed(r, 1, 3000) : 0;
  q->locks = rng_percent(r, 30);
  model_request(w, q);
  dw_batch *b = dw_batch_create();
  int rc = workload_add(w, q->op, q->ops, b);
  if (rc == DW_OK && q->locks) rc = dw_batch_if_absent(b, key, sizeof key);
  if (rc == DW_OK)
    rc = q->life_ms ? dw_batch_put_for(b, key, sizeof key, "v", 1, q->life_ms)
                    : dw_batch_put(b, key, sizeof key, "v", 1);
  workload_expect(w, n, q);
  if (rc == DW_OK) rc = dw_write_async(n->e, &q->wo, b, workload_answered, q);
  dw_batch_destroy(b);
  if (rc) workload_refused(w, n, q, rc);
  node_kick(w, n);
}

static bool serves(const struct world *w, const struct sim_node *n) {
  return node_up(n) && n->freeze_ns <= w->now && engine_format(n->e) >= 2;
}

static void expiry_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *writes = workload_target(w, &w->r_expiry), *reads = &w->node[rng_below(&w->r_expiry, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  if (serves(w, writes)) write_one(w, writes);
  if (serves(w, reads)) read_all(w, reads);
  world_at(w, w->now + rng_skewed(&w->r_expiry, MS, 300 * MS), NULL, expiry_event, NULL);
}

void expiry_start(struct world *w) {
  if (w->plan.expiry) world_at(w, w->now + 70 * MS, NULL, expiry_event, NULL);
}

/* All else is well: what has ended is deleted, and the rest has room. */
bool expiry_converged(struct world *w) {
  struct sim_node *p = &w->node[w->primary];
  unsigned kept = 0;
  if (!w->plan.expiry || (w->plan.opt.mode == DW_SYNC && p->e->gate.marks.connected < plan_acks(w, p->idx)))
    return true;
  for (unsigned k = 0; k < SIM_ENDING; k++) {
    if (p->tail->ends[k] && p->tail->ends[k] != LASTING) return false;
    kept += p->tail->ends[k] != 0;
  }
  return !w->plan.opt.max_bytes || kept <= LID_KEYS;
}
