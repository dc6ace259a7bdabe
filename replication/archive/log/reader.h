/* Reads the archived log along one history: verified blocks, each of which continues the one before.
 *
 *   catalogue_load, history_find, archive_reader_open, archive_reader_next until DW_NOT_FOUND, archive_reader_close
 *
 * An object is checked in full before its first block is given out. Where one has been merged meanwhile, or is
 * damaged, another one that has its commits is taken. One object is in memory at a time. For one thread at a time.
 */
#ifndef DW_ARCHIVE_READER_H
#define DW_ARCHIVE_READER_H

#include "replication/archive/log/timeline.h"

struct archive_reader;

/* Catalogue and history are borrowed until it is closed; the catalogue may be loaded anew by it. DW_DIVERGED: `from` is
 * not on the history (history_has). DW_NO_MEMORY. */
int archive_reader_open(struct catalogue *, const struct history *, const struct wal_pos *from, struct archive_reader **);

/* The next block, epoch records included, with a reference for the caller. The last one is that which holds the
 * history's stop_lsn. After an error the call may be repeated.
 * DW_NOT_FOUND: the stop has been reached, and nothing else. DW_CORRUPT: names the object that is damaged or missing.
 * DW_DIVERGED: by its chain hash the boundary is of another history. DW_UNSUPPORTED, DW_NO_MEMORY, the bucket's. */
int archive_reader_next(struct archive_reader *, struct wal_block **);

struct wal_pos archive_reader_pos(const struct archive_reader *); /* behind the last block that it gave */
uint64_t archive_reader_bytes(const struct archive_reader *);     /* of the objects fetched so far */
void archive_reader_close(struct archive_reader *);               /* NULL is fine */

/* Replaces `out` with a valid object that holds this commit. Errors as above, but never DW_NOT_FOUND. */
int archive_fetch(struct catalogue *, uint64_t epoch, dw_lsn lsn, struct buf *out);
/* DW_CORRUPT, with the reason why no usable object holds this commit. */
int archive_fail_lacking(const struct catalogue *, uint64_t epoch, dw_lsn lsn);

#endif
