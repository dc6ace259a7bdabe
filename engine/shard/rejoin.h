/* Keeps an automatic rejoin from discarding the keys of a finished move. The source may have deleted its copy, and a
 * replay of diverged commits cannot restore them. */
#ifndef DW_ENGINE_SHARD_REJOIN_H
#define DW_ENGINE_SHARD_REJOIN_H

#include "dabbawal.h"

/* For a follower whose primary lacks its commits after this LSN. Returns DW_DIVERGED if those commits have a part of a
 * move's copy and its last step, or an error of reading the log. Blocks. Any thread may call it. */
int shard_check_rejoin(dw_engine *, dw_lsn shared_lsn);

#endif
