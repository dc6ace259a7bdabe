/* Reads the log that a follower lacks from the archive: from the end of the follower's log to the newest archived
 * commit.
 *
 * backlog_open uses the chain hashes in the object headers to prove that one timeline connects the two, and records
 * positions
 * along the way. Blocks are returned only after they have led to the next recorded position. So a caller that knows
 * that `end`
 * is in its primary's log receives only that primary's blocks, whatever is written to the archive in the meantime.
 *
 * Calls block. Use it from one thread at a time. */
#ifndef DW_ARCHIVE_LOG_BACKLOG_H
#define DW_ARCHIVE_LOG_BACKLOG_H

#include "replication/archive/log/reading/reader.h"

struct backlog {
  struct wal_pos end;
  uint64_t bytes;     /* the total size of the objects to read */
  uint64_t newest_ns; /* the time of the newest archived commit, set even if backlog_open fails; 0 if unknown */

  /* The result of backlog_read. The backlog holds the references until the next call. */
  struct wal_block **blocks;
  size_t count;

  struct catalog catalog;
  struct timeline timeline;
  struct archive_reader *reader;
  struct buf stops, held; /* an ascending array of wal_pos, and the storage of `blocks` */
  size_t next_stop;
};

/* Opens the timeline with the highest epoch that is at most `epoch`. Close the backlog even after an error. Returns
 * the bucket's errors, or:
 *   DW_NOT_FOUND             the archive has nothing after `from` yet
 *   DW_STALE                 objects have just been merged; try again
 *   DW_DIVERGED, DW_CORRUPT  the archive has a gap, another timeline or a damaged object there */
int backlog_open(struct backlog *, struct bucket *, const struct hash128 *cluster, const struct wal_pos *from,
                 uint64_t epoch);
/* Reads the next blocks, about one object's worth. `count` is 0 once `end` is reached, and from the first error on. */
int backlog_read(struct backlog *);
void backlog_close(struct backlog *); /* leaves it zeroed */

#endif
