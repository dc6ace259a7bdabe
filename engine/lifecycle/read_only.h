/* Opens a data directory without locking or changing it (dw_open_read_only). */
#ifndef DW_ENGINE_LIFECYCLE_READ_ONLY_H
#define DW_ENGINE_LIFECYCLE_READ_ONLY_H

#include "dabbawal.h"
#include "wal/crypto/master_key.h"

/* Completes engine_open for a read-only engine. */
int open_to_read(dw_engine *, const struct key_source *);

#endif
