/* News: what Redis clients publish. It is no part of the log: nobody stores it, and who is not there misses it.
 *
 * Wherever news waits or travels it is items back to back. An item is valid if and only if it is
 *
 *     lsn 8 | text bytes 4 | channel bytes 2 | hops 1 | zero 1 | channel | text
 *
 * within NEWS_TEXT_MAX and NEWS_CHANNEL_MAX. Between two nodes the items are one stream, cut into NEWS frames anywhere, so
 * that a block never waits behind all of a large one:
 *
 *     news_out --NEWS, NEWS_WINDOW unconfirmed at most--> news_in --once `lsn` is applied there--> subscribers, own followers
 *        ^-------------------NEWS_TAKEN---------------------'
 *
 * A follower that is behind confirms no more, its news_out fills up, and there whole items are dropped: replication goes on
 * whatever becomes of news. Pure; zeroed structs are ready. */
#ifndef DW_REPLICATION_NEWS_H
#define DW_REPLICATION_NEWS_H

#include "dabbawal.h"
#include "wal/base/bytes.h"

#define NEWS_HEAD_BYTES 16u
#define NEWS_CHANNEL_MAX 1024u
#define NEWS_TEXT_MAX (16u << 20)
#define NEWS_WAITING_MAX (16u << 20) /* where so much waits the next item is dropped */
#define NEWS_PIECE 32768u            /* of the stream in one frame */
#define NEWS_WINDOW (512u << 10)

struct news {
  dw_lsn lsn;   /* what the primary had applied when it was published, or more */
  uint8_t hops; /* followers that have passed it on */
  const uint8_t *channel, *text;
  size_t channel_n, text_n;
};

int news_check(const struct news *);                     /* DW_INVALID: too large for an item */
int news_put(struct buf *items, const struct news *);    /* one that is checked. DW_NO_MEMORY: nothing has changed */
bool news_offer(struct buf *items, const struct news *); /* likewise, below NEWS_WAITING_MAX. False: dropped */
/* The item at *at, which moves behind it; it points into the buffer. DW_NOT_FOUND: no whole one is there. DW_CORRUPT. */
int news_next(const struct buf *items, size_t *at, struct news *);

struct news_out {
  struct buf items;
  size_t at;            /* all before it is sent */
  uint64_t sent, taken; /* bytes of the stream */
};
bool news_out_offer(struct news_out *, const struct news *);          /* false: dropped */
size_t news_out_piece(const struct news_out *, const uint8_t **piece); /* what may be sent now; 0: nothing */
void news_out_sent(struct news_out *, size_t n);
int news_out_taken(struct news_out *, uint64_t bytes); /* DW_CORRUPT: not between the last one and what was sent */
void news_out_free(struct news_out *);

struct news_in {
  struct buf items;
  size_t at, whole;     /* all before the one is handed out; all before the other is whole and valid */
  uint64_t got, taken;  /* bytes of the stream; of them confirmed */
  bool deaf;            /* there was no memory for a piece: nothing more is heard or confirmed on this stream */
};
/* DW_CORRUPT: beyond the window, or no items. DW_NO_MEMORY, once: it has gone deaf. */
int news_in_piece(struct news_in *, const uint8_t *piece, size_t n);
bool news_in_confirm(struct news_in *); /* true: `taken` has risen, and is to be told */
/* The items whose turn has come, borrowed until the next call. False: none. */
bool news_in_due(struct news_in *, dw_lsn applied, struct buf *items);
void news_in_free(struct news_in *); /* leaves it zeroed */

#endif
