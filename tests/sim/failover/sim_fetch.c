/* The nodes from n2 on cannot be promoted: they have priority 0, one may be delayed, or they lose the coordinator. The
 * usual faults occur first. After the cluster has converged, it loses its primary up to three times in a row:
 *
 *   1. The primary is cut off from the other candidates, so its writes reach only the nodes that cannot be promoted.
 *   2. It is cut off from those too, logs a few more writes, and dies. The previous primary, whose log has diverged in
 *      this way, can reach the others again. A candidate may hold the promise of a promotion that has failed.
 *   3. The source of the fetch may crash or freeze.
 *
 * All nodes but one are then alive, so a primary must appear. sim_epochs.c checks that it has the acknowledged writes.
 */
#include "tests/sim/failover/sim_fetch.h"

#include "tests/sim/failover/sim_lease.h"

#define FIRST_SEED 110000000u
#define SEEDS 10000000u
#define CANDIDATES 2
#define LIMIT_NS (50 * SEC)
#define LOOK_NS (5 * MS)

bool fetch_world(const struct world *w) {
  return w->seed - FIRST_SEED < SEEDS;
}

void fetch_plan_nodes(struct world *w) {
  if (fetch_world(w) && w->plan.nodes <= CANDIDATES) w->plan.nodes = CANDIDATES + 1;
}

void fetch_plan(struct world *w) {
  if (!fetch_world(w)) return;
  struct lease_fetch *f = &w->lease->fetch;
  f->rng = rng_make(w->seed, 1100);
  f->no_coordinator = rng_percent(&f->rng, 30);
  f->losses = (unsigned)rng_between(&f->rng, 1, 3);
  if (!f->no_coordinator && rng_percent(&f->rng, 30)) w->plan.delay_ms = (uint32_t)PICK(&f->rng, 500, 5000);
  w->plan.auto_rejoin = (1u << w->plan.nodes) - 1; /* an async primary applies its diverged writes */
  w->lease->plan.opt.max_per_hour = 0;
}

uint32_t fetch_priority(const struct sim_node *n) {
  return fetch_world(n->w) && n->idx >= CANDIDATES && !n->w->lease->fetch.no_coordinator ? 0 : 100;
}

struct sim_node *fetch_source(const struct sim_node *n) {
  for (unsigned i = 0; n->state == NODE_UP && i < n->w->plan.nodes; i++)
    if (follow_fetches_from(node_driver(n), n->w->node[i].listen)) return &n->w->node[i];
  return NULL;
}

/* ---- the final losses ---------------------------------------------------------------------------- */

static void cut_links(struct world *w, unsigned to_first_nodes) {
  const int leader = w->calm.leader;
  for (unsigned i = 0; i < to_first_nodes; i++)
    w->blocked_until[leader][i] = w->blocked_until[i][leader] = w->now + 2 * LIMIT_NS;
}

static void reconnect_all(struct world *w) {
  net_unblocked(w);
  for (unsigned i = 0; i < w->plan.nodes; i++) lease_cut_off(w, &w->node[i], 0);
}

static void cut_sources_from_coordinator(struct world *w) {
  for (int i = CANDIDATES; w->lease->fetch.no_coordinator && i < (int)w->plan.nodes; i++)
    if (i != w->calm.leader) lease_cut_off(w, &w->node[i], w->now + 2 * LIMIT_NS);
}

static void disturb_source(struct world *w) {
  struct lease_fetch *f = &w->lease->fetch;
  for (int i = 0; f->disturbs && i < CANDIDATES; i++) {
    struct sim_node *source = fetch_source(&w->node[i]);
    if (!source || !node_up(source)) continue;
    f->disturbs = false;
    world_trace(w, source, "fails while n%d fetches from it", i);
    if (rng_percent(&f->rng, 50))
      node_kill(w, source, false);
    else
      source->stall_ns = source->freeze_ns = w->now + rng_skewed(&f->rng, 50 * MS, 6 * SEC);
  }
}

/* A node gives up applied commits that it cannot save to a file only at an operator's request. */
static void rejoin_if_trimmed(struct world *w, struct sim_node *n) {
  if (n->idx == w->calm.leader || !node_up(n) || !n->applied || n->told_rejoin) return;
  for (const struct sim_node *source = w->node + CANDIDATES; source < w->node + w->plan.nodes; source++) {
    if (source->idx == w->calm.leader || !source->tail || !roles_has_more(source, n)) continue;
    if (model_before(w, n->applied, source->tail)) continue;
    if (model_common(w, n->applied, source->tail)->last_lsn < n->oldest && roles_rejoin(w, n, source)) return;
  }
}

static void starve(struct world *w, int leader);

static void look_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = calm_new_leader(w);
  (void)none, (void)arg;
  if (n && --w->lease->fetch.losses) {
    starve(w, n->idx);
  } else if (n) {
    reconnect_all(w);
    w->calm.waits = false;
  } else if (w->now > w->calm.until_ns) {
    world_violation(w, NULL, "a primary appears", "n%d was lost %.0f s ago, and a quorum with a candidate is alive",
                    w->calm.leader, (double)LIMIT_NS / 1e9);
  } else {
    disturb_source(w);
    for (int i = 0; i < CANDIDATES && w->now > w->calm.until_ns - LIMIT_NS / 2; i++) rejoin_if_trimmed(w, &w->node[i]);
    world_at(w, w->now + LOOK_NS, NULL, look_event, NULL);
  }
}

/* As after a promotion that failed when the node had already asked for promises. */
static void leave_a_promise(struct world *w, struct sim_node *n) {
  if (!node_up(n) || n->on_stack || n->role != DW_FOLLOWER) return;
  const uint64_t epoch = epoch_next_term(w->node[w->calm.leader].tail->epoch, 0);
  n->on_stack++;
  const int rc = engine_promise(n->e, epoch, (uint64_t)n->idx + 1, n->listen);
  n->on_stack--;
  world_trace(w, n, "has promised itself epoch %llu: %s", (unsigned long long)epoch, dw_rc_name(rc));
}

static void die_event(struct world *w, struct sim_node *none, void *arg) {
  struct lease_fetch *f = &w->lease->fetch;
  struct sim_node *leader = &w->node[w->calm.leader];
  (void)none, (void)arg;
  reconnect_all(w);
  cut_links(w, w->plan.nodes);
  cut_sources_from_coordinator(w);
  lease_cut_off(w, leader, w->now + 2 * LIMIT_NS);
  node_kill(w, leader, false);
  f->disturbs = rng_percent(&f->rng, 40);
  w->calm.until_ns = w->now + LIMIT_NS;
  for (int i = 0; i < CANDIDATES; i++)
    if (rng_percent(&f->rng, 30)) leave_a_promise(w, &w->node[i]);
  look_event(w, NULL, NULL);
}

static void write_event(struct world *w, struct sim_node *none, void *arg) {
  struct lease_fetch *f = &w->lease->fetch;
  struct sim_node *leader = &w->node[w->calm.leader];
  (void)none, (void)arg;
  if (--f->writes == 2) cut_links(w, w->plan.nodes);
  if (node_up(leader) && leader->role == DW_PRIMARY) workload_write(w, leader);
  world_at(w, w->now + 30 * MS, NULL, f->writes ? write_event : die_event, NULL);
}

static void starve(struct world *w, int leader) {
  struct lease_fetch *f = &w->lease->fetch;
  w->calm.leader = leader;
  world_trace(w, &w->node[leader], "reaches only nodes that cannot be promoted");
  cut_links(w, CANDIDATES);
  cut_sources_from_coordinator(w);
  f->writes = (unsigned)PICK(&f->rng, 5, 20, 100);
  write_event(w, NULL, NULL);
}

bool fetch_begin(struct world *w) {
  w->calm.waits = true;
  for (unsigned i = 0; i < w->plan.nodes; i++) w->calm.waits &= !w->node[i].damaged;
  if (w->calm.waits) starve(w, w->primary);
  return true;
}
