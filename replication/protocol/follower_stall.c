/* See follower_stall.h. */
#include "replication/protocol/follower_stall.h"

void stall_synced(struct stall *h, uint64_t took_ns) {
  const uint64_t ns = h->round_ns + took_ns;
  if (ns >= STALL_LONG_NS || (ns >= STALL_SLOW_NS && h->round_bytes >= STALL_FULL_BYTES)) h->sums.disk_ns += ns;
  h->round_ns = h->round_bytes = 0;
}

void stall_applier(struct stall *h, uint64_t commit_lsn, uint64_t applied_lsn, bool store_waits, uint64_t now_ns) {
  /* commit_lsn can decrease when the log is truncated. */
  const bool behind = h->sums.told && applied_lsn < h->commit_lsn && applied_lsn < commit_lsn;
  if (behind && now_ns > h->looked_ns) *(store_waits ? &h->sums.disk_ns : &h->sums.apply_ns) += now_ns - h->looked_ns;
  h->sums.told = true;
  h->looked_ns = now_ns;
  h->commit_lsn = commit_lsn;
}
