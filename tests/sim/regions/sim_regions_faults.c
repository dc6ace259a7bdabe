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
  return rng_between(&w->regions->rng, 300 * MS, w->lease && !w->regions->flaps ? 6 * SEC : 2 * SEC);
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
  if (!w->healing && n) roles_promote_within(w, n, (uint32_t)PICK(&w->regions->rng, 500, 2000));
}

static bool by_hand(const struct world *w) {
  return !w->lease || w->lease->plan.hand;
}

/* Promotes a node outside the region of `from`, which is a primary or about to become one. */
static void promote_elsewhere(struct world *w, struct sim_node *from, uint64_t within_ns) {
  if (by_hand(w) && (!w->lease || rng_percent(&w->regions->rng, 40))) soon(w, 1000, within_ns, promote_event, from);
}

/* A node changes to the other side of the partition, where the voters may be out of sync, and is promoted there. */
static void stray_event(struct world *w, struct sim_node *none, void *arg) {
  const struct sim_node *p = &w->node[w->primary];
  const unsigned side = w->members->near & node_bit(p) ? w->members->near : ~w->members->near;
  struct sim_node *n = members_draw_candidate(w, side & ~node_bit(p));
  (void)none, (void)arg;
  if (w->healing || !n || w->members->split_ns <= w->now) return;
  net_unblocked(w);
  members_split(w, side & ~node_bit(n), 1 * SEC);
  roles_promote_within(w, n, 500);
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
  if (by_hand(w) && rng_percent(r, 20))
    members_promote_near(w, ns);
  else if (by_hand(w) && rng_percent(r, 30))
    soon(w, ns / 2, ns, stray_event, NULL);
  else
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

/* A node is cut off until its region is out of sync. Another voter then moves to that region, which so gets in sync
 * again. By its outdated membership record, the first node is the whole region and needs no other promise. */
static void outdate_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = arg, *p = &w->node[w->primary], *other = &w->node[rng_below(&w->regions->rng, w->plan.nodes)];
  const struct sim_config *c = members_at(w, p->tail);
  const bool listed = regions_listed(w, c) & region_of(n), alone = !(c->voters & regions_neighbors(n) & ~node_bit(n));
  (void)none;
  if (w->healing || w->blocked_until[n->idx][p->idx] <= w->now) return;
  if (listed && !alone && members_at(w, n->tail) != c) {
    world_trace(w, n, "has an outdated record of its region");
    roles_promote_within(w, n, 500);
    return;
  }
  if (!listed && alone && other != p) {
    const struct member_change change = regions_move(other->idx, (unsigned)__builtin_ctz(region_of(n)));
    members_request(w, p, &change);
  }
  soon(w, 100 * MS, 300 * MS, outdate_event, n);
}

static void fault_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->regions->rng;
  struct sim_node *p = &w->node[w->primary], *n = rng_percent(r, 50) ? p : &w->node[rng_below(r, w->plan.nodes)];
  const uint64_t kind = rng_below(r, 12);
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
  } else if (kind > 9 && w->regions->flaps && n != p) {
    members_split(w, node_bit(n), 3 * SEC);
    outdate_event(w, NULL, n);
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
  struct rng *r = &w->regions->rng;
  const struct sim_config *c = w->members->configs;
  if (c->ack_regions > c->previous->ack_regions && !c->commit_epoch && !c->since && rng_percent(r, 20)) {
    members_split(w, regions_neighbors(primary), 1 * SEC); /* the setting stays pending */
    members_promote_near(w, 500 * MS);
    return true;
  }
  /* Most worlds are to get their first settings soon. */
  if (w->st.changes < 4 && rng_percent(r, 75)) return true;
  if (!rng_percent(r, w->members->aim_pct)) return rng_percent(r, 60);
  partition(w, primary);
  return true;
}

static bool aims(struct world *w) {
  return w->regions && !w->healing && rng_percent(&w->regions->rng, w->regions->aim_pct);
}

/* A primary that has just been opened has not read the key yet. It may reach only regions that are out of sync. */
void regions_aim_at_open(struct sim_node *n) {
  struct world *w = n->w;
  if (!w->regions || n->role != DW_PRIMARY || !members_at(w, n->tail)->since || !aims(w)) return;
  const uint64_t ns = draw_span(w);
  cut_off_etcd(w, node_bit(n), ns);
  members_split(w, regions_neighbors(n) & ~node_bit(n), ns);
}

/* Returns the delay of the request. */
static uint64_t disturb_primary(struct world *w, struct sim_node *n, struct lease_request *q) {
  struct rng *r = &w->regions->rng;
  uint64_t delay = 0;
  switch (rng_below(r, 6)) {
  case 0: freeze(w, node_bit(n)); break;
  case 1: q->lost = true; break;
  case 2: /* it arrives after the primary has given up and read the key again */
    return rng_between(r, 800 * MS, 2 * SEC);
  case 3: /* it arrives when the next process of the node has read the key */
    soon(w, 1000, 50 * MS, restart_event, n);
    return rng_between(r, 200 * MS, 1 * SEC);
  case 4: /* it arrives between a candidate's read and that candidate's write */
    delay = rng_between(r, 50 * MS, 200 * MS);
    if (w->lease->plan.hand) soon(w, 1000, delay, promote_event, n);
    break;
  default: soon(w, 100 * MS, 500 * MS, restart_event, n);
  }
  return delay;
}

/* The old primary gets time to continue without the candidate. */
static uint64_t disturb_candidate(struct world *w, struct sim_node *n, struct lease_request *q) {
  struct rng *r = &w->regions->rng;
  if (rng_percent(r, 70)) freeze(w, node_bit(n));
  q->lost |= rng_percent(r, 20);
  return rng_percent(r, 30) ? rng_between(r, 50 * MS, 2 * SEC) : 0;
}

uint64_t regions_aim_at_put(struct world *w, struct lease_request *q) {
  if (!aims(w)) return 0;
  struct rng *r = &w->regions->rng;
  struct sim_node *n = &w->node[q->node];
  if (rng_percent(r, 70)) members_split(w, regions_neighbors(n), rng_between(r, 1 * SEC, 3 * SEC));
  if (rng_percent(r, 20)) soon(w, 10 * MS, 1 * SEC, delete_event, NULL);
  const uint64_t delay = (q->by_primary ? disturb_primary : disturb_candidate)(w, n, q);
  world_trace(w, n, "its write of the key is delayed by %.3f s%s", (double)delay / 1e9,
              q->lost ? ", and the answer is lost" : "");
  return delay;
}
