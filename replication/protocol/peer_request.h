/* One question at a time to a peer, on a connection of its own: what fencer.h and fetcher.h have in common. Pure.
 *
 *   IDLE --inquiry_put--> ASKED --the answer--> ANSWERED --taken--> IDLE
 *                              --REFUSE, garbage, end--> FAILED, for good
 */
#ifndef DW_REPLICATION_INQUIRY_H
#define DW_REPLICATION_INQUIRY_H

#include "replication/protocol/message.h"
#include "replication/protocol/outq.h"

enum inquiry_state { INQUIRY_IDLE, INQUIRY_ASKED, INQUIRY_ANSWERED, INQUIRY_FAILED };

struct inquiry {
  enum inquiry_state state;
  struct hash128 cluster_id;
  uint16_t answer; /* the type of its frame, MSG_* */
  struct frame_reader in;
  struct outq out;
  uint64_t id;      /* of the last question */
  int code;         /* FAILED: the peer's or ours, and why */
  uint64_t refuser; /* FAILED: the node that refused; 0: it was not that */
  char text[MSG_TEXT_BYTES + 32];
};

void inquiry_init(struct inquiry *, const struct hash128 *cluster_id, uint16_t answer);
void inquiry_free(struct inquiry *);
/* ASKED from here on. rc: of encoding the question into `b`, which is emptied. An error fails it, for want of memory. */
void inquiry_put(struct inquiry *, int rc, struct buf *b);
/* What came from the peer. The answer goes to `take`, which returns what is wrong with it, or makes it ANSWERED. */
typedef int (*inquiry_take_fn)(void *arg, const struct frame *);
void inquiry_input(struct inquiry *, const void *, size_t n, inquiry_take_fn take, void *arg);
void inquiry_eof(struct inquiry *, const char *why);
/* For `take`: DW_CORRUPT, DW_DIVERGED if it does not answer the question that is open, or is of another cluster. */
int inquiry_check(const struct inquiry *, uint64_t id, const struct hash128 *cluster_id);

#endif
