/* An erasure of a sharded deployment consists of one erasure on each shard. Its id is the list of those parts:
 * SHARD=ID[,SHARD=ID...]. engine/shard/POLICY.md explains when the parts cover all copies. The functions are pure. */
#ifndef DW_CLI_SHARDS_ERASURE_PARTS_H
#define DW_CLI_SHARDS_ERASURE_PARTS_H

#include "dabbawal_erasure.h"
#include "engine/erasure/interface/parts.h"
#include "replication/cli/shards/deployment.h"

#define ERASURE_PARTS_TEXT_BYTES ((size_t)MAX_SHARDS * (SHARD_NAME_BYTES + DW_ERASURE_ID_BYTES))

struct erasure_parts { /* all zero is the empty list */
  size_t count;
  struct erasure_part {
    char shard[SHARD_NAME_BYTES], id[DW_ERASURE_ID_BYTES];
    dw_lsn lsn; /* of its record; 0 if that is not known */
  } at[MAX_SHARDS];
};

const struct erasure_part *erasure_parts_find(const struct erasure_parts *, const char *shard); /* NULL: none */
/* Adds or replaces a shard's part. Returns DW_INVALID for a bad name or id, or if the list is full. */
int erasure_parts_set(struct erasure_parts *, const char *shard, const char *id, dw_lsn);
int erasure_parts_parse(const char *text, struct erasure_parts *); /* DW_INVALID */
void erasure_parts_format(const struct erasure_parts *, char text[ERASURE_PARTS_TEXT_BYTES]);

struct part_record part_with_id(const char *id); /* all zero if the text is not an id */

/* Returns true if the shard has no part, or may have copied keys since. Its map must be newer than all parts. */
bool erasure_parts_miss(const struct erasure_parts *, const struct deployed_shard *);

#endif
