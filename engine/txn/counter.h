/* Counters are integers stored as decimal text and incremented atomically in log order. An increment is logged as a
 * plain put of the new value. In format 2, the commit's extension also records which puts are increments, and their
 * deltas.
 *
 * A decide function (conditional_write.h) calls counter_add for each counter, then counter_write_deltas once. */
#ifndef DW_ENGINE_TXN_COUNTER_H
#define DW_ENGINE_TXN_COUNTER_H

#include "engine/txn/batch_plan.h"
#include "wal/format.h"

struct slice;

struct counter_deltas {
  uint32_t n;
  size_t bytes;
  uint8_t added[DW_MAX_ADDS * WAL_ADDED_BYTES];
};

/* Adds `delta` to a counter and puts the result into `out`, keeping the key's TTL. A missing key counts as 0. The
 * bounds may be NULL. Sets *value to the new value. Returns DW_CONFLICT, with the current value in *value, if the
 * result would overflow or be out of bounds. Returns DW_INVALID if the value is not an integer. Passes on errors of
 * write_view_*. */
int counter_add(struct write_view *, dw_batch *out, uint8_t ns, const void *key, size_t klen, int64_t delta,
                const dw_bounds *, int64_t *value, struct counter_deltas *);
/* As counter_add, for a reservation: subtracts `amount` without going below 0, and sets the value's first_reserved if
 * it is not set. */
int counter_reserve(struct write_view *, dw_batch *out, const void *key, size_t klen, int64_t amount, int64_t *left,
                    struct counter_deltas *);
/* Records that operation `op` of `out` is an increment, for callers that put the sum themselves. The extension has room
 * for DW_MAX_ADDS, and only describes the commit. Merging uses write_view_note_increment, which has no limit. */
void counter_record_delta(struct counter_deltas *, uint32_t op, int64_t delta);
/* Adds the recorded increments to the commit's extension. They refer to operations of `out` by index, so the write
 * must have no other operations; see write_view_batch and write_view_drop_batch. */
int counter_write_deltas(struct write_view *, dw_batch *out, const struct counter_deltas *);
/* Returns the key of the plan's increment at offset *at, and advances *at. Returns false if there is none, or if more
 * than `ops` of the batch's operations precede it. */
bool adds_next_key(const struct plan *, uint32_t ops, size_t *at, struct slice *key);

#define COUNTER_TEXT_BYTES 21u                                  /* includes the terminating NUL */
bool counter_parse(const char *text, size_t n, int64_t *value); /* like Redis, accepts only the canonical form */
/* Writes the canonical form without a NUL, and returns its length. Much faster than snprintf. */
size_t counter_format(int64_t value, char text[COUNTER_TEXT_BYTES]);

#endif
