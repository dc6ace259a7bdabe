/* Logs problems with a primary's writes and with failover readiness, once when each begins and once when it ends.
 * The other problems in health.h are logged where they occur.
 *
 * After a start or a role change, the other nodes need a moment to connect, so nothing is logged for SETTLE_NS. */
#include <stdio.h>
#include <string.h>

#include "replication/election/promotion.h"
#include "replication/health/health.h"
#include "replication/node/node.h"
#include "replication/node/regions/regions_report.h"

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
  const dw_status s = {.role = DW_PRIMARY, .acks = engine_default_acks(n->e)};
  engine_condition(n->e, &facts.engine);
  if (facts.engine.lacking) regions_report_get(n->e, &facts.regions);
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

/* Returns true if a member replicates from this node, but does not answer at address i, where a candidate would ask
 * for its promise. A query and the pause before it each last up to one timeout, so the failure is not an old one. */
static bool has_wrong_address(const struct node *n, size_t i) {
  const struct quorum_follower *q = n->ids.voters.sets ? as_follower(n, n->ids.voters.other[i].node_id) : NULL;
  return q && q->conn && n->ids.at[i].backoff.pause && node_now(n) > q->came_ns + 2 * n->ids.timeout_ns;
}

/* Describes the node at address i. A voter keeps the id that the record gives it, whatever answers at its address. */
static struct quorum_peer describe_peer(const struct node *n, size_t i) {
  const struct peer_id *id = &n->ids.at[i];
  const struct voter *member = n->ids.voters.sets ? &n->ids.voters.other[i] : NULL;
  struct quorum_peer p = {.node_id = id->known ? id->node_id : 0, .learner = member && !member->sets};
  memcpy(p.address, id->address, sizeof p.address);
  if (!member || p.learner) return p;
  if (!id->known)
    p.replaced_by = id->refuser == member->node_id ? 0 : id->refuser;
  else if (id->node_id != member->node_id || !hash128_eq(&id->incarnation, &member->incarnation))
    p.replaced_by = id->node_id;
  p.node_id = member->node_id;
  return p;
}

static void note_quorum(struct node *n, size_t promises, uint32_t sync_acks, uint64_t now_ns) {
  const struct voters *v = &n->ids.voters;
  const uint64_t version = n->membership.record ? n->membership.record->version : 0;
  struct quorum_report *q = &n->quorum_report;
  pthread_mutex_lock(&n->report_mu);
  q->promises = (uint32_t)promises;
  q->sync_acks = sync_acks;
  q->ack_timeout_ms = engine_live_options(n->e)->ack_timeout_ms;
  if (q->version != version) q->version_ns = now_ns;
  q->version = version;
  q->version_age_ms = (now_ns - q->version_ns) / 1000000;
  q->votes = v->set[VOTERS_NEW].self;
  q->count = 0;
  for (size_t i = 0; n->ids.named && i < n->ids.count; i++) {
    const bool leaving = v->sets && v->other[i].sets == 1u << VOTERS_OLD;
    if (!leaving) q->peer[q->count++] = describe_peer(n, i);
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

static bool can_promise(const struct node *n, size_t i, const struct quorum_peer *p) {
  return p->node_id && !p->replaced_by && !has_wrong_address(n, i) && is_there(n, p->node_id);
}

/* Checks one set of voters, or all peers if there is no record. */
static void check_set(const struct node *n, const struct promotion_config *cfg, unsigned set,
                      const struct acks_required *asked, struct failover_readiness *out) {
  struct failover_readiness_peer peer[PEER_IDS_MAX];
  const struct msg_member *primary = members_primary(&n->members.list);
  const dw_peer_state state = n->report.primary_state; /* Only this thread writes it, so no lock is needed. */
  const struct voter_set voters = promotion_voters(cfg, set, regions_in_sync(n));
  uint8_t givers[REGION_IDS] = {0};
  struct failover_readiness_input in = {.peer = peer,
                                        .recorded = cfg->voters != NULL,
                                        .no_vote = !voters.self,
                                        .follower = n->role == DW_FOLLOWER,
                                        .need = voters_promises(&voters),
                                        .sync_acks = asked->most_synced,
                                        .least_acks = asked->least};
  in.blind = in.follower && state != DW_PEER_STREAMING && state != DW_PEER_CATCHING_UP;
  for (size_t i = 0; n->ids.named && i < n->ids.count; i++) {
    const uint8_t region = cfg->voters ? cfg->voters->other[i].region[set] : 0;
    if (cfg->voters && (!(cfg->voters->other[i].sets >> set & 1) || !voters.in_region[region])) continue;
    const struct quorum_peer p = describe_peer(n, i);
    const struct msg_member *member = members_find(&n->members.known, p.node_id);
    peer[in.peers++] =
        (struct failover_readiness_peer){.address = n->ids.at[i].address,
                                         .name = member && member->name[0] ? member->name : NULL,
                                         .node_id = p.node_id,
                                         .self = !in.recorded && p.node_id && p.node_id == n->members.self.node_id,
                                         .primary = in.follower && primary && p.node_id == primary->node_id,
                                         .replaced = p.replaced_by != 0,
                                         .there = can_promise(n, i, &p)};
    if (peer[in.peers - 1].there && !peer[in.peers - 1].primary) givers[region]++;
  }
  if (in.follower && voters.self) givers[voters.self_region]++;
  in.by_region = voters_outnumber_by_region(&voters, givers);
  failover_readiness_check(&in, out);
  if (out->state == READINESS_NO_PEERS && cfg->voters && cfg->voters->set[set].voters > 1)
    *out = (struct failover_readiness){.state = READINESS_NOT_READY,
                                       .text = "only one voter is in a region that is in sync"};
}

static struct promotion_config config_of(struct node *n) {
  struct node_settings all;
  members_careful(n, &all);
  return (struct promotion_config){.mode = (dw_mode)all.mode,
                                   .acks = all.acks,
                                   .peers = n->ids.count,
                                   .voters = n->ids.voters.sets ? &n->ids.voters : NULL};
}

/* Returns 0 if the primary is unknown or has no vote. */
static unsigned region_of_primary(const struct node *n) {
  const struct voters *v = &n->ids.voters;
  const struct msg_member *primary = members_primary(&n->members.list);
  if (n->role == DW_PRIMARY) return v->set[VOTERS_NEW].self_region;
  for (size_t i = 0; primary && i < n->ids.count; i++)
    if (v->other[i].node_id == primary->node_id) return v->other[i].region[VOTERS_NEW];
  return 0;
}

bool health_survives_region_loss(struct node *n) {
  const struct promotion_config cfg = config_of(n);
  const unsigned lost = cfg.voters ? region_of_primary(n) : 0;
  if (!lost) return false;
  const struct voter_set voters = promotion_voters(&cfg, VOTERS_NEW, regions_in_sync(n));
  const bool self = voters.self && voters.self_region != lost;
  uint8_t givers[REGION_IDS] = {0};
  size_t promises = self;
  bool candidate = self && engine_priority(n->e);
  givers[voters.self_region] = self;
  for (size_t i = 0; i < n->ids.count; i++) {
    const struct voter *other = &cfg.voters->other[i];
    const uint8_t region = other->region[VOTERS_NEW];
    const struct quorum_peer p = describe_peer(n, i);
    if (!(other->sets >> VOTERS_NEW & 1) || region == lost || !voters.in_region[region] || !can_promise(n, i, &p))
      continue;
    const struct msg_member *member = members_find(&n->members.list, p.node_id); /* NULL if it follows a relay */
    candidate |= !member || member->priority;
    givers[region]++;
    promises++;
  }
  return candidate && (promises >= voters_promises(&voters) || voters_outnumber_by_region(&voters, givers));
}

static void look(struct node *n, uint64_t now_ns, struct failover_readiness *out) {
  const struct voters *v = &n->ids.voters;
  const struct acks_required lately = engine_acks_asked(n->e);
  struct acks_required asked = lately;
  const dw_mode mode = live_commit_defaults(engine_live_options(n->e)).mode;
  acks_required_add(&asked, &(struct block_need){.mode = (uint8_t)mode, .acks = (uint16_t)engine_default_acks(n->e)});
  const struct promotion_config cfg = config_of(n);
  check_set(n, &cfg, VOTERS_NEW, &asked, out);
  if (v->sets == VOTER_SETS && out->state == READINESS_READY) { /* a pending record needs the promises of both sets */
    struct failover_readiness old;
    check_set(n, &cfg, VOTERS_OLD, &asked, &old);
    if (old.state != READINESS_READY) *out = old;
  }
  note_quorum(n, promotion_need(&cfg), lately.most_synced, now_ns);
}

/* Waits SETTLE_NS before it warns, so that a quick restart of a peer is not logged. */
static void log_failover_readiness(struct node *n, uint64_t now_ns) {
  struct failover_readiness now;
  look(n, now_ns, &now);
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

void failover_readiness_get(dw_engine *e, struct failover_readiness *out) {
  struct node *n = engine_replication(e);
  *out = (struct failover_readiness){.state = READINESS_NO_PEERS};
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  *out = n->failover_readiness;
  pthread_mutex_unlock(&n->report_mu);
}

int dw_failover_ready(dw_engine *e, char *text, uint32_t cap) {
  CANCEL_GUARD;
  if (!e && text) snprintf(text, cap, "the engine pointer is NULL");
  if (!e) return 0;
  struct failover_readiness now = {.state = READINESS_NO_PEERS};
  if (engine_ours(e) == DW_OK) failover_readiness_get(e, &now);
  if (text && cap) snprintf(text, cap, "%s", now.text);
  return now.state == READINESS_NO_PEERS ? -1 : now.state == READINESS_READY;
}
