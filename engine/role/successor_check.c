/* Has another node gone on as primary since this one wrote its log?
 *
 * A primary that opens again takes for committed what it may have answered. If it has a successor by now, that is what
 * the successor lacks, and once it is in the store only a new copy of the store mends it. So whoever is named as a peer
 * is asked first, by the same question as for blocks to repair a log with: what stands in yours behind my last commit?
 *
 * Nobody's word is proof, nor is silence: at worst the tail waits for acknowledgements, or stands, without need.
 */
#include "engine/role/successor_check.h"

#include <stdlib.h>

#include "engine/core/internal.h"

#define QUESTIONS 64 /* to a peer: each is answered by some blocks */

/* The next blocks behind ask->from, which moves on. */
static bool goes_on(dw_engine *e, size_t peer, struct block_ask *ask, bool *newer) {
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

bool role_succeeded(dw_engine *e) {
  bool newer = false;
  const size_t peers = e->source ? e->source->count : 0;
  for (size_t i = 0; i < peers && !newer; i++) {
    struct block_ask ask = {e->node.cluster_id, e->node.node_id, e->applied, e->gate.written};
    for (int k = 0; k < QUESTIONS && goes_on(e, i, &ask, &newer); k++) {
    }
  }
  if (peers && e->source->rest) e->source->rest(e->source->ctx);
  return newer;
}
