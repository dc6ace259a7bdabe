/* The decisions of the polling service. Pure. README.md explains them. */
#ifndef DW_SHARDS_PEER_RULES_H
#define DW_SHARDS_PEER_RULES_H

#include "replication/shards/poll_reply.h"
#include "replication/shards/peers.h"
#include "replication/util/address.h"

/* What the polls of one address have found. */
struct poll_result {
  char address[ADDRESS_BYTES];
  enum { POLL_PENDING, POLL_ANSWERED, POLL_FAILED } state; /* of the last poll; pending only before the first result */
  struct poll_reply report;                                /* the last one; its node_id is 0 if there is none */
  char error[DW_LINK_ERROR_BYTES];                         /* why the last poll has failed */
  bool is_stranger; /* its last answer was that it is not this shard; `report` then keeps only the earlier node_id */
};

void peer_view_init(const struct shard_entry *, struct shard_view *); /* of a shard that has not answered */
/* Updates another shard's view from the results for its addresses. Returns the report of its primary, or NULL if the
 * shard is not reachable or has not answered yet. */
const struct poll_reply *peer_view_update(struct shard_view *, const struct shard_entry *, const struct poll_result *,
                                          size_t count, uint64_t now_ms);
/* Updates the view of this node's own shard. */
void peer_view_update_own(struct shard_view *, const dw_status *, uint64_t now_ms);
bool peer_views_equal(const struct shard_view *, const struct shard_view *); /* as shard_peers_changes defines it */

enum removed_polls { POLL_USUALLY, POLL_SLOWLY, POLL_NO_MORE };
/* Decides how to poll a removed shard that has been unreachable for this long. */
enum removed_polls peer_removed_polls(const struct shard_entry *, const struct poll_result *, size_t count,
                                      uint64_t unreachable_ms);

/* Returns true if another shard's map has an earlier revision of this shard's entry. That shard may then be polling
 * the wrong addresses. Another incarnation does not count, because only an operator may give a name to a cluster. */
bool peer_has_old_entry(const struct shard_map *own, const struct shard_map *other);

/* Returns true if the entry lists exactly the Redis addresses of the connected nodes. */
bool peer_entry_matches(const struct shard_entry *, const dw_status *);
/* Computes the addresses that a primary's own entry should have, from the results for those that it has. `is_complete`
 * means that all nodes of the cluster are connected. */
void peer_entry_addresses(const struct shard_entry *, const struct poll_result *, size_t count, const dw_status *,
                          bool is_complete, char out[DW_LINK_REMOTES_BYTES]);

#endif
