/* The primary's newest erasures. They answer the check of interface/mark.h. Only decide functions may use them. */
#ifndef DW_ENGINE_ERASURE_RECENT_H
#define DW_ENGINE_ERASURE_RECENT_H

#include "engine/erasure/interface/mark.h"
#include "engine/erasure/record.h"

#define RECENT_ERASURES_MAX 1024u

/* A ring of the records that were created or widened after since_lsn. It may also name some that were never logged. */
struct recent_erasures {
  uint64_t epoch;
  dw_lsn since_lsn;
  size_t added;
  struct recent_erasure {
    dw_lsn lsn;
    struct hash128 id;
  } at[RECENT_ERASURES_MAX];
};

/* Call it for each change of a record. changed_lsn is that of the previous change of any record. `id` is NULL if the
 * record covers no further keys. */
void recent_erasures_note(struct write_view *, dw_lsn changed_lsn, const struct hash128 *id);

#endif
