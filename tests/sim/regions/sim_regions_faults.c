/* Faults of whole regions, and faults at the moments at which the nodes and etcd disagree about the key `regions`.
 *
 * Each partition is followed by writes to every primary, and often by a manual promotion on either side. A manual
 * promotion does not wait for the lease, so it can race with a primary that is about to continue alone. */
#include "tests/sim/regions/sim_regions.h"

typedef void event_fn(struct world *, struct sim_node *, void *);

static void soon(struct world *w, uint64_t from_ns, uint64_t to_ns, event_fn *fn, void *arg) {
  world_at(w, w->now + rng_skewed(&w->regions->rng, from_ns, to_ns), NULL, fn, arg);
}

/* From less than the region timeout to more than a failover. */
static uint64_t draw_span(struct world *w) {
  return rng_between(&w->regions->rng, 300 * MS, w->lease ? 6 * SEC : 2 * SEC);
}

static unsigned region_of(const struct sim_node *n) {
  const struct world *w = n->w;
  const unsigned recorded = members_at(w, w->node[w->primary].tail)->region[n->idx];
  return recorded ? recorded : 1u << w->regions->site[n->idx];
}

unsigned regions_neighbors(const struct sim_node *n) {
  unsigned nodes = 0;
  for (unsigned i = 0; i < n->w->plan.nodes; i++) nodes |= (unsigned)(region_of(&n->w->node[i]) == region_of(n)) << i;
  return nodes;
}

/* ---- faults ------------------------------------------------------------------------------------ */

static void crash(struct world *w, unsigned nodes) {
  const uint64_t until = w->now + draw_span(w);
  const bool power = w->plan.power && rng_percent(&w->regions->rng, 50);
  world_trace(w, NULL, "the nodes %02x are down for %.3f s", nodes, (double)(until - w->now) / 1e9);
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    if (!(nodes >> i & 1)) continue;
    w->members->node[i].off_until_ns = until;
    if (w->lease) lease_killed(w, &w->node[i]);
    node_kill(w, &w->node[i], power);
  }
}

static void freeze(struct world *w, unsigned nodes) {
  const uint64_t until = w->now + draw_span(w);
  world_trace(w, NULL, "the nodes %02x are frozen for %.3f s", nodes, (double)(until - w->now) / 1e9);
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[i];
    if (!(nodes & node_bit(n)) || !node_up(n) || n->freeze_ns > w->now) continue;
    n->stall_ns = n->freeze_ns = until;
    w->st.freezes++;
  }
}

static void cut_off_etcd(struct world *w, unsigned nodes, uint64_t ns) {
  if (!w->lease) return;
  world_trace(w, NULL, "the nodes %02x are cut off from etcd for %.3f s", nodes, (double)ns / 1e9);
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (nodes >> i & 1) lease_cut_off(w, &w->node[i], w->now + ns);
}

static void promote_event(struct world *w, struct sim_node *none, void *arg) {
  const struct sim_node *from = arg;
  struct sim_node *n = members_draw_candidate(w, ~regions_neighbors(from));
  (void)none;
  if (!w->healing && n) roles_promote_within(w, n, (uint32_t)PICK(&w->regions->rng, 200, 500, 2000));
}

/* Promotes a node outside the region of `from`, which is a primary or about to become one. */
static void promote_elsewhere(struct world *w, struct sim_node *from, uint64_t within_ns) {
  if (w->lease ? w->lease->plan.hand && rng_percent(&w->regions->rng, 60) : true)
    soon(w, 1000, within_ns, promote_event, from);
}

static void partition(struct world *w, struct sim_node *n) {
  struct rng *r = &w->regions->rng;
  const unsigned near = regions_neighbors(n);
  const uint64_t ns = draw_span(w), direction = rng_below(r, 8), etcd = rng_below(r, 4);
  members_split(w, near, ns);
  for (unsigned from = 0; direction < 2 && from < w->plan.nodes; from++)
    for (unsigned to = 0; to < w->plan.nodes; to++)
      if ((near >> from & 1) == direction && (near >> to & 1) != direction) w->blocked_until[from][to] = 0;
  if (etcd < 2) cut_off_etcd(w, etcd ? near : ~near, ns);
  promote_elsewhere(w, n, ns);
  w->st.region_losses++;
}

/* A delayed write of the missing key would pass its revision check again after a second deletion. */
static bool creates_key(const struct world *w) {
  for (const struct lease_request *q = w->lease->requests; q; q = q->next)
    if (q->action.kind == FO_REGIONS && !q->action.regions.revision) return true;
  return false;
}

static void delete_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none, (void)arg;
  if (w->healing || !w->regions->deletes || !w->lease->etcd.kv.regions.revision || creates_key(w)) return;
  if (members_has_candidate(w)) return;
  world_trace(w, NULL, "the operator deletes the list of regions");
  w->lease->etcd.kv.regions = (struct region_record){0};
  w->lease->etcd.revision++;
  w->st.keys_deleted++;
}

static void fault_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->regions->rng;
  struct sim_node *p = &w->node[w->primary], *n = rng_percent(r, 50) ? p : &w->node[rng_below(r, w->plan.nodes)];
  const uint64_t kind = rng_below(r, 10);
  (void)none, (void)arg;
  if (w->healing) return;
  world_at(w, w->now + rng_between(r, 100 * MS, w->regions->fault_gap_ns), NULL, fault_event, NULL);
  if (kind < 4) {
    partition(w, n);
  } else if (kind < 7) {
    (kind < 6 ? crash : freeze)(w, regions_neighbors(n));
    promote_elsewhere(w, n, 2 * SEC);
    w->st.region_losses++;
  } else if (kind == 7) {
    cut_off_etcd(w, regions_neighbors(n), draw_span(w));
  } else {
    roles_promote(w, n, true);
  }
  if (rng_percent(r, 30)) soon(w, 1000, 3 * SEC, delete_event, NULL);
}

void regions_faults_start(struct world *w) {
  world_at(w, w->now + rng_between(&w->regions->rng, 1 * SEC, 3 * SEC), NULL, fault_event, NULL);
}

/* ---- aimed faults ------------------------------------------------------------------------------ */

bool regions_aim(struct sim_node *primary) {
  struct world *w = primary->w;
  if (!w->regions) return false;
  /* Most worlds are to get their first settings soon. */
  if (w->st.changes < 4 && rng_percent(&w->regions->rng, 75)) return true;
  if (rng_percent(&w->regions->rng, 30)) return false;
  partition(w, primary);
  return true;
}

static bool aims(struct world *w) {
  return w->regions && !w->healing && rng_percent(&w->regions->rng, w->regions->aim_pct);
}

/* A primary that has just been opened has not read the key yet. */
void regions_aim_at_open(struct sim_node *n) {
  struct world *w = n->w;
  if (!w->regions || n->role != DW_PRIMARY || !members_at(w, n->tail)->since || !aims(w)) return;
  cut_off_etcd(w, node_bit(n), draw_span(w));
  partition(w, n);
}

static void start_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (!members_stays_off(arg)) node_start(w, arg);
}

static void restart_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (w->healing) return;
  node_kill(w, arg, false);
  soon(w, 1 * MS, 300 * MS, start_event, arg);
}

uint64_t regions_aim_at_put(struct world *w, struct lease_request *q) {
  if (!aims(w)) return 0;
  struct rng *r = &w->regions->rng;
  struct sim_node *n = &w->node[q->node];
  const uint64_t kind = rng_below(r, 6);
  if (rng_percent(r, 60)) partition(w, n);
  if (rng_percent(r, 20)) soon(w, 10 * MS, 1 * SEC, delete_event, NULL);
  if (kind == 0) freeze(w, node_bit(n));
  if (kind == 1) soon(w, 1000, 100 * MS, restart_event, n);
  if (kind == 2 || kind == 3) q->lost = true;
  const uint64_t delay = kind == 1 || kind >= 3 ? rng_between(r, 50 * MS, 3 * SEC) : 0;
  world_trace(w, n, "its write of the key is delayed by %.3f s%s", (double)delay / 1e9,
              q->lost ? ", and the answer is lost" : "");
  return delay;
}
