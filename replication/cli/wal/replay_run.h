/* Lets an interrupted `diverged replay` continue without repeating a write.
 *
 * A run has an id. Each write that must not happen twice carries an idempotency token that is derived from the id, the
 * key and the element, so a run that continues with the same id sends the same tokens. The token does not depend on the
 * write's position, because an erasure may remove changes from the file in between. All progress is thus stored in the
 * cluster, and a failover loses it together with the writes. */
#ifndef DW_CLI_WAL_REPLAY_RUN_H
#define DW_CLI_WAL_REPLAY_RUN_H

#include "engine/collections/collection.h"
#include "replication/cli/wal/diverged.h"
#include "wal/base/hash.h"

struct replay_run {
  char id[40]; /* empty if the writes carry no tokens */
  uint64_t began_ms;
  struct hash128 seed;
};

/* What a token records. */
enum replay_fact {
  RUN_BEGAN,
  RUN_MAY_RECORD,
  KEY_WAS_MISSING,
  ELEMENT_WRITTEN,
  KEY_FINISHED,
  KEY_BEGUN,
  KEY_HAD_PLAN,
  KEY_WAS_CHOSEN,
  RUN_WAS_CHECKED
};

/* Begins a run in a zeroed struct, or finds the one in options->resume. Leaves the id of a new run empty, and prints a
 * warning, if the primary is too old or denies the commands. Fails instead if the primary cannot record
 * the file's tokens, and `records_tokens` is set. */
int replay_run_open(struct replay_run *, const char *address, const char *file, bool records_tokens,
                    const struct replay_options *);
dw_token replay_run_token(const struct replay_run *, enum replay_fact, uint8_t ns, struct slice key,
                          struct slice element);
/* The token for a fact about the whole run. */
dw_token replay_run_fact(const struct replay_run *, enum replay_fact);

#endif
