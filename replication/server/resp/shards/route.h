/* Decides where a command with a slot must run. README.md has the rules. Pure. */
#ifndef DW_RESP_SHARDS_ROUTE_H
#define DW_RESP_SHARDS_ROUTE_H

#include "engine/shard/shard.h"

struct route_facts {
  enum slot_service service;
  bool needs_primary; /* this node is a follower or is fenced, and the client must not run the command on such a node */
  bool knows_primary; /* of this shard */
  bool has_token;     /* the command may repeat a write that this shard has done */
  bool is_queued;     /* it only joins a transaction, whose token may come with EXEC */
};

enum route {
  ROUTE_HERE,
  ROUTE_WAIT,
  ROUTE_PRIMARY, /* of this shard */
  ROUTE_OWNER    /* of the slot, if it has one */
};

static inline enum route route_decide(struct route_facts f) {
  const bool is_foreign = f.service == SLOT_ELSEWHERE || f.service == SLOT_UNSERVED;
  if (is_foreign && !f.has_token && !f.is_queued) return ROUTE_OWNER;
  if (f.needs_primary) return f.knows_primary ? ROUTE_PRIMARY : ROUTE_WAIT;
  return f.service == SLOT_ARRIVING && !f.is_queued ? ROUTE_WAIT : ROUTE_HERE;
}

#endif
