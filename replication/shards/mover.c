/* See mover.h. */
#include "replication/shards/mover.h"

void shard_mover_progress(dw_engine *e, struct move_progress *p) {
  (void)e;
  *p = (struct move_progress){.stage = "idle"};
}
