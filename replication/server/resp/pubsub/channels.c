/* See channels.h. */
#include "replication/server/resp/pubsub/channels.h"

#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "replication/protocol/pubsub_sharded.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/pubsub/direct_filter.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define SUBSCRIPTION_BYTES 256u    /* the overhead besides the name: the subscription, its topic and two tree nodes */
#define STANDBY_BYTES (512u << 10) /* a listener with more standby events loses the older half */
#define BUDGET_SHARE 8u            /* all standby events may use this fraction of the budget, and so may the backlog */
#define BACKLOG_MS 30000u
#define BACKLOG_BYTES (4u << 20)
#define BACKLOG_ENTRY_BYTES 256u /* the overhead of a message; it also limits the time that catching up takes */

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
  struct message_id gaps; /* its report */
  bool gaps_changed;      /* since it was last collected */
  uint64_t announced;     /* the number of the last announcement of a message for it */
  atomic_bool resets;     /* what set_reset was last told; also read without mu */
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

struct backlog_entry {
  struct message *message;
  enum audience to;
  uint64_t at_ms;
};

struct announcement {
  uint64_t number;
  TAILQ_ENTRY(announcement) by_age;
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

struct channels *channels_create(unsigned loops, void (*wake)(void *arg, unsigned loop), void *arg,
                                 uint64_t (*now_ms)(void), struct budget *budget) {
  struct channels *all = calloc(1, sizeof *all + loops * sizeof *all->lines);
  if (!all) return NULL;
  all->wake = wake;
  all->arg = arg;
  all->now_ms = now_ms;
  all->budget = budget;
  all->loops = loops;
  pthread_mutex_init(&all->mu, NULL);
  TAILQ_INIT(&all->announcements);
  for (unsigned i = 0; i < loops; i++) TAILQ_INIT(&all->lines[i].woken);
  return all;
}

static void message_unref(struct message *m) {
  if (m && atomic_fetch_sub(&m->refs, 1) == 1) free(m);
}

static void backlog_close(struct backlog *b) {
  const struct backlog_entry *entries = (const void *)b->entries.data;
  for (size_t i = 0; i < b->entries.len / sizeof *entries; i++) message_unref(entries[i].message);
  buf_free(&b->entries);
  b->bytes = 0;
  b->until_ms = 0;
}

static size_t kept_limit(const struct channels *all) {
  return all->budget->limit / BUDGET_SHARE;
}

/* Call with the lock, after standby events or the backlog have changed. */
static void count_kept(struct channels *all) {
  if (all->budget) budget_update(all->budget, &all->held, all->standby_bytes + all->backlog.bytes);
}

void channels_free(struct channels *all) {
  if (!all) return;
  backlog_close(&all->backlog);
  direct_filter_free(&all->direct);
  pthread_mutex_destroy(&all->mu);
  free(all);
}

/* ---- topics ---------------------------------------------------------------------------------------- */

static int by_name(const void *left, const void *right) {
  const struct topic_name *a = left, *b = right;
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  if (a->n != b->n) return a->n < b->n ? -1 : 1;
  return a->n ? memcmp(a->bytes, b->bytes, a->n) : 0;
}

static void *find(void *const *tree, const struct topic_name *name) {
  void *const *node = tfind(name, tree, by_name);
  return node ? *node : NULL;
}

static struct topic *topic_open(struct channels *all, const struct topic_name *name) {
  struct topic *t = find(&all->tree, name);
  if (t) return t;
  t = calloc(1, sizeof *t + name->n);
  if (!t) return NULL;
  if (name->n) memcpy(t->bytes, name->bytes, name->n);
  t->name = (struct topic_name){name->kind, t->bytes, name->n};
  if (!tsearch(t, &all->tree, by_name)) {
    free(t);
    return NULL;
  }
  LIST_INSERT_HEAD(&all->topics[name->kind], t, of_kind);
  all->count[name->kind]++;
  return t;
}

static void topic_close(struct channels *all, struct topic *t) {
  if (t->count) return;
  tdelete(t, &all->tree, by_name);
  LIST_REMOVE(t, of_kind);
  all->count[t->name.kind]--;
  free(t);
}

size_t channels_topics(struct channels *all, enum topic_kind kind) {
  pthread_mutex_lock(&all->mu);
  const size_t n = all->count[kind];
  pthread_mutex_unlock(&all->mu);
  return n;
}

bool channels_want_events(struct channels *all, bool originates_here) {
  pthread_mutex_lock(&all->mu);
  const bool wanted = all->count[TOPIC_CHANNEL] || all->count[TOPIC_PATTERN] || all->backlog.until_ms;
  if (!wanted && originates_here) all->origins.event_ms = all->now_ms();
  pthread_mutex_unlock(&all->mu);
  return wanted;
}

size_t channels_subscribers(struct channels *all, const struct topic_name *name) {
  pthread_mutex_lock(&all->mu);
  const struct topic *t = find(&all->tree, name);
  const size_t n = t ? t->count : 0;
  pthread_mutex_unlock(&all->mu);
  return n;
}

size_t channels_list(struct channels *all, enum topic_kind kind, const struct topic_name *pattern, struct buf *out) {
  size_t n = 0;
  pthread_mutex_lock(&all->mu);
  for (const struct topic *t = LIST_FIRST(&all->topics[kind]); t; t = LIST_NEXT(t, of_kind)) {
    if (pattern && !resp_glob(pattern->bytes, pattern->n, t->bytes, t->name.n)) continue;
    resp_bulk(out, t->bytes, t->name.n);
    n++;
  }
  pthread_mutex_unlock(&all->mu);
  return n;
}

/* ---- messages -------------------------------------------------------------------------------------- */

static struct message *message_create(const struct pubsub_item *from, const struct message_id *id) {
  struct message *m = malloc(sizeof *m + from->channel_n + from->text_n);
  if (!m) return NULL;
  atomic_init(&m->refs, 1);
  m->standby_refs = 0;
  m->id = *id;
  m->news = *from;
  m->news.channel = m->bytes;
  m->news.text = m->bytes + from->channel_n;
  if (from->channel_n) memcpy(m->bytes, from->channel, from->channel_n);
  if (from->text_n) memcpy(m->bytes + from->channel_n, from->text, from->text_n);
  return m;
}

static size_t message_bytes(const struct message *m) {
  return sizeof *m + m->news.channel_n + m->news.text_n;
}

static size_t entry_bytes(const struct inbox_entry *l) {
  return sizeof *l + l->pattern_n + l->message->news.channel_n + l->message->news.text_n;
}

static bool inbox_add(struct inbox *in, const struct topic *t, struct message *m) {
  const struct inbox_entry l = {m, t->name.kind, t->name.kind == TOPIC_PATTERN ? (uint32_t)t->name.n : 0};
  in->bytes += entry_bytes(&l);
  if (in->bytes > UNREAD_MAX || buf_reserve(&in->entries, sizeof l + l.pattern_n)) return false;
  memcpy(in->entries.data + in->entries.len, &l, sizeof l);
  memcpy(in->entries.data + in->entries.len + sizeof l, t->bytes, l.pattern_n);
  in->entries.len += sizeof l + l.pattern_n;
  atomic_fetch_add(&m->refs, 1);
  return true;
}

/* Frees the inbox. See subscriber_collect. */
static bool inbox_drain(struct inbox *in, hear_fn hear, void *owner) {
  bool hears = hear && !in->lost;
  for (size_t at = 0; at < in->entries.len;) {
    struct inbox_entry l;
    memcpy(&l, in->entries.data + at, sizeof l);
    const struct topic_name pattern = {l.kind, in->entries.data + at + sizeof l, l.pattern_n};
    hears = hears && hear(owner, l.kind == TOPIC_PATTERN ? &pattern : NULL, &l.message->news, &l.message->id);
    message_unref(l.message);
    at += sizeof l + l.pattern_n;
  }
  buf_free(&in->entries);
  *in = (struct inbox){0};
  return hears;
}

static void note_gaps(struct subscriber *who, uint64_t position, unsigned missed) {
  who->gaps_changed |= position > who->gaps.sequence || missed;
  who->gaps.sequence = greatest(who->gaps.sequence, position);
  who->gaps.attempt |= missed;
}

/* Removes the oldest standby events until at most `bytes` are left, or the next one is after `up_to`. The subscriber
 * must have some. Returns the position of the last one that was removed. */
static uint64_t remove_standby(struct subscriber *who, size_t bytes, uint64_t up_to) {
  struct channels *all = who->all;
  struct buf *entries = &who->standby.entries, rest = {0};
  size_t at = 0;
  uint64_t last = 0;
  while (at < entries->len && who->standby.bytes > bytes) {
    struct inbox_entry l;
    memcpy(&l, entries->data + at, sizeof l);
    if (l.message->id.sequence > up_to) break;
    last = l.message->id.sequence;
    at += sizeof l + l.pattern_n;
    who->standby.bytes -= entry_bytes(&l);
    if (!--l.message->standby_refs) all->standby_bytes -= message_bytes(l.message);
    message_unref(l.message);
  }
  if (!at) return 0;
  all->standby_bytes -= entries->cap;
  buf_consume(entries, at);
  if (!entries->len || buf_append(&rest, entries->data, entries->len) == DW_OK) { /* frees the unused capacity */
    buf_free(entries);
    *entries = rest;
  }
  all->standby_bytes += entries->cap;
  if (!entries->len) LIST_REMOVE(who, with_standby);
  return last;
}

static void trim_standby(struct subscriber *who, size_t bytes) {
  note_gaps(who, remove_standby(who, bytes, UINT64_MAX), 0);
}

void channels_drop_standby(struct channels *all, uint64_t up_to_position) {
  pthread_mutex_lock(&all->mu);
  for (struct subscriber *s = LIST_FIRST(&all->with_standby), *next; s; s = next) {
    next = LIST_NEXT(s, with_standby);
    note_gaps(s, remove_standby(s, 0, up_to_position), 0);
  }
  count_kept(all);
  pthread_mutex_unlock(&all->mu);
}

static void keep_standby(struct subscriber *who, const struct topic *t, struct message *m) {
  struct channels *all = who->all;
  const struct inbox before = who->standby;
  if (!m || !inbox_add(&who->standby, t, m)) {
    who->standby.bytes = before.bytes;
    note_gaps(who, 0, MISSED_EVENTS);
    return;
  }
  if (!before.entries.len) LIST_INSERT_HEAD(&all->with_standby, who, with_standby);
  all->standby_bytes += who->standby.entries.cap - before.entries.cap + (m->standby_refs++ ? 0 : message_bytes(m));
  if (who->standby.bytes > STANDBY_BYTES) trim_standby(who, STANDBY_BYTES / 2);
  /* All listeners give up events, or the idle ones would keep the memory from the others. */
  while (all->standby_bytes > kept_limit(all))
    for (struct subscriber *s = LIST_FIRST(&all->with_standby), *next; s; s = next) {
      next = LIST_NEXT(s, with_standby);
      trim_standby(s, s->standby.bytes / 2);
    }
}

static void release_standby(struct subscriber *who) {
  const struct buf *entries = &who->standby.entries;
  if (!entries->len) return;
  const bool copied = buf_append(&who->inbox.entries, entries->data, entries->len) == DW_OK;
  who->inbox.lost |= !copied;
  for (size_t at = 0; copied && at < entries->len;) {
    struct inbox_entry l;
    memcpy(&l, entries->data + at, sizeof l);
    atomic_fetch_add(&l.message->refs, 1);
    at += sizeof l + l.pattern_n;
  }
  who->inbox.bytes += who->standby.bytes;
  remove_standby(who, 0, UINT64_MAX);
}

static void wake_subscriber(struct subscriber *who) {
  struct line *line = &who->all->lines[who->loop];
  if (who->woken) return;
  who->woken = true;
  TAILQ_INSERT_TAIL(&line->woken, who, in_line);
  atomic_fetch_add(&line->count, 1);
  who->all->wake(who->all->arg, who->loop);
}

/* m is NULL if there was no memory for the message. Returns true if the subscriber's inbox has changed. */
static bool post(struct subscriber *who, const struct topic *t, struct message *m, enum audience to) {
  struct channels *all = who->all;
  if (who->catches_up && all->backlog.until_ms) return false;
  if (who->resumes && to & STANDBY) keep_standby(who, t, m);
  if (!(to & (who->routed ? LISTENERS : DIRECT))) return false;
  if (who->resumes) release_standby(who);
  who->inbox.lost = who->inbox.lost || !m || !inbox_add(&who->inbox, t, m);
  wake_subscriber(who);
  return true;
}

static void backlog_add(struct channels *all, struct message *m, enum audience to) {
  struct backlog *b = &all->backlog;
  const struct backlog_entry entry = {m, to, all->now_ms()};
  const size_t limit = least(BACKLOG_BYTES, kept_limit(all));
  if (m) b->bytes += BACKLOG_ENTRY_BYTES + m->news.channel_n + m->news.text_n;
  if (!m || entry.at_ms >= b->until_ms || b->bytes > limit || buf_append(&b->entries, &entry, sizeof entry))
    backlog_close(b);
  else
    atomic_fetch_add(&m->refs, 1);
}

struct posting {
  struct message *message;
  enum audience to;
  bool filtered; /* the direct_filter has been asked, or need not be */
  uint64_t ticket;
};

static void add_to_inboxes(struct channels *all, const struct topic *t, struct posting *p) {
  if (!p->filtered && p->message && t->count > t->routed) {
    if (!direct_filter_admit(&all->direct, &p->message->news, &p->message->id, all->now_ms())) p->to &= LISTENERS;
    p->filtered = true;
  }
  for (struct subscription *sub = LIST_FIRST(&t->subscriptions); sub; sub = LIST_NEXT(sub, of_topic)) {
    if (!post(sub->who, t, p->message, p->to) || !sub->who->routed) continue;
    p->ticket = all->ticket + 1;
    all->lines[sub->who->loop].posted = p->ticket;
  }
}

static size_t subscriptions_in(const struct topic *t, enum audience to) {
  return (to & DIRECT ? t->count - t->routed : 0) + (to & LISTENERS ? t->routed : 0);
}

static struct topic_name name_of(const struct pubsub_item *m) {
  return (struct topic_name){pubsub_is_sharded(m) ? TOPIC_SHARDED : TOPIC_CHANNEL, m->channel, m->channel_n};
}

/* Only counts if `id` is NULL. */
static size_t reach(struct channels *all, const struct pubsub_item *news, const struct message_id *id,
                    enum audience to) {
  const bool posts = id != NULL;
  struct posting p = {posts ? message_create(news, id) : NULL, to, posts && id->publisher == EVENT_PUBLISHER, 0};
  const struct topic_name name = name_of(news);
  pthread_mutex_lock(&all->mu);
  if (posts && all->backlog.until_ms && to != DIRECT) backlog_add(all, p.message, to);
  if (posts && id->publisher == EVENT_PUBLISHER) all->last_event = id->sequence;
  if (posts && to & LISTENERS)
    *(id->publisher == EVENT_PUBLISHER ? &all->origins.event_ms : &all->origins.message_ms) = all->now_ms();
  const struct topic *t = find(&all->tree, &name);
  size_t n = t ? subscriptions_in(t, to) : 0;
  if (t && posts) add_to_inboxes(all, t, &p);
  for (t = LIST_FIRST(&all->topics[TOPIC_PATTERN]); t && name.kind == TOPIC_CHANNEL; t = LIST_NEXT(t, of_kind)) {
    if (!resp_glob(t->bytes, t->name.n, news->channel, news->channel_n)) continue;
    n += subscriptions_in(t, to);
    if (posts) add_to_inboxes(all, t, &p);
  }
  count_kept(all);
  if (p.ticket) all->ticket = p.ticket; /* last, so that a loop that reads it finds all its subscribers woken */
  pthread_mutex_unlock(&all->mu);
  message_unref(p.message);
  return n;
}

void channels_publish_event(struct channels *all, const struct pubsub_item *event, uint64_t position, uint32_t term,
                            bool originates_here) {
  const struct message_id id = {EVENT_PUBLISHER, position, !originates_here, term};
  reach(all, event, &id, originates_here ? EVERYBODY : DIRECT_AND_STANDBY);
}

size_t channels_publish(struct channels *all, const struct pubsub_item *news, const struct message_id *id) {
  return reach(all, news, id, EVERYBODY);
}

size_t channels_publish_unrouted(struct channels *all, const struct pubsub_item *news) {
  return reach(all, news, &(struct message_id){0}, DIRECT);
}

size_t channels_audience(struct channels *all, const struct pubsub_item *news) {
  return reach(all, news, NULL, EVERYBODY);
}

size_t channels_woken(struct channels *all, unsigned loop) {
  return atomic_load(&all->lines[loop].count);
}

void *channels_next_woken(struct channels *all, unsigned loop) {
  pthread_mutex_lock(&all->mu);
  const struct subscriber *who = TAILQ_FIRST(&all->lines[loop].woken);
  pthread_mutex_unlock(&all->mu);
  return who ? who->owner : NULL;
}

bool subscriber_collect(struct subscriber *who, hear_fn hear) {
  struct line *line = &who->all->lines[who->loop];
  pthread_mutex_lock(&who->all->mu);
  struct inbox in = who->inbox;
  who->inbox = (struct inbox){0};
  const struct message_id gaps = who->gaps;
  const bool reports = hear && who->set_reset && who->gaps_changed;
  who->gaps_changed = false;
  who->gaps.attempt = who->gaps.user = 0;
  if (who->woken) {
    TAILQ_REMOVE(&line->woken, who, in_line);
    atomic_fetch_sub(&line->count, 1);
  }
  who->woken = false;
  pthread_mutex_unlock(&who->all->mu);
  if (reports && !hear(who->owner, NULL, NULL, &gaps)) in.lost = true;
  return inbox_drain(&in, hear, who->owner);
}

bool channels_backlog_was_opened(struct channels *all) {
  return atomic_load(&all->backlog_was_opened);
}

void channels_open_backlog(struct channels *all, uint64_t position) {
  pthread_mutex_lock(&all->mu);
  if (!atomic_exchange(&all->backlog_was_opened, true)) {
    all->backlog.until_ms = all->now_ms() + BACKLOG_MS;
    all->backlog.before = all->origins;
    all->backlog.position = greatest(position, all->last_event);
  }
  pthread_mutex_unlock(&all->mu);
}

void channels_expire_backlog(struct channels *all) {
  const uint64_t until_ms = all->backlog.until_ms;
  if (!until_ms || all->now_ms() < until_ms) return;
  pthread_mutex_lock(&all->mu);
  backlog_close(&all->backlog);
  count_kept(all);
  pthread_mutex_unlock(&all->mu);
}

/* ---- messages that a crash would lose -------------------------------------------------------------- */

static void set_resets(struct subscriber *who, bool resets) {
  if (atomic_exchange(&who->resets, resets) != resets) who->set_reset(who->socket, resets);
}

void subscriber_set_unsent(struct subscriber *who, bool unsent) {
  if (!who->set_reset || (!unsent && !who->resets)) return;
  pthread_mutex_lock(&who->all->mu);
  const struct announcement *oldest = TAILQ_FIRST(&who->all->announcements);
  set_resets(who, unsent || who->woken || (oldest && oldest->number <= who->announced));
  pthread_mutex_unlock(&who->all->mu);
}

static void visit_topic(const struct topic *t, void (*visit)(struct subscriber *, void *), void *arg) {
  for (const struct subscription *sub = LIST_FIRST(&t->subscriptions); sub; sub = LIST_NEXT(sub, of_topic))
    if (sub->who->set_reset) visit(sub->who, arg);
}

/* Visits the message's listeners that get reports of gaps. */
static void visit_listeners(struct channels *all, const struct pubsub_item *m,
                            void (*visit)(struct subscriber *, void *), void *arg) {
  const struct topic_name name = name_of(m);
  pthread_mutex_lock(&all->mu);
  const struct topic *t = find(&all->tree, &name);
  if (t && t->routed) visit_topic(t, visit, arg);
  for (t = LIST_FIRST(&all->topics[TOPIC_PATTERN]); t && name.kind == TOPIC_CHANNEL; t = LIST_NEXT(t, of_kind))
    if (t->routed && resp_glob(t->bytes, t->name.n, m->channel, m->channel_n)) visit_topic(t, visit, arg);
  pthread_mutex_unlock(&all->mu);
}

struct announcing {
  struct announcement *announcement;
  bool failed;
};

static void announce_to(struct subscriber *who, void *arg) {
  struct announcing *a = arg;
  if (!a->announcement && (a->announcement = malloc(sizeof *a->announcement))) {
    a->announcement->number = ++who->all->announced;
    TAILQ_INSERT_TAIL(&who->all->announcements, a->announcement, by_age);
  }
  a->failed |= !a->announcement;
  if (a->failed) return;
  who->announced = greatest(who->announced, a->announcement->number);
  set_resets(who, true);
}

int channels_announce(struct channels *all, const struct pubsub_item *m, struct announcement **announcement) {
  struct announcing a = {*announcement, false};
  if (channels_backlog_was_opened(all)) visit_listeners(all, m, announce_to, &a); /* or no router has connected */
  *announcement = a.announcement;
  return a.failed ? dw_fail_nomem(sizeof **announcement) : DW_OK;
}

void channels_end_announcement(struct channels *all, struct announcement *a) {
  pthread_mutex_lock(&all->mu);
  TAILQ_REMOVE(&all->announcements, a, by_age);
  pthread_mutex_unlock(&all->mu);
  free(a);
}

static void report_missed(struct subscriber *who, void *arg) {
  (void)arg;
  note_gaps(who, 0, MISSED_MESSAGES);
  wake_subscriber(who);
}

void channels_abandon(struct channels *all, const struct pubsub_item *m) {
  visit_listeners(all, m, report_missed, NULL);
}

/* ---- tickets --------------------------------------------------------------------------------------- */

uint64_t channels_ticket(struct channels *all) {
  return all->ticket;
}

static bool lines_have_sent(struct channels *all, uint64_t ticket) {
  for (const struct line *line = all->lines; line < all->lines + all->loops; line++) {
    const uint64_t sent = line->sent;
    if (sent < ticket && sent < line->posted) return false;
  }
  return true;
}

bool channels_are_sent(struct channels *all, uint64_t ticket, unsigned loop) {
  if (lines_have_sent(all, ticket)) return true;
  all->lines[loop].waits = true;
  return lines_have_sent(all, ticket); /* the other loop may have looked at `waits` just before */
}

void channels_begin_sending(struct channels *all, unsigned loop) {
  all->lines[loop].collected = all->ticket;
}

void channels_end_sending(struct channels *all, unsigned loop) {
  struct line *line = &all->lines[loop];
  if (line->sent != line->collected) {
    line->sent = line->collected;
    for (unsigned i = 0; i < all->loops; i++)
      if (atomic_exchange(&all->lines[i].waits, false)) all->wake(all->arg, i);
  }
  /* A message for a subscriber that was already woken has not woken the loop. */
  if (line->posted > line->collected) all->wake(all->arg, loop);
}

/* ---- subscribers ----------------------------------------------------------------------------------- */

struct subscriber *subscriber_create(struct channels *all, unsigned loop, void *owner) {
  struct subscriber *who = malloc(sizeof *who);
  if (who) *who = (struct subscriber){.all = all, .loop = loop, .owner = owner, .gaps = {.publisher = GAP_REPORT}};
  return who;
}

void subscriber_set_routed(struct subscriber *who, bool resumes, bool catches_up) {
  who->routed = true;
  who->resumes = resumes;
  who->catches_up = catches_up;
}

void subscriber_report_gaps(struct subscriber *who, void (*set_reset)(int, bool), int socket) {
  who->set_reset = set_reset;
  who->socket = socket;
}

void subscriber_lacks_events(struct subscriber *who, uint64_t up_to_position) {
  pthread_mutex_lock(&who->all->mu);
  note_gaps(who, greatest(up_to_position, who->all->last_event), 0);
  pthread_mutex_unlock(&who->all->mu);
}

void subscriber_release_standby(struct subscriber *who) {
  pthread_mutex_lock(&who->all->mu);
  release_standby(who);
  count_kept(who->all);
  pthread_mutex_unlock(&who->all->mu);
}

static void post_matches(struct subscriber *who, const struct backlog_entry *e) {
  const struct pubsub_item *m = &e->message->news;
  const struct topic_name name = name_of(m);
  const struct subscription *sub = find(&who->tree, &name);
  if (sub) post(who, sub->topic, e->message, e->to);
  if (name.kind != TOPIC_CHANNEL) return;
  for (sub = LIST_FIRST(&who->subscriptions[TOPIC_PATTERN]); sub; sub = LIST_NEXT(sub, of_subscriber))
    if (resp_glob(sub->name.bytes, sub->name.n, name.bytes, name.n)) post(who, sub->topic, e->message, e->to);
}

bool subscriber_catch_up(struct subscriber *who, uint64_t since_ms, uint64_t purged, bool only_events) {
  struct backlog *b = &who->all->backlog;
  channels_expire_backlog(who->all);
  pthread_mutex_lock(&who->all->mu);
  who->catches_up = false;
  const bool is_open = b->until_ms;
  const struct last_origins *lost = is_open ? &b->before : &who->all->origins;
  note_gaps(who, is_open ? b->position : 0,
            (lost->message_ms >= since_ms ? MISSED_MESSAGES : 0u) | (lost->event_ms >= since_ms ? MISSED_EVENTS : 0u));
  unsigned earlier = (lost->message_ms ? MISSED_MESSAGES : 0u) | (lost->event_ms ? MISSED_EVENTS : 0u);
  const struct backlog_entry *entries = (const void *)b->entries.data;
  for (size_t i = 0; i < b->entries.len / sizeof *entries; i++) {
    const struct message_id *id = &entries[i].message->id;
    const bool is_event = id->publisher == EVENT_PUBLISHER;
    const bool is_due = entries[i].at_ms >= since_ms && (is_event || !only_events);
    if (!is_due && entries[i].to & LISTENERS) earlier |= is_event ? MISSED_EVENTS : MISSED_MESSAGES;
    if (is_due && (!is_event || id->sequence > purged))
      post_matches(who, &entries[i]);
    else if (is_event)
      note_gaps(who, id->sequence, is_due && entries[i].to & LISTENERS ? MISSED_EVENTS : 0);
  }
  who->gaps.user = earlier;
  who->gaps_changed |= earlier != 0;
  count_kept(who->all);
  pthread_mutex_unlock(&who->all->mu);
  return is_open;
}

static bool join(struct subscription *sub, struct subscriber *who, const struct topic_name *name) {
  struct topic *t = topic_open(who->all, name);
  if (!t) return false;
  *sub = (struct subscription){.name = t->name, .topic = t, .who = who};
  if (!tsearch(sub, &who->tree, by_name)) {
    topic_close(who->all, t);
    return false;
  }
  LIST_INSERT_HEAD(&t->subscriptions, sub, of_topic);
  t->count++;
  t->routed += who->routed;
  return true;
}

int subscriber_add(struct subscriber *who, const struct topic_name *name) {
  if (subscriber_has(who, name)) return DW_OK;
  struct subscription *sub = malloc(sizeof *sub);
  pthread_mutex_lock(&who->all->mu);
  const bool joined = sub && join(sub, who, name);
  pthread_mutex_unlock(&who->all->mu);
  if (!joined) {
    free(sub);
    return dw_fail_nomem(SUBSCRIPTION_BYTES + name->n);
  }
  LIST_INSERT_HEAD(&who->subscriptions[name->kind], sub, of_subscriber);
  who->count[name->kind]++;
  who->bytes += SUBSCRIPTION_BYTES + name->n;
  return DW_OK;
}

void subscriber_remove(struct subscriber *who, const struct topic_name *name) {
  struct subscription *sub = find(&who->tree, name);
  if (!sub) return;
  tdelete(sub, &who->tree, by_name);
  LIST_REMOVE(sub, of_subscriber);
  who->count[name->kind]--;
  who->bytes -= SUBSCRIPTION_BYTES + name->n;
  pthread_mutex_lock(&who->all->mu);
  LIST_REMOVE(sub, of_topic);
  sub->topic->count--;
  sub->topic->routed -= who->routed;
  topic_close(who->all, sub->topic);
  pthread_mutex_unlock(&who->all->mu);
  free(sub);
}

void subscriber_free(struct subscriber *who) {
  for (enum topic_kind kind = TOPIC_CHANNEL; kind < TOPIC_KINDS; kind++)
    for (const struct topic_name *name; (name = subscriber_next(who, kind, NULL));) subscriber_remove(who, name);
  subscriber_release_standby(who);
  (void)subscriber_collect(who, NULL);
  free(who);
}

bool subscriber_has(const struct subscriber *who, const struct topic_name *name) {
  return find(&who->tree, name) != NULL;
}

const struct topic_name *subscriber_next(const struct subscriber *who, enum topic_kind kind,
                                         const struct topic_name *after) {
  const struct subscription *sub =
      after ? LIST_NEXT((const struct subscription *)after, of_subscriber) : LIST_FIRST(&who->subscriptions[kind]);
  return sub ? &sub->name : NULL;
}

size_t subscriber_count(const struct subscriber *who, enum topic_kind kind) {
  return who->count[kind];
}

size_t subscriber_bytes(const struct subscriber *who) {
  return who->bytes;
}
