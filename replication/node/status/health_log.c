/* Logs problems with a primary's writes and with failover readiness, once when each begins and once when it ends.
 * The other problems in health.h are logged where they occur.
 *
 * After a start or a role change, the other nodes need a moment to connect, so nothing is logged for SETTLE_NS. */
#include <stdio.h>
#include <string.h>

#include "replication/election/promotion.h"
#include "replication/health/health.h"
#include "replication/node/node.h"

#define SETTLE_NS 3000000000ull

static const struct {
  uint32_t problem;
  const char *over;
} told[] = {{DW_PROBLEM_FEW_FOLLOWERS, "writes are accepted again: enough followers are connected"},
            {DW_PROBLEM_IN_DOUBT, "followers are acknowledging writes again"}};

static void log_write_problems(struct node *n, bool settled) {
  if (n->role != DW_PRIMARY) return;
  struct health_facts facts = {0};
  struct health h;
  const dw_status s = {.role = DW_PRIMARY, .acks = n->opt->acks};
  engine_condition(n->e, &facts.engine);
  health_evaluate(&s, &facts, &h);
  for (size_t i = 0; i < sizeof told / sizeof *told; i++) {
    const uint32_t p = told[i].problem;
    if (!(h.problems & p)) {
      if (n->problems & p) engine_log(n->e, DW_LOG_INFO, "%s", told[i].over);
      n->problems &= ~p;
      n->was_well |= p;
    } else if (!(n->problems & p) && (settled || n->was_well & p)) {
      engine_log(n->e, DW_LOG_WARN, "%s", health_first(&h, p));
      n->problems |= p;
    }
  }
}

/* ---- could another node take over? --------------------------------------------------------------- */

static const struct quorum_follower *as_follower(const struct node *n, uint64_t node_id) {
  for (size_t i = 0; i < n->quorum.count; i++)
    if (n->quorum.followers[i].node_id == node_id) return &n->quorum.followers[i];
  return NULL;
}

/* The primary has no connection to a peer that follows a relay. Such a peer counts as present if it has reported its
 * relay since it was last connected here. */
bool health_elsewhere(const struct node *n, uint64_t node_id) {
  if (n->role == DW_FOLLOWER) return members_find(&n->members.list, node_id) != NULL;
  const struct quorum_follower *q = as_follower(n, node_id);
  const uint64_t since_ns = q && q->last_seen_ns > n->role_since_ns ? q->last_seen_ns : n->role_since_ns;
  for (size_t i = 0; i < n->ids.count; i++) {
    const struct peer_id *id = &n->ids.at[i];
    if (id->known && id->node_id == node_id && id->relayed && id->told_ns > since_ns)
      return node_now(n) - id->told_ns < 2 * PEER_IDS_REFRESH_NS;
  }
  return false;
}

static bool is_there(const struct node *n, uint64_t node_id) {
  const struct quorum_follower *q = n->role == DW_PRIMARY ? as_follower(n, node_id) : NULL;
  if (q && q->conn) return q->state == DW_PEER_CATCHING_UP || q->state == DW_PEER_STREAMING;
  return health_elsewhere(n, node_id);
}

static void note_quorum(struct node *n, const struct failover_readiness_input *in, uint32_t sync_acks) {
  struct quorum_report *q = &n->quorum_report;
  pthread_mutex_lock(&n->report_mu);
  q->promises = (uint32_t)in->need;
  q->sync_acks = sync_acks;
  q->ack_timeout_ms = engine_live_options(n->e)->ack_timeout_ms;
  q->count = (uint32_t)in->peers;
  for (size_t i = 0; i < in->peers; i++) {
    memcpy(q->peer[i].address, n->ids.at[i].address, sizeof q->peer[i].address);
    q->peer[i].node_id = in->peer[i].node_id;
  }
  pthread_mutex_unlock(&n->report_mu);
}

void quorum_report_get(dw_engine *e, struct quorum_report *out) {
  struct node *n = engine_replication(e);
  out->promises = out->count = 0;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  *out = n->quorum_report;
  pthread_mutex_unlock(&n->report_mu);
}

static void look(struct node *n, struct failover_readiness *out) {
  struct failover_readiness_peer peer[PEER_IDS_MAX];
  const struct msg_member *primary = members_primary(&n->members.list);
  const dw_peer_state state = n->report.primary_state; /* Only this thread writes it, so no lock is needed. */
  struct node_settings all;
  members_careful(n, &all);
  const struct acks_required lately = engine_acks_asked(n->e);
  struct acks_required asked = lately;
  const dw_mode mode = live_commit_defaults(engine_live_options(n->e)).mode;
  acks_required_add(&asked, &(struct block_need){.mode = (uint8_t)mode, .acks = (uint16_t)n->opt->acks});
  const struct promotion_config cfg = {.mode = (dw_mode)all.mode, .acks = all.acks, .peers = n->ids.count};
  struct failover_readiness_input in = {.peer = peer,
                                        .peers = n->ids.named ? n->ids.count : 0,
                                        .follower = n->role == DW_FOLLOWER,
                                        .need = promotion_need(&cfg),
                                        .sync_acks = asked.most_synced,
                                        .least_acks = asked.least};
  in.blind = in.follower && state != DW_PEER_STREAMING && state != DW_PEER_CATCHING_UP;
  for (size_t i = 0; i < in.peers; i++) {
    const struct peer_id *id = &n->ids.at[i];
    const uint64_t node_id = id->known ? id->node_id : 0;
    const struct msg_member *member = members_find(&n->members.known, node_id);
    peer[i] = (struct failover_readiness_peer){.address = id->address,
                                               .name = member && member->name[0] ? member->name : NULL,
                                               .node_id = node_id,
                                               .self = node_id && node_id == n->members.self.node_id,
                                               .primary = in.follower && primary && node_id == primary->node_id,
                                               .there = node_id && is_there(n, node_id)};
  }
  failover_readiness_check(&in, out);
  note_quorum(n, &in, lately.most_synced);
}

/* Waits SETTLE_NS before it warns, so that a quick restart of a peer is not logged. */
static void log_failover_readiness(struct node *n, uint64_t now_ns) {
  struct failover_readiness now;
  look(n, &now);
  const bool no = now.state == READINESS_NOT_READY, ready = now.state == READINESS_READY;
  if (!no) n->alone_since_ns = 0;
  if (no && !n->alone_since_ns) n->alone_since_ns = now_ns;
  if (no && now_ns - n->alone_since_ns >= SETTLE_NS && strcmp(n->takeover_said, now.text) != 0) {
    engine_log(n->e, DW_LOG_WARN, "failover: %s", now.text);
    memcpy(n->takeover_said, now.text, sizeof now.text);
  } else if (ready && n->takeover_said[0]) {
    engine_log(n->e, DW_LOG_INFO, "failover: ready again");
    n->takeover_said[0] = '\0';
  }
  pthread_mutex_lock(&n->report_mu);
  n->failover_readiness = now;
  pthread_mutex_unlock(&n->report_mu);
}

void health_pump(struct node *n, uint64_t now_ns) {
  if (!n->role_since_ns || n->judged_as != n->role) {
    n->role_since_ns = now_ns;
    n->judged_as = n->role;
    n->problems = n->was_well = 0;
    n->alone_since_ns = 0;
    if (n->ids.named) peer_ids_newcomer(&n->ids, now_ns); /* Query all peers again. */
  }
  log_write_problems(n, now_ns - n->role_since_ns >= SETTLE_NS);
  log_failover_readiness(n, now_ns);
}

int dw_failover_ready(dw_engine *e, char *text, uint32_t cap) {
  CANCEL_GUARD;
  if (!e && text) snprintf(text, cap, "the engine pointer is NULL");
  if (!e) return 0;
  struct node *n = engine_ours(e) ? NULL : engine_replication(e);
  if (text && cap) text[0] = '\0';
  if (!n) return -1;
  pthread_mutex_lock(&n->report_mu);
  const int ready =
      n->failover_readiness.state == READINESS_NO_PEERS ? -1 : n->failover_readiness.state == READINESS_READY;
  if (text && cap) snprintf(text, cap, "%s", n->failover_readiness.text);
  pthread_mutex_unlock(&n->report_mu);
  return ready;
}
