/* The thread that runs a node's failover machine against its coordinator and its engine.
 *
 *  the node --start--> thread: machine (failover.h) <-> coordinator (etcd.c)
 *        <--open as--     |                          <-> engine: dw_promote, dw_follow, dw_status_get
 *        --attach-------->|                          --> replication/util/audit.h
 *
 * The engine is not open yet when the thread starts: whether a node opens as primary is the lease's question. Promotions run in
 * a thread of their own, so that the lease is renewed meanwhile. Times are CLOCK_BOOTTIME, which goes on while the machine
 * sleeps. Nothing of the engine ever waits for the coordinator.
 */
#ifndef DW_CMD_FAILOVER_RUN_H
#define DW_CMD_FAILOVER_RUN_H

#include "dabbawal_failover.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/machine.h"
#include "replication/util/audit.h"

struct failover_run_options {
  const char *url, *cluster; /* borrowed for the start only */
  struct coord_access access; /* likewise */
  struct audit *audit;       /* borrowed until failover_run_stop; may be NULL */
  struct failover_options machine; /* its strings are borrowed for the run's life */
  bool has_data;                   /* the data directory is not new */
  bool removed;                    /* its NODE file says that it was removed from the cluster */
  uint64_t own_epoch;              /* the last one that it has begun; 0: none */
  uint64_t voted_epoch;            /* the result of failover_stored_vote for its NODE file */
  struct hash128 own_cluster;      /* what its data is of; zero: of none yet */
  _Atomic uint64_t max_lag_ms;             /* as in dw_promote_options */
  char app_address[DW_APP_ADDRESS_BYTES]; /* as in dw_coordinator; "": none */
  dw_primary_fn on_primary;               /* may be NULL */
  void *on_primary_arg;
  dw_log_fn log;
  void *log_arg;
};

struct failover_run;

int failover_run_start(const struct failover_run_options *, struct failover_run **);

/* Waits until it is known as what to open the engine, and whom to follow ("": nobody). False: `stop` said so (asked now and then). */
bool failover_run_role(struct failover_run *, bool (*stop)(void *), void *arg, dw_role *, char primary[FAILOVER_TEXT]);
/* After that: did the coordinator say that there has never been a primary under the name? */
bool failover_run_finds_none(struct failover_run *);
/* The engine is open (rc DW_OK), or could not be opened. */
void failover_run_attach(struct failover_run *, dw_engine *, int rc, const char *why);

/* Any thread. As failover_tune, and max_lag_ms of the options. */
void failover_run_tune(struct failover_run *, const struct failover_options *, uint64_t max_lag_ms);
void failover_run_set_priority(struct failover_run *, uint32_t priority); /* any thread */
/* Finds the primary in the node's status, and adds its application address. The run may be NULL. Any thread. */
void failover_run_primary(struct failover_run *, const dw_status *, dw_primary *);
void failover_run_report(struct failover_run *, struct failover_report *); /* any thread */
/* For drills: while `on`, the node accepts no writes, and its requests to the coordinator fail. Any thread. */
void failover_run_isolate(struct failover_run *, bool on);
/* Who may take over from this node when it stops: ids, the best first; returns how many. Waits for a fresh look at the
 * coordinator, four seconds at most. One thread at a time, before failover_run_stop. */
uint32_t failover_run_heirs(struct failover_run *, uint64_t ids[FAILOVER_MEMBERS]);
/* Steps down, gives the lease back, as far as the coordinator answers; a few seconds at most. Before the engine closes. */
void failover_run_stop(struct failover_run *);
void failover_run_free(struct failover_run *); /* after it; NULL is fine */

#endif
