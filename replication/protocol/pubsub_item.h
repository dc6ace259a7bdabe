/* Encoding and flow control for Pub/Sub messages between nodes. Messages are not part of the log: they are never
 * stored, and a disconnected node misses them.
 *
 * Queues and connections hold items back to back. An item is valid if and only if it has this layout and is within
 * PUBSUB_TEXT_MAX and PUBSUB_CHANNEL_MAX:
 *
 *     lsn 8 | text bytes 4 | channel bytes 2 | hops 1 | zero 1 | channel | text
 *
 * Between two nodes the items form one byte stream. It is split into NEWS frames at any offset, so a log block never
 * waits for a whole large item. At most PUBSUB_WINDOW bytes are unacknowledged.
 *
 *     pubsub_out --NEWS--> pubsub_in --once `lsn` is applied--> subscribers and downstream followers
 *         ^---NEWS_TAKEN-------'
 *
 * A lagging follower stops acknowledging. The sender's queue then fills up and drops whole items, so Pub/Sub never
 * blocks replication. No I/O. Zeroed structs are ready for use. */
#ifndef DW_PROTOCOL_PUBSUB_ITEM_H
#define DW_PROTOCOL_PUBSUB_ITEM_H

#include "dabbawal.h"
#include "wal/base/bytes.h"

#define PUBSUB_HEAD_BYTES 16u
#define PUBSUB_CHANNEL_MAX 1024u
#define PUBSUB_TEXT_MAX (16u << 20)
#define PUBSUB_WAITING_MAX (16u << 20) /* A queue of this size drops new items. */
#define PUBSUB_PIECE 32768u            /* The maximum stream bytes in one frame. */
#define PUBSUB_WINDOW (512u << 10)

struct pubsub_item {
  dw_lsn lsn;   /* At least the LSN that the primary had applied at publication. */
  uint8_t hops; /* The number of followers that have relayed the item. */
  const uint8_t *channel, *text;
  size_t channel_n, text_n;
};

int pubsub_item_check(const struct pubsub_item *); /* Returns DW_INVALID if the message is too large. */
int pubsub_item_put(struct buf *items,
                    const struct pubsub_item *); /* Appends a checked item. On DW_NO_MEMORY the buffer is unchanged. */
/* Like pubsub_item_put, but drops the item and returns false if the queue is full. */
bool pubsub_item_offer(struct buf *items, const struct pubsub_item *);
/* Decodes the item at *at and advances *at. The result points into the buffer. Returns DW_NOT_FOUND if there is no
 * complete item, or DW_CORRUPT. */
int pubsub_item_next(const struct buf *items, size_t *at, struct pubsub_item *);

struct pubsub_out {
  struct buf items;
  size_t at;            /* The offset of the first unsent byte. */
  uint64_t sent, taken; /* Stream bytes sent and acknowledged. */
};
bool pubsub_out_offer(struct pubsub_out *, const struct pubsub_item *); /* Returns false if the item was dropped. */
/* Returns the number of bytes at *piece that may be sent now, or 0. */
size_t pubsub_out_piece(const struct pubsub_out *, const uint8_t **piece);
void pubsub_out_sent(struct pubsub_out *, size_t n);
/* Records an acknowledgement. Returns DW_CORRUPT if it is below the previous one or above `sent`. */
int pubsub_out_taken(struct pubsub_out *, uint64_t bytes);
void pubsub_out_free(struct pubsub_out *);

struct pubsub_in {
  struct buf items;
  size_t at, whole;    /* The end of the delivered items, and the end of the complete, valid items. */
  uint64_t got, taken; /* Stream bytes received and acknowledged. */
  bool discarding;     /* An allocation failed. The rest of the stream is discarded and not acknowledged. */
};
/* Adds received bytes. Returns DW_CORRUPT if they exceed the window or are not valid items. Returns DW_NO_MEMORY
 * once, and discards all input from then on. */
int pubsub_in_piece(struct pubsub_in *, const uint8_t *piece, size_t n);
bool pubsub_in_confirm(struct pubsub_in *); /* Returns true if `taken` has advanced and must be sent in NEWS_TAKEN. */
/* Sets *items to the items whose LSN has been applied. They are valid until the next call. Returns false if there
 * are none. */
bool pubsub_in_due(struct pubsub_in *, dw_lsn applied, struct buf *items);
void pubsub_in_free(struct pubsub_in *); /* Leaves the struct zeroed. */

#endif
