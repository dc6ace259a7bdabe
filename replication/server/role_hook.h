/* The daemon's role change callback. It writes failovers to the audit log and runs the --on-role-change command
 * (docs/operations/role-change-hook.md). A process has one hook, because the engine may call it after dw_close.
 * The main thread calls these functions, in this order. */
#ifndef DW_SERVER_ROLE_HOOK_H
#define DW_SERVER_ROLE_HOOK_H

#include "replication/server/config/config.h"
#include "replication/server/process/log.h"
#include "replication/util/audit.h"

/* Sets the callback in c->engine. Borrows its arguments until role_hook_end. */
void role_hook_install(struct config *c, struct logger *, struct audit *);
/* The daemon serves clients. Commands wait for this, so a daemon that fails to start runs none. */
void role_hook_ready(void);
/* The daemon is stopping. Other commands get one more second, to leave time for the `demoted` command. */
void role_hook_stopping(void);
/* Call it after dw_close. Kills a command that is still running. */
void role_hook_end(void);

#endif
