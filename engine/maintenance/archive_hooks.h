/* The engine's support for the archiver (replication/archive/). The engine provides its committed log, retains log
 * that is not archived yet, and reports the archive's status. The functions may be called from any thread, and only
 * engine_await_archived_records and engine_check_copy wait for the archive. */
#ifndef DW_ENGINE_MAINTENANCE_ARCHIVE_HOOKS_H
#define DW_ENGINE_MAINTENANCE_ARCHIVE_HOOKS_H

#include "dabbawal.h"
#include "wal/wal.h"

/* A snapshot of the log's state. Zero-initialize it, reuse it for any number of calls, then release `epochs` with
 * buf_free. */
struct committed_log {
  struct hash128 cluster;
  dw_lsn commit_lsn;
  struct wal_pos oldest;
  uint64_t end_bytes; /* as in wal_stat */
  struct buf epochs;  /* struct epoch_record, oldest first: the epochs that begin before commit_lsn */
  bool primary;
  bool alone; /* a primary that knows of no other node */
};
/* Returns DW_NOT_FOUND on a follower that has not joined a cluster yet, or DW_NO_MEMORY. */
int engine_committed_log(dw_engine *, struct committed_log *);

/* Passes each committed block after `from` to `take`, until `take` returns an error. `take` returns DW_NOT_FOUND to
 * stop without one. Reads from the disk. Returns:
 *   DW_OK        all blocks passed to `take` belong to this node's committed history
 *   DW_STALE     the log was truncated, trimmed or replaced meanwhile; try again
 *   DW_DIVERGED  `from` is not a position in this log
 * or another error of wal_cursor_next. */
int engine_read_committed(dw_engine *, const struct wal_pos *from, int (*take)(void *arg, const struct wal_block *),
                          void *arg);

/* What this node knows about the archive's progress. */
struct archived {
  bool known;              /* the archive has answered since the engine was opened */
  bool by_us;              /* this node is the one that archives */
  dw_lsn lsn;              /* the last archived LSN; later log is retained, up to retain_bytes */
  uint64_t epoch, time_ns; /* of the newest archived commit; 0: there is none */
  uint64_t since_ns;       /* monotonic time since which the next commit has waited; 0 if none waits */
  char error[256];         /* of the last attempt; "" if it succeeded */
};
void engine_archived(dw_engine *, const struct archived *);
/* While this is set, archived log is retained like unarchived log. It does not delay the purge of an erasure. */
void engine_archive_keep_log(dw_engine *, bool keeps);

/* The archiver also stores some records outside the log, as soon as they are applied. After each successful check, it
 * reports up to which LSN of the applied epoch the archive has them. */
void engine_set_archived_records(dw_engine *, dw_point);
dw_lsn engine_archived_records(dw_engine *); /* that LSN, or 0 if the epoch has changed since */
/* Wakes the archiver, and waits until it reports this commit, which must be applied. Returns DW_OK at once if no
 * archiver runs. The timeout is that of a write, where 0 means the default, but at least 10 seconds. After a timeout,
 * calls fail at once until the next report, so that an outage does not occupy the callers' threads. Errors: DW_TIMEOUT,
 * DW_CLOSED. */
int engine_await_archived_records(dw_engine *, dw_point commit, uint32_t timeout_ms);

/* Ranges of the log that are missing from the archive. */
struct archive_gaps {
  uint32_t recent; /* number of gaps in the archive's last two days */
  char open[256];  /* describes the gap that no base backup follows; "" if there is none */
  char loss[256];  /* dw_status.archive_loss */
  char error[512]; /* dw_status.archive_maintenance_error */
};
void engine_archive_gaps(dw_engine *, const struct archive_gaps *);

/* Check and record whether this node has ever contacted the configured archive. DIR/ARCHIVE stores the answer. Both
 * return I/O errors. */
int engine_archive_met(dw_engine *, bool *yes);
int engine_note_archive_met(dw_engine *);
/* The same for whether this node has seen its cluster's log in that archive, and DIR/ARCHIVED. */
int engine_archive_had_log(dw_engine *, bool *yes);
int engine_note_archive_has_log(dw_engine *, bool has_log);

/* Store and return a pointer for the archiver's owner. Set it, the archiver's thread and the function that
 * engine_check_copy calls before the engine has users; they stay until close. Any thread may read the pointer. */
struct service;
void engine_set_archiver(dw_engine *, void *, struct service *thread, void (*check_copy)(void *archiver));
void *engine_archiver(dw_engine *);

/* ---- inside the engine ----------------------------------------------------------------------- */

struct archiving { /* guarded by the engine's mutex, except for the last three fields */
  struct archived archived;
  struct archive_gaps gaps;
  uint64_t headroom_bytes, bytes_per_s;
  dw_point records;
  bool keeps_log;
  bool is_overdue; /* a wait for the records has timed out since the last report */
  _Atomic(void *) archiver;
  struct service *thread;
  void (*check_copy)(void *archiver);
};
/* For a running node that has just learned that it is a copy. Returns once the node has dealt with the erasures in its
 * archive, or has suspended its keys. The caller must not hold the engine's mutex. */
void engine_check_copy(dw_engine *);
struct retention_in;
struct space;
void archiving_retention(dw_engine *, struct retention_in *); /* fills in the archive's retention fields */
/* for the maintenance job; requires mu */
void archiving_record_space(dw_engine *, const struct retention_in *, const struct space *);
void archiving_status(dw_engine *, dw_status *, size_t status_size);

#endif
