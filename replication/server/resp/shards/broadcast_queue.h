/* The Pub/Sub messages that wait for other shards. Each message is stored once, and each shard has a position in the
 * queue. A full queue drops its oldest messages, so only the shards that are furthest behind miss them. No I/O, and not
 * thread-safe. */
#ifndef DW_RESP_SHARDS_BROADCAST_QUEUE_H
#define DW_RESP_SHARDS_BROADCAST_QUEUE_H

#include "replication/protocol/pubsub_item.h"

#define BROADCAST_QUEUE_BYTES (32u << 20)  /* may be exceeded by the newest message */
#define BROADCAST_BATCH_BYTES (256u << 10) /* may be exceeded by a batch's last message */

struct broadcast_position {
  uint64_t bytes, messages; /* that were added before it */
};

/* It starts zeroed. The owner frees `items`. */
struct broadcast_queue {
  struct buf items; /* ends at `end`, and may still hold messages before `start` */
  struct broadcast_position start, end;
};

int broadcast_queue_add(struct broadcast_queue *, const struct pubsub_item *); /* DW_NO_MEMORY */
/* Appends the next messages from *at on to `batch`, and advances *at. Returns how many it has appended. It skips
 * messages that have been dropped, or for which there is no memory. */
uint64_t broadcast_queue_take(const struct broadcast_queue *, struct broadcast_position *at, struct buf *batch);
void broadcast_queue_trim(struct broadcast_queue *, struct broadcast_position); /* drops the messages before it */

#endif
