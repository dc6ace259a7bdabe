/* The cluster time that separates the transactions that were prepared before the latest gap in the history from the
 * later ones. The first later prepare stores it, because the clock may have been wrong at the gap. Pure. */
#ifndef DW_ENGINE_PREPARED_GAP_TIME_H
#define DW_ENGINE_PREPARED_GAP_TIME_H

#include "dabbawal_admin.h"
#include "engine/prepared/rules.h"

#define GAP_TIME_KEY "g" /* in NS_PREPARED */
#define GAP_TIME_BYTES 16u

/* It is all zero until the first prepare after a gap stores it. */
struct gap_time {
  uint64_t epoch;
  uint64_t ms; /* a record was prepared before the gap if and only if its time is at most this */
};
void gap_time_encode(const struct gap_time *, uint8_t out[GAP_TIME_BYTES]);
int gap_time_decode(struct slice, struct gap_time *); /* DW_CORRUPT */

/* In these functions, *stored may belong to an earlier gap. */
void gap_time_set_context(const struct gap_time *stored, const dw_history *, struct prepared_context *);
/* Call this for a record that was just prepared. It may move the time of the prepare past the gap. Returns true if
 * *stored has changed, and must be written together with the record. */
bool gap_time_note_prepare(struct gap_time *stored, const dw_history *, struct prepared_record *);

/* In leader.c: calls gap_time_note_prepare for the current write's record, and adds a changed time to `out`. */
int prepared_gap_time_update(struct write_view *, dw_batch *out);

#endif
