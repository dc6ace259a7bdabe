/* The reserve file DIR/RESERVE: disk space that is set aside so that deletes work on a full disk. disk_reserve_policy.h
 * explains the policy. An engine whose store cannot compact on request (store_ops.reclaim) has no reserve. */
#ifndef DW_ENGINE_MAINTENANCE_DISK_RESERVE_H
#define DW_ENGINE_MAINTENANCE_DISK_RESERVE_H

#include "engine/core/engine.h"
#include "engine/maintenance/disk_reserve_policy.h"

/* Guarded by the engine's mu, except for the atomic fields. */
struct reserve {
  struct reserve_plan plan;
  uint64_t held;                 /* size of the file when it was last checked */
  bool reopen;                   /* asks store_reopen.c to replace the store; it clears this when it has tried */
  atomic_bool pause_compactions; /* for a store that is opened now */
  atomic_bool writes_refused;    /* see store_options */
};

/* Before the store is opened. If the disk is nearly full, releases the reserve, because opening writes files. */
void reserve_open(dw_engine *);
/* After the store and the log are open, and before any thread runs. Creates the file if the disk could fill soon. */
void reserve_create_early(dw_engine *);
/* For the maintenance job, without mu: resizes the file and drives the store. Adds its results to *disk. */
void reserve_step(dw_engine *, struct store *, const struct store_health *, uint64_t log_end_bytes,
                  struct space_in *disk);
/* For the log's appender, without mu, after DW_NO_SPACE. True: these blocks may use the reserve, so repeat the append
 * once. Keeps this thread's error message. */
bool reserve_borrow(dw_engine *, struct wal_block **, size_t n);
/* For the log leader, without mu, while only deletes are accepted. Returns DW_NO_SPACE if the blocks add data. */
int reserve_admit(dw_engine *, struct wal_block **, size_t n);
/* Sets this thread's error message to the reason why only deletes are accepted. Returns DW_NO_SPACE. */
int reserve_refuse(dw_engine *);

#endif
