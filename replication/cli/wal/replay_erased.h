/* Finds the changes in a diverged file that a replay must leave out, because their keys were erased later. */
#ifndef DW_CLI_WAL_REPLAY_ERASED_H
#define DW_CLI_WAL_REPLAY_ERASED_H

#include "replication/cli/erased_keys.h"

/* The buffers hold sorted hashes. */
struct replay_erasures {
  struct buf known;   /* of each key and its last erasure, also if that is older than the commits */
  struct buf changes; /* of an LSN and an erased key that it names, and of that LSN with the empty key */
  uint64_t commits;   /* those that name erased keys */
};
/* Asks the primary, and prints a line for each such commit. Fills a zeroed `out`, whose buffers the caller frees. */
int replay_find_erased(const char *path, struct erased_keys *primary, struct replay_erasures *out);
/* Removes the changes of erased keys from the commit, which may then point into `room`. Errors: DW_NO_MEMORY. */
int replay_strip_erased(const struct replay_erasures *, dw_lsn, uint64_t tag, struct wal_commit *, struct buf *room);
/* Returns true if the key already had this erasure then. */
bool replay_knew_erasure(const struct replay_erasures *, struct slice key, const struct last_erasure *);

#endif
