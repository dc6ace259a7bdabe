/* The way on for a directory whose log ends before its store, if no other node has the missing part. */
#ifndef DW_ENGINE_LIFECYCLE_LOST_LOG_H
#define DW_ENGINE_LIFECYCLE_LOST_LOG_H

#include "engine/core/engine.h"
#include "wal/wal.h"

/* Call it after the log was refused as corrupt. If an operator has declared the directory a copy, and the log has no
 * commit that the store lacks, this replaces it with an empty log that begins at the store's position. Otherwise it
 * returns DW_CORRUPT with the earlier error. */
int lost_log_replace(dw_engine *, const struct wal_pos *store, struct wal_recovery *);

#endif
