/* A planned change of primary after all faults have ended: a switchover, a manual promotion or a clean stop. Only the
 * target is handicapped. Its coordinator is slow or out of reach, or it stands still in the middle of its promotion.
 * In some runs, a node that has voted for the target crashes and starts again before the target has the lease.
 *
 *   a successor stays primary     Once promoted, it keeps its epoch and gets the lease. No failover is counted.
 *   writes wait for followers     It does not refuse a write at once because its followers have not connected yet.
 *   somebody leads again          If it cannot reach the coordinator, another node takes over in the end.
 */
#include "tests/sim/failover/sim_lease.h"

#define WATCH_NS (200 * MS)
#define FOLLOW_NS (500 * 1000ull) /* between two looks while the promotion runs */
#define STALL_AIM_NS 10000ull     /* likewise, until the first vote: the next ones follow closely */

static uint64_t ttl_ns(const struct world *w) {
  return w->lease->plan.opt.ttl_ns;
}

static void end(struct world *w) {
  struct sim_etcd *e = &w->lease->etcd;
  for (unsigned i = 0; i < w->plan.nodes; i++) e->far_ns[i] = e->cut_to[i] = e->cut_from[i] = 0;
  w->lease->switchover.target = NULL;
  w->calm.waits = false;
}

static void watch_event(struct world *w, struct sim_node *none, void *arg) {
  const struct lease_switchover *s = &w->lease->switchover;
  const struct failover_view *v = &w->lease->etcd.kv;
  const struct sim_node *n = s->target;
  const bool recorded = v->has_leader && v->leader.epoch >= s->epoch;
  (void)none, (void)arg;
  if (!s->cut_off && (n->role != DW_PRIMARY || n->fenced || n->tail->epoch != s->epoch))
    world_violation(w, n, "a successor stays primary", "it is replaced %.3f s after its promotion",
                    (double)(w->now - s->promoted_ns) / 1e9);
  if (!s->cut_off && v->record.count != w->calm.failovers)
    world_violation(w, n, "a successor stays primary", "its promotion is counted as a failover");
  if (!recorded && w->now > s->promoted_ns + 8 * ttl_ns(w))
    world_violation(w, n, "somebody leads again", "no node has the lease, eight lease periods after its promotion");
  if (recorded)
    end(w);
  else
    world_at(w, w->now + WATCH_NS, NULL, watch_event, NULL);
}

static bool has_vote_of_another(const struct world *w, const struct lease_switchover *s) {
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (&w->node[i] != s->target && w->node[i].promised > s->epoch) return true;
  return false;
}

static void restart_voter(struct world *w, const struct lease_switchover *s) {
  struct sim_node *n = s->restarts;
  if (!n || n == s->target || n->promised < s->epoch) return;
  node_kill(w, n, false);
  node_start(w, n);
}

static void promotion_event(struct world *w, struct sim_node *none, void *arg) {
  struct lease_switchover *s = &w->lease->switchover;
  (void)none, (void)arg;
  for (unsigned i = 0; s->stops && i < w->plan.nodes; i++)
    if (w->node[i].asking) s->target = &w->node[i];
  struct sim_node *n = s->target;
  if (s->stall_ns && has_vote_of_another(w, s)) {
    n->stall_ns = n->freeze_ns = w->now + s->stall_ns;
    world_trace(w, n, "is frozen for %.3f s", (double)s->stall_ns / 1e9);
    s->stall_ns = 0;
  }
  if (n->asking && n->role == DW_FOLLOWER && w->lease->etcd.kv.record.term != s->term)
    world_violation(w, n, "a successor stays primary", "a failover has begun during its promotion");
  if (n->role == DW_PRIMARY && n->tail->epoch > s->epoch && n->freeze_ns <= w->now) {
    s->epoch = n->tail->epoch;
    s->promoted_ns = w->now;
    for (int i = 0; i < 4; i++) workload_write(w, n);
    restart_voter(w, s);
    watch_event(w, NULL, NULL);
  } else if (n->asking || n->freeze_ns > w->now || (s->stops && w->lease->run[w->calm.leader].told)) {
    world_at(w, w->now + (s->stall_ns ? STALL_AIM_NS : FOLLOW_NS), NULL, promotion_event, NULL);
  } else {
    end(w); /* its connections may have timed out while it stood still */
  }
}

void switchover_refused(struct world *w, const struct wreq *q) {
  const struct lease_switchover *s = w->lease ? &w->lease->switchover : NULL;
  if (s && s->target && q->node == s->target->idx && w->now == s->promoted_ns)
    world_violation(w, s->target, "writes wait for followers", "write %u is refused just after the promotion", q->id);
}

void switchover_lease_asked(struct world *w, const struct sim_node *n) {
  const struct lease_switchover *s = &w->lease->switchover;
  if (s->target && s->promoted_ns && !s->cut_off && n == s->restarts && n != s->target && n->promised >= s->epoch)
    world_violation(w, n, "a successor stays primary", "a node that has voted for it asks for the lease");
}

static bool is_calm(struct world *w) {
  bool calm = w->plan.job_ns_max <= 20 * MS && w->plan.delay_ns_max <= 20 * MS && !w->lease->plan.put_ns;
  for (unsigned i = 0; i < w->plan.nodes; i++)
    calm &= w->node[i].freeze_ns <= w->now && !w->node[i].damaged && !lag_of(&w->node[i]);
  return calm && lease_converged(w);
}

static void start_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_lease *l = w->lease;
  struct lease_switchover *s = &l->switchover;
  struct sim_node *old = &w->node[w->primary];
  struct sim_node *n = &w->node[((unsigned)old->idx + 1 + rng_below(&s->rng, w->plan.nodes - 1)) % w->plan.nodes];
  const uint64_t how = rng_below(&s->rng, 3), handicap = rng_below(&s->rng, 4);
  (void)none, (void)arg;
  w->calm.waits = is_calm(w);
  if (!w->calm.waits) return;
  w->calm.leader = old->idx;
  w->calm.failovers = l->etcd.kv.record.count;
  s->target = n;
  s->epoch = old->tail->epoch;
  s->stops = how == 0;
  s->term = l->etcd.kv.record.term;
  s->stall_ns = !s->stops && handicap <= 1 ? rng_between(&s->rng, ttl_ns(w) / 10, ttl_ns(w) * 2 / 5) : 0;
  s->cut_off = !s->stops && handicap == 2 && !l->plan.opt.keep && !l->plan.opt.max_per_hour;
  if (s->cut_off) l->etcd.cut_to[n->idx] = UINT64_MAX;
  /* A request may take a fifth of the lease. */
  if (!l->plan.answer_ns && handicap) l->etcd.far_ns[n->idx] = ttl_ns(w) / 7;
  s->restarts = rng_percent(&s->rng, 60) ? &w->node[rng_below(&s->rng, w->plan.nodes)] : NULL;
  if (s->stops)
    node_stop_cleanly(w, old);
  else if (how == 1)
    roles_take_over(w, n, 0);
  else
    roles_promote_within(w, n, 0);
  promotion_event(w, NULL, NULL);
}

bool switchover_begin(struct world *w) {
  if (!w->lease || w->members || w->plan.nodes < 2) return false;
  w->lease->switchover.rng = rng_make(w->seed, 71);
  w->calm.waits = true;
  world_at(w, w->now + ttl_ns(w), NULL, start_event, NULL);
  return true;
}
