/* Decides from a cluster's progress which merge state it no longer needs. Pure.
 *
 * A cluster's progress arrives together with all that it had written by then. So a write that every cluster has seen is
 * stable: no concurrent write is still on its way. */
#ifndef DW_ENGINE_MERGE_STABILITY_H
#define DW_ENGINE_MERGE_STABILITY_H

#include "engine/merge/state.h"

struct stability {
  const struct merge_state *state;
  const struct merge_rows *overdue; /* what this cluster had DW_MAX_ABSENCE_MS ago; it counts as stable */
  struct merge_origin current;
  struct slice key;
};

enum merge_garbage { GARBAGE_NONE, GARBAGE_PRUNED, GARBAGE_FOLD, GARBAGE_ALL };
/* Prunes the key's record, and says what else to do with it. For GARBAGE_FOLD, call merge_fold with origin_is_retired.
 */
enum merge_garbage stability_judge(struct stability *, struct merge_record *);
bool origin_is_retired(void *stability, struct merge_origin);
/* Finds an earlier origin of this cluster of which all clusters have the same writes within some prefix, and sets *row
 * to the row that retires it. */
bool stability_next_retired(const struct merge_state *, struct merge_origin current, struct merge_row *row);

#endif
