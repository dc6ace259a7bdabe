/* Verifies that a cluster's objects in an archive are intact and that its newest commit can be restored.
 *
 * The log is walked as in a restore: each object must continue from the chain hash at which the previous one ends
 * (chain.h).
 * This costs one listing and one request per day of log. Each base backup costs its manifest, a listing of its
 * chunks, and the
 * log object that contains its position. With `all_bytes`, every object and chunk is read too.
 *
 * Nothing is written. Nodes may archive and merge concurrently. */
#ifndef DW_ARCHIVE_BACKUP_VERIFY_H
#define DW_ARCHIVE_BACKUP_VERIFY_H

#include "replication/archive/bucket/bucket.h"
#include "wal/format.h"

#define VERIFY_PROBLEMS_NAMED 1000u

struct verify_options {
  bool all_bytes;
  dw_lsn from_lsn; /* log and base backups that end before this LSN are not checked; 0 checks all */
  /* Called during long reads; may be NULL. A nonzero result stops the verification with DW_CLOSED. */
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  void *arg;
};

struct verify_report {
  uint64_t objects, bytes, bases, base_bytes;
  dw_lsn first_lsn, last_lsn; /* the range of the archived log, if there is any */
  uint64_t first_ns, last_ns;
  uint64_t removed_ranges; /* ranges that retention has removed */
  uint64_t problems;
  /* One printable line for each of the first VERIFY_PROBLEMS_NAMED problems. A line begins with "damaged: ",
   * "missing: ", "foreign: ", "unreadable: ", "lost: ", "hole: " or "no base: ". Not NUL-terminated. The caller
   * frees it even after an error. */
  struct buf lines;
};

/* Returns DW_OK if everything was checked; `problems` counts the findings. Returns DW_STALE if the archive changed
 * too often during the check, DW_NO_MEMORY, or the bucket's errors. */
int verify_cluster(struct bucket *, const struct hash128 *cluster, const struct verify_options *,
                   struct verify_report *);

#endif
