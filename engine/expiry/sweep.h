/* The sweep runs on the primary. It deletes expired keys and hash fields, evicts keys when the size limit is exceeded,
 * and deletes the records that deleted collections leave behind (sweep_orphans.c). Readers never wait for it.
 *
 *   applier --puts---> expiry_map.h ------> sweep_expired.c --+
 *           \-bytes--> eviction_policy.h -> sweep_evict.c ----+--> keys --> one conditional write
 *
 * The write deletes each key unless the key has changed since the scan. One write of a few thousand keys is in progress
 * at a time, and the log leader does not read the store for it, so it barely delays other writers. Writers are
 * throttled only if they outpace eviction; they then alternate with longer sweep steps.
 *
 * The sweep has no persistent state. After an open or a promotion, it scans all ranges that have had TTLs (ttl.h),
 * measures the size again and looks for orphaned collections. */
#ifndef DW_ENGINE_EXPIRY_SWEEP_H
#define DW_ENGINE_EXPIRY_SWEEP_H

#include "engine/collections/records.h"
#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "engine/expiry/eviction_policy.h"
#include "engine/expiry/expiry_map.h"
#include "engine/expiry/orphan_policy.h"

int sweep_open(dw_engine *);                                          /* returns DW_NO_MEMORY on failure */
void sweep_close(dw_engine *);                                        /* no sweep write may be in progress */
void sweep_applied(dw_engine *, const struct store_body *, size_t n); /* called by the primary's applier */
WITHOUT_MU void
sweep_run(void *engine); /* the background job: runs one step if it is due. Call it without the engine's mutex */
WITHOUT_MU void sweep_wake(dw_engine *); /* wakes that job. Call it without the engine's mutex */
void sweep_status(dw_engine *, dw_status *);
void sweep_forget_size(
    dw_engine *); /* makes it measure again. Only the job and the modules' `sweep` hooks may call it */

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
  uint64_t deadline_ms, bytes; /* bytes: the size of the key plus the value, or plus a collection's elements */
  uint64_t first_field_ms;     /* as in struct value_head */
  uint64_t expiry_ms;          /* value_expiry_ms */
  uint64_t expired_fields;     /* if not 0, the sweep removes up to this many fields instead of the key */
  bool renamed;                /* a collection got this key through its last change */
  bool staged;                 /* as in struct collection_summary */
};

/* Returns the time at which the key or one of its fields expires, or 0. */
static inline uint64_t sweep_due_ms(const struct sweep_record *r) {
  return earlier_expiry(r->deadline_ms, r->first_field_ms);
}

/* A position in the search for orphaned collections. */
struct orphan_cursor {
  uint8_t key[COLLECTION_ID_BYTES + RECORD_KEY_BYTES]; /* an id, or the key of one of its records */
  size_t id_n, n;                                      /* id_n is 0 at the start and at the end of a pass */
};

struct orphans {
  atomic_uint_fast64_t put;                  /* the total work of element puts; the applier updates it */
  atomic_uint_fast64_t collections, records; /* these three are for orphan_stats.h */
  atomic_bool active;
  struct orphan_plan plan;
  struct orphan_cursor from, to; /* where the current step began and ended */
  struct orphan_step step;
  dw_batch deletes;
  size_t owners_deleted; /* among `deletes` */
};

struct sweep {
  dw_engine *engine;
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
  bool eviction_turn, orphans_turn;

  struct expiry_span span; /* the span being scanned, removed from the map; none if its due_ms is 0 */
  struct sweep_walk due_walk;
  uint64_t due_again_ns;
  dw_snapshot *fields_snapshot; /* during a step that has met expired fields, or NULL */

  struct eviction *eviction; /* NULL if there is no size limit */
  struct sweep_walk eviction_walk;

  struct orphans orphans;
};

/* Continues a scan until the step's budget is used. Queues a record for deletion if `should_delete` returns true.
 * After DW_OK, the walk's `from` is empty if the scan is complete. */
int sweep_walk(struct sweep *, struct store *, struct sweep_walk *, dw_range,
               bool (*should_delete)(void *arg, const struct sweep_record *), void *arg);

/* sweep_expired.c */
void sweep_expired_add(struct sweep *, const struct sweep_record *); /* requires the sweep's mu */
uint64_t sweep_expired_next(dw_engine *); /* a monotonic time; UINT64_MAX if nothing is due */
int sweep_expired_step(dw_engine *, struct store *);

/* sweep_fields.c. The first sets `expired_fields` of a hash that the walk has chosen, and adds to the step's work. The
 * second removes them in the sweep's write, and sets *changed if there were any. */
int sweep_fields_prepare(struct sweep *, struct sweep_record *);
int sweep_fields_remove(const struct sweep *, const struct sweep_record *, struct write_view *, dw_batch *out,
                        bool *changed);

/* sweep_evict.c */
int sweep_evict_open(dw_engine *);
/* `written` is the size of the put, plus that of the element puts that belong to it. */
void sweep_evict_put(dw_engine *, const struct sweep_record *, uint64_t written);
int sweep_evict_step(dw_engine *, struct store *);

/* sweep_orphans.c. A step fills `deletes`, sweep_orphans_decide writes them, and sweep_orphans_finish takes the result
 * of the write, or of the step if there was no write. */
void sweep_orphans_reset(struct orphans *); /* for a new epoch */
uint64_t sweep_orphans_next(dw_engine *);   /* a monotonic time; UINT64_MAX if nothing is due */
int sweep_orphans_step(dw_engine *, struct store *);
int sweep_orphans_decide(void *sweep, struct write_view *, dw_batch *out);
void sweep_orphans_finish(dw_engine *, int rc);

#endif
