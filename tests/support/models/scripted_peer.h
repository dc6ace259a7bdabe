/* What tests share that put one real machine, a shipper or a receiver, before a peer that says what they like. */
#ifndef DW_TESTS_SCRIPTED_PEER_H
#define DW_TESTS_SCRIPTED_PEER_H

#include "tests/support/models/repl_sim.h"

#define HB 500u     /* ms between heartbeats */
#define LIMIT 5000u /* ms of silence that end a connection */

/* The log of the honest side, anew: epoch 3, LSN 1-10. */
static inline void honest_log(struct memlog *l) {
  struct hash128 cluster = sim_id(7);
  memlog_free(l);
  memlog_init(l, &cluster, NULL);
  memlog_write(l, 3, 0, 80, sim_async, 1, 0);
  for (int i = 0; i < 10; i++) memlog_write(l, 3, 1, 100, sim_durable, 10 + (uint64_t)i, 0);
}

/* Messages with a type and a length that can be, and a body that means nothing. Every other one is for a shipper, the
 * rest for a receiver. */
#define NONSENSE_SEED 88172645463325252ull
static inline uint64_t nonsense_next(uint64_t rng) {
  rng ^= rng << 13, rng ^= rng >> 7, rng ^= rng << 17;
  return rng;
}
static inline void put_nonsense(struct buf *out, struct msg_sender *peer, uint64_t rng) {
  unsigned type = 1 + (unsigned)(rng % (MSG_TYPES - 1));
  uint32_t min, max;
  uint8_t body[4200];
  msg_bounds(type, &min, &max);
  for (size_t k = 0; k < sizeof body; k++) body[k] = (uint8_t)((rng >> (k % 50)) & 1 ? 0 : rng >> (k % 40));
  if (max > sizeof body) max = sizeof body;
  size_t n = min + (size_t)((rng >> 20) % (max - min + 1));
  *peer = (struct msg_sender){.version = 1, .epoch = 3, .node_id = rng & 1 ? 1 : 2};
  msg_put(out, peer, type, body, n);
}

#endif
