/* See events.h. */
#include "replication/router/pubsub/events.h"

#include "engine/core/engine.h"
#include "replication/router/pubsub/gaps.h"

static uint64_t event_term(uint64_t epoch) {
  return epoch_term(epoch) + 1;
}

static void lose_last_event(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  gaps_close_if_missed(c, MISSED_EVENTS);
  s->last_event.epoch = s->last_event.position = s->standby_end = 0;
}

static void check_last_event(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct router *r = c->router;
  const uint64_t epoch = s->last_event.epoch, position = s->last_event.position;
  if (!epoch || epoch == r->v.mark.epoch || r->v.primary == NO_NODE) return;
  const bool is_kept = position ? epoch_starts_include(&r->epoch_starts, epoch, event_lsn(position))
                                : r->v.nodes[r->v.primary].gap_epoch <= epoch;
  if (is_kept)
    s->last_event.epoch = epoch_starts_renew(&r->epoch_starts, epoch);
  else
    lose_last_event(c);
}

/* A mark may have advanced the client's position over commits that were dropped. Their positions are used again. */
static void limit_position(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct router *r = c->router;
  uint64_t lsn;
  if (s->marked_epoch != r->v.mark.epoch && epoch_starts_after(&r->epoch_starts, s->marked_epoch, &lsn))
    s->events_end = least(s->events_end, greatest(event_position(lsn, EVENT_INDEX_MAX), s->last_event.position));
  s->marked_epoch = r->v.mark.epoch;
}

void events_follow_epochs(struct client *c) {
  const struct router_view *v = &c->router->v;
  for (int node = 0; node < (int)v->node_count; node++) {
    struct listener *l = listener_at(c, node);
    const struct node_facts *n = &v->nodes[node];
    if (l && n->up && n->is_primary && n->process == l->history.process) l->epoch = n->epoch;
  }
  check_last_event(c);
  limit_position(c);
}

bool events_await_probe(const struct client *c, const struct listener *l) {
  const uint32_t term = l->id.user;
  if (l->epoch && term <= event_term(l->epoch)) return false;
  return !term || term >= event_term(c->router->v.mark.epoch);
}

/* Returns 0 if the primary's log is not known to have the event's commit. */
static uint64_t epoch_of_event(const struct client *c, const struct listener *l) {
  const struct message_id *id = &l->id;
  if (!id->attempt && l->epoch && (!id->user || id->user == event_term(l->epoch))) return l->epoch;
  const uint64_t epoch = epoch_starts_find(&c->router->epoch_starts, event_lsn(id->sequence));
  return !id->user || id->user == event_term(epoch) ? epoch : 0;
}

/* An event arrives once for each subscription that it matches. A former primary that hung may send it late. */
static bool is_duplicate(const struct subscriptions *s, uint64_t position, bool standby) {
  if (standby && position == s->standby_end && s->relayed == s->standby_node) return false;
  return position <= s->standby_end || (standby && (!s->events_end || position <= s->events_end));
}

bool events_admit(struct client *c, const struct listener *l) {
  struct subscriptions *s = c->subscriptions;
  const uint64_t position = l->id.sequence;
  const bool standby = l->id.attempt;
  if (position && is_duplicate(s, position, standby)) return false;
  s->last_event.epoch = epoch_of_event(c, l);
  s->last_event.position = position;
  if (s->last_event.epoch)
    check_last_event(c);
  else
    lose_last_event(c);
  if (!position || !s->last_event.epoch) return !c->closing;
  s->events_end = !standby && s->relayed == c->router->v.primary ? position : greatest(s->events_end, position);
  s->needs_standby &= standby;
  if (standby) s->standby_end = position, s->standby_node = s->relayed;
  return true;
}

void events_forget_cluster(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  if (s->last_event.epoch) lose_last_event(c);
  s->events_end = s->source.end = 0;
}
