/* The node's role change callback. It writes failovers to the audit log, calls the embedding program's function, and
 * runs the --on-role-change command (docs/operations/role-change-hook.md). The thread that starts or stops the node
 * calls these functions, in this order. */
#ifndef DW_SERVER_ROLE_HOOK_H
#define DW_SERVER_ROLE_HOOK_H

#include "dabbawal_server.h"
#include "engine/core/daemon_hooks.h"
#include "replication/server/config/config.h"
#include "replication/server/process/log.h"
#include "replication/util/audit.h"

struct role_hook;

/* Sets the callback in c->engine. Borrows the first three arguments until role_hook_end. May return DW_NO_MEMORY. */
int role_hook_install(struct config *c, struct logger *, struct audit *, const dw_server_options *,
                      struct role_hook **);
/* The daemon serves clients. Commands wait for this, so a daemon that fails to start runs none. */
void role_hook_ready(struct role_hook *);
void role_hook_get_status(struct role_hook *, struct role_hook_status *); /* any thread, until role_hook_end */
/* The daemon is stopping. Other commands get one more second, to leave time for the `demoted` command. Accepts NULL. */
void role_hook_stopping(struct role_hook *);
/* Kills a command that is still running, and lets no other one run. Any thread, until role_hook_end. Accepts NULL. */
void role_hook_kill(struct role_hook *);
/* Call it after dw_close. Calls role_hook_kill, and frees the hook. Accepts NULL. */
void role_hook_end(struct role_hook *);

#endif
