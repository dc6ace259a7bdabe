/* Simulates erasure within one cluster. tests/sim/README.md lists the invariants.
 *
 *   sim_erasure.c        what a seed selects, the calls of dw_erase, and the erasure job of each node
 *   sim_erasure_model.c  the erasures in each history, and what promotions must keep
 *   sim_erasure_files.c  searches the disks for erased values
 *   sim_task.c           runs production code that waits for its writes
 *
 * The functions do nothing in other worlds, where `world.erasures` is NULL, unless their comment says otherwise. */
#ifndef DW_SIM_ERASURE_H
#define DW_SIM_ERASURE_H

#include "dabbawal_erasure.h"
#include "tests/sim/sim_task.h"

#define ERASURE_FIRST_SEED 130000000ull
#define ERASURE_SEEDS 10000000ull
#define ERASURE_MARKER 0x7e5ec2e7u /* the salt of every value, by which it is found on a disk */
#define ERASURE_VALUE_BYTES 16u    /* the shortest value that has its id and the marker */

/* One call of dw_erase. */
struct sim_erasure {
  struct sim_erasure *next;
  unsigned first_key, keys; /* one key, or the ten that share a prefix */
  uint32_t later_value;     /* the values from this id on were sent after the call began */
  struct rec *rec;          /* the block of its record; NULL if there is none */
  dw_lsn lsn;               /* of the record */
  char id[DW_ERASURE_ID_BYTES];
  bool acknowledged; /* the call returned DW_OK */
  bool complete;     /* a node has said so */
};

struct sim_erasures {
  struct rng rng;
  uint64_t gap_ns; /* between two calls */
  struct sim_erasure *all;
  unsigned excused; /* the nodes that the operator has ever tried to remove or forget; one bit for each */
  struct {
    struct sim_task call, job;
    struct sim_erasure *erasure; /* of the call */
  } node[SIM_NODES];
};

static inline bool erasure_covers(const struct sim_erasure *x, unsigned key) {
  return key - x->first_key < x->keys;
}

/* ---- sim_erasure.c ---------------------------------------------------------------------------- */

bool erasure_world(const struct world *); /* works in all worlds */
/* Completes the plan. Returns false if the seed selects another kind of world. */
bool erasure_plan(struct world *);
void erasure_start(struct world *);
void erasure_node_gone(struct sim_node *); /* before its engine is closed */
bool erasure_converged(struct world *);
void erasure_free(struct world *);

/* ---- sim_erasure_model.c ---------------------------------------------------------------------- */

/* Takes in a commit of a new block. Returns a request for it if an erasure wrote it, or else NULL. */
struct wreq *erasure_own_commit(struct sim_node *, struct rec *, const struct wal_commit *);
/* Returns a request for the upgrade to format 2 that precedes the first erasure. */
struct wreq *erasure_upgrade(struct sim_node *);
/* Checks the acknowledged erasures against all epochs. */
void erasure_check_epochs(struct sim_node *);

/* ---- sim_erasure_files.c ---------------------------------------------------------------------- */

/* Checks that no file of the node has a value that the erasure covers. */
void erasure_check_disk(struct sim_node *, const struct sim_erasure *);
/* Returns true if the erasure job is replacing this file in diverged/. Checks what the new file keeps. */
bool erasure_rewrites(struct sim_node *, enum disk_step, const char *name);

#endif
