/* See commits.h. */
#include "replication/router/pubsub/commits.h"

#include "engine/core/engine.h"
#include "replication/router/pubsub/gaps.h"

static uint64_t event_term(uint64_t epoch) {
  return epoch_term(epoch) + 1;
}

static void lose_commit(struct client *c, struct heard_commit *commit, enum missed kind) {
  gaps_close_if_missed(c, kind);
  *commit = (struct heard_commit){0};
  if (kind == MISSED_EVENTS) c->subscriptions->standby_end = 0;
}

/* Returns false if the commit has been lost. */
static bool check_commit(struct client *c, struct heard_commit *commit, enum missed kind) {
  const struct router *r = c->router;
  if (commit->epoch && commit->epoch == r->v.mark.epoch) return true;
  if (!commit->position || !epoch_starts_include(&r->epoch_starts, commit->epoch, event_lsn(commit->position))) {
    lose_commit(c, commit, kind);
    return false;
  }
  commit->epoch = epoch_starts_renew(&r->epoch_starts, commit->epoch);
  return true;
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

void commits_follow_epochs(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct router_view *v = &c->router->v;
  for (int node = 0; node < (int)v->node_count; node++) {
    struct listener *l = listener_at(c, node);
    const struct node_facts *n = &v->nodes[node];
    if (l && n->up && n->is_primary && n->process == l->history.process) l->epoch = n->epoch;
  }
  if (s->last_event.epoch) check_commit(c, &s->last_event, MISSED_EVENTS);
  if (s->last_script.epoch) check_commit(c, &s->last_script, MISSED_MESSAGES);
  limit_position(c);
}

bool commits_await_probe(const struct client *c, const struct listener *l) {
  const uint32_t term = l->id.user;
  if (l->epoch && term <= event_term(l->epoch)) return false;
  return !term || term >= event_term(c->router->v.mark.epoch);
}

/* Its epoch is 0 if the primary's log is not known to have the commit. */
static struct heard_commit commit_of(const struct client *c, const struct listener *l) {
  const struct message_id *id = &l->id;
  if (!id->user) return (struct heard_commit){.epoch = l->epoch};
  const bool is_own = !id->attempt && l->epoch && id->user == event_term(l->epoch);
  const uint64_t epoch = is_own ? l->epoch : epoch_starts_find(&c->router->epoch_starts, event_lsn(id->sequence));
  return (struct heard_commit){id->user == event_term(epoch) ? epoch : 0, id->sequence};
}

/* An event arrives once for each subscription that it matches. A former primary that hung may send it late. */
static bool is_duplicate(const struct subscriptions *s, uint64_t position, bool standby) {
  if (standby && position == s->standby_end && s->relayed == s->standby_node) return false;
  return position <= s->standby_end || (standby && (!s->events_end || position <= s->events_end));
}

bool commits_admit_event(struct client *c, const struct listener *l) {
  struct subscriptions *s = c->subscriptions;
  const uint64_t position = l->id.sequence;
  const bool standby = l->id.attempt;
  if (position && is_duplicate(s, position, standby)) return false;
  s->last_event = commit_of(c, l);
  if (!check_commit(c, &s->last_event, MISSED_EVENTS) || !position) return !c->closing;
  s->events_end = !standby && s->relayed == c->router->v.primary ? position : greatest(s->events_end, position);
  s->needs_standby &= standby;
  if (standby) s->standby_end = position, s->standby_node = s->relayed;
  return true;
}

/* The scripts of different connections do not publish in the order of their commits. */
bool commits_admit_message(struct client *c, const struct listener *l) {
  struct subscriptions *s = c->subscriptions;
  struct heard_commit commit = commit_of(c, l);
  if (check_commit(c, &commit, MISSED_MESSAGES) && commit.position >= s->last_script.position) s->last_script = commit;
  return !c->closing;
}

void commits_forget_cluster(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  if (s->last_event.epoch) lose_commit(c, &s->last_event, MISSED_EVENTS);
  if (s->last_script.epoch) lose_commit(c, &s->last_script, MISSED_MESSAGES);
  s->events_end = s->source.end = 0;
}
