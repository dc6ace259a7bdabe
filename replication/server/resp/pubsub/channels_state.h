/* The state that channels.c and recovery.c share. See channels.h. */
#ifndef DW_RESP_PUBSUB_CHANNELS_STATE_H
#define DW_RESP_PUBSUB_CHANNELS_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "replication/server/resp/pubsub/channels.h"
#include "replication/server/resp/pubsub/direct_filter.h"

struct subscription {
  struct topic_name name; /* must be first, as in a topic, because the trees compare it; the topic owns the bytes */
  struct topic *topic;
  struct subscriber *who;
  LIST_ENTRY(subscription) of_topic, of_subscriber;
};
LIST_HEAD(subscriptions, subscription);

struct topic {
  struct topic_name name;
  struct subscriptions subscriptions;
  size_t count, routed; /* all subscriptions, and those of routers' listeners */
  LIST_ENTRY(topic) of_kind;
  uint8_t bytes[];
};

enum audience {
  DIRECT = 1,
  LISTENERS = 2,
  STANDBY = 4,
  EVERYBODY = DIRECT | LISTENERS,
  DIRECT_AND_STANDBY = DIRECT | STANDBY
};

struct message {
  atomic_size_t refs;
  size_t standby_refs; /* guarded by channels.mu */
  struct message_id id;
  struct pubsub_item news; /* points into `bytes` */
  uint8_t bytes[];
};

/* An inbox entry. A copy of the pattern follows it, because the subscription may end before the entry is collected. */
struct inbox_entry {
  struct message *message;
  enum topic_kind kind;
  uint32_t pattern_n;
};

struct inbox {
  struct buf entries;
  size_t bytes; /* includes the size of the messages */
  bool lost;
};

struct subscriber {
  struct channels *all;
  void *owner;
  unsigned loop;
  bool routed, resumes;
  void *tree; /* only the subscriber's loop uses this field and the next three */
  struct subscriptions subscriptions[TOPIC_KINDS];
  size_t count[TOPIC_KINDS], bytes;
  struct inbox inbox; /* channels.mu guards this field and the following ones */
  struct inbox standby;
  LIST_ENTRY(subscriber) with_standby; /* it is in that list while it has standby events */
  bool catches_up, woken;
  struct gap_report gaps;
  bool gaps_changed;  /* since it was last collected */
  uint64_t announced; /* the number of the last announcement of a message for it */
  atomic_bool resets; /* what set_reset was last told; also read without mu */
  void (*set_reset)(int, bool);
  int socket;
  TAILQ_ENTRY(subscriber) in_line;
};

struct line {
  TAILQ_HEAD(, subscriber) woken;
  atomic_size_t count; /* read without mu, so a loop that wakes for another reason takes no lock */
  /* The tickets of the last message for one of the loop's listeners, and of what the loop has dealt with. */
  atomic_uint_fast64_t posted, sent;
  uint64_t collected; /* only the loop uses it */
  atomic_bool waits;  /* for channels_are_sent */
};

/* When the last message and the last keyspace event originated on this node; 0: never. */
struct last_origins {
  uint64_t message_ms, event_ms;
};

struct backlog {
  struct last_origins before; /* it was opened */
  uint64_t position;          /* it lacks the keyspace events up to this one */
  struct buf entries;
  size_t bytes;
  atomic_uint_fast64_t until_ms; /* 0: it is closed; also read without mu */
};

struct channels {
  void (*wake)(void *arg, unsigned loop);
  void *arg;
  uint64_t (*now_ms)(void);
  struct budget *budget;
  unsigned loops;
  atomic_bool backlog_was_opened;
  atomic_uint_fast64_t ticket; /* written under mu */
  pthread_mutex_t mu;          /* guards the fields below and the topics */
  void *tree;
  LIST_HEAD(, topic) topics[TOPIC_KINDS];
  size_t count[TOPIC_KINDS];
  struct backlog backlog;
  struct last_origins origins;
  uint64_t last_event; /* its position */
  TAILQ_HEAD(, announcement) announcements;
  uint64_t announced; /* the number of the last one */
  LIST_HEAD(, subscriber) with_standby;
  size_t standby_bytes; /* their entries, and each message once */
  size_t held;          /* of the budget */
  struct direct_filter direct;
  struct line lines[];
};

static inline void message_unref(struct message *m) {
  if (m && atomic_fetch_sub(&m->refs, 1) == 1) free(m);
}

static inline size_t inbox_entry_bytes(const struct inbox_entry *l) {
  return sizeof *l + l->pattern_n + l->message->news.channel_n + l->message->news.text_n;
}

/* The following functions need the lock. */

/* channels.c */
/* Iterates over the topics that a message matches: its channel, then the patterns. `after` is NULL at first. */
const struct topic *channels_next_match(struct channels *, const struct pubsub_item *, const struct topic *after);
bool inbox_add(struct inbox *, const struct topic *, struct message *); /* false: it is full, or memory ran out */
void subscriber_post_matches(struct subscriber *, struct message *, enum audience);
void subscriber_wake(struct subscriber *);

/* recovery.c; a message is NULL if there was no memory for it */
void standby_keep(struct subscriber *, const struct topic *, struct message *);
void standby_release(struct subscriber *);
void message_backlog_add(struct channels *, struct message *, enum audience);
void message_backlog_close(struct backlog *);
void channels_count_kept(struct channels *); /* call after standby events or the backlog have changed */

#endif
