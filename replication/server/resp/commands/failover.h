/* FAILOVER and SENTINEL FAILOVER. Both start a switchover and, as in Redis, reply before it has ended. A router would
 * discard a later reply, because it would come from a former primary. The result goes to the log and the audit log. */
#ifndef DW_RESP_COMMANDS_FAILOVER_H
#define DW_RESP_COMMANDS_FAILOVER_H

#include "replication/server/resp/command.h"

enum handled cmd_failover(struct conn *, const struct cmd *);
enum handled sentinel_failover(struct conn *, const struct cmd *); /* the caller has checked the arguments */

#endif
