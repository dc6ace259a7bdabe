/* Locks on keys that outlast a write. One logged write takes them, and a later one releases them. Meanwhile other
 * writes to these keys wait (lock_waits.h).
 *
 * One module owns the locks: it stores them in the log, and keeps the table equal to the log. The log leader checks
 * each write against the table, and against the locks of long writes (long_write.h). Unless a comment says otherwise,
 * the fields and functions require the log role. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_LOCKS_H
#define DW_ENGINE_CONDITIONAL_KEY_LOCKS_H

#include "engine/commit/write_rules.h"
#include "engine/conditional/conditional_write.h"
#include "engine/conditional/lock_table.h"

struct lock_owner {
  uint32_t feature;          /* the BLOCK_FEATURE_* of a log that may hold locks */
  write_decide_fn releasing; /* a write with this decide function never waits for the owner's locks */

  int (*load)(struct write_view *); /* fills the table unless it is `loaded`; has the errors of write_view_get */
  /* For a write that takes locks. `note_read` sees each key and range that it reads. After its decide function, `take`
   * gets its operations and checks their locks, and `store` replaces `out` with the records to log instead. */
  int (*note_read)(struct write_view *, const struct key_lock *);
  int (*take)(struct write_view *, struct slice own, const dw_batch *out);
  int (*may_await)(struct write_view *, const dw_token *holder); /* fails if waiting could end in a cycle */
  int (*store)(struct write_view *, uint32_t user, struct write_policy, dw_batch *out);
  /* Updates the table from the operations of a write that takes or releases locks, and that will be logged. */
  void (*note_logged)(dw_engine *, const uint8_t *body, size_t n);
  /* Returns true if the operation puts or deletes the record that holds a locking write's changes. Any thread. */
  bool (*holds_writes)(const struct wal_op *);
  /* Returns DW_TIMEOUT with a message about the holder. `behind` says that only an earlier write of the same client has
   * met the lock. Runs with the commit mutex. */
  int (*timed_out)(const dw_token *holder, bool behind);
};

/* It starts zeroed. */
struct key_locks {
  const struct lock_owner *owner; /* exactly one module sets it, in its `init` (modules/modules.h) */
  bool in_use;                    /* a lock is held, or may be, so each write must be checked */
  bool loaded;                    /* `table` matches the log */
  bool released;                  /* a lock may have been released since the waiting writes were last looked at */
  uint64_t epoch;                 /* in which `table` was last loaded */
  uint64_t failed_changes;        /* groups that took or released locks, and could not be appended */
  struct lock_table table;
  dw_token awaited; /* the holder of the lock that the current write waits for */
};
struct key_locks *engine_key_locks(const dw_engine *);

/* Makes the next write load the table. Call it when the log may differ from what was decided. */
void key_locks_invalidate(dw_engine *);

REQUIRES_MU bool key_locks_are_held(const dw_engine *, const dw_token *holder);

/* What the view of one write notes. It is small, because every tracked write has a view. */
struct locking_write {
  bool takes;                              /* it takes locks instead of changing its keys */
  bool releases;                           /* no lock can hold it up */
  bool waits;                              /* for `awaited` */
  const struct write_policy *policy_limit; /* if not NULL, the write rules ask no more of it */
};
struct locking_write *write_view_locking(struct write_view *);
/* Adds a key or range to the locks of a write that takes locks. Has the errors of the owner's `note_read`. */
int write_view_lock_read(struct write_view *, const struct key_lock *);

/* ---- for decide functions -------------------------------------------------------------------------- */

/* Also returns true if the key guard (key_guard.h) allows no change of the key now. */
bool write_view_is_locked(struct write_view *, uint8_t ns, const void *key, size_t klen);

/* These make the write wait for a lock. They then return an error, which the decide function must return. */

int write_view_await_holder(struct write_view *, const dw_token *holder);      /* unless it is NULL */
int write_view_await_long_write(struct write_view *, const struct key_lock *); /* if one holds that lock */
/* If one of these operations changes a locked key. */
int write_view_await_operations(struct write_view *, struct slice operations);
/* If `matches` returns true for any lock. */
int write_view_await_matching(struct write_view *, key_lock_match_fn matches, const void *arg);
/* If the key, or with `prefix` a key that begins with it, is locked in any database. */
int write_view_await_key(struct write_view *, const void *key, size_t klen, bool prefix);

#endif
