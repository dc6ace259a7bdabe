/* Makes a client of one node a client of all shards. README.md says where each command goes. */
#ifndef DW_CLI_SHARDS_ROUTING_H
#define DW_CLI_SHARDS_ROUTING_H

#include "replication/server/resp/client/call.h"

/* If `node` is a shard, sets *is_sharded and gives the client a transport (call.h) that sends each command to the owner
 * of its keys. The commands of a slot run once each and in order, also while it moves, and the caller never sees MOVED.
 * Call it before the client has sent anything. `node` must outlive the client. Has the errors of owners_find. */
int routing_attach(struct resp_client *, const char *node, unsigned timeout_ms, bool *is_sharded);

#endif
