/* Pauses between retries, which double with each failure up to a limit. */
#ifndef DW_WAL_BASE_SERVICE_BACKOFF_H
#define DW_WAL_BASE_SERVICE_BACKOFF_H

#include "wal/base/minmax.h"

/* Zero it at the start and after a success. The caller chooses the unit of time. */
struct backoff {
  uint64_t pause; /* the latest one */
};

/* Returns the pause after one more failure. */
static inline uint64_t backoff_next(struct backoff *b, uint64_t first, uint64_t limit) {
  b->pause = least(b->pause ? 2 * b->pause : first, limit);
  return b->pause;
}

#endif
