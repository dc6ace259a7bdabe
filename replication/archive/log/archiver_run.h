/* Performs the actions that archiver.h decides on, one at a time. Calls block on the engine and the bucket. It
 * starts no thread: service.c and the simulator call it. Not thread-safe. */
#ifndef DW_ARCHIVE_LOG_ARCHIVER_RUN_H
#define DW_ARCHIVE_LOG_ARCHIVER_RUN_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/log/archive_keys.h"
#include "replication/archive/log/archiver.h"

struct archiver_runner {
  dw_engine *engine; /* borrowed */
  struct env *env;
  struct bucket *bucket; /* borrowed */
  struct archiver machine;
  struct committed_log log;
  struct archived_keys keys;
  bool met;            /* the location is known to be an initialized archive */
  bool has_noted_log;  /* the node has recorded that the archive has its cluster's log */
  uint64_t beginnings; /* uploads that did not continue an earlier object, and so call for a base backup */
};

void archiver_runner_init(struct archiver_runner *, dw_engine *, struct bucket *, const struct archiver_config *);
void archiver_runner_free(struct archiver_runner *);
/* Performs one action. Returns the time of the next call on the engine's monotonic clock, or 0 for at once. Failures
 * are reported in the engine's status and log, and are retried. */
uint64_t archiver_runner_step(struct archiver_runner *);

/* Calls bucket_begin for a node that has never used this archive; any thread may. A follower of a suspended node only
 * reads the marker: that node may be waiting for an archive that is not mounted, and a new marker would make it look
 * like one without erasures. Returns the bucket's errors, or DW_STALE if the follower cannot know that yet. */
int archiver_initialize(dw_engine *, struct bucket *);

#endif
