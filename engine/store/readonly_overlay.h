/* A read-only store, overlaid with the commits that exist only in the WAL. */
#ifndef DW_ENGINE_STORE_READONLY_OVERLAY_H
#define DW_ENGINE_STORE_READONLY_OVERLAY_H

#include "engine/store/run.h"

/* Creates a store that overlays n runs on `under`, which is open read-only; later runs override earlier ones. `end`
 * is the log position after the last run. Takes ownership of `under` and the runs, even on failure (DW_NO_MEMORY).
 * The result implements only the read operations of store_ops. */
int readonly_overlay_create(struct store *under, struct run *const *runs, unsigned n, const struct wal_pos *end,
                            struct store **out);

#endif
