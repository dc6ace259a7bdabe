/* Keyspace notifications: turns commits into Pub/Sub messages (docs/guides/notifications.md). Each node publishes the
 * events of the commits that it applies, so they are not relayed to followers. */
#ifndef DW_RESP_NOTIFY_KEY_EVENTS_H
#define DW_RESP_NOTIFY_KEY_EVENTS_H

#include "engine/apply/apply_listeners.h"
#include "engine/collections/collection.h"
#include "replication/server/resp/pubsub/channels.h"

/* `classes` is a set of enum event_class. Returns false if events were lost. */
bool key_events_publish(struct channels *, uint32_t classes, const struct applied_commit *);
/* Returns true, and sets *key, if the message is on one of the channels of events. */
bool key_of_event(const struct pubsub_item *, struct slice *key);
bool topic_may_have_key_events(const struct topic_name *);
/* True if one of the subscriptions may match such a channel. Call it on the subscriber's loop. */
bool subscribes_to_key_events(const struct subscriber *);

#endif
