/* The state behind cluster_time.h, for the files of engine/clock/. */
#ifndef DW_ENGINE_CLOCK_CLUSTER_TIME_INTERNAL_H
#define DW_ENGINE_CLOCK_CLUSTER_TIME_INTERNAL_H

#include "engine/clock/clock_file.h"
#include "engine/clock/commit_clock.h"
#include "engine/clock/primary_clock.h"
#include "engine/core/engine.h"

struct cluster_time {
  pthread_mutex_t mu; /* guards the next seven fields; taken after all other locks and never held during I/O */
  struct commit_clock clock;
  struct primary_clock primary;
  uint64_t frozen;      /* the time at which a restored cluster is frozen (time_freeze.h); 0 if it is not frozen */
  uint64_t store_bound; /* an upper bound for the blocks of a checkpoint, which this node has not seen */
  bool is_continued;    /* see cluster_time_is_continued */
  uint64_t before_begin, begin_mono; /* the latest known time at cluster_time_begin, and the monotonic time then */

  /* Readers use now_ms without the lock until the monotonic time now_until_ns. */
  atomic_uint_fast64_t now_ms, now_until_ns;

  struct saved_clock saved; /* what DIR/LOCK contains; only the maintenance job uses it */
  bool file_loaded;         /* an open that fails before this is set must not overwrite the saved time */
};

#endif
