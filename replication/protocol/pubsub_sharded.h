/* Marks the Pub/Sub messages (pubsub_item.h) of sharded channels, whose names are separate from those of other
 * channels.
 *
 * The mark is the highest bit of `hops`. A release without sharded channels would deliver such a message as an ordinary
 * one, so it is sent only to a peer that supports PUBSUB_SHARDED_FEATURE. */
#ifndef DW_PROTOCOL_PUBSUB_SHARDED_H
#define DW_PROTOCOL_PUBSUB_SHARDED_H

#include "replication/protocol/pubsub_item.h"
#include "wal/format.h"

#define PUBSUB_SHARDED 0x80u
#define PUBSUB_SHARDED_FEATURE BLOCK_FEATURE_COLLECTIONS /* every release supports both, or neither */

static inline bool pubsub_is_sharded(const struct pubsub_item *m) {
  return m->hops & PUBSUB_SHARDED;
}

#endif
