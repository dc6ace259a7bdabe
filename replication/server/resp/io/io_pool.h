/* The I/O threads, which read keys from the store's files for the event loops. All loops share one pool. */
#ifndef DW_RESP_IO_IO_POOL_H
#define DW_RESP_IO_IO_POOL_H

#include "engine/store/prefetch_set.h"
#include "replication/server/resp/work.h"

#define IO_THREADS 64u /* the most reads in flight */

/* A work item without `run`. The pool prefetches the entries, several at a time, and then calls work_is_done. It skips
 * the remaining entries if the work is cancelled. */
struct io_request {
  struct work w;
  struct prefetch_set *set;
  struct prefetch_entry *next_entry; /* the first entry to read; the pool reads all entries after it too */
  size_t unfinished;                 /* the number of those entries, at least 1 */
  size_t required;                   /* the entries after this many are skipped if memory is short */
  size_t taken;                      /* used by the pool; starts at 0 */
};

struct io_pool;

/* `cpus` is the number of CPUs that reads may keep busy, at least 1. Starts no thread. DW_OK or DW_NO_MEMORY. */
int io_pool_create(unsigned cpus, struct io_pool **);
void io_pool_free(struct io_pool *); /* no request may be in progress; accepts NULL */
/* Takes the io_requests in the list and empties it. If no thread can be started, the caller reads the keys itself. */
void io_pool_submit(struct io_pool *, struct work_list *requests);
uint64_t io_pool_reads(struct io_pool *); /* the number of keys submitted so far; any thread */

#endif
