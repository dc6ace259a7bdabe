/* Tracks how many follower acknowledgements recent writes have required.
 *
 * A write can override the node's settings, and each block records the policy of its writes. The primary and every
 * follower therefore learn the policies by applying the log. The module does no I/O and no locking. */
#ifndef DW_ENGINE_COMMIT_RECENT_ACKS_H
#define DW_ENGINE_COMMIT_RECENT_ACKS_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/format.h"

#define RECENT_ACKS_WINDOW_NS 60000000000ull /* a write is remembered for one to two times this long */

struct acks_required {
  bool any;             /* false: there was no write, and the other fields are meaningless */
  uint16_t least;       /* the fewest acknowledgements that a write required; 0 for an async write */
  uint16_t most_synced; /* the most that a write in sync mode required; 0 if there was no such write */
};

/* Merge another summary, or the policy of one block, into a summary. */
void acks_required_merge(struct acks_required *, const struct acks_required *other);
void acks_required_add(struct acks_required *, const struct block_need *);

/* Summaries of the current and the previous time window. Zero-initialize it. */
struct recent_acks {
  struct acks_required now, before;
  uint64_t since_ns; /* start of the window `now` */
};
void recent_acks_add(struct recent_acks *, const struct acks_required *, uint64_t now_ns);
struct acks_required recent_acks_get(const struct recent_acks *, uint64_t now_ns);

#endif
