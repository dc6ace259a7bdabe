/* The records of erasures in an archive. See engine/erasure/README.md.
 *
 *   CLUSTER/erasures/ID -> key_id:u64 content checksum:u64           if key_id is 0
 *                          key_id:u64 nonce encrypted_content tag    otherwise
 *
 * The content is the record, followed by a struct archived_history: epoch:u64 hash:u64* [copy_hash:u32]. Older releases
 * omit and ignore all or part of that. The objects are outside the log, so that a restore to an earlier time finds
 * them. They are never overwritten or pruned. */
#ifndef DW_ARCHIVE_LOG_ARCHIVE_ERASURES_H
#define DW_ARCHIVE_LOG_ARCHIVE_ERASURES_H

#include "engine/erasure/lost.h"
#include "engine/restore/restore_dir.h"
#include "replication/archive/log/archive_keys.h"

/* A history that has the erasure. */
struct archived_history {
  uint64_t epoch; /* that of the node which has stored the record; 0 if it is unknown */
  struct epoch_hashes epochs;
  uint32_t
      copy_hash; /* archived_copy_hash of its last epoch that has begun on a copy; 0 if none precedes the erasure */
};

static inline uint32_t archived_copy_hash(const struct epoch_record *epoch) {
  return (uint32_t)epoch_record_hash(epoch) | 1u;
}

/* What archive_erasures_update has done. Zero-initialize it. */
struct archived_erasures {
  dw_lsn lsn;
  uint64_t epoch;       /* in which `lsn` counts */
  uint64_t map_changes; /* shard_changes at the last call */
  dw_lsn map_lsn;       /* if it is not 0, there may be new inherited records once this LSN is applied */
  size_t inherited;     /* the number of those that are uploaded */
  bool failing;
  uint64_t retry_ns;
  struct archived_keys keys;
};
/* Uploads the engine's erasures that the archive lacks. Blocks. It logs an error, and the next call tries again. */
void archive_erasures_update(dw_engine *, struct bucket *, const struct hash128 *cluster, struct archived_erasures *);

struct erasure_page_header {
  uint64_t cursor;   /* of the next page; 0 after the last one */
  dw_lsn purged_lsn; /* the highest of all erasures, or 0 */
  bool encrypted;    /* the node's store has no plain data */
};
/* A backup gets the node's erasures in pages. A page is a list of strings with varint lengths: the header (u64, u64,
 * u8), the wrapped key ring (may be empty), and the id and the object of each erasure. The first cursor is 0. This
 * replaces the contents of `page`. */
int archive_erasures_export(dw_engine *, uint64_t cursor, struct buf *page);
/* Uploads what the archive lacks of a page, and replaces the header of the page before it. Returns DW_CORRUPT or
 * DW_BAD_KEY if the page is malformed. */
int archive_erasures_import(struct bucket *, const struct hash128 *cluster, const struct buf *page,
                            struct erasure_page_header *);

/* Returns DW_OK if the archive has this record or refuses to read it, or DW_NOT_FOUND. */
int archive_erasures_find(struct bucket *, const struct hash128 *cluster, const struct hash128 *id);
/* Like archive_erasures_find, but a record that a restore could not read counts as missing. One whose data key is not
 * in the ring cannot be checked, and counts as present. */
int archive_erasures_check(struct bucket *, const struct hash128 *cluster, const struct hash128 *id,
                           const struct key_ring *);
/* Errors: those of the bucket, and DW_CORRUPT, DW_BAD_KEY or DW_UNSUPPORTED if the record cannot be decoded. */
int archive_erasures_read(struct bucket *, const struct erasure_name *, const struct key_ring *, struct erasure *,
                          struct archived_history *);
/* Adds a struct erasure_name for each record of the cluster. Needs no key. Only the second includes the special records
 * of shards. */
int archive_erasures_list(struct bucket *, const struct hash128 *cluster, struct buf *names);
int archive_erasures_list_all(struct bucket *, const struct hash128 *cluster, struct buf *names);

/* The last commit of a restore. */
struct restore_point {
  uint64_t epoch, time_ms;
  uint64_t log_ms; /* the archive has all commits that lead to it from after this time */
};
/* Adds the erasures that may be later than the point to `later`, and those that may have come before the last commits
 * of an abandoned timeline to `concurrent`. Adds a struct erasure_name for each one that it can read to `names`. One
 * that is damaged, or whose data key is lost, must not prevent a restore: it is reported to `say`, which may be NULL.
 * Returns the bucket's errors. */
int archive_erasures_load(struct bucket *, const struct hash128 *cluster, const struct key_ring *, struct restore_point,
                          void (*say)(void *arg, const char *sentence), void *arg, struct erasure_set *later,
                          struct concurrent_erasures *concurrent, struct buf *names);

#endif
