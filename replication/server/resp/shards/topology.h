/* The shards and their nodes, as a Redis Cluster client must see them. Call the functions on the connection's loop. */
#ifndef DW_RESP_SHARDS_TOPOLOGY_H
#define DW_RESP_SHARDS_TOPOLOGY_H

#include "replication/shards/peers.h"

#define CLUSTER_ID_BYTES 41u /* 40 hexadecimal digits and a terminator */

struct conn;
struct resp_loop;

struct cluster_node {
  char id[CLUSTER_ID_BYTES];
  char host[DW_ADDRESS_BYTES]; /* an IPv6 address has no brackets */
  int port;                    /* 0: the address is unknown */
  dw_lsn applied_lsn;
  bool is_myself, is_online;
};

struct cluster_shard {
  unsigned count;
  struct cluster_node nodes[2 + SHARD_VIEW_NODES]; /* the primary comes first; this node is always in its shard */
  uint64_t term;
};

/* Returns the loop's copy of the newest map, which is valid until the loop's next call. NULL: out of memory, with a
 * message. */
const struct shard_map *topology_map(struct resp_loop *);
/* During a hand-over to this shard, returns true for a short time. The timer then dispatches the command again. */
bool topology_awaits_hand_over(struct conn *);
void topology_shard(struct conn *, const struct shard_map *, unsigned index, struct cluster_shard *out);
/* Finds a shard's primary, without its id. Returns false if it is unknown. */
bool topology_primary(struct conn *, const struct shard_map *, unsigned index, struct cluster_node *out);
/* Returns the address of this shard's primary, which is valid like loop_view, or "" during a change of roles. */
const char *topology_own_primary(struct resp_loop *);
const char *topology_own_address(const dw_status *); /* points into the status; "" if it is unknown */
bool topology_set_address(struct conn *, const char *address, struct cluster_node *); /* false: it is not an address */
/* These depend only on the deployment, the shard's name and the node's id. */
void topology_node_id(const struct shard_map *, unsigned index, uint64_t node_id, char out[CLUSTER_ID_BYTES]);
void topology_shard_id(const struct shard_map *, unsigned index, char out[CLUSTER_ID_BYTES]);

#endif
