/* A copy of a diverged file in memory, which stays the same while a node rewrites the original. */
#ifndef DW_CLI_WAL_REPLAY_COPY_H
#define DW_CLI_WAL_REPLAY_COPY_H

#include <stdio.h>

struct env;

struct replay_copy {
  FILE *file;
  char path[40]; /* opens the copy, in this process only */
};
/* Returns DW_STALE if the file is rewritten meanwhile. The caller closes the copy, also after an error. */
int replay_copy_open(struct env *, const char *file, struct replay_copy *);
void replay_copy_close(struct replay_copy *);

#endif
