/* Administration of an embedded node: changing its settings while it runs, and recovering from a backup or a copy. */
#ifndef DABBAWAL_ADMIN_H
#define DABBAWAL_ADMIN_H

#include "dabbawal.h"
#include "dabbawal_encryption.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Changes the settings of an open engine. Pass the options that you opened it with, changed as needed, and
 * sizeof(dw_options). These fields are applied, all or none: mode, ack, durability, ack_timeout_ms, sync_interval_ms,
 * priority, zstd_level, retain_bytes, retain_ms, scrub_bytes_per_s, scrub_interval_ms, token_ms, token_bytes and
 * catch_up_bytes_per_s. Writes in progress keep their settings. The other fields cannot change; if one differs, the
 * call succeeds and logs a warning that names it. A string is read only if its pointer differs from the one given to
 * dw_open. You may therefore free the original strings, but the call cannot notice new text at an old address. Any
 * thread. Errors: DW_READ_ONLY (dw_open_read_only), and DW_INVALID if a value is out of range, if an engine that was
 * opened with DW_ASYNC is given another mode, or if dw_server_open opened the engine (use dw_server_set). */
DW_API int dw_options_change(dw_engine *, const dw_options *, size_t size);

/* All zero means: restore everything, as the primary of a new cluster. The struct grows at its end. The comments name
 * the options of `dabbawal restore`: docs/operations/backup/backups.md. */
typedef struct {
  dw_lsn to_lsn;                   /* --to-lsn: the last commit to restore; 0: no limit */
  uint64_t to_time_ns;             /* --to-time, since 1970; 0: no limit. Set at most one of these two */
  uint64_t epoch;                  /* --epoch: chooses between timelines; 0: there must be only one */
  uint8_t cluster_id[16];          /* --cluster, as in dw_status; all 0: the archive must hold only one cluster */
  uint64_t node_id;                /* --node-id; 0: random */
  int rejoin;                      /* --rejoin: restore a follower of the same cluster */
  int go_on;                       /* --go-on: keys expire at once; otherwise they wait for dw_go_on */
  int dry_run;                     /* --dry-run: only check; `dir` may be NULL */
  const dw_master_key *master_key; /* for an encrypted archive; may be NULL */
  /* The calling thread calls both functions, which may be NULL. `progress` works as in dw_backup_options. `log` hears
   * about damaged and missing objects, and about the timelines to choose from. */
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  dw_log_fn log;
  void *arg;
  /* --successors: the ids of the clusters that have replaced this shard, in hex and separated by commas, or "none". It
   * is borrowed during the call, and may be NULL. Only the restore of a shard uses it. If the list is wrong, or is
   * needed but NULL, dw_restore returns DW_INVALID, and the message says why. */
  const char *successors;
} dw_restore_options;

/* The struct grows at its end. */
typedef struct {
  dw_lsn lsn; /* the last restored commit, its epoch, and its time since 1970 */
  uint64_t epoch, time_ns;
  uint64_t node_id;       /* of the restored node; 0 after a dry run, as are the next two */
  uint8_t cluster_id[16]; /* of the restored node */
  uint64_t frozen_ns;     /* keys do not expire beyond this time until dw_go_on; 0: they do */
  int archive_ends;       /* the archive has no later commit */
} dw_restore_result;

/* Restores the archive at `url` (file:///DIR or s3://BUCKET/PREFIX) into `dir`, which must be missing or empty. Then
 * open `dir` as usual. Pass the structs' sizes; the options and the result may be NULL. It blocks, and any thread may
 * call it. After an interruption, `dir` cannot be opened, and the same call resumes the restore.
 * Errors: DW_INVALID or DW_LOCKED (the directory is in use), DW_NOT_FOUND (the archive does not reach that point),
 * DW_CLOSED (`progress` ended it), DW_BAD_KEY, DW_CORRUPT, DW_DIVERGED or DW_UNSUPPORTED (an object of the archive),
 * DW_IO, DW_TIMEOUT, DW_NO_SPACE, DW_NO_MEMORY. */
DW_API int dw_restore(const char *url, const char *dir, const dw_restore_options *, size_t options_size,
                      dw_restore_result *, size_t result_size);

/* Why a cluster may have continued without writes that it had confirmed. The numbers are stored. */
typedef enum {
  DW_GAP_NONE,
  DW_GAP_RESTORE, /* it was restored from a backup */
  DW_GAP_COPY,    /* its primary began with a copied data directory */
  DW_GAP_FORCED   /* a follower became the primary without the required votes */
} dw_history_gap;

/* A node's history may be incomplete if one of the first two fields is not 0. */
typedef struct {
  int unverified;     /* this node began with copied data, and has not caught up with a primary since */
  dw_history_gap gap; /* the cluster's latest gap. It is the same on all nodes, and is kept for good */
  uint64_t gap_epoch; /* the first epoch after the gap; 0 without a gap, as are the next two */
  dw_lsn gap_lsn;     /* the last LSN before it */
  uint64_t gap_ms;    /* when that epoch began, since the Unix epoch */
  uint64_t reserved[4];
} dw_history;
/* Says whether the node's history may be incomplete; see docs/operations/backup/copying.md. Any thread. */
DW_API int dw_history_get(dw_engine *, dw_history *);

/* Declares that the data directory is an older copy of itself, for example after a disk snapshot was rolled back. The
 * engine cannot detect that. A primary records a gap. A follower is unverified until it has caught up. A node that
 * cannot read its archive within 3 s suspends its keys. A suspended primary instead applies disputed erasures, or
 * serves without its archive. Any thread may call these; they wait for the disk. Prefer dw_declare_copy_dir before
 * dw_open, because an open primary decides prepared transactions within a second. Errors: DW_INVALID, DW_IO,
 * DW_NO_SPACE, DW_NO_MEMORY, DW_READ_ONLY, and DW_LOCKED if `dir` is open. */
DW_API int dw_declare_copy(dw_engine *);
DW_API int dw_declare_copy_dir(const char *dir);

#ifdef __cplusplus
}
#endif

#endif
