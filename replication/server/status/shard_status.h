/* The part of the status that describes this shard and the others. */
#ifndef DW_STATUS_SHARD_STATUS_H
#define DW_STATUS_SHARD_STATUS_H

#include "dabbawal_shards.h"
#include "replication/server/status/field_table.h"

struct shard_status {
  size_t count; /* 0 if the cluster is not a shard, or memory has run out */
  dw_shard_status own;
  uint32_t excess_slots; /* as in shard_peers_excess_slots */
  dw_lsn last_gain_lsn;
  dw_shard at[DW_MAX_SHARDS];
};
extern const struct field_spec shard_fields[], shard_move_fields[]; /* of dw_shard_status */
extern const struct field_spec shard_peer_fields[];                 /* of dw_shard */

int shard_status_get(dw_engine *, struct shard_status *); /* reads only memory; DW_NO_MEMORY */
/* Both return false if out of memory. The first adds the member "sharding", which is null unless the cluster is a
 * shard. The second fills that object. */
bool shard_status_json(cJSON *status, const struct shard_status *);
bool shard_status_json_fill(cJSON *, const struct shard_status *);

#endif
