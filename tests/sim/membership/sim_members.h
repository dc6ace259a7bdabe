/* Simulates membership changes. engine/membership/README.md has the rules that these worlds check.
 *
 *   sim_members_model.c     the versions of the membership in each history, and the invariants
 *   sim_members_operator.c  what a seed selects, the operator's changes, and the final state
 *   sim_members_faults.c    faults that are aimed at a change in progress
 *
 * The functions do nothing in other worlds, where `world.members` is NULL, unless their comment says otherwise. */
#ifndef DW_SIM_MEMBERS_H
#define DW_SIM_MEMBERS_H

#include "tests/sim/sim.h"

/* The seeds from this one on select membership worlds. The next range of the same size checks only that no write is
 * lost, not that each rule is followed. Mutation tests use it to show that a rule is necessary. */
#define MEMBERS_FIRST_SEED 10000000ull

/* One version of the membership. A set of nodes has one bit for each node. */
struct sim_config {
  struct sim_config *next;           /* the list of all versions */
  const struct sim_config *previous; /* NULL for version 0, which stands for the `peers` option */
  struct rec *rec;                   /* the block of the record */
  const struct rec *confirmation;    /* a later block that tells followers that the record is committed */
  uint64_t version;
  uint64_t commit_epoch; /* the epoch of the primary that committed the record; 0 if it is pending */
  dw_mode mode;
  uint32_t acks, ack_regions;
  uint64_t since; /* as in struct region_rule */
  bool forced;    /* the record is forced, or a forced record has committed it */
  unsigned voters, learners, leaving;
  unsigned region[SIM_NODES];            /* of each voter, as a set of regions (sim_regions.h) */
  struct hash128 incarnation[SIM_NODES]; /* of the voters and the leaving node */
  struct member_record record;
};

struct sim_member {
  struct hash128 incarnation; /* zero from the loss of the disk to the next start */
  bool removed;               /* a committed record has removed this incarnation */
  bool knows_removed;         /* the node has reported that */
  uint64_t off_until_ns;      /* the operator does not start the node before this time */
  bool asking;
  bool races; /* a write is to be queued right after the record of the request */
  struct member_request request;

  /* The state in which the node's record was last compared with its log. */
  const struct sim_config *checked;
  uint64_t checked_changes;
  uint32_t checked_life;
};

struct sim_members {
  struct rng rng;
  bool check_rules;
  bool forces;          /* machines are lost for good, and the operator forces changes */
  bool other_modes;     /* all nodes are restarted in another mode from time to time */
  bool peers_on_spares; /* spare and replaced nodes are started with the original `peers` option */
  uint32_t aim_pct;     /* the probability of a partition at each step of a change */
  uint64_t change_gap_ns;

  struct sim_config first, *configs;
  bool any_forced;
  struct sim_member node[SIM_NODES];
  struct member_record scratch;

  unsigned near;     /* the primary's side of the current partition */
  uint64_t split_ns; /* the end of that partition */
  const struct wreq *last_write;
};

static inline unsigned node_bit(const struct sim_node *n) {
  return 1u << n->idx;
}
static inline unsigned count_nodes(unsigned set) {
  return (unsigned)__builtin_popcount(set);
}

/* ---- sim_members_model.c ---------------------------------------------------------------------- */

/* Returns the version that is in effect after the block, which may be NULL. */
const struct sim_config *members_at(const struct world *, const struct rec *);
/* Returns the voters that still have the data directory that the version names. */
unsigned members_intact(const struct world *, const struct sim_config *);
/* Returns true if the intact voters among `nodes` are enough for a promotion. */
bool members_can_elect(const struct world *, const struct sim_config *, unsigned nodes);
bool members_is_voter(const struct sim_node *); /* in the newest record of its own log */
bool members_removed(const struct sim_node *);
/* Returns true if the write is synchronous and asks for at least the followers that promotions assume. */
bool members_waits_for_all_acks(const struct world *, const struct wreq *);
bool members_waits_for_disks(const struct world *, const struct wreq *); /* of the primary and the followers */
/* Returns true if no promotion may lose the write once it is acknowledged. */
bool members_protects(const struct world *, const struct wreq *);
/* Returns true if the block follows a forced record that the epoch lacks. No guarantee applies then. */
bool members_missed_force(const struct world *, const struct rec *, const struct begun *);
/* Returns true if the block may commit with fewer acknowledgements than its header asks for. */
bool members_lowers(const struct sim_node *, const struct rec *);

/* Takes in a commit of a new block. Returns a request for it if the primary wrote it by itself, or else NULL. */
struct wreq *members_own_commit(struct sim_node *, struct rec *, const struct wal_commit *);
/* Returns a request for the upgrade to format 2 that precedes the first record. */
struct wreq *members_upgrade(struct sim_node *);
void members_committed(struct sim_node *, const struct rec *);
void members_acked(struct sim_node *, const struct wreq *);
void members_begun(struct sim_node *, struct begun *);
void members_check_node(struct sim_node *);
void members_wiped(struct sim_node *);

/* ---- sim_members_operator.c ------------------------------------------------------------------- */

/* Completes the plan. Returns false if the seed selects another kind of world. */
bool members_plan(struct world *);
void members_draw_basics(struct world *); /* the load and the faults, for the plan's number of nodes */
void members_print(const struct world *);
void members_print_node(const struct sim_node *);
void members_start(struct world *);
void members_free(struct world *);

bool members_has_peers(const struct sim_node *); /* true in other worlds */
bool members_stays_off(const struct sim_node *);
/* Returns true if the operator may ask the node to become the primary. The node may have to refuse. */
bool members_may_promote(const struct sim_node *);
bool members_has_candidate(const struct world *); /* some node is being promoted, or changes its role */
/* Returns true if the guarantees still hold when the node loses its disk. */
bool members_may_wipe(const struct sim_node *);
/* Returns true if too many voters are lost for an unforced promotion of the node. */
bool members_needs_force(const struct sim_node *);

void members_request(struct world *, struct sim_node *, const struct member_change *);
void members_change(struct world *, struct sim_node *); /* requests a random change */
/* Requests the removal of a node. Returns false if that would not be within the guarantees now. */
bool members_remove(struct sim_node *primary, const struct sim_node *);
void members_poll(struct sim_node *);
void members_closed(struct sim_node *); /* its engine is closed, so no request is in progress */
void members_operate(struct world *);
bool members_converged(struct world *);

/* ---- sim_members_faults.c --------------------------------------------------------------------- */

/* A change on this primary has reached another step. The nodes in `with` are likely to stay connected to it. */
void members_aim(struct sim_node *primary, unsigned with);
/* Cuts the nodes in `near` off from the others. Clients write to every primary meanwhile. */
void members_split(struct world *, unsigned near, uint64_t ns);
/* Mostly returns the voter with the longest log among `side`, but sometimes a node that has to refuse, or NULL. */
struct sim_node *members_draw_candidate(struct world *, unsigned side);
/* Soon promotes a node on the `near` side of the partition, after it has stepped down if it is the primary. */
void members_promote_near(struct world *, uint64_t within_ns);
void members_faults_start(struct world *);

#endif
