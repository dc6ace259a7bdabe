/* Reports a node's role changes to dw_options.on_role_change. After a failover it also runs the probe write and keeps
 * dw_status.last_failover up to date. Without that option, all functions do nothing. They run in the loop thread,
 * unless stated otherwise. */
#ifndef DW_REPLICATION_NODE_ROLE_ROLE_WATCH_H
#define DW_REPLICATION_NODE_ROLE_ROLE_WATCH_H

#include "dabbawal.h"
#include "replication/election/failover_outcome.h"
#include "replication/election/promotion.h"

struct node;
struct receiver;

int role_watch_create(struct node *);   /* Before the loop starts. DW_NO_MEMORY. */
void role_watch_destroy(struct node *); /* After the loop has ended. Waits for the callback, see role_events_close. */
/* Returns when the next call is due. */
uint64_t role_watch_pump(struct node *, uint64_t now_ns, bool tick);

/* The steps of a promotion. `rc` and `why` are its result; they are ignored if no promotion is running. */
void role_watch_promoting(struct node *, const dw_promote_options *, uint64_t now_ns);
void role_watch_elected(struct node *, const struct promotion_config *, bool from_copy);
void role_watch_promoted(struct node *, int rc, const char *why);

/* The receiver has been given bytes from the upstream node. */
void role_watch_input(struct node *, const struct receiver *, uint64_t now_ns);
/* Another node has reported the end of its log; see outcome_log_end. */
void role_watch_log_end(struct node *, uint64_t node_id, const struct wal_pos *end, enum log_end_kind);

void role_watch_last_failover(void *node, dw_failover *); /* replication_ops.last_failover; any thread */

#endif
