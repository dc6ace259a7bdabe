/* Erases keys on all shards, in as many rounds as the moves make necessary. "Erasure" in engine/shard/POLICY.md has the
 * steps. The functions block, print nothing, and are not thread-safe. */
#ifndef DW_CLI_SHARDS_ERASURE_ROUNDS_H
#define DW_CLI_SHARDS_ERASURE_ROUNDS_H

#include "replication/cli/shards/erasure_parts.h"

/* Set the first two members, and zero the rest. */
struct erasure_rounds {
  const char *name;
  bool is_prefix;
  char tag[2 * PART_TAG_BYTES + 1]; /* empty once a shard of an older release has refused it */
  struct erasure_parts parts;
  bool may_have_found_keys;
  bool has_repeated;       /* a shard has more than one part */
  struct dw_message doubt; /* about the first part that is in doubt; the text is empty if there is none */
};

/* A part that is in doubt only sets `doubt`, so that one shard's archive or followers do not keep the keys on the
 * others. It is an error if any shard needs a second part. Replaces *deployment with later looks from `node`; after an
 * error, it may be NULL. Errors: DW_CONFLICT if moves begin too often, and those of erasure_begin, deployment_look and
 * deployment_check_confirmed. */
int erasure_rounds_run(struct erasure_rounds *, const char *node, struct deployment **);
/* Makes only this shard's part of the erasure that has this tagged id. Likewise sets `doubt`. */
int erasure_rounds_make_up(struct erasure_rounds *, const struct deployed_shard *, const char *id);

#endif
