/* Carries out what the archiver decides, one action at a time, with an engine and a bucket. Blocks in their calls, and
 * starts no thread: archive_service.c and the simulator call it. For one thread. */
#ifndef DW_ARCHIVE_ARCHIVER_DRIVE_H
#define DW_ARCHIVE_ARCHIVER_DRIVE_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/log/archiver.h"

struct archiver_drive {
  dw_engine *engine;     /* borrowed */
  struct bucket *bucket; /* borrowed */
  struct archiver machine;
  struct committed_log log;
  bool met;                   /* the place is known to be an archive */
  uint64_t beginnings;        /* objects that it has put which continue none, so that a base is due */
};

void archiver_drive_init(struct archiver_drive *, dw_engine *, struct bucket *, const struct archiver_config *);
void archiver_drive_free(struct archiver_drive *);
/* Returns when it is to be called again, by the engine's monotonic clock; 0: at once. What fails is told to the engine's
 * status and log, and tried again. */
uint64_t archiver_drive_step(struct archiver_drive *);

#endif
