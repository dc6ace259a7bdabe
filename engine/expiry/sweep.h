/* The sweep runs on the primary. It deletes expired keys, and evicts keys when the size limit is exceeded. Readers
 * never wait for it.
 *
 *   applier --puts---> expiry_map.h ------> sweep_expired.c --+
 *           \-bytes--> eviction_policy.h -> sweep_evict.c ----+--> keys --> one conditional write
 *
 * The write deletes each key unless the key has changed since the scan. One write of a few thousand keys is in progress
 * at a time, and the log leader does not read the store for it, so it barely delays other writers. Writers are
 * throttled only if they outpace eviction; they then alternate with longer sweep steps.
 *
 * The sweep has no persistent state. After an open or a promotion, it scans all ranges that have had TTLs (ttl.h) and
 * measures the size again. */
#ifndef DW_ENGINE_EXPIRY_SWEEP_H
#define DW_ENGINE_EXPIRY_SWEEP_H

#include "engine/core/engine.h"
#include "engine/expiry/eviction_policy.h"
#include "engine/expiry/expiry_map.h"

int sweep_open(dw_engine *);                                          /* returns DW_NO_MEMORY on failure */
void sweep_close(dw_engine *);                                        /* no sweep write may be in progress */
void sweep_applied(dw_engine *, const struct store_body *, size_t n); /* called by the primary's applier */
void sweep_run(void *engine); /* the background job: runs one step if it is due. Call it without the engine's mutex */
void sweep_wake(dw_engine *); /* wakes that job. Call it without the engine's mutex */
void sweep_status(dw_engine *, dw_status *);

/* Reports that a key, given with its namespace, was read. Does nothing without a size limit. Any thread may call it. */
void sweep_read(dw_engine *, const uint8_t *key, size_t klen);

/* ---- internal to engine/expiry/ ---------------------------------------------------------------------- */

#define SWEEP_STEP_WORK 8192u /* the records that one step scans; each KiB counts as one more record */

/* A scan of a range that can span several steps. */
struct sweep_walk {
  uint8_t ns;
  struct buf from; /* the next key; empty at the start of the range */
};
struct sweep_record {
  uint8_t ns;
  const char *key;
  size_t klen;
  uint64_t deadline_ms, bytes; /* bytes: the size of the key plus the value */
};

struct sweep {
  pthread_mutex_t mu;     /* taken after all other locks and never held during I/O */
  struct expiry_map *due; /* guarded by mu; NULL until the first TTL is seen */
  bool unknown;           /* guarded by mu; the store may have TTLs that `due` lacks */

  atomic_uint_fast64_t put_bytes; /* the total bytes put that count towards the limit; the applier updates it */
  atomic_uint tick;               /* a logical clock that advances with put_bytes */
  atomic_uint *used;              /* by key hash: the tick of the last read or write */
  size_t used_mask, prefix_n;
  atomic_uint_fast64_t expired, evicted, measured_size; /* for the status */

  atomic_bool writing; /* if set, the write in progress owns the fields below; otherwise the job does */
  uint64_t epoch, again_ns;
  uint64_t now_ms, budget, work, useful; /* for the current step */
  dw_point point;                        /* the scan has seen all writes up to this position */
  struct buf candidates;                 /* the keys to delete; private to sweep.c */
  bool eviction_turn;

  struct expiry_span span; /* the span being scanned, removed from the map; none if its due_ms is 0 */
  struct sweep_walk due_walk;
  uint64_t due_again_ns;

  struct eviction *eviction; /* NULL if there is no size limit */
  struct sweep_walk eviction_walk;
};

/* Continues a scan until the step's budget is used. Queues a record for deletion if `should_delete` returns true.
 * After DW_OK, the walk's `from` is empty if the scan is complete. */
int sweep_walk(struct sweep *, struct store *, struct sweep_walk *, dw_range,
               bool (*should_delete)(void *arg, const struct sweep_record *), void *arg);

/* sweep_expired.c */
void sweep_expired_add(struct sweep *, const struct sweep_record *); /* requires the sweep's mu */
uint64_t sweep_expired_next(dw_engine *); /* a monotonic time; UINT64_MAX if nothing is due */
int sweep_expired_step(dw_engine *, struct store *);

/* sweep_evict.c */
int sweep_evict_open(dw_engine *);
void sweep_evict_put(dw_engine *, const struct sweep_record *);
int sweep_evict_step(dw_engine *, struct store *);

#endif
