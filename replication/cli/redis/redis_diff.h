/* `dabbawal diff` with a Redis server on one side. */
#ifndef DW_CLI_REDIS_REDIS_DIFF_H
#define DW_CLI_REDIS_REDIS_DIFF_H

#include "replication/cli/export/diff_source.h"

enum key_outcome {
  KEY_EQUAL,
  KEY_TYPE_DIFFERS,
  KEY_VALUE_DIFFERS,
  KEY_EXPIRY_DIFFERS,
  KEY_ONLY_IN_A,
  KEY_ONLY_IN_B,
  KEY_EXPIRED
};
/* A result other than DW_OK ends the comparison. */
typedef int (*key_outcome_fn)(void *arg, unsigned db, struct slice key, enum key_outcome);

/* A node can be named by redis:// too, so this asks the server, without logging in. */
bool redis_diff_applies(const char *side);
/* Reports each key with the prefix that either side has, and rarely one twice. Returns an error with its message.
 * It opens `nodes` for a side that is not Redis, and the caller closes them. */
int redis_diff(const char *const sides[2], const char *prefix, struct diff_options, struct diff_source nodes[2],
               key_outcome_fn, void *arg);

#endif
