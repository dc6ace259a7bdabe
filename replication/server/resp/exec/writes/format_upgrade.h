/* Upgrades the cluster to format 2 before the first write that needs it. Runs on the connection's loop. */
#ifndef DW_RESP_EXEC_FORMAT_UPGRADE_H
#define DW_RESP_EXEC_FORMAT_UPGRADE_H

#include "replication/server/resp/command.h"

/* True if this command, alone or in a transaction, needs format 2 and the cluster does not use it yet. */
bool format_upgrade_needed(const struct conn *, const struct cmd *);
/* The handler then returns this. The command runs again after the upgrade, or gets an error if that is refused. */
enum handled format_upgrade_await(struct conn *);

#endif
