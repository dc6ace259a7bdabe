/* See gaps.h. */
#include "replication/router/pubsub/gaps.h"

#include <stdio.h>

#include "replication/router/pubsub/pubsub_frame.h"
#include "replication/server/config/event_classes.h"

#define ANYTHING (MISSED_MESSAGES | MISSED_EVENTS)

void gaps_close_if_missed(struct client *c, unsigned kinds) {
  if (c->closing || !(kinds & pubsub_may_miss(c->subscriptions->confirmed))) return;
  c->router->v.subscriber_closes++;
  client_end(c, NULL);
}

/* Comparing only the router's end is not enough, because a proxy on its machine can get the same source port. */
void gaps_take_addresses(struct listener *l, dw_bytes reply) {
  char local[DW_ADDRESS_BYTES], remote[DW_ADDRESS_BYTES], both[2 * DW_ADDRESS_BYTES];
  if (!conn_addresses(l->wire.conn, local, remote, sizeof local)) return;
  const int n = snprintf(both, sizeof both, "%s %s", local, remote);
  l->trusts_eof |= reply.size == (size_t)n && memcmp(reply.data, both, reply.size) == 0;
}

/* The node may have answered the marks so far as a follower, and have been the primary afterwards. */
static void require_new_proof(struct listener *l) {
  l->owes_proof = true;
  l->early_marks = l->marks;
}

void gaps_note_role(struct listener *l, const struct node_facts *n) {
  if (!l->ready || !n->up || !n->is_primary) return;
  if (l->owed_epoch != n->epoch) require_new_proof(l);
  l->owed_epoch = n->epoch;
  l->owes_proof = true;
}

void gaps_check_end(struct client *c, const struct listener *l) {
  if (!l->owes_proof) return;
  c->subscriptions->needs_standby = true;
  c->subscriptions->failed_epoch = c->router->v.mark.epoch;
  if (!l->reports_gaps)
    gaps_close_if_missed(c, ANYTHING);
  else if (!l->trusts_eof || !l->wire.ended_cleanly || l->wire.in.len)
    gaps_close_if_missed(c, MISSED_MESSAGES);
}

void gaps_check_standby(struct client *c, const struct listener *l) {
  struct subscriptions *s = c->subscriptions;
  if (!s->needs_standby || (l->reports_gaps && l->lacks_events <= s->events_end)) return;
  gaps_close_if_missed(c, MISSED_EVENTS);
  s->needs_standby = false;
}

bool gaps_await_proof(const struct client *c, int node) {
  for (int other = 0; other < (int)c->router->v.node_count; other++) {
    const struct listener *l = other == node ? NULL : listener_at(c, other);
    if (l && l->owes_proof && !l->waits && (l->marks || l->wire.error[0] || !c->router->v.nodes[other].up)) return true;
  }
  return false;
}

static bool lacks_classes(const struct subscriptions *s, const struct node_facts *n) {
  return n->process && n->process != s->source.process && events_are_on(s->source.classes) &&
         (s->source.classes & ~n->event_classes || n->events_from > s->source.end);
}

/* Any node may have been a primary that the router has not seen. */
static void check_skipped_primary(struct client *c) {
  const struct subscriptions *s = c->subscriptions;
  const struct router_view *v = &c->router->v;
  gaps_close_if_missed(c, s->listened.incomplete ? ANYTHING : s->listened.earlier);
  for (int node = 0; node < (int)v->node_count; node++) {
    struct listener *l = listener_at(c, node);
    if (l && l->ready) require_new_proof(l);
    if (lacks_classes(s, &v->nodes[node])) gaps_close_if_missed(c, MISSED_EVENTS);
  }
}

void gaps_check_succession(struct client *c, const struct listener *primary) {
  struct subscriptions *s = c->subscriptions;
  const struct router *r = c->router;
  if (primary && primary->ready) {
    const bool skipped = r->primary_term > s->listened.term + 1 ||
                         epoch_starts_between(&r->epoch_starts, s->listened.epoch, r->v.mark.epoch);
    if (skipped && s->listened.term) check_skipped_primary(c);
    s->listened.term = r->primary_term;
    s->listened.epoch = r->v.mark.epoch;
    s->listened.incomplete = false;
  }
  if (!subscriptions_exist(c)) s->listened.term = 0;
  for (int node = 0; node < (int)r->v.node_count; node++) {
    const struct listener *l = listener_at(c, node);
    s->listened.incomplete |= r->v.nodes[node].address[0] && !(l && l->ready);
    if (s->listeners[node] && !r->v.nodes[node].address[0]) s->listeners[node]->history = (struct listener_history){0};
  }
}

void gaps_check_classes(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct router_view *v = &c->router->v;
  const struct node_facts *old = &v->nodes[s->source.node];
  if (s->source.process && old->process == s->source.process) s->source.classes = old->event_classes;
  if (!primary_is_up(v) || event_setting_pending(c->router, v->primary)) return;
  const struct node_facts *n = &v->nodes[v->primary];
  const bool is_unknown = s->source.exists && old != n && !(s->source.process && n->process);
  if (is_unknown || lacks_classes(s, n)) gaps_close_if_missed(c, MISSED_EVENTS);
  /* The old primary's next probe may show classes that it got at the end. */
  if (old != n && old->is_primary && (old->up || listener_at(c, s->source.node))) return;
  s->source.exists = true;
  s->source.node = v->primary;
  s->source.process = n->process;
  s->source.classes = n->event_classes;
}

void gaps_take_mark(struct client *c, int node, uint64_t position, bool answering) {
  struct subscriptions *s = c->subscriptions;
  struct listener *l = s->listeners[node];
  const bool is_primary = l->reports_gaps ? position != 0 : c->router->v.nodes[node].is_primary;
  const bool proves = !is_primary && !l->early_marks;
  /* A former primary may claim the role after a restart, and one that has failed may yet make standby events needed. */
  const bool takes_position = answering || (node == c->router->v.primary && !gaps_await_proof(c, node));
  if (is_primary && takes_position) gaps_check_standby(c, l);
  if ((!proves || position) && l->late) gaps_close_if_missed(c, ANYTHING);
  /* A delay of RESUMES makes the node take messages for older than they are. */
  if ((is_primary || node == c->router->v.primary) && !l->history.checked) gaps_close_if_missed(c, l->earlier);
  if (!l->history.checked) s->listened.earlier |= l->earlier;
  l->earlier = 0;
  l->early_marks -= l->early_marks > 0;
  if (proves && l->owes_proof && l->owed_epoch >= s->failed_epoch) s->needs_standby = false;
  if (takes_position) s->events_end = answering && !position ? 0 : greatest(s->events_end, position);
  if (takes_position && position) s->marked_epoch = l->epoch ? l->epoch : c->router->v.mark.epoch;
  if (!is_primary) l->epoch = 0;
  l->owes_proof = !proves;
}
