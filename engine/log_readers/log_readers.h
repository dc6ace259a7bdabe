/* Readers of the applied part of the log, such as change feeds and links. A reader's position (position.h) is checked
 * and the log is read in one step, so that a bootstrap or a truncation cannot come between them. The commit path does
 * nothing for a reader, except to wake those that wait. `mu` is the engine's commit mutex. */
#ifndef DW_ENGINE_LOG_READERS_LOG_READERS_H
#define DW_ENGINE_LOG_READERS_LOG_READERS_H

#include <sys/queue.h>

#include "dabbawal_feed.h"
#include "engine/core/commit_mutex.h"
#include "wal/wal.h"

/* ---- for the rest of the engine -------------------------------------------------------------------- */

int log_readers_create(dw_engine *); /* returns DW_NO_MEMORY on failure */
void log_readers_destroy(dw_engine *);
REQUIRES_MU void log_readers_stop(dw_engine *); /* cancels reads of the archive. Requires mu */
WITHOUT_MU void log_readers_close(dw_engine *); /* revokes all feeds. Call it without mu, once the engine is stopping */
REQUIRES_MU void log_readers_wake(dw_engine *); /* calls the watches that are due. Requires mu */
/* Returns true if a feed is open, or was closed less than `within_ns` ago. */
bool log_readers_in_use(dw_engine *, uint64_t within_ns);
/* Returns the position of the open feed or link that is furthest behind in the log, or UINT64_MAX. */
dw_lsn log_readers_oldest_lsn(dw_engine *);

/* ---- for readers ----------------------------------------------------------------------------------- */

struct handle_list *log_readers_handles(dw_engine *);
/* Registers or unregisters a reader, for feeds_in_use and feeds_oldest_lsn. It begins after the commit `lsn`. */
struct log_reader;
void log_reader_register(dw_engine *, struct log_reader *, dw_lsn lsn);
void log_reader_unregister(dw_engine *, struct log_reader *);

/* Returns the results of position_check. *epoch, unless it is NULL, gets the epoch that the log is in. */
int log_position_check(dw_engine *, const dw_position *, dw_dropped *, uint64_t *epoch);
bool log_find_failover(dw_engine *, uint64_t *epoch, dw_lsn common, dw_lsn *kept); /* see history_find_failover */
/* Gets the applied position. Returns DW_STALE on a follower that has not joined a cluster. */
int log_position_now(dw_engine *, dw_position *);
int log_position_at(dw_engine *, dw_lsn, dw_position *); /* also DW_STALE if its epoch is forgotten */
/* Takes a snapshot, which the caller destroys, and gets its position. If `within` is not NULL, returns DW_DIVERGED or
 * DW_STALE unless the snapshot includes that position. */
int log_position_snapshot(dw_engine *, const dw_position *within, dw_dropped *, dw_snapshot **, dw_position *);
/* Returns the log's segments, which the caller frees, or NULL if there is no log or no memory. */
struct wal_segment_info *log_list_segments(dw_engine *, size_t *n);
/* Visits the log's blocks, including unapplied ones, from the commit after `since_lsn` or shortly before it. Returns
 * the first error of `visit`, except for DW_NOT_FOUND, which only ends the walk. Blocks, and has the errors of the log.
 */
int log_visit_blocks(dw_engine *, dw_lsn since_lsn, int (*visit)(void *, const struct wal_block *), void *arg);

#define LOG_BATCH_BLOCKS 1024u
#define LOG_BATCH_BYTES (512u << 10) /* a batch ends with the block that exceeds it */

/* Consecutive blocks of one epoch. The first one holds the reader's next commit. */
struct log_batch {
  struct wal_block *blocks[LOG_BATCH_BLOCKS];
  size_t count;
  dw_lsn last;          /* the last commit that may be delivered; it can be inside a block */
  dw_position in_epoch; /* for position_advance */
  uint64_t tag;         /* the cluster's value tag */
  bool more;            /* the node has applied commits after `last` */
};

/* What the engine keeps about one reader. Zero-initialize it. */
struct log_reader {
  dw_point seen; /* the log's epoch and the applied LSN at the last read */
  void (*wake)(void *arg);
  void *arg;
  struct log_reader *next, **link; /* in the engine's list of watches, if `link` is set */
  struct archive_use *archive;
  dw_lsn position;               /* at the last read; guarded by mu */
  LIST_ENTRY(log_reader) reader; /* while it is registered */
};

/* Replaces the batch with the applied commits after the position. Returns DW_TIMEOUT if there are none yet, or an error
 * of dw_feed_next. */
int log_reader_read(dw_engine *, struct log_reader *, const dw_position *, struct log_batch *, dw_dropped *);
void log_batch_clear(struct log_batch *);
/* Waits until a read may find something new, or until the monotonic time. */
void log_reader_wait(dw_engine *, const struct log_reader *, uint64_t until_ns);
/* Returns false if a read may find something new already. Otherwise calls wake(arg) once, with mu held, when it may or
 * when the engine stops, unless log_reader_unwatch has returned before. */
WITHOUT_MU bool log_reader_watch(dw_engine *, struct log_reader *, void (*wake)(void *arg), void *arg);
void log_reader_unwatch(dw_engine *, struct log_reader *);
void log_reader_leave_archive(dw_engine *, struct log_reader *); /* closes the reader of the archive, if there is one */

/* ---- the archive ----------------------------------------------------------------------------------- */

/* Reads commits that the log no longer has. */
struct log_archive {
  int (*open)(dw_engine *, void **reader); /* does not access the archive */
  /* Returns a reference to the block that holds the commit, or DW_NOT_FOUND if it is not archived. Blocks. A reader's
   * LSNs only rise. */
  int (*read)(void *reader, uint64_t epoch, dw_lsn, struct wal_block **);
  void (*cancel)(void *reader); /* makes `read` fail soon. Any thread may call it, with the engine's mutex held */
  void (*close)(void *reader);
};
/* Call it before the engine is shared. The table is borrowed. */
void log_readers_set_archive(dw_engine *, const struct log_archive *);

#endif
