/* The result of dw_uncounted_followers as a set, for code that displays or evaluates a dw_status. */
#ifndef DW_MEMBERSHIP_UNCOUNTED_FOLLOWERS_H
#define DW_MEMBERSHIP_UNCOUNTED_FOLLOWERS_H

#include <stdbool.h>

#include "dabbawal.h"

struct uncounted {
  uint32_t count;
  uint64_t node[DW_STATUS_MAX_FOLLOWERS];
};

static inline void uncounted_get(dw_engine *e, struct uncounted *u) {
  u->count = dw_uncounted_followers(e, u->node, DW_STATUS_MAX_FOLLOWERS);
}

static inline bool uncounted_has(const struct uncounted *u, uint64_t node_id) {
  for (uint32_t i = 0; i < u->count; i++)
    if (u->node[i] == node_id) return true;
  return false;
}

#endif
