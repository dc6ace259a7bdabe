/* Simulates a cluster with mixed releases. In some worlds, some nodes support only format 1 until they restart with the
 * current release. The operator upgrades the remaining ones when the faults end.
 *
 * No node may overestimate the formats that another node supports, or that node would receive data that it cannot read.
 * At the end the primary must know that its peers and followers support the current format, or new features could never
 * be used. Both rules include nodes that were offline, follow a relay, or return with an older copy of their disk. */
#include "engine/core/engine.h"
#include "engine/role/known_nodes.h"
#include "tests/sim/sim.h"

void releases_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1002);
  if (rng_percent(&r, 30)) w->plan.older = (uint16_t)rng_between(&r, 1, (1u << w->plan.nodes) - 1);
}

uint8_t releases_opens(struct world *w, struct sim_node *n) {
  struct rng r = rng_make(w->seed + w->st.restarts, 1003);
  const bool older = !n->reads ? (w->plan.older >> n->idx) & 1 : n->reads < ENGINE_READS;
  const bool stays = older && !(n->reads && (w->healing || n->upgrade || rng_percent(&r, 40)));
  const uint8_t reads = stays ? 1 : ENGINE_READS;
  n->upgrade = false;
  if (n->reads && reads != n->reads) world_trace(w, n, "is upgraded");
  return n->reads = reads;
}

bool releases_upgrades(const struct world *w, const struct sim_node *n) {
  return w->healing && n->reads < ENGINE_READS;
}

static bool follows(const struct sim_node *n, uint64_t node_id) {
  const struct ack_quorum *q = &node_driver(n)->quorum;
  for (size_t i = 0; i < q->count; i++)
    if (q->followers[i].conn && q->followers[i].node_id == node_id) return true;
  return false;
}

/* Does it know its peers and followers to read as much as they do? */
static bool knows(struct world *w, struct sim_node *n) {
  static struct known_nodes list;
  bool all = true;
  engine_known_nodes(n->e, &list);
  for (uint32_t i = 0; i < list.count; i++) {
    const struct known_node *k = &list.node[i];
    const struct sim_node *of = &w->node[k->node_id - 1];
    if (k->reads > of->reads)
      world_violation(w, n, "releases", "takes node %llu for one that reads format %u, but it reads format %u",
                      (unsigned long long)k->node_id, k->reads, of->reads);
    if (k->features && of->reads < WAL_BLOCK_FEATURED)
      world_violation(w, n, "releases", "assumes that node %llu supports features, but it reads only format %u",
                      (unsigned long long)k->node_id, of->reads);
    if (k->peer || follows(n, k->node_id)) all &= k->reads == of->reads;
  }
  return all;
}

/* Who stands in nobody's `peers` is asked as long as log would be kept for him, by a clock that may be set. */
void releases_may_step(struct world *w, struct sim_node *n) {
  const bool all_asked = w->plan.opt.retain_ms >= 86400000 && !w->plan.lost_clocks;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_node *of = &w->node[i];
    if (of->reads < UPGRADE_FORMAT && (i < w->plan.named || (all_asked && follows(n, i + 1))))
      world_violation(w, n, "releases", "it makes the step to format %u, and n%u reads format %u", UPGRADE_FORMAT, i,
                      of->reads);
  }
}

void releases_check(struct world *w, struct sim_node *n) {
  if (w->plan.older && w->step % 16 == 0) (void)knows(w, n);
}

bool releases_converged(struct world *w) {
  for (unsigned i = 0; i < w->plan.nodes && w->plan.older; i++)
    if (w->node[i].reads < ENGINE_READS) return false;
  return !w->plan.older || knows(w, &w->node[w->primary]);
}
