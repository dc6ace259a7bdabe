/* Upgrades the cluster to format 2 before the first write that needs it. Runs on the connection's loop. */
#ifndef DW_RESP_EXEC_FORMAT_UPGRADE_H
#define DW_RESP_EXEC_FORMAT_UPGRADE_H

#include "replication/server/resp/command.h"

enum upgrade_need { UPGRADE_NOT_NEEDED, UPGRADE_PREFERRED, UPGRADE_REQUIRED }; /* in rising order */

/* Tells whether this command, alone or in a transaction, must wait for the cluster to use format 2. */
enum upgrade_need format_upgrade_need(const struct conn *, const struct cmd *);
/* The handler then returns this. The command runs again after the upgrade. If that is refused, a command that requires
 * it gets an error, and any other runs without it. */
enum handled format_upgrade_await(struct conn *, enum upgrade_need);

#endif
