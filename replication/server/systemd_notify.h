/* Reports the daemon's state to its service manager by sending sd_notify(3) datagrams to $NOTIFY_SOCKET. See
 * replication/package/README.md. The order of calls is:
 *
 *   notify_start, [notify_waiting], notify_opening, notify_ready, [notify_reloading, notify_reloaded]...,
 *   notify_stopping, notify_end
 *
 * A fast startup sends nothing before READY=1. One thread updates the status line. If $WATCHDOG_USEC is set, a
 * second thread sends watchdog keep-alives (see watchdog_threads.h) and never waits for the engine. Without
 * $NOTIFY_SOCKET there are no threads and the handle is NULL, which every function accepts. All functions except
 * notify_end may be called from any thread. */
#ifndef DW_SYSTEMD_NOTIFY_H
#define DW_SYSTEMD_NOTIFY_H

#include "engine/core/daemon_hooks.h"
#include "replication/server/process/log.h"

struct notify;

/* Borrows the logger until notify_end. If $NOTIFY_SOCKET is not a local address, logs a warning and treats it as
 * unset. Returns DW_IO or DW_NO_MEMORY on failure. */
int notify_start(struct logger *, struct notify **);

/* Reports that the node is waiting for the coordinator. Unlike recovery, this does not extend the startup timeout,
 * because the wait may never end and the operator needs a result. */
void notify_waiting(struct notify *, const char *coordinator);
/* Returns the structure in which the engine reports its replay progress (daemon_hooks.replay). It is valid until
 * notify_end. */
struct replay_progress *notify_opening(struct notify *);
/* Sends READY=1. Borrows the engine until notify_stopping. */
void notify_ready(struct notify *, dw_engine *);
/* Report the start and end of a reload. They send nothing unless the daemon is ready. `refused` is the reason why
 * the reload failed, or NULL on success. Only one reload may run at a time.
 *
 * sd_notify cannot report a failed reload, so replication/package/reload waits for a result in $RUNTIME_DIRECTORY.
 * notify_start creates the file reload-result to show that this daemon reports results. notify_reloading opens and
 * unlinks reload-request if it exists, and notify_reloaded writes one line to it: "OK" or `refused`. */
void notify_reloading(struct notify *);
void notify_reloaded(struct notify *, const char *refused);
/* Sends STOPPING=1. The engine is not used after this call returns. Watchdog keep-alives continue. */
void notify_stopping(struct notify *);
void notify_end(struct notify *);

#endif
