/* Exact writes: what is written is decided in the log's order.
 *
 * A write may bring a function in place of, or besides, its operations. The log leader calls it when the write's turn has come, and it
 * sees every key as the log has it then: with all that is logged, committed or not, and with the writes before it in the same group.
 * It says what is to be written, which goes into the log as plain puts and deletes, or that nothing is. Conditions, transactions,
 * counters, tokens, reservations and the Redis commands that look before they write are such functions; nobody else tests and sets.
 *
 *   queue --log leader--> decide(view) --OK, operations--> logged, answered as every write
 *                                      \--OK, none; refused--> answered once all is committed that it stands on
 *
 * So a primary that is about to be fenced never says "taken" of a seat that nobody has.
 *
 * `changes` has the keys that were logged lately; it is kept only while there are such writes. What stands in the log and not in
 * the store when the first one comes is read from the log; after a refused append, a new epoch or a promotion likewise.
 */
#ifndef DW_EXACT_H
#define DW_EXACT_H

#include "engine/core/engine.h"
#include "engine/format/value_header.h"

struct exact_view;

/* Any thread, one at a time, never after the write is answered. Fills `out`, which is empty; what the write brought itself goes
 * before that (exact_drop: it does not). Returns DW_OK, or the code to refuse the write with, and its message. It has to be quick, since
 * all writers wait; may be called again, and the last call counts; must not call the engine but by exact_*, whose errors it hands on
 * as they are: one of them means "not yet". */
typedef int (*exact_decide_fn)(void *arg, struct exact_view *, dw_batch *out);

/* ---- for such functions ---------------------------------------------------------------------------- */

/* A value where it stands, until `see` returns; head: of the stored value, all 0 if it has none. What it returns is returned, else
 * DW_NOT_FOUND, or an error. Sees what `out` has for this key, too. What is past its deadline is not there. */
typedef int (*exact_see_fn)(void *arg, const struct value_head *head, const char *val, size_t n);
int exact_look(struct exact_view *, uint8_t ns, const void *key, size_t klen, exact_see_fn see, void *arg);
/* From here on exact_look finds large values in the earlier writes of the same group, instead of waiting until they are applied. */
void exact_read_from_group(struct exact_view *);
/* A snapshot of the keys of one namespace, and of their expiry times, as exact_look sees them but without `out`. Its values are not valid.
 * It shows uncommitted writes, so read it only after this write has been answered with what `decide` returned. The caller destroys it. */
int exact_key_snapshot(struct exact_view *, uint8_t ns, dw_snapshot **out);
/* As exact_look of one of ttl.h's hints, but mostly without a search. */
int exact_hinted(struct exact_view *, const uint8_t hint[2]);
/* DW_OK: the key has not changed since then. DW_CONFLICT: it has, or nobody can tell any more. */
int exact_unchanged(struct exact_view *, uint8_t ns, const void *key, size_t klen, const dw_point *);
/* As exact_unchanged, for a key that was missing or expired at that point. Deleting such a key is not a change. */
int exact_still_missing(struct exact_view *, uint8_t ns, const void *key, size_t klen, const dw_point *);
/* For who has read much: how many operations were logged since then? DW_CONFLICT: nobody can tell any more. */
int exact_behind(struct exact_view *, const dw_point *, size_t *n);
struct exact_change {
  uint64_t hash; /* hash64 of the key */
  const uint8_t *key, *to; /* with their namespaces. to: NULL, or all keys before it, from `key` on, were deleted */
  size_t klen, to_n;
};
/* DW_CONFLICT: `concerns` says so of one of these operations. */
int exact_none_behind(struct exact_view *, const dw_point *, bool (*concerns)(void *arg, const struct exact_change *), void *arg);
/* What the write's own LSN will be if it is logged. */
dw_lsn exact_lsn(const struct exact_view *);
/* Nothing is logged, and this is the LSN that the answer gives: of the write that it repeats. */
void exact_repeats(struct exact_view *, dw_lsn);
/* At the end of what is not always quick: if the group has taken long by now, those behind this write go into the next one. */
void exact_may_be_slow(struct exact_view *);
/* The operations that the write brought itself are not written. */
void exact_drop(struct exact_view *);
/* Those operations (wal/format.h), until `decide` returns: to be put between others, or to be looked at. exact_look does not see them. */
int exact_own(struct exact_view *, const uint8_t **body, size_t *n);
/* 1: what `out` may have is users' puts and deletes. Else their value tag. */
unsigned exact_format(const struct exact_view *);
uint64_t exact_tag(const struct exact_view *);
/* What only format 2 has is to be written, and `out` has no tag: the error to hand on. */
int exact_await_format(struct exact_view *);
/* Commit time, in ms since the Unix epoch, as the blocks have it. */
uint64_t exact_now_ms(const struct exact_view *);
const struct tuning *exact_tuning(const struct exact_view *); /* the engine's */

/* ---- writing --------------------------------------------------------------------------------------- */

struct exact_write {
  exact_decide_fn decide;
  void *arg; /* the caller's; for an asynchronous write until it is answered */
};
/* As dw_write and engine_write_async, with their errors, and those of `decide`, which come with LSN 0. batch: what it writes besides;
 * NULL: nothing. DW_OK with LSN 0: there was nothing to write. */
int exact_write(dw_engine *, const dw_write_options *, const dw_batch *, const struct exact_write *, dw_lsn *);
/* tries: as dw_write_try. */
int exact_write_async(dw_engine *, const dw_write_options *, const dw_batch *, const struct exact_write *, bool tries, dw_commit_fn fn, void *arg);
/* Likewise, in front of the queue, however full that is: for the engine's own, one at a time. */
int exact_write_first(dw_engine *, const struct exact_write *, dw_commit_fn fn, void *arg);

/* ---- for the engine itself ------------------------------------------------------------------------- */

/* Allocates the module's state. Returns DW_NO_MEMORY on failure. exact_destroy is safe after a failure. */
int exact_create(dw_engine *);
void exact_destroy(dw_engine *);
/* Starts tracking recent writes. Call it before a read that a conditional write will depend on. */
void exact_ask(dw_engine *);
/* Frees memory that has not been used recently. Requires the engine's mutex. */
void exact_rest(dw_engine *, uint64_t now_ns);

#endif
