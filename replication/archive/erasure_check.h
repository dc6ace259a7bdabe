/* After its start, a primary searches its archive for erasures that the start has lost (engine/erasure/lost.h). It
 * applies them if the archive answers before the node has users. If it finds one later, or does not know that it runs
 * on a copy, it withholds its data until it is restarted. A copy that is promoted searches too. */
#ifndef DW_ARCHIVE_ERASURE_CHECK_H
#define DW_ARCHIVE_ERASURE_CHECK_H

#include "replication/archive/log/lost_erasures.h"
#include "wal/base/service/service.h"

struct erasure_check {
  dw_engine *engine;
  bool pending;   /* the archive has not answered yet */
  bool only_logs; /* the search follows an automatic promotion */
  uint64_t epoch; /* the last one in which it has seen this node as the primary */

  /* The first search has its own thread, so that an archive that hangs cannot block the start. */
  struct service thread;
  struct bucket *bucket;
  atomic_bool reachable, finished;
  struct lost_at_start found; /* only that thread uses it until `finished` is set */
};

/* Call it while the engine opens. Waits for the archive for a bounded time. erasure_check_free must follow. */
void erasure_check_at_start(struct erasure_check *, dw_engine *);
/* Searches again if that is still needed. Blocks. */
void erasure_check_retry(struct erasure_check *, struct bucket *);
void erasure_check_free(struct erasure_check *);

#endif
