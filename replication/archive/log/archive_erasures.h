/* The records of erasures in an archive. See docs/internals/erasure.md.
 *
 *   CLUSTER/erasures/ID -> key_id:u64 record checksum:u64           if key_id is 0
 *                          key_id:u64 nonce encrypted_record tag    otherwise
 *
 * They are outside the log, so that a restore to an earlier time finds them. They are never overwritten or pruned. */
#ifndef DW_ARCHIVE_LOG_ARCHIVE_ERASURES_H
#define DW_ARCHIVE_LOG_ARCHIVE_ERASURES_H

#include "engine/erasure/record.h"
#include "replication/archive/log/archive_keys.h"

/* What archive_erasures_update has done. Zero-initialize it. */
struct archived_erasures {
  dw_lsn lsn;
  uint64_t epoch; /* in which `lsn` counts */
  bool failing;
  uint64_t retry_ns;
  struct archived_keys keys;
};
/* Uploads the engine's erasures that the archive lacks. Blocks. It logs an error, and the next call tries again. */
void archive_erasures_update(dw_engine *, struct bucket *, const struct hash128 *cluster, struct archived_erasures *);

/* Adds the archived erasures to the set. One that is damaged, or whose data key is lost, must not prevent a restore:
 * it is left out and reported to `say`, which may be NULL. Returns the bucket's errors. */
int archive_erasures_load(struct bucket *, const struct hash128 *cluster, const struct key_ring *,
                          void (*say)(void *arg, const char *sentence), void *arg, struct erasure_set *);

#endif
