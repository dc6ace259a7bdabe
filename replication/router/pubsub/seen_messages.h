/* Remembers, for one subscriber, the last message of each publisher, to recognize a repeated PUBLISH. No I/O. */
#ifndef DW_ROUTER_SEEN_MESSAGES_H
#define DW_ROUTER_SEEN_MESSAGES_H

#include "replication/server/resp/pubsub/message_id.h"
#include "wal/base/index/hash_index.h"

/* It starts zeroed. */
struct seen_messages {
  struct hash_index current, previous; /* the publishers of this period, and those of the one before */
  uint64_t period_end_ms;
};

/* Returns DW_OK if the subscriber must get the message, DW_CONFLICT if it is a duplicate, or DW_NO_MEMORY. */
int seen_messages_add(struct seen_messages *, const struct message_id *);
void seen_messages_expire(struct seen_messages *, uint64_t now_ms);
size_t seen_messages_memory(const struct seen_messages *);
void seen_messages_free(struct seen_messages *);

#endif
