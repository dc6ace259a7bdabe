/* Simulates the loss of regions. These are membership worlds whose nodes have regions, and most of them have a
 * coordinator. engine/membership/REGIONS.md has the rules that they check.
 *
 *   sim_regions_model.c     the quorums, the etcd key `regions`, and the invariants
 *   sim_regions_operator.c  what a seed selects, the operator's settings, and the final state
 *   sim_regions_faults.c    faults of whole regions, and faults that are aimed at a write of the key
 *
 * A set of regions has one bit for each region. Region i is named "r<i>". The functions do nothing in other worlds,
 * where `world.regions` is NULL, unless their comment says otherwise. */
#ifndef DW_SIM_REGIONS_H
#define DW_SIM_REGIONS_H

#include "tests/sim/failover/sim_lease.h"
#include "tests/sim/membership/sim_members.h"

/* The seeds from this one on select region worlds. As for membership worlds, the next range checks only for losses. */
#define REGIONS_FIRST_SEED 30000000ull
#define SIM_REGIONS 3u
#define ALL_REGIONS ((1u << SIM_REGIONS) - 1)

struct sim_regions {
  struct rng rng;
  unsigned site[SIM_NODES]; /* the index of the region with which each node is started */
  uint32_t ack_regions, timeout_ms;
  bool continues; /* with the two above, the settings that the operator makes first */
  bool deletes;   /* the operator deletes the key from time to time */
  bool flaps;     /* regions come and go quickly, and there are few other faults, so that the key changes often */
  uint32_t aim_pct;
  uint64_t fault_gap_ns;

  struct region_record last_list;        /* the last value of the key that had a list, even if it was deleted since */
  struct region_record list_before;      /* the one before that */
  struct region_record claim[SIM_NODES]; /* the key as it was when each node wrote its term, with that term */
  const struct wreq *newest;             /* the last acknowledged write of those that survive any power failure */

  unsigned lost; /* the nodes of the region that is lost after the other faults have ended */
  const struct wreq *probe[SIM_NODES];
};

/* ---- sim_regions_model.c ---------------------------------------------------------------------- */

unsigned regions_bit(const char *name);                         /* 0 if the name is empty */
unsigned regions_of(const struct sim_config *, unsigned nodes); /* by the voters among the nodes */
/* Returns the regions that count for the version, or 0 if etcd has no list for it. */
unsigned regions_listed(const struct world *, const struct sim_config *);
bool regions_is_quorum(const struct sim_config *, unsigned listed, unsigned nodes);
/* As members_can_elect, for a version that has ack-regions. */
bool regions_can_elect(const struct world *, const struct sim_config *, unsigned listed, unsigned nodes);
/* Returns the regions that counted for the version when the node wrote the epoch's term, or 0 if it never did. */
unsigned regions_claimed(const struct sim_node *, const struct sim_config *, uint64_t epoch);
/* Returns true if the block is at or before the position in the key. Its copies were checked with that position, and a
 * later version of the membership may have counted them. */
bool regions_covers(const struct world *, const struct rec *);

void regions_put(struct world *, const struct lease_request *); /* etcd is about to change the key */
void regions_acked(struct sim_node *, const struct wreq *);
void regions_begun(struct sim_node *, const struct begun *);

/* ---- sim_regions_operator.c ------------------------------------------------------------------- */

void regions_plan(struct world *); /* makes the world a region world */
void regions_print(const struct world *);
void regions_start(struct world *);
const char *regions_option(const struct sim_node *); /* NULL in other worlds */
struct member_change regions_move(int node, unsigned region_index);
/* Draws a change of a region setting. Returns false if another kind of change is to be made. */
bool regions_draw_change(struct world *, const struct sim_config *, struct member_change *);
/* Returns true if the loss of the node's disk leaves a copy of each protected write; true in other worlds. */
bool regions_may_wipe(const struct sim_node *);
bool regions_converged(struct world *); /* true in other worlds */
/* Cuts off one region after the other faults have ended. Returns false if the cluster could not go on without it. */
bool regions_lose_one(struct world *);

/* ---- sim_regions_faults.c --------------------------------------------------------------------- */

unsigned regions_neighbors(const struct sim_node *); /* the nodes of its region, including itself */
void regions_faults_start(struct world *);
/* A change on this primary has reached another step. Returns false if members_aim is to decide. */
bool regions_aim(struct sim_node *primary);
void regions_aim_at_open(struct sim_node *);
/* A node sends a write of the key. Returns by how much the request is delayed. */
uint64_t regions_aim_at_put(struct world *, struct lease_request *);

#endif
