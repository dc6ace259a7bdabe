/* What the threads of this process are doing, as the kernel tells it in /proc: nobody has to report, so nobody pays, and RocksDB's
 * threads are seen like ours. It takes none of the daemon's locks and touches no disk. */
#ifndef DW_CMD_WATCHDOG_THREADS_H
#define DW_CMD_WATCHDOG_THREADS_H

#include "replication/server/process/watchdog.h"

#define WATCHDOG_THREADS 1024u

/* Fills `out` with all threads but the caller, and returns how many. 0: they can't be listed, or are too many. */
size_t watchdog_threads(struct thread_seen out[WATCHDOG_THREADS]);

#endif
