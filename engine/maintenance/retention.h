/* Decides how much log to retain, and what to free when the disk fills up. Pure. retention.c explains the policy. */
#ifndef DW_ENGINE_MAINTENANCE_RETENTION_H
#define DW_ENGINE_MAINTENANCE_RETENTION_H

#include "wal/wal.h"

struct retention_in {
  const struct wal_segment_info *segments; /* all of them, oldest first */
  size_t n;
  dw_lsn persisted, pinned; /* LSNs that the store has persisted and that followers still read; UINT64_MAX: no pin */
  bool keep_for_absent;     /* followers may reconnect, so retain_bytes and retain_ns apply */
  uint64_t retain_bytes, retain_ns, now_ns;
  uint64_t lacking;        /* bytes to free from the log retained for disconnected followers and the archive */
  dw_lsn archived;         /* the last archived LSN */
  uint64_t archive_bytes;  /* unarchived log is retained up to this log size; 0 if there is no archive */
  bool keeps_archived;     /* archived log is retained up to that size too, unless an erasure wants it gone */
  uint64_t consumer_bytes; /* this much of the newest log is retained for the change feed's named consumers */
  dw_lsn erased;           /* an erasure wants the log up to here gone, so only the archive retains it */
  dw_lsn plain;            /* the log up to here predates encryption, so consumers retain it only for a while */
  bool plain_needed;       /* a follower or a feed may still read that part; otherwise retain_ns does not keep it */
};
dw_lsn retention_trim_lsn(const struct retention_in *); /* segments that end at or below the result may be deleted */

/* The log's size in bytes, split by the most important reason to keep each segment. */
struct retention_share {
  uint64_t log;       /* needed for replay: the active segment and what the store has not persisted */
  uint64_t connected; /* also needed by a connected follower or a running bootstrap */
  uint64_t absent;    /* the rest */
};
void retention_share(const struct retention_in *, struct retention_share *);

/* retention_flush_due returns true if the store should be asked to flush: to let the log be trimmed, or to free the
 * memory of an idle store. */
struct flush_in {
  uint64_t closed;         /* bytes of applied segments that could be deleted right after a flush */
  uint64_t buffered;       /* data that the store has in memory only */
  uint64_t memtable_bytes; /* the store flushes by itself at this size */
  bool idle;               /* nothing was written for a while */
  bool lacking;            /* the disk is filling up */
};
bool retention_flush_due(const struct flush_in *);

/* Returns the size for log segments, at most `most`. `now` is the current segment size. `disk_bytes` is the size of
 * the disk, or 0 if unknown. `data_bytes` is the size of the store plus the log. */
uint64_t retention_segment_bytes(uint64_t most, uint64_t now, uint64_t disk_bytes, uint64_t data_bytes,
                                 uint64_t bytes_per_s);

/* ---- disk space ---- */

struct space_in {
  uint64_t free, total; /* bytes of the disk; `free` is UINT64_MAX if unknown */
  uint64_t segment_bytes, memtable_bytes, store_bytes;
  uint64_t reserve_bytes, reserve_owed; /* size of the reserve file; the part of `free` that must go back into it */
  bool log_refused, store_refused;      /* a write failed for lack of space, whatever `free` says */
  uint64_t compaction_lacks;            /* writes are refused until a compaction has this many more free bytes */
};
struct space {
  uint64_t for_log; /* bytes that new log files may use; the store needs the rest, or the log could never be trimmed */
  uint64_t lacking; /* bytes to free by deleting log that is not needed now */
  uint64_t spare;   /* bytes that can be used before `lacking` becomes nonzero */
  uint64_t needed;  /* after a refusal: bytes to free before writes resume; 0 if they are about to resume */
};
void disk_space_evaluate(const struct space_in *, struct space *);

/* Returns how many bytes the log can grow before unarchived log is deleted. */
uint64_t retention_headroom(const struct retention_in *, const struct space *);

/* Formats "No space left for DIR: free 41 MB more; log 176 MB (...), ...". If the disk appears to have space, the
 * text starts with `why`, the system's error message, instead. 255 characters are enough. */
void disk_space_describe(const struct space_in *, const struct retention_share *, const char *dir, const char *why,
                         char *out, size_t cap);

#endif
