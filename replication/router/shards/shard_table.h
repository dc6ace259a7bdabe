/* The router's view of a sharded deployment: a `struct router` for each shard, and the owner of each slot. README.md
 * has the rules. Use it on the loop thread only. */
#ifndef DW_ROUTER_SHARDS_SHARD_TABLE_H
#define DW_ROUTER_SHARDS_SHARD_TABLE_H

#include "engine/shard/shard_map.h"
#include "replication/router/router.h"

#define NO_SHARD 0xffu

/* The connection on which the router asks a shard for its map. */
struct map_request {
  struct wire wire;
  struct reply_scan scan;
  int node;
  unsigned awaited; /* replies */
  uint64_t sent_ms;
  uint64_t changes; /* the node's `shard_changes` at that time */
  unsigned repeats; /* further requests that are due soon, because the node may not have applied the change yet */
  bool is_wanted;
  bool has_failed; /* and the failure has been logged */
};

struct known_shard {
  struct router *router;
  struct shard_entry entry; /* the newest version that any map has had */
  struct shard_map *map;    /* its own, or NULL */
  uint64_t map_hash;
  struct map_request request;
  size_t lanes;
};

struct shard_scans;

struct shard_table {
  struct hash128 deployment;
  bool is_known; /* `deployment` and the entries come from a map */
  bool has_left; /* the only shard has become an ordinary cluster */
  uint8_t count; /* of `shards`. A shard keeps its index, also when it is removed */
  struct known_shard shards[MAX_SHARDS];
  uint8_t owner[SLOT_COUNT]; /* an index into `shards`, or NO_SHARD */
  uint8_t home;              /* the shard for commands that any shard can answer */
  uint64_t version;          /* rises when an owner, the home or the list of shards changes */
  struct shard_scans *scans; /* see scan.c; one allocation, or NULL */
};

/* Call with the first router after its probes have had news, and at each tick. Once its cluster is a shard, this
 * creates the table, and adds the routers of the other shards to the list that begins with `first`. */
void shard_table_run(struct router *first);
void shard_table_refresh(struct shard_table *); /* asks all shards for their maps soon */
void shard_table_stop(struct router *first);    /* closes its connections; call it after clients_stop */
void shard_table_free(struct router *first);    /* also frees the other routers; no other thread may use them */

#endif
