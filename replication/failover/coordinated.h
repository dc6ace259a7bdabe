/* The steps that open a node with a coordinator. dw_open_coordinated and the daemons both take them:
 *
 *   coordinated_start, coordinated_await_role, (open the engine), coordinated_attach, ...,
 *   failover_run_stop, (close the engine), failover_run_free */
#ifndef DW_FAILOVER_COORDINATED_H
#define DW_FAILOVER_COORDINATED_H

#include "dabbawal_failover.h"
#include "replication/failover/run.h"

struct coordinated_node {
  const char *dir;
  const char *const *own_files; /* as for node_open_beside */
  const dw_options *options;    /* its log function must accept calls from any thread */
  bool may_create;              /* false: it does not create a cluster, even if its role is DW_PRIMARY */
  struct audit *audit;          /* may be NULL */
};

/* Borrows the addresses and the regions until failover_run_free. */
int coordinated_start(const dw_coordinator *, const struct coordinated_node *, struct failover_run **);
/* Waits for the role, and sets it in the options, which then point to `primary`. Returns DW_CLOSED or DW_TIMEOUT if
 * `cancel` or `wait_ms` ends the wait. */
int coordinated_await_role(struct failover_run *, const dw_coordinator *, dw_options *, char primary[FAILOVER_TEXT]);
/* Takes the result of opening the engine. Returns it, or DW_INVALID if the open engine must not be the primary. */
int coordinated_attach(struct failover_run *, const dw_options *, dw_engine *, int rc);
/* For a primary that stops without a handover: waits up to 2 s until a follower has received the whole log, and logs a
 * warning if none has. The follower that takes over would drop the asynchronous writes that it lacks. */
void coordinated_await_follower(dw_engine *, dw_log_fn, void *log_arg);

/* Returns DW_INVALID if the text does not follow the rules for dw_coordinator.app_address. Accepts NULL. */
int coordinated_check_app_address(const char *);

#endif
