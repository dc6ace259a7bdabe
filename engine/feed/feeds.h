/* The engine's side of the change feed. Only this module takes the engine's mutex for a feed. It checks a position and
 * reads the log in one step, so that a bootstrap or a truncation cannot come between them.
 *
 *   feed.c             the public functions, filters, progress and waiting
 *   snapshot_changes   a store snapshot -> changes       commit_changes   a commit -> changes
 *   elements           a stored collection -> changes    commit_source    the log or the archive -> commits
 *   consumers          named consumers                   position         positions and histories
 *
 * The commit path does nothing for a feed, except to wake those that wait. */
#ifndef DW_ENGINE_FEED_FEEDS_H
#define DW_ENGINE_FEED_FEEDS_H

#include <sys/queue.h>

#include "engine/feed/feed.h"
#include "wal/wal.h"

/* ---- for the rest of the engine -------------------------------------------------------------------- */

int feeds_create(dw_engine *); /* returns DW_NO_MEMORY on failure */
void feeds_destroy(dw_engine *);
void feeds_stop(dw_engine *);  /* cancels reads of the archive. Requires mu */
void feeds_close(dw_engine *); /* revokes all feeds. Call it without mu, once the engine is stopping */
void feeds_wake(dw_engine *);  /* calls the watches that are due. Requires mu */
/* Returns true if a feed is open, or was closed less than `within_ns` ago. */
bool feeds_in_use(dw_engine *, uint64_t within_ns);
/* Returns the position of the open feed or link that is furthest behind in the log, or UINT64_MAX. */
dw_lsn feeds_oldest_lsn(dw_engine *);

/* ---- for feeds ------------------------------------------------------------------------------------- */

struct handle_list *feeds_handles(dw_engine *);
/* Registers or unregisters a reader, for feeds_in_use and feeds_oldest_lsn. It begins after the commit `lsn`. */
struct feed_watch;
void feeds_register(dw_engine *, struct feed_watch *, dw_lsn lsn);
void feeds_unregister(dw_engine *, struct feed_watch *);

/* Returns the results of position_check. *epoch, unless it is NULL, gets the epoch that the log is in. */
int feeds_check(dw_engine *, const dw_position *, dw_dropped *, uint64_t *epoch);
/* Gets the applied position. Returns DW_STALE on a follower that has not joined a cluster. */
int feeds_now(dw_engine *, dw_position *);
/* Takes a snapshot, which the caller destroys, and gets its position. If `within` is not NULL, returns DW_DIVERGED or
 * DW_STALE unless the snapshot includes that position. */
int feeds_snapshot(dw_engine *, const dw_position *within, dw_dropped *, dw_snapshot **, dw_position *);
/* Returns the log's segments, which the caller frees, or NULL if there is no log or no memory. */
struct wal_segment_info *feeds_segments(dw_engine *, size_t *n);

#define FEED_BATCH_BLOCKS 1024u
#define FEED_BATCH_BYTES (512u << 10) /* a batch ends with the block that exceeds it */

/* Consecutive blocks of one epoch. The first one holds the reader's next commit. */
struct feed_batch {
  struct wal_block *blocks[FEED_BATCH_BLOCKS];
  size_t count;
  dw_lsn last;          /* the last commit that may be delivered; it can be inside a block */
  dw_position in_epoch; /* for position_advance */
  uint64_t tag;         /* the cluster's value tag */
  bool more;            /* the node has applied commits after `last` */
};

/* What the engine keeps about one reader. Zero-initialize it. */
struct feed_watch {
  dw_point seen; /* the log's epoch and the applied LSN at the last read */
  void (*wake)(void *arg);
  void *arg;
  struct feed_watch *next, **link; /* in the engine's list of watches, if `link` is set */
  struct archive_use *archive;
  dw_lsn position;               /* at the last read; guarded by mu */
  LIST_ENTRY(feed_watch) reader; /* while it is registered */
};

/* Replaces the batch with the applied commits after the position. Returns DW_TIMEOUT if there are none yet, or an error
 * of dw_feed_next. */
int feeds_read(dw_engine *, struct feed_watch *, const dw_position *, struct feed_batch *, dw_dropped *);
void feed_batch_clear(struct feed_batch *);
/* Waits until a read may find something new, or until the monotonic time. */
void feeds_wait(dw_engine *, const struct feed_watch *, uint64_t until_ns);
/* See feed_watch and feed_unwatch. */
bool feeds_watch(dw_engine *, struct feed_watch *, void (*wake)(void *arg), void *arg);
void feeds_unwatch(dw_engine *, struct feed_watch *);
void feeds_leave_archive(dw_engine *, struct feed_watch *); /* closes the reader of the archive, if there is one */

#endif
