/* Measures failover time. After all faults have ended, a cluster with a coordinator loses its primary once more,
 * because its disk hangs or its process is told to stop. Nothing else fails, so there is a limit on the time until
 * another node is the primary:
 *
 *   hanging disk   The lease is released DISK_HANG_NS after the next sync. There is a primary two lease periods later,
 *                  or four if a primary may continue without the coordinator, unless the hourly failover limit is
 * reached. clean stop     A handover takes at most three seconds if etcd, the network and the nodes' workers are fast.
 */
#include "engine/core/diagnostics/disk_watchdog.h"
#include "tests/sim/failover/sim_fetch.h"
#include "tests/sim/failover/sim_lease.h"

#define LOOK_NS (200 * MS)
#define IDLE_NS (10 * SEC) /* the disk of an idle primary is asked for something once within this */

struct sim_node *calm_new_leader(struct world *w) {
  const struct failover_leader *l = &w->lease->etcd.kv.leader;
  if (!w->lease->etcd.kv.has_leader || !l->epoch || l->node_id == (uint64_t)w->calm.leader + 1) return NULL;
  struct sim_node *n = &w->node[l->node_id - 1];
  return node_up(n) && n->role == DW_PRIMARY && !n->fenced && n->tail->epoch == l->epoch ? n : NULL;
}

static void look_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *old = &w->node[w->calm.leader], *n = calm_new_leader(w);
  double took = (double)(w->now - w->calm.since_ns) / 1e9;
  (void)none, (void)arg;
  if (n) {
    world_trace(w, n, "leads %.3f s after the primary was lost", took);
    if (w->calm.stops && w->lease->etcd.kv.record.count != w->calm.failovers)
      world_violation(w, n, "a clean stop is a handover", "n%d was told to stop, and n%d took over by a failover",
                      old->idx, n->idx);
    workload_write(w, n);
    w->calm.waits = false;
    return;
  }
  if (w->now > w->calm.until_ns)
    world_violation(w, old, "somebody leads again", "%.3f s after %s nobody else leads", took,
                    w->calm.stops ? "it was told to stop" : "its disk began to hang");
  if (!w->calm.idle && node_up(old) && old->role == DW_PRIMARY) workload_write(w, old);
  world_at(w, w->now + LOOK_NS, NULL, look_event, NULL);
}

static void lose_event(struct world *w, struct sim_node *none, void *arg) {
  const struct lease_plan *l = &w->lease->plan;
  const struct failover_record *last = &w->lease->etcd.kv.record;
  struct sim_node *p = &w->node[w->primary];
  bool stops = rng_percent(&w->r_hang, 50);
  bool quick = !l->put_ns && !l->answer_ns && w->plan.job_ns_max <= 20 * MS && w->plan.delay_ns_max <= 20 * MS;
  bool held = stops ? !quick : l->opt.max_per_hour && last->count >= l->opt.max_per_hour;
  for (unsigned i = 0; i < w->plan.nodes; i++) held |= w->node[i].freeze_ns > w->now || w->node[i].damaged;
  (void)none, (void)arg;
  w->calm.waits = !held && lease_converged(w);
  if (!w->calm.waits) return;
  w->calm.idle = rng_percent(&w->r_hang, 40);
  uint64_t noticed = (w->calm.idle ? IDLE_NS : w->plan.opt.sync_interval_ms * MS) + DISK_HANG_NS;
  uint64_t limit = stops ? 3 * SEC : noticed + (l->opt.keep ? 4 : 2) * l->opt.ttl_ns;
  w->calm.leader = p->idx;
  w->calm.stops = stops;
  w->calm.failovers = last->count;
  w->calm.since_ns = w->now;
  w->calm.until_ns = w->now + limit;
  if (stops)
    node_stop_cleanly(w, p);
  else
    p->hang_ns = limit;
  look_event(w, NULL, NULL);
}

/* Not at once: what the nodes have told the coordinator is of the trouble yet. */
bool calm_begin(struct world *w) {
  if (fetch_world(w)) return fetch_begin(w);
  if (!w->lease || w->members || !rng_percent(&w->r_hang, 40)) return false;
  w->calm.waits = true;
  world_at(w, w->now + w->lease->plan.opt.ttl_ns, NULL, lose_event, NULL);
  return true;
}
