/* The primary's newest erasures. They let a write of old data check in log order that its key has not been erased since
 * the writer asked the filter. Only decide functions may call these functions. */
#ifndef DW_ENGINE_ERASURE_RECENT_H
#define DW_ENGINE_ERASURE_RECENT_H

#include "engine/collections/collection.h"
#include "engine/conditional/conditional_write.h"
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

enum recent_verdict {
  NOT_ERASED_SINCE,
  ERASED_SINCE,
  MARK_TOO_OLD /* the ring does not reach back to it; all later checks with this mark say the same */
};
/* Finds out whether an erasure has covered the key since erasures_mark returned `mark`. */
int recent_erasures_check(struct write_view *, dw_point mark, struct slice key, enum recent_verdict *);

#endif
