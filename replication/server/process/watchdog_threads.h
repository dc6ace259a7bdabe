/* Samples the state of this process's threads from /proc. The threads do not report anything themselves, so it costs
 * them nothing and covers RocksDB's threads too. It takes none of the daemon's locks and does no disk I/O. */
#ifndef DW_PROCESS_WATCHDOG_THREADS_H
#define DW_PROCESS_WATCHDOG_THREADS_H

#include "replication/server/process/watchdog.h"

#define WATCHDOG_THREADS 1024u

/* Fills `out` with all threads except the caller and returns their number. Returns 0 if they cannot be listed or are
 * too many. */
size_t watchdog_threads(struct thread_sample out[WATCHDOG_THREADS]);

#endif
