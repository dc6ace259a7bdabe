/* What a daemon tells its service manager, in the datagrams of sd_notify(3) to $NOTIFY_SOCKET (docs/operations/deploy/install.md).
 *
 *   notify_start  [notify_waiting]  notify_opening  notify_ready  [notify_reloading notify_reloaded]...  notify_stopping  notify_end
 *
 * A start that is quick says nothing before READY=1. One thread keeps the status line; another, where $WATCHDOG_USEC asks for it,
 * feeds the watchdog (watchdog.h), and never waits for the engine. Without $NOTIFY_SOCKET there is neither: the handle is NULL,
 * which every function takes. Any thread may call, but for notify_end.
 */
#ifndef DW_CMD_NOTIFY_H
#define DW_CMD_NOTIFY_H

#include "engine/core/daemon_hooks.h"
#include "replication/server/process/log.h"

struct notify;

/* The log is borrowed until notify_end. A $NOTIFY_SOCKET that is no local address is warned of, and counts as none. DW_IO, DW_NO_MEMORY. */
int notify_start(struct logger *, struct notify **);

/* For the coordinator. Unlike a recovery that asks for no more time: it may never end, and whoever started us wants an answer. */
void notify_waiting(struct notify *, const char *coordinator);
/* Returns where the engine is to note how far it has come: engine_host.replay, valid until notify_end. */
struct host_replay *notify_opening(struct notify *);
/* The engine is borrowed until notify_stopping. */
void notify_ready(struct notify *, dw_engine *);
/* Both do nothing unless the daemon is ready. refused: why the old settings stay; NULL: they do not.
 *
 * sd_notify cannot make a reload fail, so replication/package/reload waits for an answer in $RUNTIME_DIRECTORY. The file
 * reload-result, made by notify_start, says that this daemon answers. notify_reloading opens and unlinks reload-request if it is
 * there, and notify_reloaded writes one line to it: "OK" or `refused`. One reload at a time. */
void notify_reloading(struct notify *);
void notify_reloaded(struct notify *, const char *refused);
/* The watchdog is fed on. When it returns, the engine is not looked at any more. */
void notify_stopping(struct notify *);
void notify_end(struct notify *);

#endif
