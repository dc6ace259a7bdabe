/* See broadcast_queue.h. */
#include "replication/server/resp/shards/broadcast_queue.h"

#define KEPT_BYTES (1u << 20) /* of an empty queue's memory */

static size_t offset_of(const struct broadcast_queue *q, struct broadcast_position at) {
  return q->items.len - (size_t)(q->end.bytes - at.bytes);
}

/* Returns the position after at least `bytes` of messages, or the end. */
static struct broadcast_position advance(const struct broadcast_queue *q, struct broadcast_position at, size_t bytes) {
  const size_t from = offset_of(q, at);
  size_t to = from;
  struct pubsub_item m;
  while (to - from < bytes && pubsub_item_next(&q->items, &to, &m) == DW_OK) at.messages++;
  at.bytes += to - from;
  return at;
}

void broadcast_queue_trim(struct broadcast_queue *q, struct broadcast_position at) {
  if (at.bytes <= q->start.bytes) return;
  q->start = at;
  const size_t unused = offset_of(q, at);
  if (unused == q->items.len && q->items.cap > KEPT_BYTES)
    buf_free(&q->items);
  else if (unused >= q->items.len / 4) /* so that each byte is moved only a few times */
    buf_consume(&q->items, unused);
}

int broadcast_queue_add(struct broadcast_queue *q, const struct pubsub_item *m) {
  const size_t waiting = (size_t)(q->end.bytes - q->start.bytes);
  if (waiting > BROADCAST_QUEUE_BYTES) broadcast_queue_trim(q, advance(q, q->start, waiting - BROADCAST_QUEUE_BYTES));
  const size_t before = q->items.len;
  const int rc = pubsub_item_put(&q->items, m);
  q->end.bytes += q->items.len - before;
  q->end.messages += rc == DW_OK;
  return rc;
}

uint64_t broadcast_queue_take(const struct broadcast_queue *q, struct broadcast_position *at, struct buf *batch) {
  const struct broadcast_position from = at->bytes < q->start.bytes ? q->start : *at;
  *at = advance(q, from, BROADCAST_BATCH_BYTES);
  const size_t n = (size_t)(at->bytes - from.bytes);
  return n && buf_append(batch, q->items.data + offset_of(q, from), n) == DW_OK ? at->messages - from.messages : 0;
}
