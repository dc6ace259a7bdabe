/* What the commands share that use an archive's backups: backup, backups, restore, archive drill. */
#ifndef DW_CMD_ARCHIVE_USE_H
#define DW_CMD_ARCHIVE_USE_H

#include "replication/archive/backup/prune.h"
#include "replication/archive/backup/restore.h"

#define USE_MAX_CLUSTERS 256u

struct archive_use {
  const char *command;
  struct bucket *bucket;
  uint64_t began_ns, shown_ns;
  bool drawn; /* a line of progress stands on the terminal */
};

/* All return exit codes, and have said on stderr what is wrong. Close it whatever is returned. */
int use_open(struct archive_use *, const char *command, const char *url);
int use_for_writing(struct archive_use *); /* after use_open: refuses root in another user's archive (dir_owner.h) */
/* After use_open: wait for a store that is unavailable, with a line on stderr, until Ctrl-C. */
void use_wait_for_outages(struct archive_use *);
void use_close(struct archive_use *);
/* The clusters in the archive whose ids begin with `prefix` (NULL: all); at least one. */
int use_clusters(struct archive_use *, const char *prefix, struct hash128 out[USE_MAX_CLUSTERS], size_t *count);
/* The only such one; else it asks. */
int use_cluster(struct archive_use *, const char *prefix, struct hash128 *);
int use_fail(struct archive_use *, int rc); /* with this thread's message */
int use_keep_rule(const char *command, const char *text, struct keep_rule *);
int use_keep(struct archive_use *, const struct hash128 *cluster, const struct keep_rule *, bool dry_run);

/* For the library to call, with the archive_use. The second ends the work after Ctrl-C. */
void use_say(void *arg, const char *sentence);
int use_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
uint64_t use_end_progress(struct archive_use *); /* before the result is printed. Returns the ms since it was opened */

/* A new, empty directory under `parent` (NULL: $TMPDIR, or /var/tmp) that only its owner can enter. malloc'd; NULL with
 * dw_last_error. */
char *use_temporary(const char *parent);

struct use_words {
  char text[40];
};
struct use_words use_size(uint64_t bytes);
struct use_words use_duration(uint64_t ms);
struct use_words use_hash(const struct hash128 *);

#endif
