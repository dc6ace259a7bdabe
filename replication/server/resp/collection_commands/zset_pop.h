/* The pops of sorted sets that the blocking commands share. Each function takes an open sorted set that is not empty,
 * removes the members with the lowest or the highest scores, saves it, and appends the command's whole reply. */
#ifndef DW_RESP_COLLECTION_COMMANDS_ZSET_POP_H
#define DW_RESP_COLLECTION_COMMANDS_ZSET_POP_H

#include "replication/server/resp/collection_commands/collection_context.h"

/* Replies as BZPOPMIN and BZPOPMAX do: the key, the member and its score. */
int zset_pop_one(struct key_command *, struct collection *, bool highest);
/* Pops up to `count` members, and replies as ZMPOP and BZMPOP do: the key, and pairs of member and score. */
int zset_pop_many(struct key_command *, struct collection *, bool highest, uint64_t count);

#endif
