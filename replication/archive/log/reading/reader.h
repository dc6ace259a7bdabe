/* Reads the archived log along one timeline. It returns verified blocks, each of which continues the previous one.
 *
 *   catalog_load, timeline_find, archive_reader_open, archive_reader_next until DW_NOT_FOUND, archive_reader_close
 *
 * An object is checked completely before its first block is returned. If it is damaged or has been merged, another
 * object with
 * the same commits is used. One object is in memory at a time. Use a reader from one thread at a time. */
#ifndef DW_ARCHIVE_LOG_READER_H
#define DW_ARCHIVE_LOG_READER_H

#include "replication/archive/log/reading/timeline.h"

struct archive_reader;

/* The reader borrows the catalog and the timeline until it is closed, and may reload the catalog. Returns
 * DW_DIVERGED if `from` is not on the timeline (timeline_has), or DW_NO_MEMORY. */
int archive_reader_open(struct catalog *, const struct timeline *, const struct wal_pos *from,
                        struct archive_reader **);

/* Returns the next block, which may be an epoch record. The caller owns one reference to it. The last block is the
 * one that holds the timeline's stop_lsn. The call may be repeated after an error. Returns DW_UNSUPPORTED,
 * DW_NO_MEMORY, the bucket's errors, or:
 *   DW_NOT_FOUND  the stop has been reached; it has no other meaning
 *   DW_CORRUPT    an object is damaged or missing; the message names it
 *   DW_DIVERGED   the chain hash shows that the position is on another timeline */
int archive_reader_next(struct archive_reader *, struct wal_block **);

struct wal_pos archive_reader_pos(const struct archive_reader *); /* the position after the last returned block */
void archive_reader_close(struct archive_reader *);               /* accepts NULL */

/* Downloads a valid object that holds this commit into `out`. Has the errors of archive_reader_next, except
 * DW_NOT_FOUND. */
int archive_fetch(struct catalog *, uint64_t epoch, dw_lsn lsn, struct buf *out);
/* Returns DW_CORRUPT, with a message that says why no usable object holds this commit. */
int archive_fail_lacking(const struct catalog *, uint64_t epoch, dw_lsn lsn);

#endif
