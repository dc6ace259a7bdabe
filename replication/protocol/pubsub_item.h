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
#ifndef DW_REPLICATION_NEWS_H
#define DW_REPLICATION_NEWS_H

#include "dabbawal.h"
#include "wal/base/bytes.h"

#define NEWS_HEAD_BYTES 16u
#define NEWS_CHANNEL_MAX 1024u
#define NEWS_TEXT_MAX (16u << 20)
#define NEWS_WAITING_MAX (16u << 20) /* A queue of this size drops new items. */
#define NEWS_PIECE 32768u            /* The maximum stream bytes in one frame. */
#define NEWS_WINDOW (512u << 10)

struct news {
  dw_lsn lsn;   /* At least the LSN that the primary had applied at publication. */
  uint8_t hops; /* The number of followers that have relayed the item. */
  const uint8_t *channel, *text;
  size_t channel_n, text_n;
};

int news_check(const struct news *);                     /* Returns DW_INVALID if the message is too large. */
int news_put(struct buf *items, const struct news *);    /* Appends a checked item. On DW_NO_MEMORY the buffer is unchanged. */
/* Like pubsub_item_put, but drops the item and returns false if the queue is full. */
bool news_offer(struct buf *items, const struct news *);
/* Decodes the item at *at and advances *at. The result points into the buffer. Returns DW_NOT_FOUND if there is no
 * complete item, or DW_CORRUPT. */
int news_next(const struct buf *items, size_t *at, struct news *);

struct news_out {
  struct buf items;
  size_t at;            /* The offset of the first unsent byte. */
  uint64_t sent, taken; /* Stream bytes sent and acknowledged. */
};
bool news_out_offer(struct news_out *, const struct news *);          /* Returns false if the item was dropped. */
/* Returns the number of bytes at *piece that may be sent now, or 0. */
size_t news_out_piece(const struct news_out *, const uint8_t **piece);
void news_out_sent(struct news_out *, size_t n);
/* Records an acknowledgement. Returns DW_CORRUPT if it is below the previous one or above `sent`. */
int news_out_taken(struct news_out *, uint64_t bytes);
void news_out_free(struct news_out *);

struct news_in {
  struct buf items;
  size_t at, whole;     /* The end of the delivered items, and the end of the complete, valid items. */
  uint64_t got, taken;  /* Stream bytes received and acknowledged. */
  bool deaf;            /* An allocation failed. The rest of the stream is discarded and not acknowledged. */
};
/* Adds received bytes. Returns DW_CORRUPT if they exceed the window or are not valid items. Returns DW_NO_MEMORY
 * once, and discards all input from then on. */
int news_in_piece(struct news_in *, const uint8_t *piece, size_t n);
bool news_in_confirm(struct news_in *); /* Returns true if `taken` has advanced and must be sent in NEWS_TAKEN. */
/* Sets *items to the items whose LSN has been applied. They are valid until the next call. Returns false if there
 * are none. */
bool news_in_due(struct news_in *, dw_lsn applied, struct buf *items);
void news_in_free(struct news_in *); /* Leaves the struct zeroed. */

#endif
