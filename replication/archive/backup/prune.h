/* Removes from an archive what a rule does not keep (retention_policy.h).
 *
 *   look -> are the bases whole that stay? -> manifests -> pieces that no manifest names -> log
 *
 * In that order every base that is still listed can be restored at any moment, so it may be killed and repeated. Beside it
 * backups and archivers go on: pieces are listed before the notes of unfinished backups, and these before the manifests,
 * the reverse of how they come and go; and log behind the newest base is never touched.
 */
#ifndef DW_ARCHIVE_KEEP_RUN_H
#define DW_ARCHIVE_KEEP_RUN_H

#include "replication/archive/backup/retention_policy.h"

#define KEEP_UNFINISHED_NS (14 * ARCHIVE_DAY_NS) /* after its beginning an unfinished backup is taken for dead */

struct keep_report {
  uint64_t bases, base_bytes; /* removed; with the pieces of dead backups */
  uint64_t log_objects, log_bytes;
  uint64_t locked; /* objects that the bucket refused to delete; not counted above */
};

/* dry_run: counts, and removes nothing. DW_CORRUPT: a manifest can't be read, or a base that is to stay lacks a piece.
 * DW_UNSUPPORTED: an object of the log is foreign. Nothing is removed then. Errors of the bucket. `say` as bases_list's. */
int keep_run(struct bucket *, const struct hash128 *cluster, const struct keep_rule *, uint64_t now_ns, bool dry_run,
             bases_say_fn *say, void *arg, struct keep_report *);

#endif
