/* RocksDB in a process that is somebody else's.
 *
 * It has threads that all its handles share: a pool, made at the first open, and a timer. They outlive the handles, and end
 * in destructors that exit() runs. A program that knows nothing of that
 *
 *   takes signals      the threads inherit a mask that blocks them
 *   has few threads    the open that gets none fails, and nothing else does
 *   forks              the child has the pool's records, but not its threads: a flush there would wait for ever. So the pool is
 *                      emptied before a fork if no store is open, and a child can make its own; a child of a process
 *                      with an open store opens none
 *   exits              while other threads write: they would use what is destructed already. So stores stop before that
 */
#ifndef DW_STORE_PROCESS_H
#define DW_STORE_PROCESS_H

#include <rocksdb/c.h>
#include <stdbool.h>

#include "engine/store/rocksdb/exit_guard.h"

/* rocksdb_open or rocksdb_open_for_read_only. Other codes than DW_OK come with this thread's message and no *err:
 * DW_NO_MEMORY, DW_UNSUPPORTED (a forked child), DW_CLOSED (the process exits). */
int process_open(const rocksdb_options_t *, const char *dir, bool read_only, rocksdb_t **, char **err);
void process_close(rocksdb_t *);

/* Around whatever is done with RocksDB, calls within calls too. False, with this thread's message: the process exits, and nothing
 * may be begun. */
bool process_enter(void);
static inline void process_leave(void) { seat_leave(); }

#endif
