/* Finds the commits of a diverged file that a replay must leave out, because they name keys that were erased later. */
#ifndef DW_CLI_WAL_REPLAY_ERASED_H
#define DW_CLI_WAL_REPLAY_ERASED_H

#include "replication/cli/erased_keys.h"

struct replay_erasures {
  struct buf known;      /* each key's last erasure, also if that is older than the commits */
  uint64_t kept_commits; /* those that name keys and are not left out */
};
/* Asks the primary, and prints a line for each such commit. Appends their LSNs to `lsns`, as dw_lsn and in
 * order. Fills a zeroed `out`. The caller frees both buffers. */
int replay_find_erased(const char *path, struct erased_keys *primary, struct buf *lsns, struct replay_erasures *out);
/* Returns true if the key already had this erasure then. */
bool replay_knew_erasure(const struct replay_erasures *, struct slice key, const struct last_erasure *);

#endif
