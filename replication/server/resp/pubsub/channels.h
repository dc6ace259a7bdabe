/* The subscriptions of all of a server's connections, and each subscriber's inbox of undelivered messages. This
 * module does no I/O. Any thread may call the channels_* functions.
 *
 *   channels_publish -> copies the message once -> adds a reference to the inbox for each matching subscription
 *                    -> wakes the subscriber's loop, which calls channels_next_woken and subscriber_collect
 *
 * One lock covers everything, so all subscribers receive messages in the same order. Names are stored in balanced
 * trees, so a client cannot slow down lookups by its choice of names.
 *
 * recovery.h adds what the routers' listeners need. */
#ifndef DW_RESP_PUBSUB_CHANNELS_H
#define DW_RESP_PUBSUB_CHANNELS_H

#include "replication/protocol/pubsub_item.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/pubsub/gap_report.h"

#define UNREAD_MAX (32u << 20) /* the most bytes of messages that may wait for one subscriber */

struct budget;
struct channels;
struct subscriber; /* only the thread of its loop creates, changes and frees it */

enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARDED, TOPIC_KINDS };
struct topic_name {
  enum topic_kind kind;
  const uint8_t *bytes;
  size_t n;
};

/* `wake` is called, with the lock held, when a subscriber of that loop gets a message. Both functions and the budget
 * may be NULL if nothing is published. Returns NULL if out of memory. */
struct channels *channels_create(unsigned loops, void (*wake)(void *arg, unsigned loop), void *arg,
                                 uint64_t (*now_ms)(void), struct budget *);
void channels_free(struct channels *); /* all subscribers must have been freed; accepts NULL */

struct subscriber *subscriber_create(struct channels *, unsigned loop, void *owner); /* NULL: out of memory */
void subscriber_free(struct subscriber *); /* also frees its subscriptions and inbox */
/* DW_OK, even if already subscribed, or DW_NO_MEMORY */
int subscriber_add(struct subscriber *, const struct topic_name *);
void subscriber_remove(struct subscriber *, const struct topic_name *);
bool subscriber_has(const struct subscriber *, const struct topic_name *);
/* Iterates over the subscriptions of one kind, newest first. Returns the one after `after`, the first one if `after`
 * is NULL, or NULL at the end. The name is valid until its subscription is removed. */
const struct topic_name *subscriber_next(const struct subscriber *, enum topic_kind, const struct topic_name *after);
size_t subscriber_count(const struct subscriber *, enum topic_kind);
size_t subscriber_bytes(const struct subscriber *); /* the approximate memory that its subscriptions use */
/* Empties the inbox, calling `hear` for each message until it returns false. `pattern` is NULL for a subscription by
 * channel name. A listener's report of gaps goes first. Returns false if a callback did, or if a message was lost
 * because the inbox exceeded UNREAD_MAX or memory ran out. */
typedef bool (*hear_fn)(void *owner, const struct topic_name *pattern, const struct pubsub_item *,
                        const struct message_id *);
typedef bool (*report_fn)(void *owner, const struct gap_report *);
bool subscriber_collect(struct subscriber *, hear_fn hear, report_fn report);

void channels_publish_event(struct channels *, const struct pubsub_item *, uint64_t position, uint32_t term,
                            bool originates_here);
/* Returns the number of matching subscriptions. */
size_t channels_publish(struct channels *, const struct pubsub_item *, const struct message_id *);
/* The same, but leaves out the routers' listeners, which get only the messages that originate on a primary. */
size_t channels_publish_unrouted(struct channels *, const struct pubsub_item *);
size_t channels_audience(struct channels *,
                         const struct pubsub_item *);        /* returns the same number without publishing */
size_t channels_woken(struct channels *, unsigned loop);     /* the number of the loop's subscribers with messages */
void *channels_next_woken(struct channels *, unsigned loop); /* the owner of the longest-waiting one; NULL: none */

/* Call for each commit. Returns false if nobody could get its keyspace events. */
bool channels_want_events(struct channels *, bool originates_here);

size_t channels_topics(struct channels *, enum topic_kind);
size_t channels_subscribers(struct channels *, const struct topic_name *);
/* Appends, as bulk strings, the channels of one kind that have subscribers and match the pattern (NULL: all). Returns
 * their number. */
size_t channels_list(struct channels *, enum topic_kind, const struct topic_name *pattern, struct buf *out);

#endif
