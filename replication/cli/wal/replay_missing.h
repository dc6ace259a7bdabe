/* Decides which writes with idempotency tokens `diverged replay --only-missing` applies.
 *
 * Such a write must be applied whole or not at all, because its client may retry it. The replay writes only the net
 * effect on each key, so writes that share a key form a group. It applies a group if the primary has none of its keys,
 * and each of them can be replayed whole. Otherwise it skips all of those keys, and leaves the tokens unused. */
#ifndef DW_CLI_WAL_REPLAY_MISSING_H
#define DW_CLI_WAL_REPLAY_MISSING_H

#include "replication/cli/wal/replay_session.h"

/* Fills `token_of_key`, and sets `is_left_out` in the tokens. A resumed run keeps the groups that it has chosen. */
int replay_missing_choose(struct replay *, const char *file);
/* Returns a token of the key's group, or NULL if it has none. The key begins with its namespace. */
struct replay_token *replay_missing_token(const struct replay *, struct slice key);

#endif
