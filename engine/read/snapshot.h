/* A consistent view of the store, for snapshots, multi-gets and transactions. */
#ifndef DW_ENGINE_READ_SNAPSHOT_H
#define DW_ENGINE_READ_SNAPSHOT_H

#include "engine/core/store_ref.h"
#include "engine/read/open_handles.h"
#include "engine/read/read.h"

struct snap_point {
  struct store_ref *ref; /* NULL if the view has not been taken */
  struct store_snap *snap;
  dw_point point;
  uint64_t now_ms;
  dw_engine *e;
  bool shows_all; /* its iterators ignore the key guard */
};

/* Waits for the requested consistency, then takes the view. */
int snap_point_take(dw_engine *, const dw_read_options *, struct snap_point *);
/* Releases the view, if it was taken. */
void snap_point_drop(struct snap_point *);
int snap_point_get(const struct snap_point *, const struct read_key *, size_t klen, struct store_copy *);
/* Like iter_adopt, for a store iterator that was created on this view. */
int snap_point_adopt(const struct snap_point *, uint8_t ns, struct handle_list *, struct store_iter *, dw_iter **out);
/* Creates a snapshot that reads this view without owning it. The view must be valid during each read, and the caller
 * destroys the snapshot. Returns DW_OK or DW_NO_MEMORY. */
int snap_point_lend(const struct snap_point *, struct handle_list *, dw_snapshot **out);

struct recent_writes;
/* Creates a snapshot of the store, overlaid with the keys in `ns` that are logged but not applied, and then with
 * those of `own`. See write_view_key_snapshot. Requires the log role. Returns DW_WOULD_BLOCK if the LSN in *waits_for
 * must be applied first, DW_NO_MEMORY, or the store's error. */
int snapshot_of_logged_keys(dw_engine *, const struct recent_writes *logged, const dw_batch *own, uint8_t ns,
                            uint64_t now_ms, dw_lsn *waits_for, dw_snapshot **out);

/* Lets the snapshot's iterators show suspended keys (engine/role/withhold.h). Call it before the snapshot is shared. */
void engine_snapshot_be_repair(dw_snapshot *);

#endif
