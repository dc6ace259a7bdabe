/* What holds a follower up, as only it can tell: two sums of time that it sends along with its probes (docs/internals/protocol.md).
 *
 * A follower's loop reads nothing while it syncs, so to its primary a slow disk looks like a slow link. Nor does the time in
 * syncs tell them apart: whatever arrives during one forms the next group, so a follower that keeps up with ease may be
 * syncing all the time. A round (appends, then one sync) counts against the disk only if it was long, or if it was slow and
 * so much had come for it that the connection's buffers may have been full.
 *
 * The applier is looked at now and then. It has been behind since the last look if it has not applied what was committed then.
 *
 * Pure; reads no clock of its own.
 */
#ifndef DW_REPLICATION_HINDRANCE_H
#define DW_REPLICATION_HINDRANCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HINDRANCE_LONG_NS 200000000u /* a commit takes up to three rounds to be shown: shorter ones make no lag of a second */
#define HINDRANCE_SLOW_NS 20000000u
#define HINDRANCE_FULL_BYTES 524288u

/* Both only rise, within one connection. */
struct hindrance_told {
  bool told; /* false: an older release */
  uint64_t disk_ns, apply_ns;
};

struct hindrance {
  struct hindrance_told sums;
  uint64_t round_ns, round_bytes;
  uint64_t looked_ns, commit_lsn; /* at the applier */
};

static inline void hindrance_input(struct hindrance *h, size_t bytes) {
  h->round_bytes += bytes;
}
static inline void hindrance_appended(struct hindrance *h, uint64_t took_ns) {
  h->round_ns += took_ns;
}
void hindrance_synced(struct hindrance *, uint64_t took_ns);
/* store_waits: for its merges, and so for the disk. Nothing is told before the first look. */
void hindrance_applier(struct hindrance *, uint64_t commit_lsn, uint64_t applied_lsn, bool store_waits, uint64_t now_ns);

#endif
