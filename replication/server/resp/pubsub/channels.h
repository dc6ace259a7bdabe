/* The subscriptions of all of a server's connections, and each subscriber's inbox of undelivered messages. This
 * module does no I/O. Any thread may call the channels_* functions.
 *
 *   channels_publish -> copies the message once -> adds a reference to the inbox for each matching subscription
 *                    -> wakes the subscriber's loop, which calls channels_next_woken and subscriber_collect
 *
 * One lock covers everything, so all subscribers receive messages in the same order. Names are stored in balanced
 * trees, so a client cannot slow down lookups by its choice of names.
 *
 * Three things keep a crash of the primary from taking messages away from the routers' listeners:
 *
 *   tickets   A publisher gets its reply only after the listeners' sockets have the messages, so a message that is lost
 *             belongs to an unanswered request, which a router repeats.
 *   standby   A follower keeps a listener's most recent keyspace events, and sends them if it becomes the primary.
 *   backlog   After a start, the node keeps all messages for a while, for the listeners that have not connected yet.
 *
 * Where these are not enough, the router is told. A listener gets a report of what it has missed (message_id.h). While
 * the node owes it a message that no request would repeat, its connection is set to end with a reset, even in a crash.
 *
 * Standby events and the backlog count towards the memory budget, and each may use an eighth of it. */
#ifndef DW_RESP_PUBSUB_CHANNELS_H
#define DW_RESP_PUBSUB_CHANNELS_H

#include "replication/protocol/pubsub_item.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/pubsub/message_id.h"

#define UNREAD_MAX (32u << 20) /* the most bytes of messages that may wait for one subscriber */

struct announcement;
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
/* Marks a router's listener; call before subscriber_add. One that `resumes` has standby events. One that `catches_up`
 * gets its messages from the backlog, if there is one, until subscriber_catch_up. */
void subscriber_set_routed(struct subscriber *, bool resumes, bool catches_up);
/* Gives a listener reports of gaps. Any thread may call `set_reset`, with the lock held, until it is freed. */
void subscriber_report_gaps(struct subscriber *, void (*set_reset)(int socket, bool), int socket);
/* Says whether its owner holds messages that the socket has not taken. Call it after each write. */
void subscriber_set_unsent(struct subscriber *, bool unsent);
void subscriber_lacks_events(struct subscriber *, uint64_t up_to_position);
/* Takes the backlog from that time on, without the keyspace events up to `purged`. Returns false if there is none.
 * `only_events` leaves out the other messages. */
bool subscriber_catch_up(struct subscriber *, uint64_t since_ms, uint64_t purged, bool only_events);
void subscriber_release_standby(struct subscriber *); /* moves those events to its inbox */
void subscriber_free(struct subscriber *);            /* also frees its subscriptions and inbox */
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
 * channel name, and the message is NULL for a report of gaps. Returns false if `hear` did, or if a message was lost
 * because the inbox exceeded UNREAD_MAX or memory ran out. */
typedef bool (*hear_fn)(void *owner, const struct topic_name *pattern, const struct pubsub_item *,
                        const struct message_id *);
bool subscriber_collect(struct subscriber *, hear_fn hear);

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

/* Says that a job will publish the message after its commit. Until the announcement ends, a crash resets the
 * connections of the message's listeners. *announcement starts as NULL, and stays so if there are none. DW_OK or
 * DW_NO_MEMORY. */
int channels_announce(struct channels *, const struct pubsub_item *, struct announcement **announcement);
void channels_end_announcement(struct channels *, struct announcement *); /* frees it */
void channels_abandon(struct channels *, const struct pubsub_item *);     /* tells its listeners that they miss it */

uint64_t channels_ticket(struct channels *); /* covers the listeners' messages so far; 0: there were none */
/* True if the loops have sent all that the ticket covers. Otherwise `loop` is woken when they have sent more. */
bool channels_are_sent(struct channels *, uint64_t ticket, unsigned loop);
/* A loop calls the first before it serves its woken subscribers, and the second after it has written to its sockets. */
void channels_begin_sending(struct channels *, unsigned loop);
void channels_end_sending(struct channels *, unsigned loop);

bool channels_backlog_was_opened(struct channels *);
/* Only the first call has an effect. `position` is that of the last keyspace event that may have been published. */
void channels_open_backlog(struct channels *, uint64_t position);
void channels_drop_standby(struct channels *, uint64_t up_to_position);
void channels_expire_backlog(struct channels *); /* frees it if its time is over */
/* Call for each commit. Returns false if nobody could get its keyspace events. */
bool channels_want_events(struct channels *, bool originates_here);

size_t channels_topics(struct channels *, enum topic_kind);
size_t channels_subscribers(struct channels *, const struct topic_name *);
/* Appends, as bulk strings, the channels of one kind that have subscribers and match the pattern (NULL: all). Returns
 * their number. */
size_t channels_list(struct channels *, enum topic_kind, const struct topic_name *pattern, struct buf *out);

#endif
