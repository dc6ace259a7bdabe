/* Remembers that this node was removed from its cluster.
 *
 * The fact is stored in the NODE file, so it ends with the node's incarnation: an emptied directory, or one that was
 * given a new identity, is a new node. A removed node opens as a follower and is never promoted. */
#ifndef DW_ENGINE_ROLE_REMOVED_H
#define DW_ENGINE_ROLE_REMOVED_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/core/commit_mutex.h"

#define REMOVED_ADVICE                                                                                                 \
  "To use it again, stop it, empty its data directory or run 'dabbawal new-identity DIR', start it as a follower, "    \
  "and run 'dabbawal member add'"
#define REMOVED_TEXT "this node was removed from the cluster. " REMOVED_ADVICE

/* At open, after NODE has been read and before the role is decided. */
void removed_open(dw_engine *);

/* These two take no lock, and may be called from any thread. */
bool engine_removed(const dw_engine *);
/* Returns DW_INVALID with a message if this node was removed, else DW_OK. */
int engine_refuse_removed(const dw_engine *);

/* Marks this node as removed. A primary stops acknowledging writes before anything is written to disk. After an error
 * (DW_IO, DW_NO_SPACE) the mark lasts only until the engine closes, so call it again. Blocks on the disk unless the
 * mark is already stored. Call it without the engine's mutex. */
WITHOUT_MU int engine_mark_removed(dw_engine *);

#endif
