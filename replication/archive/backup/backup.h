/* Making a base: a checkpoint of a running node, put into an archive. docs/operations/backup/backups.md.
 *
 *   is one due? -> checkpoint, described (backup_source.h) -> note "unfinished" -> the pieces that are not there -> manifest
 *
 * Only the manifest makes it a base, so whatever ends a backup before that leaves nothing that a restore would take, and
 * the node's next backup goes on with the pieces that are there.
 */
#ifndef DW_ARCHIVE_BACKUP_H
#define DW_ARCHIVE_BACKUP_H

#include "dabbawal.h"
#include "replication/archive/backup/backup_manifest.h"
#include "replication/archive/bucket/bucket.h"

#define BACKUP_RESUME_NS (3 * 86400000000000ull) /* after its beginning, an unfinished one is gone on with */

/* A node, in this process or behind a port. */
struct backup_source {
  void *ctx;
  /* Its cluster, and the boundary that it has applied. */
  int (*where)(void *ctx, struct hash128 *cluster, struct wal_pos *);
  /* Makes a checkpoint, which the source holds until its owner ends it. The description is the caller's with DW_OK.
   * Asks `go_on` a few times a second, and ends with what that returns other than DW_OK. */
  int (*begin)(void *ctx, int (*go_on)(void *arg), void *arg, struct base *);
  /* Replaces what `out` holds by that piece of it. */
  int (*read)(void *ctx, uint32_t piece, struct buf *out);
  int (*goes_on)(void *ctx); /* DW_CLOSED: the node wants it to end. NULL: it never does */
};

/* Makes the place an archive, unless the node archives there itself (nodes_url, or NULL): an empty folder there is a disk
 * that is not mounted. */
int backup_begin_archive(struct bucket *, const char *nodes_url);

/* Both block until it is done, and end with DW_CLOSED soon after bucket_cancel. Options and result as dw_backup's; NULL:
 * a base in any case, as fast as it goes, and nothing is told. */
int backup_from(struct env *, struct bucket *, const struct backup_source *, const dw_backup_options *,
                dw_backup_result *);
/* The engine has to stay open until it returns. */
int backup_of_engine(dw_engine *, struct bucket *, const dw_backup_options *, dw_backup_result *);

#endif
