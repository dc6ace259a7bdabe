/* The inside of struct front, for front.c, which takes writes and moves them on, and front_read.c. */
#ifndef DW_STORE_FRONT_INSIDE_H
#define DW_STORE_FRONT_INSIDE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/store/cache/range_cache_iter.h"
#include "engine/store/cache/row_cache.h"
#include "engine/store/large_values.h"
#include "engine/store/readers.h"
#include "engine/store/store.h"
#include "engine/store/write_buffer/memtable.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"
#include "wal/base/thread_pool.h"

struct front {
  struct store base;
  struct store *under;
  struct store_cache *cache; /* of what is there; NULL: none */
  atomic_bool chunk_full;    /* of the cache, and nobody has seen to it */
  struct scans *scans;       /* iterators over what is there; NULL: they are its own */
  struct large_values *large;
  uint64_t large_saved; /* busy's; large_values_changes when they were put into the store */
  bool read_only;
  struct part_size size;
  struct readers readers;
  struct part parts[2];                       /* under mu, but for readers; their runs: runs_mu */
  struct part *_Atomic active, *_Atomic full; /* full: NULL if its content is in the store */

  pthread_mutex_t runs_mu; /* taken before mu */
  struct buf scratch;      /* runs_mu */

  pthread_mutex_t mu;
  pthread_cond_t moved;
  bool busy; /* somebody writes to the store, or empties the part that is not active */
  bool closing;
  struct wal_pos end, full_end;
  uint64_t written, full_written, settled,
      asked; /* counts of writes: at all, up to full_end, in the store, wanted there */
  atomic_uint_fast64_t
      sent;           /* moves before each write to the store; odd while one is under way that was not in front */
  uint32_t sort_from; /* from so many entries of the active part on the thread sorts them */
  bool many_runs;     /* an iterator met more of them than need be */
  int rc;             /* the store has refused the last write */
  bool there;         /* a thread looks for what front_run does, or is about to */
  struct crew_job job;
  struct crew_job flusher; /* for flushes that nobody waits for */
  bool flushing;
  struct crew_job reclaimer; /* passes a request to reclaim on, after the deletes that came before it */
  bool reclaiming;
  enum store_reclaim reclaim_how; /* the most urgent request while `reclaiming` */
  int flush_rc; /* of the last flush */
  char flush_why[300];
};

static inline struct front *front_of(struct store *s) {
  return (struct front *)s;
}

/* Of a value that is written or seen: which are large is known (large_values.h). */
static inline void front_note_size(struct front *f, const void *key, size_t klen, size_t size) {
  if (size >= LARGE_VALUE_BYTES || large_values_any(f->large)) large_values_note(f->large, hash64(key, klen), size);
}

void front_moved(struct front *); /* mu held: wakes who waits, and has the thread look for work */

/* front_read.c: store_ops */
int front_look(struct store *, const void *key, size_t klen, store_see_fn, void *arg);
void front_ahead(struct store *, const uint64_t *hashes, size_t n);
bool front_point_begin(struct store *, struct store_point *);
int front_point_look(struct store *, const struct store_point *, const void *key, size_t klen, store_see_fn, void *arg);
bool front_point_end(struct store *, const struct store_point *);
int front_iter_range(struct store *, uint8_t ns, const dw_range *, struct store_iter **);
int front_iter_create(struct store *, uint8_t ns, struct store_iter **);
int front_snap_create(struct store *, struct store_snap **);

#endif
