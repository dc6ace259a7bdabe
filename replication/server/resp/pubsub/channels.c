/* See channels.h. */
#include "replication/server/resp/pubsub/channels.h"

#include <search.h>

#include "replication/protocol/pubsub_sharded.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/pubsub/channels_state.h"
#include "replication/server/resp/pubsub/recovery.h"
#include "wal/base/status.h"

#define SUBSCRIPTION_BYTES 256u /* the overhead besides the name: the subscription, its topic and two tree nodes */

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

void channels_free(struct channels *all) {
  if (!all) return;
  message_backlog_close(&all->backlog);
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

bool inbox_add(struct inbox *in, const struct topic *t, struct message *m) {
  const struct inbox_entry l = {m, t->name.kind, t->name.kind == TOPIC_PATTERN ? (uint32_t)t->name.n : 0};
  in->bytes += inbox_entry_bytes(&l);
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

void subscriber_wake(struct subscriber *who) {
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
  if (who->resumes && to & STANDBY) standby_keep(who, t, m);
  if (!(to & (who->routed ? LISTENERS : DIRECT))) return false;
  if (who->resumes) standby_release(who);
  who->inbox.lost = who->inbox.lost || !m || !inbox_add(&who->inbox, t, m);
  subscriber_wake(who);
  return true;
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

const struct topic *channels_next_match(struct channels *all, const struct pubsub_item *m, const struct topic *after) {
  const struct topic_name name = name_of(m);
  const struct topic *t = after ? NULL : find(&all->tree, &name);
  if (t || name.kind != TOPIC_CHANNEL) return t;
  t = after && after->name.kind == TOPIC_PATTERN ? LIST_NEXT(after, of_kind) : LIST_FIRST(&all->topics[TOPIC_PATTERN]);
  while (t && !resp_glob(t->bytes, t->name.n, name.bytes, name.n)) t = LIST_NEXT(t, of_kind);
  return t;
}

/* Only counts if `id` is NULL. */
static size_t reach(struct channels *all, const struct pubsub_item *news, const struct message_id *id,
                    enum audience to) {
  const bool posts = id != NULL;
  struct posting p = {posts ? message_create(news, id) : NULL, to, posts && id->publisher == EVENT_PUBLISHER, 0};
  pthread_mutex_lock(&all->mu);
  if (posts && all->backlog.until_ms && to != DIRECT) message_backlog_add(all, p.message, to);
  if (posts && id->publisher == EVENT_PUBLISHER) all->last_event = id->sequence;
  if (posts && to & LISTENERS)
    *(id->publisher == EVENT_PUBLISHER ? &all->origins.event_ms : &all->origins.message_ms) = all->now_ms();
  size_t n = 0;
  for (const struct topic *t = NULL; (t = channels_next_match(all, news, t));) {
    n += subscriptions_in(t, to);
    if (posts) add_to_inboxes(all, t, &p);
  }
  channels_count_kept(all);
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

bool subscriber_collect(struct subscriber *who, hear_fn hear, report_fn report) {
  struct line *line = &who->all->lines[who->loop];
  pthread_mutex_lock(&who->all->mu);
  struct inbox in = who->inbox;
  who->inbox = (struct inbox){0};
  const struct gap_report gaps = who->gaps;
  const bool reports = report && who->set_reset && who->gaps_changed;
  who->gaps_changed = false;
  who->gaps.missed = who->gaps.earlier = 0;
  if (who->woken) {
    TAILQ_REMOVE(&line->woken, who, in_line);
    atomic_fetch_sub(&line->count, 1);
  }
  who->woken = false;
  pthread_mutex_unlock(&who->all->mu);
  if (reports && !report(who->owner, &gaps)) in.lost = true;
  return inbox_drain(&in, hear, who->owner);
}

/* ---- subscribers ----------------------------------------------------------------------------------- */

struct subscriber *subscriber_create(struct channels *all, unsigned loop, void *owner) {
  struct subscriber *who = malloc(sizeof *who);
  if (who) *who = (struct subscriber){.all = all, .loop = loop, .owner = owner};
  return who;
}

void subscriber_post_matches(struct subscriber *who, struct message *m, enum audience to) {
  const struct topic_name name = name_of(&m->news);
  const struct subscription *sub = find(&who->tree, &name);
  if (sub) post(who, sub->topic, m, to);
  if (name.kind != TOPIC_CHANNEL) return;
  for (sub = LIST_FIRST(&who->subscriptions[TOPIC_PATTERN]); sub; sub = LIST_NEXT(sub, of_subscriber))
    if (resp_glob(sub->name.bytes, sub->name.n, name.bytes, name.n)) post(who, sub->topic, m, to);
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
  (void)subscriber_collect(who, NULL, NULL);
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
