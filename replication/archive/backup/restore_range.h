/* Computes how far usable log objects lead from a base backup. It reads no blocks, so times have the granularity of
 * objects. Chain hashes are not compared here; the reader does that. */
#ifndef DW_ARCHIVE_REACH_H
#define DW_ARCHIVE_REACH_H

#include "replication/archive/log/catalog.h"

struct reach {
  uint64_t epoch; /* the epoch and LSN of the last reachable commit */
  dw_lsn lsn;
  uint64_t ns;    /* the time of that commit; 0 if no log follows the base backup */
  uint64_t bytes; /* the total size of the objects up to that commit */
};
static inline bool reach_before(const struct reach *a, const struct reach *b) {
  return a->epoch < b->epoch || (a->epoch == b->epoch && a->lsn < b->lsn);
}

/* Follows the timeline with the highest epoch that continues `from`, through the objects whose first commit is not
 * later than until_ns. May return DW_NO_MEMORY. */
int reach_from(const struct catalogue *, const struct wal_pos *from, uint64_t until_ns, struct reach *);
/* The same, but also probes at most `probes` cold objects (catalog_probe). Blocks, and returns the bucket's errors. */
int reach_readable(struct catalogue *, const struct wal_pos *from, uint64_t until_ns, size_t probes, struct reach *);

/* Whether the log starts with the cluster's first commit. If so, a restore needs no base backup. */
bool reach_has_genesis(const struct catalogue *);

/* Estimated durations, based on the rates of a small server with a local archive. */
uint64_t reach_replay_ms(uint64_t commits, uint64_t log_bytes);
uint64_t reach_fetch_ms(uint64_t base_bytes);

#endif
