/* Simulates transfers between three clusters. tests/sim/README.md lists the faults and the invariants.
 *
 * The engines, the coordinator and the resolver's decisions are production code. Within a cluster, this simulation
 * copies log blocks to the follower by hand, because the other seeds already cover the replication protocol. */
#ifndef DW_SIM_TWO_PHASE_H
#define DW_SIM_TWO_PHASE_H

#include "replication/two_phase/coordinator.h"
#include "replication/two_phase/resolution.h"
#include "tests/sim/sim.h"

#define TWO_PHASE_FIRST_SEED 80000000u
#define DISASTER_FIRST_SEED 120000000u /* the same worlds, with lost history or a lost site */
#define TWO_PHASE_SEEDS 10000000u

#define BANKS 3u
#define MAX_TRANSFERS 200u
#define OPENING_BALANCE 1000

struct bank_node {
  struct bank *bank;
  struct sim_disk *disk;
  dw_engine *e; /* NULL: it is down */
  uint64_t id, mono_base;
};

/* One cluster. A deposed primary keeps running for a while, without knowing that it was replaced. */
struct bank {
  struct bank_world *w;
  char name[2], cluster_id[DW_CLUSTER_ID_BYTES];
  dw_mode mode;
  int64_t clock_offset_ns, clock_error_ns; /* the error begins at a gap, and is corrected later */
  struct bank_node nodes[3], *primary, *follower, *deposed;
  struct bank_node copy;   /* of a node's disk, if `disk` is not NULL; it does not run */
  struct bank_node former; /* the primary from before a roll-back, if `disk` is not NULL */
  bool copy_is_primary;
  uint64_t copied_at, clock_wrong_until;
  uint64_t gap_epoch, latest_gap_ms; /* the epoch of its latest gap, and the highest time of any gap */
  dw_lsn second_site_upto; /* 0: there is none; UINT64_MAX: it has what the follower has; else it was lost here */
  uint64_t down_until, cut_until, follower_stalled_until, deposed_until, resolve_at;
};

/* Each part changes an account, and adds the same amount to its receipt, a key that names the transfer. */
struct transfer {
  unsigned number, parts_n;
  dw_token id;
  struct transfer_part {
    struct bank *bank;
    unsigned account;
    int64_t amount;
    dw_prepare_options options;
  } parts[BANKS];
  struct coordinator coordinator;
  uint64_t gap_epoch; /* of the decider, when the caller began */
  uint32_t timeout_ms;
  dw_txn_state outcome; /* the first that any cluster has given */
  bool marked;          /* the id is from the decider or the library, and not from a UUID generator */
  bool running;         /* the caller is alive and has no result yet */
};

struct bank_world {
  uint64_t seed, now, hash, nodes;
  bool trace, faulty; /* faulty: messages are lost, delayed and repeated, and callers die */
  struct sim_stats *stats;
  struct rng r_plan, r_schedule, r_work, r_fault, r_network;
  unsigned accounts, network_ppm, death_ppm;
  struct bank banks[BANKS];
  struct transfer transfers[MAX_TRANSFERS];
  unsigned transfers_n;
  struct bank_call *calls;
  enum { DISASTER_NONE, DISASTER_HISTORY, DISASTER_SITE } disaster;
  struct rng r_disaster, r_clocks;
  bool wrong_clocks;                        /* of the first cluster at its gaps, and of callers */
  unsigned transfers_before_gap;            /* these may have lost a part in some cluster */
  uint64_t memtable_bytes;                  /* 0: as small as a segment */
  void (*before_close)(struct bank_node *); /* of its engine; may be NULL */
};

/* sim_two_phase_world.c */
uint64_t two_phase_run(uint64_t seed, bool trace, struct sim_stats *); /* returns a hash of all that happened */
void bank_trace(const struct bank *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
_Noreturn void bank_violation(const struct bank *, const char *invariant, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
#define BANK_MUST(b, call)                                                                                             \
  ((call) == DW_OK ? (void)0 : bank_violation(b, "no unexpected error", "%s: %s", #call, dw_last_error()))
void check_told_committed(const struct transfer *);

struct bank_key {
  char text[16];
};
struct bank_key bank_key(char kind, unsigned number); /* 'a' for an account, 'r' for a receipt */

/* sim_two_phase_cluster.c */
void bank_create(struct bank *);
void bank_destroy(struct bank *);
uint64_t bank_wall_ns(const struct bank *);
bool bank_restart(struct bank *); /* returns true if the primary was down, and has started now */
void bank_step(struct bank *);
void bank_write_now(struct bank *, write_decide_fn, void *arg);
void bank_crash(struct bank *, bool power_cut);
void bank_fail_over(struct bank *);
void bank_replicate(struct bank *);
void bank_copy(struct bank *, const struct bank_node *);
/* How the copy of a follower becomes the primary. The copy of a primary just opens. */
enum bank_return { RETURN_OPENED, RETURN_FORCED, RETURN_DECLARED, BANK_RETURNS };
void bank_roll_back(struct bank *, enum bank_return); /* loses all nodes, and continues with the copy */
void bank_keep_former(struct bank *);                 /* keeps the disk of the primary, which must be down */
void bank_start_former(struct bank *);

/* sim_two_phase_disasters.c */
void disaster_begin(struct bank_world *);
void disaster_step(struct bank_world *);
void disaster_end(struct bank_world *);
void operator_step(struct bank *);
void check_outcome(struct bank *, const struct prepared_step *); /* of a step that has succeeded */

/* sim_two_phase_deciders.c. It has its own clock and random numbers, and uses the bank only to report a violation. */
void check_deciders_are_reached(const struct bank *);

/* sim_two_phase_calls.c */
int bank_put(dw_batch *out, struct bank_key, int64_t number);
void transfer_begin(struct bank_world *);
void local_transfer(struct bank *);
void calls_send(struct bank *, const struct prepared_step *);
void calls_drop_resolver(struct bank *); /* its process has ended */
void calls_step(struct bank_world *);    /* gives the callers, the resolvers and the network a turn */

#endif
