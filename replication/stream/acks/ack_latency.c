/* See ack_latency.h. */
#include "replication/stream/acks/ack_latency.h"

#define GRAIN 16u

static struct ack_awaited *waiting(struct ack_latency *t, unsigned i) {
  return &t->waiting[(t->first + i) % ACK_LATENCY_WAITING];
}

void ack_latency_sent(struct ack_latency *t, dw_lsn last, uint64_t now_ns) {
  struct ack_awaited *newest = t->count ? waiting(t, t->count - 1) : NULL;
  if (newest &&
      (t->count == ACK_LATENCY_WAITING || now_ns - newest->sent_ns <= (now_ns - waiting(t, 0)->sent_ns) / GRAIN)) {
    newest->lsn = last;
    newest->shipments++;
    return;
  }
  *waiting(t, t->count++) = (struct ack_awaited){last, now_ns, 1};
}

void ack_latency_acked(struct ack_latency *t, dw_lsn upto, uint64_t now_ns) {
  for (; t->count && waiting(t, 0)->lsn <= upto; t->count--) {
    latency_add(&t->took, waiting(t, 0)->sent_ns, now_ns, waiting(t, 0)->shipments);
    t->first = (t->first + 1) % ACK_LATENCY_WAITING;
  }
}
