/* Counters: numbers as decimal text, to which is added in the log's order. What was added to is logged as a plain put of the new
 * number; from format 2 on the commit's extension says besides which puts those are, and how much was added.
 *
 * For whoever decides an exact write (conditional_write.h): add, and in the end note what was added.
 */
#ifndef DW_COUNTER_H
#define DW_COUNTER_H

#include "engine/txn/batch_plan.h"
#include "wal/format.h"

struct counter_notes {
  uint32_t n;
  size_t bytes;
  uint8_t added[DW_MAX_ADDS * WAL_ADDED_BYTES];
};

/* Puts the new number into `out`, with the time at which the old one ends, if it does; a missing key is 0. *value is the new number;
 * with DW_CONFLICT, beyond the bounds (NULL: there are none) or out of range, it is what stands there. DW_INVALID: that is no
 * number. Else errors of exact_*, as they are. */
int counter_add(struct exact_view *, dw_batch *out, uint8_t ns, const void *key, size_t klen, int64_t delta, const dw_bounds *,
                int64_t *value, struct counter_notes *);
/* As counter_add, for a reservation: subtracts `amount` without going below 0, and sets the value's first_reserved if it is not set. */
int counter_reserve(struct exact_view *, dw_batch *out, const void *key, size_t klen, int64_t amount, int64_t *left, struct counter_notes *);
/* For who puts the sum himself: it is that operation of `out`. Of more than DW_MAX_ADDS the last ones are not noted. */
void counter_noted(struct counter_notes *, uint32_t op, int64_t delta);
/* The notes count the operations of `out`, so the write must not bring others: exact_own, exact_drop. */
int counter_note(struct exact_view *, dw_batch *out, const struct counter_notes *);

#define COUNTER_TEXT_BYTES 21u /* with its terminator */
bool counter_parse(const char *text, size_t n, int64_t *value); /* as Redis: the shortest form alone */

#endif
