/* Tells whether the store may still hold erased data, for a sender of stored records. Until an erasure is cleaned, that
 * data can be in the replies of tokens and in reservations, where the filter (filter.h) cannot find it. Any thread may
 * call these functions. Their errors are those of reading the store. engine/erasure/table.c has the code. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_DELETING_H
#define DW_ENGINE_ERASURE_INTERFACE_DELETING_H

#include <stdbool.h>

#include "dabbawal.h"

/* Sets *deleting if an applied erasure is not cleaned yet, or was recorded less than min_age_ms ago. */
int erasures_are_deleting(dw_engine *, uint64_t min_age_ms, bool *deleting);
/* Sets *deleting unless all applied erasures were cleaned by this LSN. */
int erasures_were_deleting(dw_engine *, dw_lsn, bool *deleting);

#endif
