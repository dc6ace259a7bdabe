/* Measures how long a follower is stalled by its disk and by its applier. The follower sends both totals with its
 * probes (replication/protocol/README.md).
 *
 * A follower does not read from its socket while it syncs, so the primary cannot tell a slow disk from a slow
 * network. Total sync time does not tell them apart either: data that arrives during one sync forms the next group,
 * so a follower that keeps up easily may be syncing all the time. A round (appends followed by one sync) therefore
 * counts as a disk stall only if it was long, or if it was slow and had enough input to fill the socket buffers.
 *
 * The applier is sampled periodically. It counts as stalled since the previous sample if it has not yet applied what
 * was committed at that time.
 *
 * No I/O. The caller supplies the time. */
#ifndef DW_PROTOCOL_FOLLOWER_STALL_H
#define DW_PROTOCOL_FOLLOWER_STALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A commit becomes visible within three rounds, so shorter rounds cannot cause a lag of one second. */
#define STALL_LONG_NS 200000000u
#define STALL_SLOW_NS 20000000u
#define STALL_FULL_BYTES 524288u

/* Both totals only increase during a connection. */
struct stall_totals {
  bool told; /* False if the follower runs an older release. */
  uint64_t disk_ns, apply_ns;
};

struct stall {
  struct stall_totals sums;
  uint64_t round_ns, round_bytes;
  uint64_t looked_ns, commit_lsn; /* As of the previous applier sample. */
};

static inline void stall_input(struct stall *h, size_t bytes) {
  h->round_bytes += bytes;
}
static inline void stall_appended(struct stall *h, uint64_t took_ns) {
  h->round_ns += took_ns;
}
void stall_synced(struct stall *, uint64_t took_ns);
/* Records an applier sample. `store_waits` means that the store is waiting for compaction, which counts as a disk
 * stall. No totals are reported before the first sample. */
void stall_applier(struct stall *, uint64_t commit_lsn, uint64_t applied_lsn, bool store_waits, uint64_t now_ns);

#endif
