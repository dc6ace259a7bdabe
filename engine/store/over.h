/* Overlay iterators and snapshots, which merge a store with sorted runs of operations that have not yet been written
 * to it. */
#ifndef DW_ENGINE_STORE_OVER_H
#define DW_ENGINE_STORE_OVER_H

#include "engine/store/run.h"

/* Creates an iterator that overlays n runs on `under`; later runs override earlier ones. `under` must iterate over
 * namespace `ns` and the given range (NULL means all keys). Takes ownership of `under`, even on failure
 * (DW_NO_MEMORY), and adds its own references to the runs. */
int store_over_create(struct store_iter *under, uint8_t ns, const dw_range *, struct run *const *runs, unsigned n,
                      struct store_iter **out);

/* Creates a snapshot in the same way, with the same ownership rules. `pos` is the log position that it represents,
 * including the runs. */
int store_over_snap(struct store_snap *under, const struct wal_pos *pos, struct run *const *runs, unsigned n,
                    struct store_snap **out);

#endif
