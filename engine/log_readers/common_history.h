/* How much of this node's history the other nodes are known to have. Any of them may be promoted without this node
 * hearing of it, and its history then diverges no earlier than that. */
#ifndef DW_ENGINE_LOG_READERS_COMMON_HISTORY_H
#define DW_ENGINE_LOG_READERS_COMMON_HISTORY_H

#include "dabbawal.h"
#include "engine/core/commit_mutex.h"

struct common_history {
  dw_lsn lsn;     /* all of the nodes have had the commits up to it; UINT64_MAX if there are no nodes */
  uint64_t nodes; /* the sum of the hashes of their ids and incarnations */
};

/* Gets what a primary knows now. It first waits briefly for the streaming followers to report the commit `wanted`. */
WITHOUT_MU int common_history_get(dw_engine *, dw_lsn wanted, struct common_history *);

/* Combines an earlier result, which may be another primary's, with what this node has learned since. */
WITHOUT_MU int common_history_update(dw_engine *, const struct common_history *earlier, dw_lsn *lsn);

#endif
