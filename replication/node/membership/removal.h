/* Keeps removed nodes out of the cluster, and retires this node when it learns of its own removal. The section
 * "Removed nodes" of engine/membership/README.md has the rules. Loop thread, unless stated otherwise. */
#ifndef DW_NODE_MEMBERSHIP_REMOVAL_H
#define DW_NODE_MEMBERSHIP_REMOVAL_H

#include "engine/role/removed.h"
#include "replication/protocol/message.h"

#define UPSTREAM_REMOVED "the upstream node was removed from the cluster; follow a member instead"

struct node;
struct peer;
struct wal_block;

/* Returns true if the follower must not get this membership block, because the block removes it. Also returns true,
 * and ends the connection, if the block cannot be decoded. May run in a writer's turn (serve_ship). */
bool removal_withholds(struct peer *, const struct wal_block *);

/* Returns true if this node knows that the removal of that node is committed. `incarnation` is NULL if unknown. */
bool removal_committed(const struct node *, uint64_t node_id, const struct hash128 *incarnation);
/* The same for the node that has identified itself on this connection. */
bool removal_of_peer(const struct peer *);
/* Ends the connection with a refusal, and returns true, if its node was removed or wants to follow a removed one. */
bool removal_refuse(struct peer *);

/* Returns true, and logs it, if the answer to a FENCE comes from a removed node. */
bool removal_ignores_answer(struct node *, const char *address, const struct msg_fenced *);

/* Handles a refusal that the node `sender` sent. Returns true if it reported the removal of this node. */
bool removal_reported(struct node *, uint64_t sender, const struct msg_removal *);

/* Call this after the record has been refreshed, and before the followers are served. */
void removal_pump(struct node *, bool tick);

#endif
