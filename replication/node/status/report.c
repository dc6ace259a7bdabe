/* What dw_status_get shows of replication: a snapshot that the loop thread renews at its ticks, at once when a
 * connection changes its state, and some milliseconds after marks moved. Asking never waits for the loop.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/role/removed.h"
#include "engine/role/known_nodes_run.h"
#include "replication/health/health.h"
#include "replication/node/node.h"
#include "replication/node/regions/regions_report.h"
#include "wal/base/status.h"

#define REPORT_NS 5000000ull  /* between two snapshots for moving marks */
#define NOTE_NS 5000000000ull /* between two looks at who is there */

static struct peer *peer_of(const struct node *n, const void *conn) {
  for (struct peer *p = n->peers; p && conn; p = p->next)
    if (p == conn) return p;
  return NULL;
}

static struct sent_mark *sent_mark(struct node *n, uint64_t node_id, bool make) {
  for (unsigned i = 0; i < n->sent_count; i++)
    if (n->sent[i].node_id == node_id) return &n->sent[i];
  if (!make) return NULL;
  unsigned i =
      n->sent_count < DW_STATUS_MAX_FOLLOWERS ? n->sent_count++ : (unsigned)(node_id % DW_STATUS_MAX_FOLLOWERS);
  n->sent[i] = (struct sent_mark){.node_id = node_id};
  return &n->sent[i];
}

static uint64_t lag_bytes(struct node *n, const struct peer *p, uint64_t node_id, uint64_t end_bytes) {
  if (p && p->cursor) {
    uint64_t lag = wal_cursor_lag_bytes(p->cursor) + shipper_output_bytes(p->ship);
    sent_mark(n, node_id, true)->end_bytes = end_bytes > lag ? end_bytes - lag : 0;
    return lag;
  }
  const struct sent_mark *m = sent_mark(n, node_id, false);
  if (!m) return end_bytes;
  return end_bytes > m->end_bytes ? end_bytes - m->end_bytes : 0;
}

static void fill_follower(struct node *n, const struct quorum_follower *q, const struct engine_positions *pos,
                          dw_follower_status *f) {
  const struct peer *p = peer_of(n, q->conn);
  *f = (dw_follower_status){.node_id = q->node_id,
                            .state = q->state,
                            .received_lsn = q->received,
                            .durable_lsn = q->durable,
                            .applied_lsn = q->applied,
                            .staleness_ms = q->staleness_ms,
                            .sent_bytes = p ? shipper_sent_bytes(p->ship) : 0};
  const struct member_entry *member = member_record_by_id(n->membership.record, q->node_id);
  snprintf(f->region, sizeof f->region, "%s", member && member->region[0] ? member->region : q->region);
  snprintf(f->address, sizeof f->address, "%s", q->address);
  f->lag_lsns = pos->tail.lsn > q->applied ? pos->tail.lsn - q->applied : 0;
  f->lag_bytes = lag_bytes(n, p, q->node_id, pos->end_bytes);
  f->lag_ms = engine_commit_age_ns(n->e, q->applied) / 1000000;
}

/* ---- who is expected ---------------------------------------------------------------------------- */

static bool missed(const struct node *n, uint64_t node_id) {
  size_t i = 0;
  while (i < n->expected_count && n->expected[i].node_id != node_id) i++;
  return i < n->expected_count && !health_elsewhere(n, node_id);
}

static bool reported(const struct node_report *r, uint64_t node_id) {
  for (uint32_t i = 0; i < r->follower_count; i++)
    if (r->followers[i].node_id == node_id) return true;
  return false;
}

/* Whoever is connected is known to be there, for when it is not any more; likewise whoever follows the same primary. */
void report_note_followers(struct node *n) {
  n->note_ns = node_now(n) + NOTE_NS;
  for (size_t i = 0; i < n->quorum.count; i++) {
    const struct quorum_follower *q = &n->quorum.followers[i];
    if (!q->conn) continue;
    engine_known_follower(n->e, q->node_id, &q->incarnation, q->address);
    engine_known_applied(n->e, q->node_id, q->applied);
  }
  const dw_peer_state state = n->report.primary_state; /* this thread alone writes it */
  if (n->role == DW_FOLLOWER && (state == DW_PEER_STREAMING || state == DW_PEER_CATCHING_UP)) members_note_told(n);
}

static bool would_count(const struct node *n, const struct known_node *k) {
  const struct member_entry *member = member_record_by_id(n->membership.record, k->node_id);
  return n->membership.record ? member && member->state == DW_MEMBER_VOTER : k->peer;
}

/* Since before this opening, or since another node was the primary: nobody has heard of them here yet. */
static void fill_missing(struct node *n, const struct engine_positions *pos, struct node_report *r) {
  for (size_t i = 0; i < n->expected_count && r->follower_count < DW_STATUS_MAX_FOLLOWERS; i++) {
    const struct known_node *k = &n->expected[i];
    if (reported(r, k->node_id) || health_elsewhere(n, k->node_id)) continue;
    const struct quorum_follower q = {
        .node_id = k->node_id, .applied = k->applied_lsn, .staleness_ms = UINT64_MAX, .state = DW_PEER_DISCONNECTED};
    dw_follower_status *f = &r->followers[r->follower_count++];
    fill_follower(n, &q, pos, f);
    snprintf(f->address, sizeof f->address, "%s", k->address);
    if (n->ids.named && !would_count(n, k)) r->uncounted.node[r->uncounted.count++] = k->node_id;
  }
}

/* Connected ones first, so that a full table drops absent ones. */
static void fill_followers(struct node *n, struct node_report *r) {
  struct engine_positions pos;
  if (n->quorum.count == 0 && n->expected_count == 0) return;
  engine_positions(n->e, &pos);
  for (int absent = 0; absent < 2; absent++) {
    for (size_t i = 0; i < n->quorum.count && r->follower_count < DW_STATUS_MAX_FOLLOWERS; i++) {
      const struct quorum_follower *q = &n->quorum.followers[i];
      if ((q->conn == NULL) != (absent == 1) || (absent && !missed(n, q->node_id))) continue;
      dw_follower_status *f = &r->followers[r->follower_count++];
      fill_follower(n, q, &pos, f);
      forecast_sample_follower(peer_of(n, q->conn), f, &pos, q->delayed, &r->outlooks);
      struct follower_reason *why = &r->reasons.at[r->reasons.count++];
      why->node_id = q->node_id;
      why->end = q->why[0] ? q->end : LINK_END_OTHER;
      memcpy(why->why, q->why, sizeof why->why);
      if (q->word != ACKS_COUNTED) r->uncounted.node[r->uncounted.count++] = q->node_id;
    }
  }
  if (n->role == DW_PRIMARY) fill_missing(n, &pos, r);
}

/* Copies only the entries in use. The tables are large and mostly empty, and this runs every few milliseconds. */
static void copy_report(struct node_report *to, const struct node_report *from) {
  to->follower_count = from->follower_count;
  memcpy(to->followers, from->followers, from->follower_count * sizeof *from->followers);
  to->uncounted.count = from->uncounted.count;
  memcpy(to->uncounted.node, from->uncounted.node, from->uncounted.count * sizeof *from->uncounted.node);
  to->reasons.count = from->reasons.count;
  memcpy(to->reasons.at, from->reasons.at, from->reasons.count * sizeof *from->reasons.at);
  to->outlooks.count = from->outlooks.count;
  memcpy(to->outlooks.at, from->outlooks.at, from->outlooks.count * sizeof *from->outlooks.at);
  to->primary_state = from->primary_state;
  to->link_end = from->link_end;
  memcpy(to->primary, from->primary, sizeof to->primary);
  to->bootstraps = from->bootstraps;
  to->bootstrap_bytes = from->bootstrap_bytes;
  to->bootstrap_reused = from->bootstrap_reused;
  to->catch_up_sent_bytes = from->catch_up_sent_bytes;
  to->catch_up_limited = from->catch_up_limited;
  memcpy(to->error, from->error, sizeof to->error);
}

uint64_t report_pump(struct node *n, uint64_t now_ns, bool tick) {
  bool due = tick || n->report_urgent || (n->report_changed && now_ns - n->reported_ns >= REPORT_NS);
  if (!due) return n->report_changed ? n->reported_ns + REPORT_NS : UINT64_MAX;
  n->report_changed = n->report_urgent = false;
  n->reported_ns = now_ns;
  static const struct node_report empty;
  struct node_report r;
  copy_report(&r, &empty);
  r.bootstraps = n->bootstraps;
  r.bootstrap_bytes = n->bootstrap_bytes;
  r.bootstrap_reused = n->bootstrap_reused;
  r.catch_up_sent_bytes = n->catch_up.limit.charged_bytes;
  r.catch_up_limited = n->catch_up.limit.debtor_count;
  if (now_ns >= n->note_ns) report_note_followers(n);
  const unsigned forgotten_count = n->forgotten_count;
  n->expected_count = engine_known_expected(n->e, n->expected, EXPECTED_MAX);
  fill_followers(n, &r);
  if (n->follow) follow_report(n, &r);
  if (n->role == DW_FOLLOWER) memcpy(r.primary, n->primary, sizeof r.primary);
  pthread_mutex_lock(&n->report_mu);
  const bool is_outdated = forgotten_count != n->forgotten_count; /* it may list a node that has just been forgotten */
  if (!is_outdated) copy_report(&n->report, &r);
  pthread_mutex_unlock(&n->report_mu);
  return is_outdated ? report_pump(n, now_ns, true) : UINT64_MAX;
}

void report_status(void *ctx, dw_status *s) {
  struct node *n = ctx;
  pthread_mutex_lock(&n->report_mu);
  s->follower_count = n->report.follower_count;
  memcpy(s->followers, n->report.followers, s->follower_count * sizeof *s->followers);
  s->primary_state = n->report.primary_state;
  memcpy(s->primary, n->report.primary, sizeof s->primary);
  s->bootstraps = n->report.bootstraps;
  members_status(&n->members_report, s);
  s->bootstrap_bytes = n->report.bootstrap_bytes;
  s->bootstrap_reused_bytes = n->report.bootstrap_reused;
  s->catch_up_sent_bytes = n->report.catch_up_sent_bytes;
  s->catch_up_limited = n->report.catch_up_limited;
  if (!s->error[0]) memcpy(s->error, n->report.error, sizeof s->error);
  pthread_mutex_unlock(&n->report_mu);
  s->listen_port = n->listen_port;
  s->catch_up_bytes_per_s = engine_live_options(n->e)->catch_up_bytes_per_s;
  trust_status(n, s);
}

uint32_t dw_uncounted_followers(dw_engine *e, uint64_t *node_ids, uint32_t cap) {
  CANCEL_GUARD;
  if (!e) return 0;
  struct node *n = engine_ours(e) ? NULL : engine_replication(e);
  if (!n) return 0;
  pthread_mutex_lock(&n->report_mu);
  uint32_t count = n->report.uncounted.count;
  for (uint32_t i = 0; node_ids && i < count && i < cap; i++) node_ids[i] = n->report.uncounted.node[i];
  pthread_mutex_unlock(&n->report_mu);
  return count;
}

void follower_reasons_get(dw_engine *e, struct follower_reasons *out) {
  struct node *n = engine_replication(e);
  out->count = 0;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  out->count = n->report.reasons.count;
  memcpy(out->at, n->report.reasons.at, out->count * sizeof *out->at);
  pthread_mutex_unlock(&n->report_mu);
}

/* ---- what is wrong ------------------------------------------------------------------------------ */

void health_facts_get(dw_engine *e, struct health_facts *f) {
  struct node *n = engine_replication(e);
  engine_condition(e, &f->engine);
  f->removed = engine_removed(e);
  regions_report_get(e, &f->regions);
  f->link[0] = '\0';
  f->link_end = LINK_END_OTHER;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  f->link_end = n->report.link_end;
  memcpy(f->link, n->report.error, sizeof f->link);
  pthread_mutex_unlock(&n->report_mu);
}

uint32_t dw_problems(dw_engine *e, char *text, uint32_t cap) {
  CANCEL_GUARD;
  struct {
    dw_status status;
    struct health_facts facts;
    struct health health;
  } *all = !e || engine_ours(e) ? NULL : malloc(sizeof *all);
  if (text && cap) text[0] = '\0';
  if (!all || !e) {
    if (!e && text) snprintf(text, cap, "the engine pointer is NULL");
    free(all);
    return e ? 0 : DW_PROBLEM_LOG_STOPPED;
  }
  dw_status_get(e, &all->status);
  health_facts_get(e, &all->facts);
  health_evaluate(&all->status, &all->facts, &all->health);
  uint32_t at = 0, problems = all->health.problems;
  for (unsigned i = 0; text && i < HEALTH_PROBLEMS && at < cap; i++) {
    if (!(problems & 1u << i)) continue;
    int n = snprintf(text + at, cap - at, "%s%s", at ? "; " : "", all->health.why[i]);
    at += n > 0 ? (uint32_t)n : 0;
  }
  free(all);
  return problems;
}

int dw_forget(dw_engine *e, uint64_t node_id) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_forget", "the engine");
  int rc = engine_ours(e);
  if (rc) return rc;
  struct node *n = engine_replication(e);
  if (engine_refuse_read_only(e)) return DW_READ_ONLY;
  if (!n) return dw_fail(DW_NOT_FOUND, "cannot forget a node: this engine was opened without replication");
  char address[DW_ADDRESS_BYTES] = "";
  struct node_report *r = &n->report;
  pthread_mutex_lock(&n->report_mu);
  for (uint32_t i = 0; i < r->follower_count; i++)
    if (r->followers[i].node_id == node_id && r->followers[i].state != DW_PEER_DISCONNECTED)
      memcpy(address, r->followers[i].address, sizeof address);
  pthread_mutex_unlock(&n->report_mu);
  if (address[0])
    return dw_fail(DW_INVALID, "cannot forget node %llu: it is still connected from %s. Stop it first",
                   (unsigned long long)node_id, address);
  const bool was_bound = trust_forget(n, node_id); /* also of one that stands in `peers`: it is being replaced */
  rc = engine_known_forget(e, node_id);
  if (rc) return was_bound ? DW_OK : rc;
  pthread_mutex_lock(&n->report_mu); /* now, not only with the next snapshot */
  n->forgotten_count++;
  uint32_t i = 0;
  while (i < r->follower_count && r->followers[i].node_id != node_id) i++;
  if (i < r->follower_count)
    memmove(&r->followers[i], &r->followers[i + 1], (--r->follower_count - i) * sizeof *r->followers);
  pthread_mutex_unlock(&n->report_mu);
  known_save(e, true); /* a failure is no error, because forgetting a follower is a way to free a full disk */
  engine_log(e, DW_LOG_INFO, "forgot node %llu; it is no longer expected as a follower", (unsigned long long)node_id);
  return DW_OK;
}
