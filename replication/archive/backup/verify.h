/* Is what an archive holds of a cluster sound, and does it lead to its newest commit?
 *
 * The log is walked as a restore would, and each object has to go on from the chain hash at which the one before it ends
 * (chain.h). That costs the catalogue: a listing and a request for each day. Of a base it costs its manifest, a listing of
 * its pieces, and the one object of the log in which it stands. With `all_bytes` every object and piece is read, too.
 *
 * Nodes may archive and merge meanwhile. Nothing is written.
 */
#ifndef DW_ARCHIVE_VERIFY_H
#define DW_ARCHIVE_VERIFY_H

#include "replication/archive/bucket/bucket.h"
#include "wal/format.h"

#define VERIFY_PROBLEMS_NAMED 1000u

struct verify_options {
  bool all_bytes;
  dw_lsn from_lsn; /* log and bases that end before it are not judged; 0: all are */
  /* For a long read; may be NULL. Not 0: stop, with DW_CLOSED. */
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  void *arg;
};

struct verify_report {
  uint64_t objects, bytes, bases, base_bytes;
  dw_lsn first_lsn, last_lsn; /* of the log, if it has objects */
  uint64_t first_ns, last_ns;
  uint64_t removed_ranges; /* that were given up on purpose */
  uint64_t problems;
  /* Of the first VERIFY_PROBLEMS_NAMED a printable line each, that begins with "damaged: ", "missing: ", "foreign: ",
   * "unreadable: ", "lost: ", "hole: " or "no base: ". Not terminated. The caller's to free, whatever is returned. */
  struct buf lines;
};

/* DW_OK: it has looked at everything; `problems` says what it has found. DW_STALE: the archive changed too often
 * meanwhile. DW_NO_MEMORY, errors of the bucket. */
int verify_cluster(struct bucket *, const struct hash128 *cluster, const struct verify_options *, struct verify_report *);

#endif
