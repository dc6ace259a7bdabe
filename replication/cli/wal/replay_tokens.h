/* Keeps a client's retry from repeating a write that `diverged replay` applies. */
#ifndef DW_CLI_WAL_REPLAY_TOKENS_H
#define DW_CLI_WAL_REPLAY_TOKENS_H

#include "replication/cli/wal/replay_session.h"

/* Asks the primary which of the file's tokens it knows. */
int replay_tokens_look_up(struct replay *);
/* Opens the run, and makes the tokens of the writes that it will apply pending. Writes no key if it fails. A dry run
 * only decides which writes those are. */
int replay_tokens_begin(struct replay *, const char *file);
/* Records those tokens as used. */
int replay_tokens_finish(struct replay *);
/* Prints the commands that do the same by hand. */
void replay_tokens_print(const struct replay_tokens *);

#endif
