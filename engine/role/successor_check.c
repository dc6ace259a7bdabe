/* Checks whether another node has become primary since this node wrote its log.
 *
 * A primary that restarts treats the writes that it may have acknowledged as committed. A successor may lack those
 * writes, and once they are in the store, only a new copy of the store can remove them. So the primary first asks
 * each peer for the blocks that follow its last commit, with the request that log repair uses.
 *
 * Neither an answer nor silence is proof. At worst, the log's tail waits for acknowledgements needlessly, or is kept
 * needlessly. */
#include "engine/role/successor_check.h"

#include <stdlib.h>

#include "engine/core/internal.h"

#define MAX_REQUESTS 64 /* maximum requests per peer; each returns several blocks */

/* Fetches the blocks after ask->from and advances it. Sets *newer if one has a newer epoch. Returns true to ask
 * again. */
static bool fetch_next(dw_engine *e, size_t peer, struct block_ask *ask, bool *newer) {
  struct wal_block **blocks = NULL;
  size_t n = 0;
  if (e->source->fetch(e->source->ctx, peer, ask, &e->stop_asking, &blocks, &n)) return false;
  for (size_t i = 0; i < n; i++) {
    const struct block_header *h = &blocks[i]->h;
    *newer |= h->epoch > e->tenure.epoch;
    ask->from = (struct wal_pos){block_last_lsn(h), h->epoch, h->chain};
    wal_block_unref(blocks[i]);
  }
  free(blocks);
  return n && !*newer;
}

bool role_has_successor(dw_engine *e) {
  bool newer = false;
  const size_t peers = quorum_block_source(e).count;
  for (size_t i = 0; i < peers && !newer; i++) {
    struct block_ask ask = {e->node.cluster_id, e->node.node_id, e->applied, e->gate.written, e->node.incarnation};
    for (int k = 0; k < MAX_REQUESTS && fetch_next(e, i, &ask, &newer); k++) {
    }
  }
  if (peers && e->source->rest) e->source->rest(e->source->ctx);
  return newer;
}
