/* Who listens to what, among all connections of a server, and what each has yet to hear. No sockets and no clock; any thread.
 *
 *   channels_publish --> one copy --a reference for each subscription that matches--> each subscriber's inbox
 *                        --wake--> its loop: channels_next_woken, subscriber_collect
 *
 * One lock covers it all, so all subscribers hear messages in the same order. Names stand in balanced trees: no choice of names
 * makes them slow. */
#ifndef DW_RESP_CHANNELS_H
#define DW_RESP_CHANNELS_H

#include "replication/protocol/pubsub_item.h"
#include "replication/server/resp/protocol/codec.h"

#define UNREAD_MAX (32u << 20) /* bytes of messages that wait for one subscriber */

struct channels;
struct subscriber; /* made, changed and freed by one thread, its loop's */

enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN };
struct topic_name {
  enum topic_kind kind;
  const uint8_t *bytes;
  size_t n;
};

/* wake: a subscriber of this loop has something in its inbox; called with the lock held. NULL: no memory. */
struct channels *channels_create(unsigned loops, void (*wake)(void *arg, unsigned loop), void *arg);
void channels_free(struct channels *); /* no subscriber is left. NULL is fine */

struct subscriber *subscriber_create(struct channels *, unsigned loop, void *owner); /* NULL: no memory */
void subscriber_free(struct subscriber *);                                           /* with its subscriptions and its inbox */
int subscriber_add(struct subscriber *, const struct topic_name *);                  /* DW_OK, also if it has it; DW_NO_MEMORY */
void subscriber_remove(struct subscriber *, const struct topic_name *);
bool subscriber_has(const struct subscriber *, const struct topic_name *);
/* Its subscriptions of a kind, newest first: the one behind `after`, or the first. Valid until it is removed. NULL: no more. */
const struct topic_name *subscriber_next(const struct subscriber *, enum topic_kind, const struct topic_name *after);
size_t subscriber_count(const struct subscriber *, enum topic_kind);
size_t subscriber_bytes(const struct subscriber *); /* that its subscriptions take, about */
/* Empties its inbox through `hear` (pattern: NULL if it came by the channel's name), which may say that it wants no more. False: it
 * did, or a message was lost before, over UNREAD_MAX or for lack of memory. */
typedef bool (*hear_fn)(void *owner, const struct topic_name *pattern, const struct news *);
bool subscriber_collect(struct subscriber *, hear_fn hear);

size_t channels_publish(struct channels *, const struct news *);  /* how many subscriptions it is for */
size_t channels_audience(struct channels *, const struct news *); /* the same number, and nothing is published */
size_t channels_woken(struct channels *, unsigned loop);          /* how many of its subscribers have something to collect */
void *channels_next_woken(struct channels *, unsigned loop);      /* the owner of who has waited longest; NULL: none */

size_t channels_topics(struct channels *, enum topic_kind);
size_t channels_subscribers(struct channels *, const struct topic_name *);
/* The channels that anybody listens to and that match (NULL: all), as bulk strings. Returns their number. */
size_t channels_list(struct channels *, const struct topic_name *pattern, struct buf *out);

#endif
