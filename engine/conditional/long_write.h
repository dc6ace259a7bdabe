/* Long writes: the part of a decide function that may take long moves from the log leader to a worker thread.
 *
 *   leader: run it --over budget--> worker: run it again --> leader: log the worker's operations
 *
 * The worker's view locks each key before it reads it, waits until the key's earlier writes are applied, and then reads
 * the store. Other writes of a locked key wait (lock_waits.h), and so do later writes of the same client. Nothing that
 * the worker has read can therefore change before its result is logged. The locks exist only in memory.
 *
 * Time stands still for the worker, so it starts again if a key that it has read has expired meanwhile. The next
 * attempt is allowed twice as much time. It treats the keys that expire within that time as missing, and waits until
 * they are. So it ends even if keys expire all the time, and its result is true at the moment when it ends.
 *
 * If two long writes want the same key, the older one waits and the younger one starts again once the key is free. An
 * engine without threads has no long writes. */
#ifndef DW_ENGINE_CONDITIONAL_LONG_WRITE_H
#define DW_ENGINE_CONDITIONAL_LONG_WRITE_H

#include "engine/conditional/conditional_write.h"

#define LONG_WRITES_MAX 4u /* run at the same time; the others wait */

/* ---- for decide functions -------------------------------------------------------------------------- */

/* Put work that may take long between these two calls. `out` must be empty before it:
 *
 *   if (write_view_begin_short(v)) rc = work(arg, v, out);
 *   if (write_view_end_short(v)) rc = write_view_run_long(v, out, work, arg);
 *
 * The first returns false if the write is already known to be long. The second returns true if it is long; the result
 * of `work` then means nothing. */
bool write_view_begin_short(struct write_view *);
bool write_view_end_short(struct write_view *);
/* Starts `work` on a worker, and returns an error that the decide function must pass on. When that is called again,
 * this fills `out` with the worker's operations and returns the result of `work`. `arg` must stay valid until the write
 * completes. `work` may not ask for its LSN. If it reads anything but keys of databases and their elements, it must do
 * that first, and then stays in the leader. */
int write_view_run_long(struct write_view *, dw_batch *out, write_decide_fn work, void *arg);
/* Call this before write_view_run_long if an input of `work` that is not a key has changed. It discards the worker's
 * result, if there is one, so that `work` runs again. */
void write_view_discard_long(struct write_view *);

/* For a write that fails if some keys change. If it moves, `check` is called at once, and each key that it passes to
 * write_view_check_unchanged or write_view_lock_read stays locked until the write ends. Otherwise short writes could
 * make it fail every time. The result of `check` is ignored. */
void write_view_protect(struct write_view *, int (*check)(void *arg, struct write_view *), void *arg);

/* For a write that may have been woken (key_waits.h), before write_view_run_long. Returns true if it cannot move
 * without losing its turn. `out` is then empty, and the write must keep waiting; it is woken again. */
bool write_view_must_keep_waiting(struct write_view *);

/* Call this often in work that does not read keys, and return its error. */
int write_view_step(struct write_view *);
/* Like write_view_step, before work that is known to be long. */
int write_view_expect_long(struct write_view *);
bool write_view_may_move(const struct write_view *); /* true if write_view_expect_long would fail */

bool write_view_on_worker(const struct write_view *);
bool write_view_worker_prepares(const struct write_view *); /* its operations become a prepared transaction */
/* For a worker. Locks the key as a read does. */
int write_view_lock_key(struct write_view *, uint8_t ns, const void *key, size_t klen);
/* For a worker. The snapshot is up to date for the keys that it has read, and for their elements, but lacks its own
 * writes. The caller destroys it. */
int write_view_store_snapshot(struct write_view *, dw_snapshot **);
bool write_view_has_written(struct write_view *, uint8_t ns, const void *key, size_t klen); /* true if it may have */

/* Returns two numbers that name something new, and that the log never has for anything else. `out` must get an
 * operation before the next call. */
struct log_name {
  dw_lsn lsn;
  uint64_t number;
};
struct log_name write_view_new_name(struct write_view *, const dw_batch *out);

/* ---- staged commits -------------------------------------------------------------------------------- */

/* A worker may log a part of its result early, in records that no key refers to yet and that have a new name. */

/* Returns true if a write to this key may do that, now or once it runs on a worker. */
bool write_view_may_stage(struct write_view *, const void *key, size_t klen);
/* Commits the batch, and returns once it is applied. Requires a worker. Has the errors of dw_write, but is never in
 * doubt, because the batch changes no key. */
int write_view_stage(struct write_view *, const dw_batch *);

/* For a cleanup that deletes records without a key. Get the bound before the snapshot that shows them, and spare the
 * names for which long_write_may_publish returns true. Any thread, without the engine's mutex. */
WITHOUT_MU dw_lsn long_writes_bound(dw_engine *);
bool long_write_may_publish(struct log_name, dw_lsn bound);

/* ---- for status ------------------------------------------------------------------------------------ */

struct long_write_stats {
  uint64_t running, started, restarted;
};
struct long_write_stats long_write_stats_get(const dw_engine *); /* any thread */

#endif
