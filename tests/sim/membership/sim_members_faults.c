/* Aims faults at membership changes. Random faults would rarely hit the few milliseconds in which nodes disagree about
 * the record.
 *
 * When a record is written or committed, the network splits in two. During the partition, clients write to every
 * primary, both sides try to promote a node, and the old primary restarts, changes its mode or gets further changes. */
#include "tests/sim/regions/sim_regions.h"

static void block_links(struct world *w, unsigned near, uint64_t until) {
  for (unsigned a = 0; a < w->plan.nodes; a++)
    for (unsigned b = 0; b < w->plan.nodes; b++)
      if (((near >> a) & 1) != ((near >> b) & 1)) w->blocked_until[a][b] = until;
}

static void split(struct world *w, unsigned near, uint64_t ns) {
  struct sim_members *m = w->members;
  m->near = near & ((1u << w->plan.nodes) - 1);
  m->split_ns = w->now + ns;
  block_links(w, near, m->split_ns);
  w->st.partitions++;
  world_trace(w, NULL, "the nodes %02x are cut off from the others for %.3f s", m->near, (double)ns / 1e9);
}

static void soon(struct world *w, uint64_t from_ns, uint64_t to_ns,
                 void (*fn)(struct world *, struct sim_node *, void *), void *arg) {
  world_at(w, w->now + rng_skewed(&w->members->rng, from_ns, to_ns), NULL, fn, arg);
}

/* ---- during a partition ------------------------------------------------------------------------ */

static void write_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none, (void)arg;
  if (w->healing || w->now > w->members->split_ns) return;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[i];
    if (node_up(n) && n->role == DW_PRIMARY && !n->fenced) workload_write(w, n);
  }
  soon(w, 1 * MS, 400 * MS, write_event, NULL);
}

void members_split(struct world *w, unsigned near, uint64_t ns) {
  split(w, near, ns);
  soon(w, 1000, 1 * MS, write_event, NULL);
}

struct sim_node *members_draw_candidate(struct world *w, unsigned side) {
  struct rng *r = &w->members->rng;
  struct sim_node *best = NULL;
  const bool any = rng_percent(r, 25);
  const uint64_t first = rng_below(r, w->plan.nodes);
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[(first + i) % w->plan.nodes];
    if (!(side & node_bit(n)) || !node_up(n) || !n->tail) continue;
    if (any) return n;
    if (members_is_voter(n) && (!best || roles_has_more(n, best))) best = n;
  }
  return best;
}

static void promote_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (!w->healing) roles_promote_within(w, arg, (uint32_t)PICK(&w->members->rng, 200, 200, 500));
}

static void promote_far_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = members_draw_candidate(w, ~w->members->near);
  (void)arg;
  if (n) promote_event(w, none, n);
}

static void promote_near_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = members_draw_candidate(w, w->members->near);
  (void)none, (void)arg;
  if (w->healing || !n) return;
  if (n->role == DW_PRIMARY) roles_follow(w, n, NULL);
  soon(w, 50 * MS, 300 * MS, promote_event, n);
}

void members_promote_near(struct world *w, uint64_t within_ns) {
  soon(w, within_ns / 3, within_ns, promote_near_event, NULL);
}

static void start_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (!members_stays_off(arg)) node_start(w, arg);
}

static void restart_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (w->healing) return;
  roles_kill(w, arg);
  soon(w, 1 * MS, 300 * MS, start_event, arg);
}

static void change_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (!w->healing) members_change(w, arg);
}

static void mode_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (!w->healing) settings_change(w, arg);
}

void members_aim(struct sim_node *primary, unsigned with) {
  struct world *w = primary->w;
  struct sim_members *m = w->members;
  struct rng *r = &m->rng;
  if (w->healing || m->split_ns > w->now || regions_aim(primary) || !rng_percent(r, m->aim_pct)) return;
  unsigned near = node_bit(primary);
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (rng_percent(r, (with >> i) & 1 ? 75 : 25)) near |= 1u << i;
  const uint64_t ns = rng_between(r, 200 * MS, w->lease ? 6 * SEC : 1500 * MS);
  members_split(w, near, ns);
  if (rng_percent(r, 25)) soon(w, 1000, ns, restart_event, primary);
  if (rng_percent(r, 40)) soon(w, 1 * MS, ns, change_event, primary);
  if (w->plan.tuned && rng_percent(r, 60)) soon(w, 1 * MS, ns, mode_event, primary);
  if (w->lease) {
    if (rng_percent(r, 70)) lease_cut_off(w, primary, m->split_ns);
    return;
  }
  if (rng_percent(r, 85)) soon(w, 1 * MS, ns, promote_far_event, NULL);
  if (rng_percent(r, 35)) members_promote_near(w, ns);
}

/* ---- a replaced node --------------------------------------------------------------------------- */

/* A node on the primary's side has acknowledged writes that the other side lacks. It loses its disk, and gets its data
 * from the other side, where its promise must not complete a quorum. */
static void defect_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_members *m = w->members;
  struct sim_node *n = arg, *source = members_draw_candidate(w, ~m->near);
  const uint32_t wipes = n->wipes;
  (void)none;
  if (w->healing || !source || m->split_ns <= w->now) return;
  faults_wipe(w, n);
  if (n->wipes == wipes) return;
  block_links(w, m->near, 0);
  split(w, m->near & ~node_bit(n), 1500 * MS);
  n->upstream = source->idx;
  start_event(w, NULL, n);
  soon(w, 300 * MS, 1 * SEC, promote_event, source);
}

static void replace_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_members *m = w->members;
  struct sim_node *p = &w->node[w->primary], *n = &w->node[rng_below(&m->rng, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  soon(w, 1 * SEC, 10 * SEC, replace_event, NULL);
  if (n == p || m->split_ns > w->now || !members_is_voter(n) || !members_may_wipe(n)) return;
  members_split(w, node_bit(p) | node_bit(n), 1 * SEC);
  soon(w, 100 * MS, 500 * MS, defect_event, n);
}

/* ---- a removed node ---------------------------------------------------------------------------- */

static void promote_removed_event(struct world *w, struct sim_node *none, void *arg) {
  (void)arg;
  if (w->healing) return;
  soon(w, 100 * MS, 3 * SEC, promote_removed_event, NULL);
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (members_removed(&w->node[i])) promote_event(w, none, &w->node[i]);
}

static void follow_removed_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *removed = arg, *n = &w->node[rng_below(&w->members->rng, w->plan.nodes)];
  (void)none;
  if (w->healing || n == removed || !members_removed(removed)) return;
  w->blocked_until[n->idx][removed->idx] = w->blocked_until[removed->idx][n->idx] = 0;
  roles_follow(w, n, removed);
}

/* A node is removed while it is cut off. It is promoted, which succeeds in async mode, and a member is pointed to it.
 */
static void remove_unaware_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_members *m = w->members;
  struct sim_node *p = &w->node[w->primary], *n = &w->node[rng_below(&m->rng, w->plan.nodes)];
  const bool async = members_at(w, p->tail)->mode == DW_ASYNC;
  (void)none, (void)arg;
  if (w->healing) return;
  soon(w, 1 * SEC, async ? 4 * SEC : 30 * SEC, remove_unaware_event, NULL);
  if (n == p || m->split_ns > w->now || !members_is_voter(n) || !members_remove(p, n)) return;
  split(w, ~node_bit(n), 1500 * MS);
  soon(w, 300 * MS, 700 * MS, promote_event, n);
  soon(w, 1 * SEC, 1400 * MS, follow_removed_event, n);
}

/* ---- restarts in another mode ------------------------------------------------------------------ */

/* Without a record, nodes in different modes do not agree on the quorums. */
static bool all_voters_have_record(const struct world *w) {
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (members_is_voter(&w->node[i]) && !members_at(w, w->node[i].durable)->commit_epoch) return false;
  return members_at(w, w->node[w->primary].durable)->commit_epoch != 0;
}

static void other_mode_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none, (void)arg;
  if (w->healing) return;
  soon(w, 500 * MS, 10 * SEC, other_mode_event, NULL);
  if (!all_voters_have_record(w)) return;
  w->plan.opt.mode = w->plan.opt.mode == DW_ASYNC ? DW_SYNC : DW_ASYNC;
  world_trace(w, NULL, "the operator restarts all nodes in mode %d", (int)w->plan.opt.mode);
  for (unsigned i = 0; i < w->plan.nodes; i++) soon(w, 1 * MS, 1 * SEC, restart_event, &w->node[i]);
}

void members_faults_start(struct world *w) {
  if (w->lease) return;
  if (w->members->other_modes) soon(w, 1 * SEC, 5 * SEC, other_mode_event, NULL);
  if (w->plan.wipes) soon(w, 1 * SEC, 10 * SEC, replace_event, NULL);
  soon(w, 1 * SEC, 3 * SEC, promote_removed_event, NULL);
  soon(w, 1 * SEC, 10 * SEC, remove_unaware_event, NULL);
}
