/* What the log keeps, for whom, and what makes room when the disk gets full. Pure. */
#ifndef DW_RETENTION_H
#define DW_RETENTION_H

#include "wal/wal.h"

struct retention_in {
  const struct wal_segment_info *segments; /* all of them, oldest first */
  size_t n;
  dw_lsn persisted, pinned; /* boundaries; pinned UINT64_MAX: nobody */
  bool keep_for_absent;     /* followers may come back: retain_* apply */
  uint64_t retain_bytes, retain_ns, now_ns;
  uint64_t lacking; /* so much room is wanted back of what is kept for absent ones and the archive */
  dw_lsn archived;  /* boundary */
  uint64_t archive_bytes; /* what lies behind it is kept while the log is not larger; 0: there is no archive */
};
dw_lsn retention_trim_lsn(const struct retention_in *); /* segments that end at or below it may go */

/* Bytes of segments by who needs them most; together they are the log. */
struct retention_share {
  uint64_t log;       /* the segment that is being written, and what the store has not persisted: replay needs it */
  uint64_t connected; /* besides, what a connected follower or a running bootstrap still reads */
  uint64_t absent;    /* the rest */
};
void retention_share(const struct retention_in *, struct retention_share *);

/* Log that waits for nothing but the store to persist it, or memory that nobody writes to any more: has the store to be asked to
 * flush? */
struct flush_in {
  uint64_t closed;         /* bytes of segments that are applied and could go at once if it had */
  uint64_t buffered;       /* data that the store has in memory only */
  uint64_t memtable_bytes; /* with so much it flushes by itself */
  bool idle;               /* nothing was written for a while */
  bool lacking;            /* the disk gets full */
};
bool retention_flush_due(const struct flush_in *);

/* How large a file of the log should be: `most` at most; `now`: as they are; disk_bytes: of the whole disk, 0: unknown;
 * data_bytes: in the store and in the log. */
uint64_t retention_segment_bytes(uint64_t most, uint64_t now, uint64_t disk_bytes, uint64_t data_bytes,
                                 uint64_t bytes_per_s);

/* ---- room on the disk ------------------------------------------------------------------------- */

struct room_in {
  uint64_t free, total; /* of the disk; free UINT64_MAX: nobody can tell */
  uint64_t segment_bytes, memtable_bytes, store_bytes;
  uint64_t reserve_bytes, reserve_owed; /* size of the reserve file; the part of `free` that must go back into it */
  bool log_refused, store_refused; /* for want of space, whatever `free` says */
};
struct room {
  uint64_t for_log; /* so much may new files of the log take: the rest is the store's, without which no log can go */
  uint64_t lacking; /* so much should be free besides, and what nobody needs now has to make it */
  uint64_t spare;   /* so much may be taken before there is any lack */
  uint64_t needed;  /* refused: so much more has to be free before writes are taken again; 0: they are about to be */
};
void room_judge(const struct room_in *, struct room *);

/* So many more bytes of log can come before any goes that is not archived. */
uint64_t retention_headroom(const struct retention_in *, const struct room *);

/* "No space left for DIR: 41 MB more have to be free; log 176 MB (...), ...". why: the system's words, which have to do
 * where the disk seems to have room. 255 characters are enough. */
void room_describe(const struct room_in *, const struct retention_share *, const char *dir, const char *why, char *out,
                   size_t cap);

#endif
