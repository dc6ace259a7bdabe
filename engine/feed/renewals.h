/* Decides whether a commit that renews a large collection must be delivered with all elements.
 *
 * DW_FEED_SNAPSHOT_ONLY omits expired keys, although a commit that the snapshot lacks may have renewed them in time.
 * Its position looks like any other. So a reader that continues from a position may lack each collection whose old
 * expiry time had passed when it began, and the commit that renews a large one logs no elements. */
#ifndef DW_ENGINE_FEED_RENEWALS_H
#define DW_ENGINE_FEED_RENEWALS_H

#include "engine/collections/collection.h"

/* Zero-initialize the struct. */
struct renewals {
  uint64_t until_ms; /* no snapshot from before the feed has omitted a key that expires later; 0 until it is needed */
  uint64_t *sent;    /* hashes of the ids of collections that the reader has; a forgotten one is only sent again */
};

/* Sets *send if the reader may lack the collection, and then assumes that it is sent. May return DW_NO_MEMORY. */
int renewals_check(struct renewals *, dw_engine *, const struct collection *logged, bool *send);
void renewals_free(struct renewals *);

#endif
