/* What this node knows about the nodes of each shard, including its own. Every node of a shard polls the other shards,
 * and a primary also commits what it learns from their maps. README.md has the rules. Any thread may call the
 * functions, except for those that create, stop and destroy the service. */
#ifndef DW_SHARDS_PEERS_H
#define DW_SHARDS_PEERS_H

#include "replication/shards/poll_reply.h"

/* The first registers the service, which has no thread until the cluster is a shard. On a shard, it blocks for up to 3
 * seconds, until the node is cleared or has polled all nodes. Errors: DW_NO_MEMORY. */
int shard_peers_create(dw_engine *);
void shard_peers_check(dw_engine *); /* starts the threads if the cluster has become a shard */
void shard_peers_stop(dw_engine *);
void shard_peers_destroy(dw_engine *); /* also after an error */

#define SHARD_VIEW_FOLLOWERS 15u /* further followers are left out */
#define SHARD_VIEW_NODES (1 + SHARD_VIEW_FOLLOWERS)

struct shard_node {
  uint64_t id; /* 0: not known yet */
  /* Its Redis port. In this node's own shard the host may be a wildcard, which conn_reach replaces. */
  char address[DW_ADDRESS_BYTES];
  dw_lsn applied_lsn; /* at the last poll */
  uint64_t seen_ms;   /* in `nodes` of a view: when it was last seen connected, by monotonic_ms */
};

struct shard_view {
  /* The last known primary. Until the shard has answered, it is the first address of the shard's entry. The address
   * is empty once a node that is not this shard has answered there. */
  struct shard_node primary;
  uint64_t epoch;          /* of that primary; 0: the shard has not answered yet */
  unsigned follower_count; /* of the connected ones that serve clients, except delayed ones */
  /* Those followers, the primary while it is reachable, and the nodes that were among them in the last few seconds.
   * Followers reconnect after a change of roles, and clients close their connections to a node that is not listed. */
  struct shard_node nodes[SHARD_VIEW_NODES];
  unsigned node_count;
  /* The last poll reached the primary. For the own shard: this node is the primary, or is connected to it. It is also
   * true until the first poll has ended. */
  bool is_reachable;
  char error[DW_LINK_ERROR_BYTES]; /* why it is not reachable, or empty */
};

/* Copies the cached view of a shard, given its entry in a map of this node. Takes a short lock, and does no I/O. */
void shard_peers_view(dw_engine *, const struct shard_entry *, struct shard_view *out);
/* Rises whenever a view changes, except for its `applied_lsn`, `seen_ms` and `error`. Read it before the views that you
 * cache, and also watch shard_changes. Takes no lock. */
uint64_t shard_peers_changes(const dw_engine *);
/* Asks for an immediate poll of all shards, and returns at once. Frequent calls are combined. */
void shard_peers_poll_now(dw_engine *);
/* Acts on another shard's map, given both decoded (or NULL) and encoded. If it replaces this cluster, the node stops
 * serving at once. A primary commits the map's news later. Takes over `encoded`. Returns false if there is no room to
 * keep it. */
bool shard_peers_take_map(dw_engine *, const struct shard_map *, struct buf *encoded);
/* Returns the number of slots that the shards have served beyond 16,384 for some seconds. It is 0 on a follower. */
uint32_t shard_peers_excess_slots(dw_engine *);

/* Copies this node's reply to a poll. Returns DW_NOT_FOUND if the cluster is not a shard, and DW_WOULD_BLOCK while the
 * threads are starting, both without a message. Takes a short lock. */
int shard_peers_report(dw_engine *, struct poll_reply *out);

struct shard_digests {
  uint64_t of[SHARD_DIGESTS]; /* as in struct poll_reply */
  uint64_t users_version;     /* for the function's own use */
};
/* The server knows the stored form of the settings, so it supplies the function that updates their digests. The service
 * calls it about once a second, on a struct that starts zeroed. */
typedef void shard_digests_fn(dw_engine *, struct shard_digests *);
void shard_peers_set_digests(dw_engine *, shard_digests_fn *);

#endif
