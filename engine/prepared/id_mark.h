/* The mark in a transaction's id that shows that the id was made after a certain gap in the decider's history. Pure.
 * engine/prepared/README.md#lost-history has the reasoning. */
#ifndef DW_ENGINE_PREPARED_ID_MARK_H
#define DW_ENGINE_PREPARED_ID_MARK_H

#include <stdbool.h>

#include "dabbawal.h"

/* The mark covers the id's time, so set that first. `gap_epoch` is that of the decider's dw_history. If it is 0, the id
 * does not change, and every id counts as marked. */
void id_mark(dw_token *id, uint64_t gap_epoch);
bool id_is_marked(const dw_token *id, uint64_t gap_epoch);

#endif
