/* `dabbawal diff` with a Redis server on one side. */
#ifndef DW_CLI_REDIS_REDIS_DIFF_H
#define DW_CLI_REDIS_REDIS_DIFF_H

#include "engine/collections/collection.h"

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
/* Reports each key with the prefix that either side has, and rarely one twice. Returns an error with its message. */
int redis_diff(const char *const sides[2], const char *prefix, bool strong, unsigned timeout_ms, key_outcome_fn,
               void *arg);

#endif
