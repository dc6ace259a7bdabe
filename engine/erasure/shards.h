/* What an erasure does differently on a shard. engine/shard/POLICY.md has the rules. */
#ifndef DW_ENGINE_ERASURE_SHARDS_H
#define DW_ENGINE_ERASURE_SHARDS_H

#include "engine/collections/collection.h"
#include "engine/shard/shard_map.h"

/* Returns true if the key is only a copy, because this shard does not serve it. Any thread. */
bool erasure_key_is_copy(dw_engine *, struct slice key);
/* Gets this shard's name if it knows of other shards, also removed ones, and otherwise "". The second function returns
 * DW_INVALID if it knows of any. Any thread. Errors: DW_NO_MEMORY. */
int erasure_get_shard(dw_engine *, char name[SHARD_NAME_BYTES]);
int erasure_check_only_shard(dw_engine *);

struct cleanup;
/* Deletes those of the queued keys that are copies, in a commit that feeds report as `slot_out`. They stay queued. Has
 * the errors of dw_write. */
int erasure_delete_copies(struct cleanup *);

#endif
