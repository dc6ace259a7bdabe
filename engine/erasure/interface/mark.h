/* Lets a write of old data check in log order that its key has not been erased since the writer asked the filter
 * (filter.h). engine/erasure/recent.h describes what the primary remembers for this. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_MARK_H
#define DW_ENGINE_ERASURE_INTERFACE_MARK_H

#include "engine/collections/collection.h"
#include "engine/conditional/conditional_write.h"

/* Gets a mark for recent_erasures_check. A filter that is created afterwards knows all erasures before the mark. */
int erasures_mark(dw_engine *, dw_point *mark);

enum recent_verdict {
  NOT_ERASED_SINCE,
  ERASED_SINCE,
  MARK_TOO_OLD /* the primary's memory does not reach back to it; all later checks with this mark say the same */
};
/* For a decide function. Finds out whether an erasure has covered the key since erasures_mark returned `mark`. */
int recent_erasures_check(struct write_view *, dw_point mark, struct slice key, enum recent_verdict *);

#endif
