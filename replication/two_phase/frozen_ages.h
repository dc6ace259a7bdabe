/* Measures the age of prepared transactions while cluster time stands still, as it does after a restore. Their own age
 * then stays 0, so the resolver would never ask for their decisions. Pure, and not thread-safe. */
#ifndef DW_TWO_PHASE_FROZEN_AGES_H
#define DW_TWO_PHASE_FROZEN_AGES_H

#include "dabbawal_prepared.h"
#include "wal/base/bytes.h"

/* Starts zeroed. */
struct frozen_ages {
  struct buf previous, current; /* the transactions without an age in the last scan and in this one */
};

void frozen_ages_begin_scan(struct frozen_ages *);
/* Call it for each entry of dw_prepared_list, in that order. Returns the entry's age or, if that is 0, the time since a
 * scan first listed it. `now_ms` is monotonic. */
uint64_t frozen_ages_note(struct frozen_ages *, const dw_prepared *, uint64_t now_ms);
void frozen_ages_free(struct frozen_ages *);

#endif
