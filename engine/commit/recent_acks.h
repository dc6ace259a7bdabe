/* Tracks how many follower acknowledgements recent writes have required.
 *
 * A write can override the node's settings, and each block records the policy of its writes. The primary and every
 * follower therefore learn the policies by applying the log. The module does no I/O and no locking. */
#ifndef DW_ACKS_ASKED_H
#define DW_ACKS_ASKED_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/format.h"

#define ACKS_ASKED_NS 60000000000ull /* a write is remembered for one to two times this long */

struct acks_asked {
  bool any;            /* false: there was no write, and the other fields are meaningless */
  uint16_t least;      /* the fewest acknowledgements that a write required; 0 for an async write */
  uint16_t most_synced; /* the most that a write in sync mode required; 0 if there was no such write */
};

/* Merge another summary, or the policy of one block, into a summary. */
void acks_asked_join(struct acks_asked *, const struct acks_asked *other);
void acks_asked_add(struct acks_asked *, const struct block_need *);

/* Summaries of the current and the previous time window. Zero-initialize it. */
struct acks_lately {
  struct acks_asked now, before;
  uint64_t since_ns; /* start of the window `now` */
};
void acks_lately_note(struct acks_lately *, const struct acks_asked *, uint64_t now_ns);
struct acks_asked acks_lately_asked(const struct acks_lately *, uint64_t now_ns);

#endif
