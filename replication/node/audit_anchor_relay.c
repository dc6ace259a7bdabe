/* See audit_anchor_relay.h. */
#include "replication/node/audit_anchor_relay.h"

#include "replication/node/node.h"

void anchors_add_pending(struct node *n, const struct anchor *a) {
  pthread_mutex_lock(&n->report_mu);
  anchors_add(&n->anchors, a);
  pthread_mutex_unlock(&n->report_mu);
}

void anchors_take(struct node *n, struct anchors *out) {
  pthread_mutex_lock(&n->report_mu);
  out->count = n->anchors.count;
  memcpy(out->at, n->anchors.at, out->count * sizeof *out->at);
  n->anchors.count = 0;
  pthread_mutex_unlock(&n->report_mu);
}

void anchors_received(struct node *n, const uint8_t *encoded, uint32_t count) {
  struct anchor a;
  for (size_t i = 0; i < count; i++)
    if (anchor_decode(encoded + i * ANCHOR_BYTES, &a)) anchors_add_pending(n, &a);
}

void anchors_pump(struct node *n) {
  struct anchors all;
  uint8_t encoded[ANCHORS_MAX * ANCHOR_BYTES];
  if (!n->follow) return;
  anchors_take(n, &all);
  for (size_t i = 0; i < all.count; i++) anchor_encode(&all.at[i], encoded + i * ANCHOR_BYTES);
  if (all.count) follow_anchors(n, encoded, all.count);
}
