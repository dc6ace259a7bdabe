/* Decides what the erasures of the archive's other clusters mean for a restore. Another cluster may be unrelated, or a
 * copy for tests. So its erasures are only reported, unless it has taken over from the restored shard. "Restores of
 * shards" in engine/shard/POLICY.md has the rules. */
#ifndef DW_ARCHIVE_BACKUP_RESTORE_OTHERS_H
#define DW_ARCHIVE_BACKUP_RESTORE_OTHERS_H

#include "engine/restore/restore_dir.h"
#include "replication/archive/backup/restore.h"

/* Adds the erasures to apply to end->erasures, and those to report to end->unapplied. Warns if the archive may lack
 * some. `point_ms` is the time of the last restored commit, and `shard` is as in restore_dir_end. Blocks. Errors:
 * DW_CONFLICT (opt->successors is needed or wrong), DW_NO_MEMORY, and those of the bucket and of reading the store. */
int restore_others_check(struct env *, struct bucket *, const struct restore_options *, uint64_t point_ms,
                         dw_engine *shard, struct restore_dir_end *end);
/* For a dry run, which has no restored data to decide with. Names the cluster's successors through opt->say. Blocks.
 * Errors: DW_CONFLICT (opt->successors names another cluster). The restore itself reports those of the bucket. */
int restore_others_preview(struct bucket *, const struct restore_options *);
/* Returns DW_INVALID unless the text is NULL or has the form of restore_options.successors. Pure. */
int restore_check_successors(const char *);

#endif
