/* Lets a command work on the keys of all shards while slots move. README.md has the rules for each command. The
 * functions print nothing, and are not thread-safe. */
#ifndef DW_CLI_SHARDS_OWNERS_H
#define DW_CLI_SHARDS_OWNERS_H

#include "replication/cli/shards/deployment.h"

#define OWNERS_ATTEMPTS 20u /* of work that a hand-over has disturbed */

/* Like deployment_look, but the named node may take `timeout_ms` to answer. It fails with DW_INVALID if that node is an
 * unconfirmed copy, because the map of a copy leads to the shards of the original. */
int owners_look(const char *node, unsigned timeout_ms, struct deployment **out);
/* Likewise, and waits some seconds for a look in which exactly one shard serves each slot. Also has the errors of
 * deployment_check_complete. */
int owners_find(const char *node, unsigned timeout_ms, struct deployment **out);
/* Replaces a result of owners_find with a new one, and sets *moved if a slot has changed its owner in between. An error
 * leaves *d as it was. */
int owners_refresh(const char *node, unsigned timeout_ms, struct deployment **d, bool *moved);
int owners_fail_moving(void); /* returns DW_CONFLICT, for work that has used up its attempts */

/* Returns true if a shard has served the same slots all the time between two of its maps. */
bool owner_is_unchanged(const struct shard_map *before, const struct shard_map *after);

/* `shard` is its name, or NULL for a cluster that is not a shard. DW_WRONG_SHARD asks for another attempt. */
typedef int (*owner_visit_fn)(void *arg, const char *address, const char *shard, const struct slot_set *);
/* Calls `visit` for the primary of each shard that serves some of the slots, or once for `node` if that is not a shard.
 * NULL means all slots. A slot that moves during its visit is visited again, so the work must be repeatable. */
int owners_visit(const char *node, unsigned timeout_ms, const struct slot_set *, owner_visit_fn visit, void *arg);

/* What one node or data directory holds. */
struct shard_part {
  char name[SHARD_NAME_BYTES]; /* "" if it is not a shard; it then has all slots */
  struct slot_set slots;       /* those that it serves, or would serve once it is confirmed */
  unsigned slot_count;
};
int shard_part_of_engine(dw_engine *, struct shard_part *);       /* has the errors of shard_map_read */
int shard_part_of_node(const char *address, struct shard_part *); /* has the errors of cluster_read_map */

#endif
