/* The state that the parts of conditional writes share: write_tracking.c follows the log, write_view.c answers decide
 * functions, and conditional_write.c evaluates a group. The functions require the log role. */
#ifndef DW_ENGINE_CONDITIONAL_CONDITIONAL_WRITE_STATE_H
#define DW_ENGINE_CONDITIONAL_CONDITIONAL_WRITE_STATE_H

#include "engine/apply/apply_listeners.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/internal.h"
#include "engine/conditional/conditional_write.h"
#include "engine/conditional/conditional_write_internal.h"
#include "engine/conditional/long_write_engine.h"
#include "engine/conditional/recent_writes.h"
#include "engine/conditional/wait_table.h"

#define TRACKING_IDLE_NS 600000000000ull /* tracking stops after this long without use */
#define KEPT_VALUE_BYTES 4096u /* larger values are not tracked; a write that reads one waits until it is applied */

/* Only the holder of the log role uses these fields, except for the atomic ones and the two tables. */
struct conditional_writes {
  atomic_bool asked;          /* a thread has made a read that a write will depend on */
  bool on;                    /* `logged` has everything that is logged but not applied, up to `end` in `epoch` */
  bool partial;               /* except for some writes to keys that have no trigger */
  uint64_t all_keys_until_ns; /* until then, more than the trigger needs `logged` */
  dw_lsn end;
  uint64_t epoch;
  struct recent_writes *logged; /* NULL if it was not needed recently */
  dw_lsn keys_only_lsn;         /* a commit up to here may have changed elements without updating their entries */
  uint64_t used_ns;             /* when `logged` was last needed */
  dw_batch out;                 /* the operations of the write that is being decided */
  struct buf bodies, scratch;
  struct buf increments; /* of that write: an array of struct operation_note */
  struct buf records;    /* the spare body for the trigger's records */
  uint32_t hinted[256];  /* by a key's first byte: a bit for each namespace that has a hint in the log (ttl.h) */
  struct wait_table writes, readers;
  struct apply_listeners listeners;
  struct write_trigger trigger;
  struct key_locks locks;
  struct long_writes long_writes;
  _Atomic(const char *) exclusive_refusal; /* see key_restrictions.h */
};

static inline bool has_exclusive_writer(const struct conditional_writes *x) {
  return atomic_load_explicit(&x->exclusive_refusal, memory_order_relaxed) != NULL;
}

/* True if each write must be checked against key_restrictions.h. */
static inline bool restricts_keys(const dw_engine *e) {
  return atomic_load_explicit(&e->key_restrictions, memory_order_relaxed) != 0;
}

struct write_view {
  dw_engine *e;
  struct conditional_group *turn;
  struct write_request *request;
  dw_batch *out;
  struct write_request *last_kept;
  const struct request_list *kept;  /* the earlier requests of this group that will be logged */
  dw_lsn lsn;                       /* this write's LSN, if it is logged */
  struct recent_writes *own_writes; /* an index of the operations in `out`, built on demand */
  size_t own_writes_bytes;          /* how many bytes of operations that index covers */
  bool unsettled;                   /* the write has seen data that is logged but not applied */
  bool drop;
  bool ends_group;
  bool is_movable;          /* a worker could repeat what the decide function has done */
  uint64_t trigger_records; /* how many more the trigger may read; 0 once it has exceeded that */
  bool own_run;             /* the group has room for the write in a block of its own */
  bool untracked;           /* set by write_view_skip_tracking */
  bool is_imported;         /* set by write_view_set_imported */
  bool is_exclusive;        /* set by write_view_be_exclusive */
  bool skips_guard;         /* set by write_view_skip_guard */
  bool is_repair;           /* set by write_view_be_repair */
  bool has_checked_token;   /* set by write_view_check_token_early */
  enum token_attempt attempt;
  bool reads_group;                      /* set by write_view_read_from_group */
  const struct prefetch_set *prefetched; /* may be NULL */
  dw_lsn repeats;
  dw_lsn waits_for; /* if not 0, the write must wait until this LSN is applied */
  bool next_group;  /* the write does not fit, and moves to the next group */
  struct locking_write locking;
  struct leader_budget budget;
  struct protection {
    int (*check)(void *arg, struct write_view *); /* set by write_view_protect */
    void *arg;
    bool is_running;
  } protection;
  struct long_write *worker; /* set if this is a worker's view, which has no request */

  const struct awaited_key *woken_by; /* set if the write has just been woken */
  struct key_wait *wait;              /* set by write_view_wait */
};

/* Rebuilds `logged` if it does not match the log. The log's end differs after a failed append, or if another primary
 * has written. The epoch reveals such a change if the log happens to end at the same LSN. */
int tracking_sync_with_log(dw_engine *, const struct conditional_group *);
void tracking_add_body(struct recent_writes *, dw_lsn, const uint8_t *body, size_t n);
/* The same without the elements of collections, which would take long and push out other writes. */
void tracking_add_keys(struct conditional_writes *, dw_lsn, const uint8_t *body, size_t n);

/* Returns the request's own operations. For a large write that was built in advance, they may exist only in its block,
 * and are then valid until the next call. */
int request_own_body(dw_engine *, const struct write_request *, const uint8_t **body, size_t *n);

/* Adds the trigger's records for the write to `out`, or returns the trigger's refusal. */
int write_trigger_run(dw_engine *, struct write_view *, struct write_request *);
/* The same on a worker that has locked the written keys. It leaves a small write to the leader. */
int write_trigger_run_on_worker(struct write_view *);

/* The unapplied commits of an earlier primary may have set the first trigger. */
static inline bool may_have_trigger(const dw_engine *e, dw_lsn applied) {
  return atomic_load_explicit(&e->features, memory_order_relaxed) & e->conditional_writes->trigger.ops->feature ||
         (applied < atomic_load_explicit(&e->tenure.recovered_lsn, memory_order_relaxed) && engine_format(e) > 1);
}

static inline bool log_may_have_locks(const dw_engine *e) {
  const uint32_t features = atomic_load_explicit(&e->features, memory_order_relaxed) |
                            atomic_load_explicit(&e->tenure.tail_features, memory_order_relaxed);
  return features & e->conditional_writes->locks.owner->feature;
}

#endif
