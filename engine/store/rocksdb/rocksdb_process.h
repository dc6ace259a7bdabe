/* Makes RocksDB safe to embed in an application that is unaware of it.
 *
 * All RocksDB handles share a thread pool, which the first open creates, and a timer thread. These threads outlive
 * the handles and are stopped by destructors that exit() runs. This module handles four consequences:
 *
 *   signals        The threads inherit a mask that blocks the application's signals.
 *   thread limits  If threads cannot be started, the open fails and nothing else is affected.
 *   fork           A child inherits the pool's state but not its threads, so a flush would wait forever. If no
 *                  store is open, the pool is emptied before the fork, and the child can start its own. The
 *                  child of a process with an open store cannot open a store.
 *   exit           Threads that are still writing would use destroyed objects, so the stores are stopped before
 *                  the destructors run. */
#ifndef DW_ENGINE_STORE_ROCKSDB_ROCKSDB_PROCESS_H
#define DW_ENGINE_STORE_ROCKSDB_ROCKSDB_PROCESS_H

#include <rocksdb/c.h>
#include <stdbool.h>

#include "engine/store/rocksdb/exit_guard.h"

/* Calls rocksdb_open or rocksdb_open_for_read_only. DW_OK means that the call was made, and *err has RocksDB's
 * result. Otherwise *err is not set, and the thread's error message explains the code: DW_NO_MEMORY, DW_UNSUPPORTED
 * (in a forked child) or DW_CLOSED (the process is exiting). */
int process_open(const rocksdb_options_t *, const char *dir, bool read_only, rocksdb_t **, char **err);
void process_close(rocksdb_t *);

/* Call these around every use of RocksDB; they may be nested. If the process is exiting, process_enter sets the
 * thread's error message and returns false, and the caller must not call RocksDB. */
bool process_enter(void);
static inline void process_leave(void) {
  exit_guard_leave();
}

#endif
