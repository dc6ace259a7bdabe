/* Helpers for the commands that use an archive: backup, backups, restore and archive. Single-threaded. */
#ifndef DW_CMD_ARCHIVE_USE_H
#define DW_CMD_ARCHIVE_USE_H

#include "replication/archive/backup/prune.h"
#include "replication/archive/backup/restore.h"

#define USE_MAX_CLUSTERS 256u

struct archive_use {
  const char *command;
  struct bucket *bucket;
  uint64_t began_ns, shown_ns;
  bool drawn; /* a progress line is on the terminal */
};

/* The functions in this group return an exit code, and print any error to stderr. Close the handle even if opening
 * it fails. */
int use_open(struct archive_use *, const char *command, const char *url);
int use_for_writing(struct archive_use *); /* refuses to write as root to another user's archive (dir_owner.h) */
/* Makes calls wait for an unavailable store, with a notice on stderr, until Ctrl-C. */
void use_wait_for_outages(struct archive_use *);
void use_close(struct archive_use *);
/* Lists the clusters whose ids begin with `prefix` (NULL for all). Fails if there is none. */
int use_clusters(struct archive_use *, const char *prefix, struct hash128 out[USE_MAX_CLUSTERS], size_t *count);
/* Finds the only such cluster. If there are several, it prints them and fails. */
int use_cluster(struct archive_use *, const char *prefix, struct hash128 *);
int use_fail(struct archive_use *, int rc); /* prints this thread's error message */
int use_keep_rule(const char *command, const char *text, struct keep_rule *);
int use_keep(struct archive_use *, const struct hash128 *cluster, const struct keep_rule *, bool dry_run);

/* Callbacks for the library; `arg` is the handle. The progress callback stops the work after Ctrl-C. */
void use_say(void *arg, const char *sentence);
int use_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
uint64_t use_end_progress(struct archive_use *); /* clears the progress line; returns the ms since the handle was opened */

/* Creates an empty directory that only its owner can enter, under `parent` (if NULL: $TMPDIR or /var/tmp). The
 * caller frees the path. Returns NULL and sets dw_last_error on failure. */
char *use_temporary(const char *parent);

struct use_words {
  char text[40];
};
struct use_words use_size(uint64_t bytes);
struct use_words use_duration(uint64_t ms);
struct use_words use_hash(const struct hash128 *);

#endif
