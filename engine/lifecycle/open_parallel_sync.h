/* Syncs directories on a second thread while the store opens. It runs after NODE is read and before the log opens. */
#ifndef DW_ENGINE_LIFECYCLE_OPEN_PARALLEL_SYNC_H
#define DW_ENGINE_LIFECYCLE_OPEN_PARALLEL_SYNC_H

#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"

struct parallel_sync {
  dw_engine *e;
  char *log;
  struct node_file node; /* the new content of NODE; own_epoch is 0 if NODE does not change */
  bool has_log, threaded;
  bool made;                    /* this open has created the directories of the store and the log */
  bool named, log_named, noted; /* what is durable: the data directory's name, the log's file names, and `node` */
  pthread_t thread;
};

/* After a success the caller must call parallel_sync_end. */
int parallel_sync_begin(dw_engine *, struct parallel_sync *);
/* Waits for the syncs. `there` tells whether the data directory existed before this open. `rc` is the result of the
 * caller's own work, and is returned if it is an error. */
int parallel_sync_end(struct parallel_sync *, bool there, int rc);

#endif
