/* Conditional writes: atomic read-modify-write operations that are evaluated in log order.
 *
 * A write may carry a decide function instead of, or in addition to, its operations. The log leader calls the function
 * when the write reaches the front of the queue. The function sees each key as the log has it at that moment, including
 * uncommitted writes and earlier writes of the same group. It produces plain puts and deletes, or nothing. Conditions,
 * transactions, counters, idempotency tokens, reservations and the Redis commands that read before they write are all
 * built on this. There is no other test-and-set mechanism.
 *
 *   queue --log leader--> decide(view) --DW_OK with operations--> logged and acknowledged like any write
 *                                      \--no operations, or an error--> answered once the writes it saw are committed
 *
 * So a primary that is about to be fenced never rejects a write because of data that does not get committed.
 *
 * Recently logged keys are tracked in recent_writes.h, but only while conditional writes are in use. The first such
 * write loads the unapplied part of the log. It is loaded again after a failed append, a new epoch or a promotion. */
#ifndef DW_ENGINE_CONDITIONAL_CONDITIONAL_WRITE_H
#define DW_ENGINE_CONDITIONAL_CONDITIONAL_WRITE_H

#include "engine/core/engine.h"
#include "engine/format/value_header.h"

struct prefetch_set;
struct write_view;

/* Decides what a write does. It fills `out`, which starts empty. The write's own operations are logged before those of
 * `out`, unless the function calls write_view_drop_batch. Returns DW_OK, or an error code with its message to reject
 * the write.
 *
 * The function may run on any thread, but calls never overlap and never follow the write's completion. It must be fast,
 * because all writers wait for it; see long_write.h. It may be called more than once; the last call counts. It may use
 * the engine only through write_view_*, and must return their errors unchanged, because one of them means "call me
 * again later". */
typedef int (*write_decide_fn)(void *arg, struct write_view *, dw_batch *out);

/* ---- for decide functions -------------------------------------------------------------------------- */

/* write_view_get looks up a key and passes its value to `see` without copying it. The value is valid until `see`
 * returns. `head` is the value's header, all zero if it has none. The lookup includes the operations in `out`, and
 * treats expired keys as missing. Returns the result of `see`, DW_NOT_FOUND, DW_WRONG_TYPE for a collection, or
 * another error. write_view_get_any also passes the metadata of a collection to `see`. */
typedef int (*write_view_value_fn)(void *arg, const struct value_head *head, const char *val, size_t n);
int write_view_get(struct write_view *, uint8_t ns, const void *key, size_t klen, write_view_value_fn see, void *arg);
int write_view_get_any(struct write_view *, uint8_t ns, const void *key, size_t klen, write_view_value_fn, void *arg);
/* Like write_view_get_any, but also finds a key that has expired and is not deleted yet. */
int write_view_get_expired(struct write_view *, uint8_t ns, const void *key, size_t klen, write_view_value_fn,
                           void *arg);
/* The write_view_value_fn of a caller that only asks whether a key exists. */
int write_view_ignore_value(void *arg, const struct value_head *head, const char *val, size_t n);
/* Makes write_view_get use keys that were loaded in advance (read/prefetch.h). Without that, all writers wait while the
 * log leader reads a key from disk. The set may be NULL, and must stay valid until `decide` returns. */
void write_view_use_prefetched(struct write_view *, const struct prefetch_set *);
/* Makes write_view_get read large values from earlier writes of the same group, instead of waiting until they are
 * applied. */
void write_view_read_from_group(struct write_view *);
/* Creates a snapshot of the keys and expiry times of one namespace, as write_view_get sees them. Its values are not
 * valid. It shows uncommitted writes, so reveal its content only after this write has completed with the result that
 * `decide` returned. A range delete in `out` must cover a whole namespace. The caller destroys the snapshot. */
int write_view_key_snapshot(struct write_view *, uint8_t ns, dw_snapshot **out);
int write_view_is_empty(struct write_view *, uint8_t ns, bool *is_empty); /* according to such a snapshot */
/* Looks up a TTL hint (ttl.h) like write_view_get, usually from a cache. */
int write_view_find_hint(struct write_view *, const uint8_t hint[2]);
/* Returns DW_OK if the key has not changed since the read position. Returns DW_CONFLICT if it has, or if that can no
 * longer be determined. */
int write_view_check_unchanged(struct write_view *, uint8_t ns, const void *key, size_t klen, const dw_point *);
/* Like write_view_check_unchanged, for a key that was missing or expired at that position. Deleting such a key is
 * not a change. */
int write_view_check_still_missing(struct write_view *, uint8_t ns, const void *key, size_t klen, const dw_point *);
/* Sets *n to the number of operations logged since the position. Returns DW_CONFLICT if they are no longer tracked.
 * A caller with a large read set uses this to choose the cheaper check. */
int write_view_count_since(struct write_view *, const dw_point *, size_t *n);
struct logged_op {
  uint64_t hash;           /* key_hash of the key */
  const uint8_t *key, *to; /* both include the namespace. If `to` is not NULL, the range [key, to) was deleted */
  size_t klen, to_n;
};
/* Returns DW_CONFLICT if `conflicts` returns true for an operation logged since the position, or if those operations
 * are no longer tracked. */
int write_view_check_since(struct write_view *, const dw_point *,
                           bool (*conflicts)(void *arg, const struct logged_op *), void *arg);
/* Returns the LSN that this write gets if it is logged. */
dw_lsn write_view_lsn(const struct write_view *);
/* Returns the epoch in which this write is logged. */
uint64_t write_view_epoch(const struct write_view *);
/* Call this if no decide function will ever read or check the keys of this write. They are then not tracked, so that
 * many of them do not push out the recent writes that conflict checks need. */
void write_view_skip_tracking(struct write_view *);
/* While only the trigger (write_trigger.h) needs recent writes, those to other keys are not tracked. Call this before
 * more keys get the trigger, and return its error. */
int write_view_require_all_keys(struct write_view *);
/* Marks this write as a retry of the write at this LSN. Nothing is logged, and the result carries that LSN. */
void write_view_mark_retry(struct write_view *, dw_lsn);
/* What the owner of an idempotency token knows, for write_view_check_token. */
enum token_attempt {
  ATTEMPT_UNKNOWN,
  ATTEMPT_FIRST, /* no earlier attempt has taken effect */
  ATTEMPT_REPEAT /* an earlier attempt may have, less than a minute ago */
};
void write_view_set_attempt(struct write_view *, enum token_attempt);
/* Call this at the end of a decide function that may be slow. If the group has taken too long, the writes after this
 * one move to the next group. */
void write_view_end_group_if_slow(struct write_view *);
void write_view_end_group(struct write_view *); /* moves them in any case */
/* Notes that operation `op` of `out` is an increment, for the trigger.
 * Call it in the order of the operations. Errors: DW_NO_MEMORY. */
int write_view_note_increment(struct write_view *, uint32_t op, int64_t delta);
dw_engine *write_view_engine(const struct write_view *);
/* Discards the write's own operations. */
void write_view_drop_batch(struct write_view *);
/* Returns the write's own operations (wal/format.h), to inspect them or to interleave them with others. They are
 * valid until `decide` returns. write_view_get does not see them. */
int write_view_batch(struct write_view *, const uint8_t **body, size_t *n);
/* Return the log format and the value tag. In format 1, `out` may contain only puts and deletes of user keys. */
unsigned write_view_format(const struct write_view *);
uint64_t write_view_tag(const struct write_view *);
/* Call this if the write needs format 2 but `out` has no value tag, and return its error. The write is retried if
 * the upgrade is already logged, and rejected otherwise. */
int write_view_require_format_2(struct write_view *);
/* Call this before adding data that needs a BLOCK_FEATURE_* to `out`. Enables the feature if necessary. Returns
 * DW_UNSUPPORTED until all nodes support it. */
int write_view_require_feature(struct write_view *, dw_batch *out, uint32_t feature);
/* For data that another cluster has committed. write_view_require_feature then uses features_check_known. */
void write_view_set_imported(struct write_view *);
/* Makes the write wait for the disk, and for enough followers that no promotion can lose it. Returns
 * DW_NOT_ENOUGH_FOLLOWERS, and leaves the write unchanged, if they are not connected. */
int write_view_require_failover_safety(struct write_view *);
int write_view_require_copies(struct write_view *, uint32_t followers); /* the same, with this many followers, or 0 */
/* The followers and other regions that a sync write's options or policies ask for; 0 leaves it to the cluster. */
struct chosen_copies {
  uint8_t acks, regions;
};
struct chosen_copies write_view_chosen_copies(const struct write_view *);
/* Makes this write wait for those of an earlier write. Has the errors of write_view_require_failover_safety. */
int write_view_require_chosen(struct write_view *, struct chosen_copies);
void write_view_set_user(struct write_view *, uint32_t user); /* logs the write under this user id */
/* Returns the commit's timestamp, in ms since the Unix epoch. */
uint64_t write_view_now_ms(const struct write_view *);
/* Returns the time with which expiry times are compared: that timestamp, or 0 for an exclusive writer. */
uint64_t write_view_expiry_ms(const struct write_view *);
const struct live_options *write_view_options(const struct write_view *); /* the engine's live options */

/* ---- writing --------------------------------------------------------------------------------------- */

struct conditional_write {
  write_decide_fn decide;
  void *arg; /* owned by the caller; must stay valid until the write completes */
};
/* Like dw_write and engine_write_async, with a decide function. An error from `decide` is returned with LSN 0. The
 * batch holds the write's own operations and may be NULL. DW_OK with LSN 0 means that there was nothing to write. */
int conditional_write(dw_engine *, const dw_write_options *, const dw_batch *, const struct conditional_write *,
                      dw_lsn *);
/* Like conditional_write, for a write whose only key is known. The key decides its priority and the checks before the
 * queue (commit/write_rules.h). */
int conditional_write_key(dw_engine *, const dw_write_options *, const void *key, size_t n,
                          const struct conditional_write *, dw_lsn *);
/* If `tries` is true, behaves like dw_write_try. */
int conditional_write_async(dw_engine *, const dw_write_options *, const dw_batch *, const struct conditional_write *,
                            bool tries, dw_commit_fn fn, void *arg);
/* Like conditional_write_async, but goes to the front of the queue even if the queue is full. Only for the engine's
 * own writes, one at a time. */
int conditional_write_first(dw_engine *, const struct conditional_write *, dw_commit_fn fn, void *arg);

/* ---- for the engine itself ------------------------------------------------------------------------- */

/* Allocates the module's state. Returns DW_NO_MEMORY on failure. conditional_writes_destroy is safe after a failure. */
int conditional_writes_create(dw_engine *);
void conditional_writes_destroy(dw_engine *);
/* Starts tracking recent writes. Call it before a read that a conditional write will depend on. */
void conditional_writes_track(dw_engine *);
/* Frees memory that has not been used recently. Requires the engine's mutex. */
REQUIRES_MU void conditional_writes_trim(dw_engine *, uint64_t now_ns);

#endif
