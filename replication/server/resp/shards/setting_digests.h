/* Digests of the settings that each shard stores separately, by which the shards notice that they differ. */
#ifndef DW_RESP_SHARDS_SETTING_DIGESTS_H
#define DW_RESP_SHARDS_SETTING_DIGESTS_H

#include "replication/shards/peers.h"

/* A shard_digests_fn. It may read the disk. A digest that it cannot compute becomes 0. */
void setting_digests_update(dw_engine *, struct shard_digests *);

#endif
