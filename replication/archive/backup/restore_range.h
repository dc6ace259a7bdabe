/* How far does the archived log lead from a base, through objects that can be used? It reads no blocks,
 * so it knows times by the object. Chain hashes are compared by who reads. */
#ifndef DW_ARCHIVE_REACH_H
#define DW_ARCHIVE_REACH_H

#include "replication/archive/log/catalog.h"

struct reach {
  uint64_t epoch; /* of the last commit that is reached, and its LSN */
  dw_lsn lsn;
  uint64_t ns;    /* its time; 0: no log goes on from the base */
  uint64_t bytes; /* of the objects on the way */
};
static inline bool reach_before(const struct reach *a, const struct reach *b) {
  return a->epoch < b->epoch || (a->epoch == b->epoch && a->lsn < b->lsn);
}

/* Along the history of the highest epoch that continues `from`, through the objects whose first commit is not later than
 * until_ns. DW_NO_MEMORY. */
int reach_from(const struct catalogue *, const struct wal_pos *from, uint64_t until_ns, struct reach *);
/* The same, but it probes cold objects on the way, `probes` of them at most (catalogue_probe). Blocks. Errors of the
 * bucket. */
int reach_readable(struct catalogue *, const struct wal_pos *from, uint64_t until_ns, size_t probes, struct reach *);

/* Does the log begin with the cluster? Then an empty store is a base. */
bool reach_has_genesis(const struct catalogue *);

/* How long so much takes, by rates that a small server with a local archive reaches. */
uint64_t reach_replay_ms(uint64_t commits, uint64_t log_bytes);
uint64_t reach_fetch_ms(uint64_t base_bytes);

#endif
