/* The engine's part in archiving: it lends its committed log, keeps what is not archived yet, and shows how that goes.
 * Who archives is replication/archive/. All functions may be called from any thread, and none waits for the archive. */
#ifndef DW_ENGINE_ARCHIVING_H
#define DW_ENGINE_ARCHIVING_H

#include "dabbawal.h"
#include "wal/wal.h"

/* The log at one moment. Zero-initialise, use it again and again, buf_free `epochs` in the end. */
struct committed_log {
  struct hash128 cluster;
  dw_lsn commit_lsn;
  struct wal_pos oldest;
  uint64_t end_bytes; /* as wal_stat's */
  struct buf epochs;  /* struct epoch_record, oldest first: those that begin before a commit that is committed */
  bool primary;
  bool alone; /* a primary that knows of no other node */
};
/* DW_NOT_FOUND: a follower that has no cluster yet. DW_NO_MEMORY. */
int engine_committed_log(dw_engine *, struct committed_log *);

/* Hands the blocks behind `from` to `take`, as far as they are committed, until it returns something else than DW_OK;
 * DW_NOT_FOUND means enough. With DW_OK all that it has taken is of the history that this node has committed.
 * DW_STALE: the log has been cut, trimmed or replaced meanwhile: look again. DW_DIVERGED: `from` is no boundary of it.
 * Other errors of wal_cursor_next. Reads the disk. */
int engine_read_committed(dw_engine *, const struct wal_pos *from, int (*take)(void *arg, const struct wal_block *),
                          void *arg);

/* How far this node's history is archived, as far as it knows. */
struct archived {
  bool known;        /* the archive has answered since the engine was opened */
  bool by_us;        /* this node is the one that archives */
  dw_lsn lsn;        /* the log behind it is kept, within retain_bytes */
  uint64_t epoch, time_ns; /* of the newest archived commit; 0: there is none */
  uint64_t since_ns; /* monotonic: so long the commit behind it has been waiting; 0: none does */
  char error[256];   /* of the last attempt; "": it went well */
};
void engine_archived(dw_engine *, const struct archived *);

/* What the archive lacks. */
struct archive_gaps {
  uint32_t recent; /* in its last two days */
  char open[256];  /* the one that no base stands behind, as a sentence; "": there is none */
  char loss[256];  /* dw_status.archive_loss */
  char error[512]; /* dw_status.archive_maintenance_error */
};
void engine_archive_gaps(dw_engine *, const struct archive_gaps *);

/* Has this node ever been to the archive that its options name? DIR/ARCHIVE says so. Errors of the disk. */
int engine_archive_met(dw_engine *, bool *yes);
int engine_note_archive_met(dw_engine *);

/* Whoever runs the archiver keeps it here, from before the engine is given out until it is closed. */
void engine_set_archiver(dw_engine *, void *);
void *engine_archiver(dw_engine *);

/* ---- inside the engine ----------------------------------------------------------------------- */

struct archiving { /* mu, but for `archiver` */
  struct archived archived;
  struct archive_gaps gaps;
  uint64_t headroom_bytes, bytes_per_s;
  void *archiver;
};
struct retention_in;
struct room;
void archiving_keep(dw_engine *, struct retention_in *); /* fills in what is kept for the archive */
void archiving_note_room(dw_engine *, const struct retention_in *, const struct room *); /* mu held; by the maint job */
void archiving_status(dw_engine *, dw_status *, size_t status_size);

#endif
