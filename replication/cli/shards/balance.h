/* Decides which slots move. Pure. `owner` has the index of each slot's shard, below `shards`, and is changed in place.
 * A shard gives away its highest slots, and each receiver gets consecutive ones, so that ranges stay long. */
#ifndef DW_CLI_SHARDS_BALANCE_H
#define DW_CLI_SHARDS_BALANCE_H

#include "engine/shard/shard_map.h"

/* Makes the shards' numbers of slots differ by at most 1, with the fewest moves. Needs 1 to MAX_SHARDS shards. */
void balance_even(uint8_t owner[SLOT_COUNT], size_t shards);
/* Moves only the slots of `leaving`, each to the shard that then has the fewest. Needs 2 to MAX_SHARDS shards. */
void balance_drain(uint8_t owner[SLOT_COUNT], size_t shards, size_t leaving);

#endif
