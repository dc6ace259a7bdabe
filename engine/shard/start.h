/* A shard may have been replaced or removed while all of its nodes were down. So a node that starts serves no slot
 * until it is cleared. See "The start of a node" in README.md. Any thread may call these functions. */
#ifndef DW_ENGINE_SHARD_START_H
#define DW_ENGINE_SHARD_START_H

#include "engine/shard/shard_map.h"

/* These two take no lock. */
bool shard_is_cleared(const dw_engine *);
bool shard_is_waiting(dw_engine *); /* it is a confirmed shard, has other shards, and is not cleared */

/* Takes a map that a node has read after this one has started. The sender must be a node of this shard, or another
 * shard's primary that cannot have been deposed. `is_cleared` is the sender's state. */
void shard_take_answer(dw_engine *, const struct shard_map *sender, bool is_cleared);
/* Clears this node if all other shards have answered. Call it only on a primary that cannot have been deposed. */
void shard_count_answers(dw_engine *);
bool shard_has_answered(dw_engine *, unsigned index); /* of an entry in the map */
void shard_clear(dw_engine *);                        /* without any answer */

#endif
