/* Automatic failover in the simulator: each node's process runs the production lease machine
 * (replication/failover/machine.h) over a model of etcd, and what the machine asks for drives the same calls as
 * replication/failover/run.c makes.
 *
 *   sim_etcd.c          the coordinator: leases by its own clock, keys, compare-and-swap; what goes wrong with it
 *   sim_lease.c         a node's process: waits for its role, opens, obeys the machine, stops
 *   sim_handover.c      a primary that is told to stop lets another one take over first
 *   sim_fetch.c         the longest log is on a node that cannot be promoted
 *   sim_switchover.c    a planned change of primary with a slow target, after the faults have ended
 *   sim_lease_judge.c   who may acknowledge, judged by the coordinator's truth and the simulator's time
 *   sim_lease_faults.c  what goes wrong, and what the operator still does
 */
#ifndef DW_SIM_LEASE_H
#define DW_SIM_LEASE_H

#include "replication/failover/machine.h"
#include "tests/sim/sim.h"

#define LEASES_MAX 512u

struct etcd_lease {
  uint64_t id;
  int node;
  uint64_t expires_ns; /* true time; never revoked before it */
  uint64_t drops_ns;   /* when it is: a little later */
  uint64_t renewed_ns;
};

struct sim_etcd {
  int32_t rate_ppm;                                /* of its clock */
  uint64_t ttl_ns, down_ns;                        /* down until then */
  uint64_t full_ns;                                /* until then it takes no puts */
  uint64_t cut_to[SIM_NODES], cut_from[SIM_NODES]; /* requests, answers: until then */
  uint64_t far_ns[SIM_NODES];                      /* added to each answer for that node */
  uint32_t loss_pct;
  int64_t revision;
  uint64_t next_lease;
  struct etcd_lease lease[LEASES_MAX];
  uint32_t leases;
  struct failover_view kv;
  uint64_t member_lease[FAILOVER_MEMBERS], member_since_ns[FAILOVER_MEMBERS]; /* with it, and as sound as now */
  int claimed_by;                      /* whose FO_TAKE was the last one that was carried out */
  uint64_t recorded_ns, leaderless_ns; /* since when there is the last failover, and no leader key */
};

struct lease_plan {
  struct failover_options opt; /* what all nodes have in common */
  uint64_t gap_ns;             /* between events of sim_lease_faults.c */
  uint64_t put_ns,
      answer_ns; /* that the coordinator needs to put something on disk, and for each answer, to the very end */
  bool pauses, switchovers, hand;
};

/* A request on its way; freed when nobody waits for it any more. */
struct lease_request {
  struct lease_request *next, **at; /* of all: what is under way when a run ends */
  unsigned refs;
  struct world *w;
  int node;
  uint32_t life;
  struct failover_action action;
  struct failover_answer answer;
  struct failover_view *view;
  uint64_t sent_ns, wall_ms, timeout_ns; /* true times; wall_ms: the sender's clock */
  bool again, lost, arrived;             /* again: it is carried out twice; lost: nobody hears the answer */
  bool by_primary;                       /* that was the sender's role */
};

/* sim_handover.c */
struct lease_handover {
  uint64_t began_ns, pause_ns; /* 0: not yet */
  uint64_t since_ns;           /* by its own clock */
  bool known;
  uint64_t ids[FAILOVER_MEMBERS], asked;
  uint32_t count, next;
};

/* sim_switchover.c */
struct lease_switchover {
  struct rng rng;
  struct sim_node *target; /* NULL: none is under way */
  struct sim_node *restarts; /* crashes and starts again when the target is promoted; may be NULL */
  bool stops, cut_off;
  uint64_t stall_ns; /* the target is yet to stand still for so long */
  uint64_t epoch;    /* the old primary's, and the target's once it is promoted */
  uint64_t term;     /* on record before */
  uint64_t promoted_ns;
};

/* A node's process, and what is known of it from outside. */
struct lease_run {
  struct world *w;
  struct sim_node *n;
  char address[24];
  struct failover_options opt;
  struct failover *f; /* NULL: no process */
  uint32_t life;
  uint64_t turn_ns;
  bool has_data; /* when it began: its directory was not new, and had begun this epoch */
  uint64_t own_epoch, voted_epoch;
  bool known, told, stopping, stopped; /* known: as what to open the engine; told: to stop */
  struct lease_handover handover;
  dw_role open_as;
  int open_follow;
  struct lease_request *out;     /* it waits for the coordinator */
  bool changing, demoting, ours; /* it waits for its engine, until then: */
  uint64_t patience_ns;
  bool following, begun; /* a thread beside it does; begun: the node has taken it on */
  int follow_rc;
  struct role_request change;
  bool promoting, promoted; /* a thread beside it does */
  int promote_rc;
  char promote_why[300];
  struct role_request promo;
  bool restricted;
  uint64_t writes_until_ns; /* by its own clock */
  uint32_t writes_acks;
  /* judged from outside */
  uint64_t epoch;        /* the last one that it began */
  bool by_hand;          /* by an operator's word, and the lease has not followed yet */
  uint64_t began_ns;     /* its process */
  uint64_t woke_ns;      /* when it last went on after it had stood still */
  uint64_t led_until_ns; /* when its leader key went, or may have gone */
  uint64_t resigned_ns;  /* when it last gave it back */
};

/* sim_fetch.c */
struct lease_fetch {
  struct rng rng;
  bool no_coordinator;     /* instead of priority 0 */
  bool disturbs;           /* the source of the next fetch fails */
  unsigned losses, writes; /* still to come */
};

struct sim_lease {
  struct lease_fetch fetch;
  struct lease_plan plan;
  struct sim_etcd etcd;
  struct lease_switchover switchover;
  struct lease_run run[SIM_NODES];
  dw_status *status;
  struct lease_request *requests;
  uint64_t acked_epoch; /* of the sync writes that were acknowledged, the highest that a lease began */
  int acked_by;
};

/* sim_etcd.c */
void etcd_init(struct world *);
void etcd_send(struct world *, struct lease_run *, const struct failover_action *);
struct lease_request *etcd_request_new(struct world *);
void etcd_request_unref(struct lease_request *);
void etcd_answer_in(struct world *, struct lease_request *, uint64_t ns);
/* Until when it is certain that the leader key is, or was, this node's: true time. */
uint64_t etcd_leads_until(const struct world *, int node);
void etcd_outage(struct world *, uint64_t ns);

/* sim_calm.c: returns the primary that has replaced calm.leader, or NULL */
struct sim_node *calm_new_leader(struct world *);

/* sim_lease.c */
void lease_turn_at(struct lease_run *, uint64_t at);
void lease_killed(struct world *, struct sim_node *); /* also one that has no engine yet */

/* sim_handover.c: it was told to stop. False: its successor is on the way */
bool handover_ends(struct lease_run *);

/* sim_lease_faults.c: it has looked, and asks for the leader key. Just then the operator may pause failover. */
void lease_takes_over(struct world *, const struct sim_node *);

/* sim_lease_judge.c: what was carried out at the coordinator. */
void judge_take(struct world *, const struct lease_request *, const struct failover_view *before);
void judge_heard(struct world *, const struct lease_request *);
void judge_record(struct world *, const struct lease_request *, const struct failover_view *before);
void judge_renew(struct world *, const struct lease_request *, const struct etcd_lease *);

/* sim_switchover.c: the node is about to ask for the leader key. */
void switchover_lease_asked(struct world *, const struct sim_node *);

#endif
