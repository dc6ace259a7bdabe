/* Finds the archived commits that lead to an LSN, to a time, or to the end of the archive.
 *
 * After a failover, the archive may hold commits that the cluster has dropped: the old primary committed them
 * (asynchronously,
 * or in degraded mode), and the new primary never received them.
 *
 *   epoch 1   | 1 .. 99 | 100 .. 105 .. 110 |           106 to 110 of epoch 1 are abandoned
 *   epoch 2                        \ | 106 .. 120 |
 *
 * As in the cluster, the timeline with the highest epoch wins. The caller must choose if another timeline also has
 * the target
 * LSN, or has a later commit up to the target time (or at all, without a target), because clients have seen that
 * commit.
 *
 * Find the timeline first and then a base backup on it, because a base backup may be on an abandoned timeline too. */
#ifndef DW_ARCHIVE_LOG_TIMELINE_H
#define DW_ARCHIVE_LOG_TIMELINE_H

#include "replication/archive/log/catalog.h"

struct timeline_target {
  enum { TIMELINE_TO_END, TIMELINE_TO_LSN, TIMELINE_TO_TIME } kind;
  uint64_t value; /* an LSN, or a time in ns since the Unix epoch; inclusive */
  uint64_t epoch; /* selects the timeline that ends in this epoch, as listed in `choices`; 0 selects the only match */
};

/* Commits from.lsn + 1 to `last`, all of `epoch`. */
struct timeline_span {
  uint64_t epoch;
  struct wal_pos from;
  dw_lsn last;
};

struct timeline_choice {
  uint64_t epoch; /* the value for timeline_target.epoch */
  dw_lsn lsn;     /* the last commit of this choice, and its time */
  uint64_t ns;
};

struct timeline {
  struct timeline_span *spans; /* contiguous and oldest first, from the last gap to the target */
  size_t span_count;
  dw_lsn stop_lsn; /* the last commit, its epoch and its time; with TIMELINE_TO_LSN it may be inside a block */
  uint64_t stop_epoch, stop_ns;
  bool open_end; /* the archive has no later commit, so commits up to the target time may be missing */
  struct timeline_span
      *left; /* commits of other timelines that diverge before the stop; only the LSN of `from` is valid */
  size_t left_count;
  struct timeline_choice *choices; /* set with DW_CONFLICT; highest epoch first */
  size_t choice_count;
};

/* Finds the timeline. Reads the object that contains the target, and may reload the catalog. The caller frees the
 * timeline even after an error. Returns the errors of archive_reader_next, or:
 *   DW_CONFLICT   several timelines match; see `choices`
 *   DW_NOT_FOUND  the target is in a gap, before the archived log, or (for an LSN) after it; the message says what
 * is archived */
int timeline_find(struct catalog *, const struct timeline_target *, struct timeline *);
void timeline_free(struct timeline *);

/* Whether the position is on the timeline and not after its stop. Compares only LSN and epoch; the reader checks the
 * chain hash. */
bool timeline_has(const struct timeline *, const struct wal_pos *);
/* Counts the objects and bytes that reading from `from` to the stop would download. Returns DW_CORRUPT with the name
 * of the first object that is missing or known to be damaged. */
int timeline_cost(const struct catalog *, const struct timeline *, const struct wal_pos *from, uint64_t *objects,
                  uint64_t *bytes);
/* Probes at most `probes` of the cold objects that reading from `from` would download, so that timeline_cost knows
 * which are unreadable. Stops at the first commit that no readable object holds. Returns the bucket's errors. */
int timeline_probe(struct catalog *, const struct timeline *, const struct wal_pos *from, size_t probes);

#endif
