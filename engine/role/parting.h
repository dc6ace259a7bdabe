/* Saves the commits that only this node has, before its log is cut or replaced. */
#ifndef DW_ENGINE_ROLE_PARTING_H
#define DW_ENGINE_ROLE_PARTING_H

#include "engine/role/epochs.h"

/* Counts the files and commits in DIR/diverged. */
int parting_count(dw_engine *);
/* Lowers those counts if an operator has deleted files. It reads nothing while they are 0. */
void parting_notice_deletions(dw_engine *);
/* Copies the log after `pos` to the log `to`. If a part of it is no longer here, sets *lacks to the end of the missing
 * part. Otherwise leaves *lacks unchanged. */
int parting_carry(dw_engine *, const struct wal_pos *pos, struct wal *to, uint64_t *bytes, struct wal_pos *lacks);
/* Saves the commits after the divergence point. `out` may be NULL. */
int parting_keep(dw_engine *, const struct engine_parting *, struct engine_parted *out);
/* Returns DW_DIVERGED if installing a checkpoint at this position would lose commits that were not saved. */
int parting_check_install(dw_engine *, const struct wal_pos *);
/* Makes the same check against the epoch history of a checkpoint. */
int parting_check_history(dw_engine *, const struct epoch_list *theirs);

#endif
