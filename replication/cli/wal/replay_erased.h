/* Finds the commits of a diverged file that a replay must leave out, because they name keys that were erased later. */
#ifndef DW_CLI_WAL_REPLAY_ERASED_H
#define DW_CLI_WAL_REPLAY_ERASED_H

#include "replication/cli/erased_keys.h"

/* Asks the primary, and prints a line for each such commit. Appends their LSNs to `lsns`, as dw_lsn and in
 * order. The caller frees it. */
int replay_find_erased(const char *path, struct erased_keys *primary, struct buf *lsns);

#endif
