/* The private state of the write buffer (struct front). front.c accepts writes and flushes them to the store;
 * front_read.c serves reads. */
#ifndef DW_ENGINE_STORE_WRITE_BUFFER_FRONT_INTERNAL_H
#define DW_ENGINE_STORE_WRITE_BUFFER_FRONT_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/store/cache/range_cache_iter.h"
#include "engine/store/cache/row_cache.h"
#include "engine/store/large_values.h"
#include "engine/store/readers.h"
#include "engine/store/store.h"
#include "engine/store/write_buffer/memtable.h"
#include "engine/store/write_pacing.h"
#include "wal/base/bytes.h"
#include "wal/base/thread_pool.h"

struct front {
  struct store base;
  struct store *under;
  struct row_cache *cache;         /* caches records of `under`; may be NULL */
  atomic_bool chunk_full;          /* the row cache has filled a chunk, and this is not handled yet */
  struct range_iters *range_iters; /* cached iterators over `under`; if NULL, its own are used */
  struct large_values *large;
  uint64_t large_saved; /* large_values_changes at the last save; guarded by `busy` */
  bool read_only;
  struct memtable_size size;
  struct readers readers;
  struct memtable memtables[2]; /* guarded by mu, except for lock-free reads; runs_mu guards their runs */
  struct memtable *_Atomic active, *_Atomic full; /* `full` is NULL once its content is in the store */

  pthread_mutex_t runs_mu; /* taken before mu */
  struct buf scratch;      /* guarded by runs_mu */

  pthread_mutex_t mu;
  pthread_cond_t moved;
  bool busy; /* a thread is writing to the store, clearing the inactive memtable or evicting */
  bool closing;
  struct wal_pos end, full_end;
  uint64_t written, full_written, settled,
      asked; /* write counts: total; up to full_end; in the store; requested to be there */
  /* Changes before each store write, and is odd during one that bypasses the buffer. No two stores of a process share a
   * value, so it also serves as the version of a prefetch_entry. */
  atomic_uint_fast64_t sent;
  uint32_t sort_from; /* the job sorts the active memtable once it has this many entries */
  bool many_runs;     /* an iterator found runs that should be merged */
  int rc;             /* the error if the store refused the last write */
  bool there;         /* `job` is running or scheduled */
  struct thread_pool_job job;
  struct thread_pool_job flusher; /* runs asynchronous flushes */
  bool flushing;
  struct thread_pool_job reclaimer; /* forwards a reclaim request after the deletes that preceded it */
  bool reclaiming;
  enum store_reclaim reclaim_how; /* the most urgent request while `reclaiming` */
  int flush_rc;                   /* the result of the last flush */
  char flush_why[300];
  struct pacing *pacing; /* may be NULL */
  struct pacing_load load;
  atomic_uint_fast64_t file_read_ns; /* the moving average of lookups that may read a file */
};

static inline struct front *front_of(struct store *s) {
  return (struct front *)s;
}

void front_moved(struct front *); /* Wakes the waiting threads, and schedules the job if there is work. Requires mu. */

/* Shrinks the other read caches by the row cache's size. Call it without mu. */
void front_row_cache_grew(void *front);

/* front_read.c: store_ops */
int front_look(struct store *, const void *key, size_t klen, store_see_fn, void *arg);
void front_ahead(struct store *, const uint64_t *hashes, size_t n);
bool front_in_memory(struct store *, const void *key, size_t klen);
int front_prefetch(struct store *, struct prefetch_set *, struct prefetch_entry *);
bool front_point_begin(struct store *, struct store_point *);
int front_point_look(struct store *, const struct store_point *, const void *key, size_t klen, store_see_fn, void *arg);
bool front_point_end(struct store *, const struct store_point *);
int front_iter_range(struct store *, uint8_t ns, const dw_range *, struct store_iter **);
int front_iter_create(struct store *, uint8_t ns, struct store_iter **);
int front_snap_create(struct store *, struct store_snap **);

#endif
