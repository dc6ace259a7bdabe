/* The steps that open and close a node with a coordinator. dw_open_coordinated and the daemons both take them:
 *
 *   coordinated_start, coordinated_await_role, (open the engine), coordinated_attach, ...,
 *   coordinated_hand_over, failover_run_stop, (close the engine), failover_run_free */
#ifndef DW_FAILOVER_COORDINATED_H
#define DW_FAILOVER_COORDINATED_H

#include "dabbawal_failover.h"
#include "replication/failover/run.h"

struct coordinated_node {
  const char *dir;
  const char *const *own_files; /* as for node_open_beside */
  const dw_options *options;    /* its log function must accept calls from any thread */
  bool may_create;              /* false: it does not create a cluster, even if its role is DW_PRIMARY */
  bool wait_for_peers;          /* it creates one only when all its peers have registered without data */
  struct audit *audit;          /* may be NULL */
};

/* Borrows the addresses and the regions until failover_run_free. */
int coordinated_start(const dw_coordinator *, const struct coordinated_node *, struct failover_run **);
/* Waits for the role, and sets it in the options, which then point to `primary`. Returns DW_CLOSED or DW_TIMEOUT if
 * `cancel` or `wait_ms` ends the wait. */
int coordinated_await_role(struct failover_run *, const dw_coordinator *, dw_options *, char primary[FAILOVER_TEXT]);
/* Takes the result of opening the engine. Returns it, or DW_INVALID if the open engine must not be the primary. */
int coordinated_attach(struct failover_run *, const dw_options *, dw_engine *, int rc);

/* Asks a follower to take over through its client port, and waits up to left_ms for the result. */
struct client_port_caller {
  int (*ask)(const void *arg, const char *client_address, uint32_t left_ms);
  const void *arg;
};

/* Hands the primary role to a follower before a clean shutdown, as `dabbawal switchover` does. Writes then pause for
 * tens of milliseconds, and no failover is counted. It asks the followers that are ready, in the order of
 * failover_run_heirs. If none takes over within a few seconds, it returns, and automatic failover elects a successor.
 *
 * `older` is for followers of releases that cannot be asked on their replication port, and may be NULL. Does nothing
 * unless the node is the primary. */
void coordinated_hand_over(dw_engine *, struct failover_run *, const struct client_port_caller *older, dw_log_fn,
                           void *log_arg);

/* Returns DW_INVALID if the text does not follow the rules for dw_coordinator.app_address. Accepts NULL. */
int coordinated_check_app_address(const char *);

#endif
