/* The parts of the list and sorted set commands that their blocking variants share. The functions that pop need an open
 * collection that is not empty. They append the whole reply and save the collection. */
#ifndef DW_RESP_COLLECTION_COMMANDS_POP_H
#define DW_RESP_COLLECTION_COMMANDS_POP_H

#include "engine/collections/list.h"
#include "replication/server/resp/collection_commands/collection_context.h"

bool list_end_argument(const struct cmd *, size_t i, enum list_end *); /* false: it is neither LEFT nor RIGHT */

int list_pop_one(struct key_command *, struct collection *, enum list_end);                  /* as BLPOP does */
int list_pop_many(struct key_command *, struct collection *, enum list_end, uint64_t count); /* as LMPOP does */
int list_move(struct key_command *, struct collection *, enum list_end from, struct slice target, enum list_end to);

/* Replies as BZPOPMIN and BZPOPMAX do: the key, the member and its score. */
int zset_pop_one(struct key_command *, struct collection *, bool highest);
/* Pops up to `count` members, and replies as ZMPOP and BZMPOP do: the key, and pairs of member and score. */
int zset_pop_many(struct key_command *, struct collection *, bool highest, uint64_t count);

#endif
