/* See recovery.h. */
#include "replication/server/resp/pubsub/recovery.h"

#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/pubsub/channels_state.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define STANDBY_BYTES (512u << 10) /* a listener with more standby events loses the older half */
#define BUDGET_SHARE 8u            /* all standby events may use this fraction of the budget, and so may the backlog */
#define BACKLOG_MS 30000u
#define BACKLOG_BYTES (4u << 20)
#define BACKLOG_ENTRY_BYTES 256u /* the overhead of a message; it also limits the time that catching up takes */

struct backlog_entry {
  struct message *message;
  enum audience to;
  uint64_t at_ms;
};

struct announcement {
  uint64_t number;
  TAILQ_ENTRY(announcement) by_age;
};

static size_t kept_limit(const struct channels *all) {
  return all->budget->limit / BUDGET_SHARE;
}

void channels_count_kept(struct channels *all) {
  if (all->budget) budget_update(all->budget, &all->held, all->standby_bytes + all->backlog.bytes);
}

static void note_gaps(struct subscriber *who, uint64_t position, unsigned missed) {
  who->gaps_changed |= position > who->gaps.lacks_events || missed;
  who->gaps.lacks_events = greatest(who->gaps.lacks_events, position);
  who->gaps.missed |= missed;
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

/* ---- standby events -------------------------------------------------------------------------------- */

static size_t message_bytes(const struct message *m) {
  return sizeof *m + m->news.channel_n + m->news.text_n;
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
    who->standby.bytes -= inbox_entry_bytes(&l);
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
  channels_count_kept(all);
  pthread_mutex_unlock(&all->mu);
}

void standby_keep(struct subscriber *who, const struct topic *t, struct message *m) {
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

void standby_release(struct subscriber *who) {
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

void subscriber_release_standby(struct subscriber *who) {
  pthread_mutex_lock(&who->all->mu);
  standby_release(who);
  channels_count_kept(who->all);
  pthread_mutex_unlock(&who->all->mu);
}

/* ---- the backlog ----------------------------------------------------------------------------------- */

void message_backlog_close(struct backlog *b) {
  const struct backlog_entry *entries = (const void *)b->entries.data;
  for (size_t i = 0; i < b->entries.len / sizeof *entries; i++) message_unref(entries[i].message);
  buf_free(&b->entries);
  b->bytes = 0;
  b->until_ms = 0;
}

void message_backlog_add(struct channels *all, struct message *m, enum audience to) {
  struct backlog *b = &all->backlog;
  const struct backlog_entry entry = {m, to, all->now_ms()};
  const size_t limit = least(BACKLOG_BYTES, kept_limit(all));
  if (m) b->bytes += BACKLOG_ENTRY_BYTES + m->news.channel_n + m->news.text_n;
  if (!m || entry.at_ms >= b->until_ms || b->bytes > limit || buf_append(&b->entries, &entry, sizeof entry))
    message_backlog_close(b);
  else
    atomic_fetch_add(&m->refs, 1);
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
  message_backlog_close(&all->backlog);
  channels_count_kept(all);
  pthread_mutex_unlock(&all->mu);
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
      subscriber_post_matches(who, entries[i].message, entries[i].to);
    else if (is_event)
      note_gaps(who, id->sequence, is_due && entries[i].to & LISTENERS ? MISSED_EVENTS : 0);
  }
  who->gaps.earlier = earlier;
  who->gaps_changed |= earlier != 0;
  channels_count_kept(who->all);
  pthread_mutex_unlock(&who->all->mu);
  return is_open;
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

/* Visits the message's listeners that get reports of gaps. */
static void visit_listeners(struct channels *all, const struct pubsub_item *m,
                            void (*visit)(struct subscriber *, void *), void *arg) {
  pthread_mutex_lock(&all->mu);
  for (const struct topic *t = NULL; (t = channels_next_match(all, m, t));)
    for (struct subscription *sub = LIST_FIRST(&t->subscriptions); sub && t->routed; sub = LIST_NEXT(sub, of_topic))
      if (sub->who->set_reset) visit(sub->who, arg);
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
  subscriber_wake(who);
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
