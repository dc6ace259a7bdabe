/* Makes a data directory of what an archive holds: docs/operations/backup/backups.md.
 *
 *   plan (restore_plan.h) -> the base's pieces, each checked -> the log, block by block -> a node (engine/lifecycle/restore_dir.h)
 *
 * Whatever ends it early leaves a directory that nothing opens, and the same call continues there: after the last
 * round of log that was replayed, or else with the pieces of the base that are on disk and have the right hash. Where a base
 * turns out to be damaged an earlier one is taken, if the log leads from there to the same commit.
 */
#ifndef DW_ARCHIVE_RESTORE_H
#define DW_ARCHIVE_RESTORE_H

#include "replication/archive/backup/restore_plan.h"

struct restore_options {
  struct hash128 cluster;
  struct history_target target;
  uint64_t node_id; /* 0: one is drawn */
  bool rejoin;  /* a follower of that cluster; else the primary of a new one */
  bool go_on;   /* deadlines go by the present time at once; else time stands (engine/clock/time_freeze.h) */
  bool dry_run; /* plans, and looks whether the base's pieces are there. `dir` may be NULL */
  bool prove;   /* compares the base's records with the checksum in its manifest, and takes no other base if that fails */
  uint64_t round_bytes; /* of log on the disk at a time; 0: REBUILD_ROUND_BYTES */
  /* Both may be NULL. `say` is told what is damaged, missing or foreign, what is left behind, and the histories to
   * choose from. `progress` as dw_backup_options'; it counts the bytes of base and log. */
  bases_say_fn *say;
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  void *arg;
};

struct restore_report {
  struct base_info base; /* without a name: none, the log begins with the cluster */
  uint64_t log_objects, log_bytes;
  uint64_t expected_ms;
  dw_lsn lsn; /* the last commit, its epoch and its time */
  uint64_t epoch, time_ns;
  bool open_end; /* the archive has nothing behind it */
  /* Not of a dry run: */
  struct hash128 checksum; /* that the base's manifest notes */
  struct hash128 cluster;
  uint64_t node_id;
  uint64_t stands_ns; /* where its time stands; 0: it does not */
};

/* Blocks. `dir` is missing, empty, or left by a restore that did not finish; else DW_INVALID, DW_LOCKED. Errors of
 * restore_plan_make; DW_CORRUPT, DW_DIVERGED and DW_UNSUPPORTED name the object; DW_CLOSED: it was told to end. */
int restore_run(struct env *, struct bucket *, const char *dir, const struct restore_options *, struct restore_report *);

#endif
