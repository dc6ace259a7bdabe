/* Acts on what the thread of erasure_check.h has found: it suspends the keys, applies erasures, or asks the operator.
 */
#ifndef DW_ARCHIVE_ERASURE_ACTION_H
#define DW_ARCHIVE_ERASURE_ACTION_H

#include "replication/archive/erasure_check.h"
#include "wal/base/service/clock.h"

#define ERASURE_RETRY_NS NS_PER_S

/* Only that thread may call it. `has_searched` says that the last request has had a search that succeeded. Returns the
 * nanoseconds until the next attempt, or 0 if none is needed. Blocks. */
uint64_t erasure_check_act(struct erasure_check *, bool has_searched);

#endif
