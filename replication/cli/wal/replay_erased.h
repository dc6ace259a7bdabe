/* Finds the commits of a diverged file that a replay must leave out, because they name keys that were erased later. */
#ifndef DW_CLI_WAL_REPLAY_ERASED_H
#define DW_CLI_WAL_REPLAY_ERASED_H

#include "replication/cli/erased_keys.h"

/* Asks the primary, and prints a line for each such commit. Appends their LSNs to `lsns`, as dw_lsn and in
 * order. It notes each key's last erasure in `known`, also if that is older than the commits. The caller frees both. */
int replay_find_erased(const char *path, struct erased_keys *primary, struct buf *lsns, struct buf *known);
/* Returns true if the key already had this erasure then. */
bool replay_knew_erasure(const struct buf *known, struct slice key, const struct last_erasure *);

#endif
