/* Restores a data directory from an archive. See docs/operations/backup/backups.md.
 *
 *   plan (restore_plan.h) -> download and check chunks -> replay the log -> finish (engine/restore/restore_dir.h)
 *
 * An interrupted restore leaves a directory that cannot be opened. The same call resumes it: after the last replayed
 * round of
 * log, or else with the chunks on disk that have the right hash. If a base backup turns out to be damaged, an
 * earlier one is
 * used, provided that the log leads from it to the same commit. */
#ifndef DW_ARCHIVE_BACKUP_RESTORE_H
#define DW_ARCHIVE_BACKUP_RESTORE_H

#include "replication/archive/backup/restore_plan.h"
#include "wal/crypto/master_key.h"

struct restore_options {
  struct hash128 cluster;
  struct timeline_target target;
  uint64_t node_id; /* 0 generates a random id */
  bool rejoin;      /* restore a follower of that cluster instead of the primary of a new cluster */
  bool go_on;       /* resume key expiry at once; otherwise it is frozen (engine/clock/time_freeze.h) */
  bool dry_run;     /* only plan, and check that the chunks exist; `dir` may be NULL */
  bool prove; /* check the restored base backup against the checksum in its manifest, and do not fall back to another
                 backup */
  const struct key_source
      *key; /* of the master key; may be NULL. With it, the result is always encrypted, except for `rejoin` */
  const char *successors; /* as in dw_restore_options */
  uint64_t round_bytes;   /* how much log is on disk at a time; 0 means RESTORE_DIR_ROUND_BYTES */
  /* Both callbacks may be NULL. `say` receives damaged, missing and foreign objects, commits on other timelines, and
   * the timelines to choose from. `progress` works as in dw_backup_options, and counts the bytes of the base backup
   * and the log. */
  bases_say_fn *say;
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  void *arg;
};

struct restore_report {
  struct base_info base; /* the name is empty if the log was replayed from the cluster's first commit */
  uint64_t log_objects, log_bytes;
  uint64_t expected_ms;
  dw_lsn lsn; /* the last restored commit, its epoch and its time */
  uint64_t epoch, time_ns;
  bool open_end; /* the archive has no later commit */
  /* A dry run does not set the remaining fields. */
  struct hash128 checksum; /* from the base backup's manifest */
  struct hash128 cluster;
  uint64_t node_id;
  uint32_t features;  /* the BLOCK_FEATURE_* flags of the base backup and of the log that was read */
  uint64_t frozen_ns; /* the time at which expiry is frozen; 0 if it is not frozen */
};

/* Runs a restore, and blocks. `dir` must be missing, empty, or left by an unfinished restore; otherwise it returns
 * DW_INVALID or DW_LOCKED. It also returns the errors of restore_plan_make, and DW_CLOSED if it was interrupted.
 * DW_BAD_KEY means that the master key is wrong or missing. With DW_CORRUPT, DW_DIVERGED and DW_UNSUPPORTED, the
 * message names the object. */
int restore_run(struct env *, struct bucket *, const char *dir, const struct restore_options *,
                struct restore_report *);

#endif
