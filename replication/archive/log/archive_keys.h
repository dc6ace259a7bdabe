/* The wrapped key rings in an archive. See replication/archive/FORMAT.md.
 *
 *   CLUSTER/keys/HASH      a serialized key ring (key_ring.h), named by its XXH3-128 hash
 *
 * Each is uploaded before the first object that needs one of its keys, and is never overwritten, so nodes and backups
 * cannot undo each other's uploads. All calls block and may return the bucket's errors. */
#ifndef DW_ARCHIVE_LOG_ARCHIVE_KEYS_H
#define DW_ARCHIVE_LOG_ARCHIVE_KEYS_H

#include "replication/archive/bucket/bucket.h"
#include "wal/base/hash.h"
#include "wal/crypto/key_ring.h"

int archive_keys_put(struct bucket *, const struct hash128 *cluster, const void *wrapped, size_t n);
/* Does nothing if the cluster has a readable ring with the same size, master key and current data key. */
int archive_keys_put_if_new(struct bucket *, const struct hash128 *cluster, const void *wrapped, size_t n);

/* What archive_keys_update has uploaded. Zero it to force the next upload. */
struct archived_keys {
  uint64_t master_id;
  size_t count;
};
/* Uploads the ring if it has new data keys or another master key. The ring may be NULL. */
int archive_keys_update(struct bucket *, const struct hash128 *cluster, struct key_ring *, struct archived_keys *);

/* Adds the data keys of all archived rings that `ring`'s master keys can unwrap. Returns DW_BAD_KEY if there are rings
 * but it can unwrap none. It looks for keys that stay locked in the rings of the archive's other clusters. */
int archive_keys_load(struct bucket *, const struct hash128 *cluster, struct key_ring *ring);

/* Makes sure that one ring has all of the cluster's data keys under the first master key of the source, and gets that
 * key's id, or 0 if the cluster has no ring. Returns DW_BAD_KEY if a data key cannot be unwrapped. */
int archive_keys_rewrap(struct env *, struct bucket *, const struct hash128 *cluster, const struct key_source *,
                        uint64_t *master_id);

/* Visits the cluster's undamaged rings, each with the id of the master key that wraps it. Needs no key. */
int archive_keys_masters(struct bucket *, const struct hash128 *cluster,
                         int (*visit)(void *arg, const char *name, uint64_t master_id), void *arg);

#endif
