/* The primary deletes what is past its deadline, and what has no room under the lid. Readers wait for neither.
 *
 *   applier --puts--> expiry_map.h --sweep_due.c--\
 *           \-bytes-> eviction_policy.h ------sweep_lid.c---+--> keys --> one exact write: each goes unless it has changed since it was seen
 *
 * One write of a few thousand keys is on its way at a time, and the log leader reads nothing for it, so writers hardly notice.
 * Only where they outrun the lid do they wait: then the log and longer steps take turns.
 * Nothing of this is stored: whoever opens or is promoted looks wherever deadlines have been (ttl.h), and measures.
 */
#ifndef DW_SWEEP_H
#define DW_SWEEP_H

#include "engine/core/engine.h"
#include "engine/expiry/eviction_policy.h"
#include "engine/expiry/expiry_map.h"

int sweep_open(dw_engine *);   /* DW_NO_MEMORY */
void sweep_close(dw_engine *); /* nothing is on its way any more */
void sweep_applied(dw_engine *, const struct store_body *, size_t n); /* a primary's apply role: the store has them */
void sweep_run(void *engine); /* one step, if it is time to; the crew's job. Without mu */
void sweep_call(dw_engine *); /* without mu: something may have come for that job */
void sweep_status(dw_engine *, dw_status *);

/* Reports that a key, given with its namespace, was read. Does nothing without a size limit. Any thread may call it. */
void sweep_read(dw_engine *, const uint8_t *key, size_t klen);

/* ---- among its files --------------------------------------------------------------------------------- */

#define SWEEP_STEP_WORK 8192u /* records that one step looks at; a KiB counts as one more */

/* A pass over a range, in as many steps as it takes. */
struct sweep_walk {
  uint8_t ns;
  struct buf from; /* the next key; empty: the range's first */
};
struct sweep_record {
  uint8_t ns;
  const char *key;
  size_t klen;
  uint64_t deadline_ms, bytes; /* of key and value */
};

struct sweep {
  pthread_mutex_t mu;  /* taken last, never held over I/O */
  struct due_map *due; /* mu; NULL: no deadline was met */
  bool unknown;        /* mu; it does not have all that the store has */

  atomic_uint_fast64_t put_bytes; /* under the lid, ever; the applier's to raise, as the next */
  atomic_uint tick;               /* rises with them */
  atomic_uint *used;              /* the tick at which keys of this hash were read or written last */
  size_t used_mask, prefix_n;
  atomic_uint_fast64_t expired, evicted, lid_bytes; /* for the status */

  atomic_bool writing; /* the rest is the write's then, else the job's */
  uint64_t epoch, again_ns;
  uint64_t now_ms, budget, work, useful; /* of the step */
  dw_point point;                /* it has seen all up to there */
  struct buf doomed;             /* sweep.c's */
  bool lids_turn;

  struct due_span span; /* taken from the map; due_ms 0: none */
  struct sweep_walk due_walk;
  uint64_t due_again_ns;

  struct lid *lid; /* NULL: there is none */
  struct sweep_walk lid_walk;
};

/* Goes on, as far as the step's work reaches; what `goes` says so of is deleted. With DW_OK `from` is empty if it has ended. */
int sweep_walk(struct sweep *, struct store *, struct sweep_walk *, dw_range,
               bool (*goes)(void *arg, const struct sweep_record *), void *arg);

/* sweep_expired.c */
void sweep_due_note(struct sweep *, const struct sweep_record *); /* mu held */
uint64_t sweep_due_next(dw_engine *);                             /* monotonic; UINT64_MAX: never */
int sweep_due_step(dw_engine *, struct store *);

/* sweep_evict.c */
int sweep_lid_open(dw_engine *);
void sweep_lid_put(dw_engine *, const struct sweep_record *);
int sweep_lid_step(dw_engine *, struct store *);

#endif
