/* Helpers for the commands that use an archive: backup, backups, restore and archive. Single-threaded. */
#ifndef DW_CLI_BACKUP_ARCHIVE_COMMON_H
#define DW_CLI_BACKUP_ARCHIVE_COMMON_H

#include "replication/archive/backup/prune.h"
#include "replication/archive/backup/restore.h"
#include "replication/cli/load/load_progress.h"

#define ARCHIVE_CLI_MAX_CLUSTERS 256u

/* clang-format off */
#define CLUSTER_FLAG(variable) OPTION("--cluster", "ID", variable, "the cluster to use, if the archive holds several")
#define KEEP_FLAG(variable) \
  OPTION("--keep", "7d,4w,12m,7y", variable, "retention policy; 7d,4w,12m,7y keeps every point in time of the last 7 " \
         "days and the start of each of the last 4 weeks, 12 months and 7 years, and deletes the rest")
/* clang-format on */

struct archive_cli {
  const char *command;
  struct bucket *bucket;
  struct load_progress progress;
};

/* The functions in this group return an exit code, and print any error to stderr. Close the handle even if opening
 * it fails. */
int archive_cli_open(struct archive_cli *, const char *command, const char *url);
/* Likewise, but later calls wait for an unavailable store, with a notice on stderr, until Ctrl-C. */
int archive_cli_open_waiting(struct archive_cli *, const char *command, const char *url);
int archive_cli_check_writer(
    struct archive_cli *); /* refuses to write as root to another user's archive (dir_owner.h) */
void archive_cli_close(struct archive_cli *);
/* Lists the clusters whose ids begin with `prefix` (NULL for all). Fails if there is none. */
int archive_cli_clusters(struct archive_cli *, const char *prefix, struct hash128 out[ARCHIVE_CLI_MAX_CLUSTERS],
                         size_t *count);
/* Finds the only such cluster. If there are several, it prints them and fails. */
int archive_cli_cluster(struct archive_cli *, const char *prefix, struct hash128 *);
int archive_cli_fail(struct archive_cli *, int rc); /* prints this thread's error message */
int archive_cli_retention(const char *command, const char *text, struct retention_policy *);
int archive_cli_prune(struct archive_cli *, const struct hash128 *cluster, const struct retention_policy *,
                      bool dry_run);

/* Prints to stdout what was removed through this handle, and what still takes up space. */
void archive_cli_print_removed(const struct bucket *, const struct prune_report *, bool dry_run);

/* Callbacks for the library; `arg` is the handle. The progress callback stops the work after Ctrl-C. */
void archive_cli_print(void *arg, const char *sentence);
int archive_cli_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
uint64_t archive_cli_end_progress(
    struct archive_cli *); /* clears the progress line; returns the ms since the handle was opened */

/* Creates an empty directory that only its owner can enter, under `parent` (if NULL: $TMPDIR or /var/tmp). The
 * caller frees the path. Returns NULL and sets dw_last_error on failure. */
char *archive_cli_temp_dir(const char *parent);

struct archive_cli_text {
  char text[40];
};
struct archive_cli_text archive_cli_size(uint64_t bytes);
struct archive_cli_text archive_cli_duration(uint64_t ms);
struct archive_cli_text archive_cli_hash(const struct hash128 *);

#endif
