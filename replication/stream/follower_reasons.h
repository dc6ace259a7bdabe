/* The reason why each follower's last connection ended. Supplements dw_status.followers. */
#ifndef DW_STREAM_FOLLOWER_REASONS_H
#define DW_STREAM_FOLLOWER_REASONS_H

#include <string.h>

#include "dabbawal.h"

#define FOLLOWER_WHY_BYTES 200u
/* Starts the reason of a follower that has given up on its primary's checkpoints. Older releases report nothing else.
 */
#define FOLLOWER_GAVE_UP "stopped retrying: cannot open the primary's checkpoint"
#define FOLLOWER_GAVE_UP_ADVICE                                                                                        \
  "Compare '--version' on both nodes and run the newer build on this follower, or repair the primary's store if it "   \
  "is damaged. Then restart the follower"

/* Ends of a replication connection that call for a particular action of the operator. */
enum link_end { LINK_END_OTHER, LINK_END_DIVERGED, LINK_END_GAVE_UP };
/* In the LSN field of a follower's REFUSE with DW_UNSUPPORTED: the follower has given up. */
#define REFUSE_GAVE_UP 1u

static inline const char *link_end_name(enum link_end end) {
  return end == LINK_END_DIVERGED ? "diverged" : end == LINK_END_GAVE_UP ? "gave-up" : "";
}

struct follower_reason {
  uint64_t node_id;
  enum link_end end;
  char why[FOLLOWER_WHY_BYTES]; /* "" if there is no reason to report. */
};

struct follower_reasons {
  uint32_t count;
  struct follower_reason at[DW_STATUS_MAX_FOLLOWERS];
};

void follower_reasons_get(dw_engine *, struct follower_reasons *);

/* Never returns NULL. `r` may be NULL. */
static inline const struct follower_reason *follower_reason(const struct follower_reasons *r, uint64_t node_id) {
  static const struct follower_reason none;
  for (uint32_t i = 0; r && i < r->count; i++)
    if (r->at[i].node_id == node_id) return &r->at[i];
  return &none;
}

#endif
