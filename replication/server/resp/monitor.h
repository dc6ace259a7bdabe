/* MONITOR (README.md). The thread that runs a command formats its line once, and appends it to a buffer of each event
 * loop that has a monitor. That loop then copies the lines to its monitors. A monitor gets every line or is
 * disconnected. */
#ifndef DW_RESP_MONITOR_H
#define DW_RESP_MONITOR_H

#include <pthread.h>
#include <stdatomic.h>

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

struct resp_loop;
struct resp_server;

struct monitors {
  atomic_uint count;
  pthread_mutex_t mu;
};

struct monitor_lines {
  struct buf text; /* in RESP */
  bool lost;       /* a line did not fit */
};

/* Test this before calling monitor_command or monitor_show. Any thread. */
static inline bool monitors_exist(const struct monitors *m) {
  return atomic_load_explicit(&m->count, memory_order_relaxed) != 0;
}
/* Shows a known command whose arity fits. `origin` is a client's address, or "lua". Any thread. */
void monitor_show(struct resp_server *, unsigned db, const char *origin, const struct cmd *);

/* The rest runs on the connection's event loop. */
void monitor_command(struct conn *, const struct cmd *,
                     const struct cmd_spec *); /* call before each try of a handler */
enum handled cmd_monitor(struct conn *, const struct cmd *);
void monitor_stop(struct conn *);         /* does nothing unless the connection is a monitor */
void monitor_deliver(struct resp_loop *); /* call after a wake-up */

#endif
