/* Computes how far usable log objects lead from a base backup. It reads no blocks, so times have the granularity of
 * objects. Chain hashes are not compared here; the reader does that. */
#ifndef DW_ARCHIVE_BACKUP_RESTORE_RANGE_H
#define DW_ARCHIVE_BACKUP_RESTORE_RANGE_H

#include "replication/archive/log/catalog.h"

struct restore_range {
  uint64_t epoch; /* the epoch and LSN of the last reachable commit */
  dw_lsn lsn;
  uint64_t ns;    /* the time of that commit; 0 if no log follows the base backup */
  uint64_t bytes; /* the total size of the objects up to that commit */
};
static inline bool restore_range_before(const struct restore_range *a, const struct restore_range *b) {
  return a->epoch < b->epoch || (a->epoch == b->epoch && a->lsn < b->lsn);
}

/* Follows the timeline with the highest epoch that continues `from`, through the objects whose first commit is not
 * later than until_ns. May return DW_NO_MEMORY. */
int restore_range_from(const struct catalog *, const struct wal_pos *from, uint64_t until_ns, struct restore_range *);
/* The same, but also probes at most `probes` cold objects (catalog_probe). Blocks, and returns the bucket's errors. */
int restore_range_readable(struct catalog *, const struct wal_pos *from, uint64_t until_ns, size_t probes,
                           struct restore_range *);

/* Whether the log starts with the cluster's first commit. If so, a restore needs no base backup. */
bool restore_range_has_genesis(const struct catalog *);

/* Estimated durations, based on the rates of a small server with a local archive. */
uint64_t restore_replay_ms(uint64_t commits, uint64_t log_bytes);
uint64_t restore_fetch_ms(uint64_t base_bytes);

#endif
