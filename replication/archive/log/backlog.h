/* What a follower lacks and the archive has: the log from the follower's end to the newest archived commit.
 *
 * Opening it proves by the chain, from headers, that one history leads from the one to the other, and notes boundaries on
 * the way. Blocks are given out only when they have led to the next of these. So whoever knows that `end` is a boundary of his
 * primary's log gets none but that primary's blocks, whatever is put into the archive meanwhile.
 *
 * Calls block. For one thread at a time.
 */
#ifndef DW_ARCHIVE_BACKLOG_H
#define DW_ARCHIVE_BACKLOG_H

#include "replication/archive/log/reader.h"

struct backlog {
  struct wal_pos end;
  uint64_t bytes;     /* of the objects on the way */
  uint64_t newest_ns; /* the time of the newest archived commit; also where it could not be opened. 0: unknown */

  /* What backlog_read has brought; the references are its own until the next call. */
  struct wal_block **blocks;
  size_t count;

  struct catalogue catalogue;
  struct history history;
  struct archive_reader *reader;
  struct buf stops, held; /* struct wal_pos, rising; behind `blocks` */
  size_t next_stop;
};

/* Along the history of the highest epoch up to `epoch`. Close it whatever is returned.
 * DW_NOT_FOUND: the archive has nothing behind `from` yet. DW_STALE: objects have just been merged; try again. DW_DIVERGED,
 * DW_CORRUPT: it has a gap there, another history, or a damaged object. Errors of the bucket. */
int backlog_open(struct backlog *, struct bucket *, const struct hash128 *cluster, const struct wal_pos *from, uint64_t epoch);
/* The next blocks, about an object's worth. None: `end` has been reached. After an error there are none, and none follow. */
int backlog_read(struct backlog *);
void backlog_close(struct backlog *); /* leaves it zeroed */

#endif
