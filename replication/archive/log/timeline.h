/* Which commits of an archive lead to an LSN, a time, or its end?
 *
 * After a failover the archive may hold commits that the cluster has dropped: the old primary had committed them
 * (async, or degraded), and its successor never got them.
 *
 *   epoch 1   | 1 .. 99 | 100 .. 105 .. 110 |           106 to 110 of epoch 1 are left behind
 *   epoch 2                        \ | 106 .. 120 |
 *
 * The history that counts is that of the highest epoch, as in the cluster. Another one fits as well, and the caller has
 * to choose, if it has the LSN that is asked for, too, or if up to the time that is asked for (or at all) it has a
 * later commit: clients have seen that one then.
 *
 * Find the history first, then a base that stands on it: a base may itself have been left behind.
 */
#ifndef DW_ARCHIVE_HISTORY_H
#define DW_ARCHIVE_HISTORY_H

#include "replication/archive/log/catalog.h"

struct history_target {
  enum { HISTORY_TO_END, HISTORY_TO_LSN, HISTORY_TO_TIME } kind;
  uint64_t value; /* the LSN; or ns since the Unix epoch: commits up to and with that time */
  uint64_t epoch; /* the history that ends in this epoch, as one of `choices`; 0: the one that fits */
};

/* Commits from.lsn + 1 to `last`, all of `epoch`. */
struct history_span {
  uint64_t epoch;
  struct wal_pos from;
  dw_lsn last;
};

struct history_choice {
  uint64_t epoch; /* for history_target */
  dw_lsn lsn;     /* where it would stop, and the time of that commit */
  uint64_t ns;
};

struct history {
  struct history_span *spans; /* oldest first, each continues the one before: from the last gap to the target */
  size_t span_count;
  dw_lsn stop_lsn; /* the last commit, its epoch and its time. With HISTORY_TO_LSN it may stand inside a block */
  uint64_t stop_epoch, stop_ns;
  bool open_end; /* the archive has nothing behind it: later commits up to a time that was asked for may be missing */
  struct history_span *left; /* archived commits of other histories that part before the stop. Of `from` the LSN counts */
  size_t left_count;
  struct history_choice *choices; /* with DW_CONFLICT: the highest epoch's first */
  size_t choice_count;
};

/* Reads the object in which the target lies, and may load the catalogue anew. Free the history whatever is returned.
 * DW_CONFLICT: several fit, see `choices`. DW_NOT_FOUND: the target lies in a gap, before or (an LSN) behind all that is
 * archived; the message says what can be had. Errors of archive_reader_next. */
int history_find(struct catalogue *, const struct history_target *, struct history *);
void history_free(struct history *);

/* Does the boundary lie on it, not behind its stop? By LSN and epoch: the chain is compared by who reads. */
bool history_has(const struct history *, const struct wal_pos *);
/* What reading from there to the stop would fetch. DW_CORRUPT: the message names the first object that is missing or
 * known to be damaged. */
int history_cost(const struct catalogue *, const struct history *, const struct wal_pos *from, uint64_t *objects,
                 uint64_t *bytes);
/* Probes the cold objects that reading from there would fetch, `probes` of them at most, so that history_cost knows which
 * are unreadable. Stops at the first commit that no readable object holds. Errors of the bucket. */
int history_probe(struct catalogue *, const struct history *, const struct wal_pos *from, size_t probes);

#endif
