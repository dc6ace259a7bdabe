/* Decides whether the subscribers that are not behind a router get a message that a router has repeated. No I/O.
 *
 * Nothing drops a duplicate on the way to them, so they get a repeat only if they certainly have not had the message.
 * A follower gets messages without their IDs. The filter therefore remembers a hash of the contents, and two messages
 * with the same hash only make it withhold a repeat. */
#ifndef DW_RESP_PUBSUB_DIRECT_FILTER_H
#define DW_RESP_PUBSUB_DIRECT_FILTER_H

#include "replication/protocol/pubsub_item.h"
#include "replication/server/resp/pubsub/message_id.h"

/* It starts zeroed, and allocates about 300 KiB for its first message. */
struct direct_filter {
  struct direct_tables *tables;
  bool incomplete; /* there was no memory for them, so it admits no repeat */
};

/* Call for each message that has such subscribers. Returns true if they must get it. */
bool direct_filter_admit(struct direct_filter *, const struct pubsub_item *, const struct message_id *,
                         uint64_t now_ms);
void direct_filter_free(struct direct_filter *);

#endif
