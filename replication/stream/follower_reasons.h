/* The reason why each follower's last connection ended. Supplements dw_status.followers. */
#ifndef DW_STREAM_FOLLOWER_REASONS_H
#define DW_STREAM_FOLLOWER_REASONS_H

#include <string.h>

#include "dabbawal.h"

#define FOLLOWER_WHY_BYTES 200u
/* Starts the reason of a follower that has given up on its primary's checkpoints. Health reports search for it. */
#define FOLLOWER_GAVE_UP "stopped retrying: cannot open the primary's checkpoint"
#define FOLLOWER_GAVE_UP_ADVICE                                                                                        \
  "Compare '--version' on both nodes and run the newer build on this follower, or repair the primary's store if it "   \
  "is damaged. Then restart the follower"

struct follower_reason {
  uint64_t node_id;
  char why[FOLLOWER_WHY_BYTES]; /* "" if there is no reason to report. */
};

struct follower_reasons {
  uint32_t count;
  struct follower_reason at[DW_STATUS_MAX_FOLLOWERS];
};

void follower_reasons_get(dw_engine *, struct follower_reasons *);

static inline const char *follower_reason(const struct follower_reasons *r, uint64_t node_id) {
  for (uint32_t i = 0; i < r->count; i++)
    if (r->at[i].node_id == node_id) return r->at[i].why;
  return "";
}

#endif
