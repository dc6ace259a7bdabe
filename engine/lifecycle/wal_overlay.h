/* What only the log holds, read beside its writer: the committed part of what follows the store's files, as
 * operations in memory. Nothing is written, nothing repaired. */
#ifndef DW_LOG_VIEW_H
#define DW_LOG_VIEW_H

#include "engine/store/run.h"
#include "wal/base/env.h"

#define LOG_VIEW_RUNS 128u /* of 256 MiB */

struct log_view {
  /* To be set before. */
  struct env *env;
  struct wal_pos from; /* where the store stands */
  struct store *store; /* its files; with what was in the log before a range was deleted in front of them, if it was. NULL after an
                        * error that has closed them */
  /* Who wrote: a primary's commits that wait for nobody are committed as soon as they are in its log. */
  uint64_t node_id, last_owner; /* of this directory; of the last epoch that the store knows, 0: none */
  bool follows;                 /* it has followed since */
  uint64_t promised_epoch;
  const char *lock;       /* the writer's, as long as it is there */
  struct wal_pos applied; /* what its writer says that it shows (applied_lsn_file.h); zeros: nothing */
  bool lags;              /* on purpose: what is behind `applied`, which may lie inside a block, is neither shown nor read */
  /* What log_view_read finds. */
  struct wal_pos end; /* last boundary that is committed */
  struct wal_pos log_end;
  uint64_t time; /* the highest of its blocks, ns; where it lags: of those that are shown */
  char newer[300]; /* what comes behind `end` only a newer release reads: its message; "": nothing does */
  bool undecided; /* between the two there are commits nobody says whether they have what they wait for */
  unsigned count;
  struct run *runs[LOG_VIEW_RUNS]; /* the caller's */
};

/* Reads the log in `dir`. DW_CORRUPT: it is damaged, or does not go on where the store stands. Beside a writer that
 * may be what it has changed meanwhile: open the store again, and look again. DW_UNSUPPORTED, DW_NO_MEMORY, DW_IO.
 * With an error there are no runs. */
int log_view_read(struct log_view *, const char *dir);
void log_view_drop(struct log_view *); /* the runs */

#endif
