/* What a cluster has learnt about the time of the latest gap in its history, because its clock may have been wrong at
 * that gap. Pure. docs/internals/two-phase-commit.md#lost-history has the reasoning and the layout. */
#ifndef DW_ENGINE_PREPARED_HORIZON_H
#define DW_ENGINE_PREPARED_HORIZON_H

#include "dabbawal_admin.h"
#include "engine/prepared/rules.h"

#define HORIZON_KEY "h" /* in NS_PREPARED */
#define HORIZON_BYTES 24u
#define HORIZON_UNKNOWN UINT64_MAX

/* It is all zero until the first prepare after a gap stores it. */
struct horizon {
  uint64_t gap_epoch;
  uint64_t gap_ms;   /* a record was prepared before the gap if and only if its time is at most this */
  uint64_t until_ms; /* no lost transaction has a later id */
};
void horizon_encode(const struct horizon *, uint8_t out[HORIZON_BYTES]);
int horizon_decode(struct slice, struct horizon *); /* DW_CORRUPT */

/* In these functions, *h is the stored horizon, which may belong to an earlier gap. */
void horizon_set_context(const struct horizon *h, const dw_history *, struct prepared_context *);
/* Call this for a record that was just prepared or committed. It may move the time of the prepare past the gap. Returns
 * true if *h has changed, and must be stored together with the record. */
bool horizon_note(struct horizon *h, const dw_history *, const dw_token *id, struct prepared_record *);

/* In leader.c: calls horizon_note for the current write's record, and adds a changed horizon to `out`. */
int prepared_horizon_update(struct write_view *, const dw_token *id, dw_batch *out);

#endif
