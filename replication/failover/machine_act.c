/* What the failover machine wants done next, the most urgent first: what protects (stop acknowledging), then what it
 * owes others (the lease given back), then, in turn, what keeps it alive (renewals) and what it has to know. In turn: a
 * slow coordinator's answer comes when the next renewal is due already, and who never looks never takes over. */
#include <stdio.h>
#include <string.h>

#include "replication/failover/machine_internal.h"

#define MIN_TIMEOUT_NS 10000000ull

static uint64_t max64(uint64_t a, uint64_t b) {
  return a > b ? a : b;
}

/* No request may outlast the deadline: it is answered, or given up, before the primary must stop. What is put has to
 * reach the disks of the coordinator. */
static uint64_t request_timeout(const struct failover *f, enum failover_action_kind kind) {
  bool puts = kind == FO_GRANT || kind == FO_PUBLISH || kind == FO_TAKE || kind == FO_RECORD || kind == FO_CLAIM ||
              kind == FO_REGIONS || kind == FO_RESIGN || kind == FO_SURVEY; /* which asks twice */
  uint64_t t = f->opt.ttl_ns / 5 * (puts ? 2 : 1);
  if (f->state == FO_LEADING && f->valid_until_ns > f->now && f->valid_until_ns - f->now < t)
    t = f->valid_until_ns - f->now;
  return max64(t, MIN_TIMEOUT_NS);
}

static bool ask(struct failover *f, enum failover_action_kind kind, struct failover_action *a) {
  a->kind = kind;
  a->lease = f->lease;
  a->timeout_ns = request_timeout(f, kind);
  f->asking = true;
  f->regions.asked = kind == FO_LOOK || kind == FO_REGIONS;
  f->asked = kind;
  f->asked_ns = f->last_ns[kind] = f->now;
  return true;
}

/* ---- contents ------------------------------------------------------------------------------------------- */

static void self_as_leader(const struct failover *f, struct failover_leader *l) {
  *l = (struct failover_leader){.node_id = f->opt.node_id, .lease = f->lease};
  snprintf(l->address, sizeof l->address, "%s", f->opt.address);
  snprintf(l->client, sizeof l->client, "%s", f->opt.client_address);
}

static uint64_t next_term(const struct failover *f) {
  uint64_t term = f->st.epoch >> 32;
  if (f->view.has_record) term = max64(term, f->view.record.term);
  if (f->st.primary || !f->st.has_data) return term;
  for (uint32_t i = 0; i < f->view.member_count; i++) term = max64(term, f->view.members[i].epoch >> 32);
  return term + 1;
}

static bool take(struct failover *f, struct failover_action *a) {
  const struct failover_view *v = &f->view;
  if (f->spent) {
    f->lease = f->valid_until_ns = 0;
    return ask(f, FO_GRANT, a);
  }
  f->spent = true;
  a->expect.cluster_revision = v->cluster_revision;
  if (hash128_zero(&v->cluster)) a->cluster = f->st.cluster;
  self_as_leader(f, &a->leader);
  f->term = next_term(f);
  f->claimed_over = f->st.open ? f->st.epoch : UINT64_MAX;
  a->record = v->has_record ? v->record : (struct failover_record){.node_id = f->opt.node_id};
  a->record.term = f->term; /* the claim: the rest follows once promoted */
  a->expect.record_revision = v->has_record ? v->record.revision : 0;
  a->expect.leader_revision = v->has_leader ? v->leader.revision : 0;
  a->expect.unpaused = !failover_returns(f); /* the view may be older than an outage, and the operator's word is not */
  if (v->has_leader && v->leader.node_id != f->opt.node_id) {
    a->expect.member_id = v->leader.node_id;
    for (uint32_t i = 0; i < v->member_count; i++)
      if (v->members[i].node_id == v->leader.node_id) a->expect.member_revision = v->members[i].revision;
  }
  return ask(f, FO_TAKE, a);
}

static bool record(struct failover *f, struct failover_action *a) {
  self_as_leader(f, &a->leader);
  a->leader.epoch = f->st.epoch;
  a->record = f->view.has_record ? f->view.record : (struct failover_record){0};
  struct failover_record *r = &a->record;
  r->term = max64(f->term, f->st.epoch >> 32);
  bool written = r->node_id == f->opt.node_id && r->epoch == f->st.epoch; /* and only the answer was lost */
  r->epoch = f->st.epoch;
  r->node_id = f->opt.node_id;
  r->members_version = failover_members_version(f);
  if (f->stamp && !written) {
    if (r->count == FAILOVER_STAMPS) memmove(r->stamps_ms, r->stamps_ms + 1, --r->count * sizeof *r->stamps_ms);
    r->stamps_ms[r->count++] = f->wall_ms;
  }
  return ask(f, FO_RECORD, a);
}

static bool claim_name(struct failover *f, struct failover_action *a) {
  a->cluster = f->st.cluster;
  a->expect.leader_revision = f->view.leader.revision;
  return ask(f, FO_CLAIM, a);
}

/* An automatic promotion claims its term under its lease. A manual one has none. */
static bool write_regions(struct failover *f, struct failover_action *a) {
  a->regions = f->st.regions.record;
  a->if_leading = f->st.regions.leased || f->promoting;
  return ask(f, FO_REGIONS, a);
}

static bool publish(struct failover *f, struct failover_action *a) {
  failover_self(f, &a->member);
  f->published = a->member;
  a->if_leading = f->state == FO_LEADING;
  return ask(f, FO_PUBLISH, a);
}

/* ---- the order of things --------------------------------------------------------------------------------- */

/* Whoever led gives the key back, and lets its lease end by itself: the member key that stays says that this was no
 * lease that was lost (machine_choose.c). */
static bool stop_next(struct failover *f, struct failover_action *a) {
  if (f->promoting) return false;
  if (f->lease && f->want_resign && f->reachable) return ask(f, FO_RESIGN, a);
  if (f->lease) return ask(f, FO_REVOKE, a);
  f->state = FO_STOPPED;
  return false;
}

/* What was published or granted before the name was known to be another's goes; then there is only to look. */
static bool stranger_next(struct failover *f, struct failover_action *a) {
  if (f->lease) return ask(f, FO_REVOKE, a);
  return f->now >= f->look_at && ask(f, FO_LOOK, a);
}

/* It may have to be replaced: early, or once its lease has ended, and was that its time? */
static bool doubts_leader(const struct failover *f) {
  return f->seen && !f->st.link_up && f->view.has_leader && f->view.leader.node_id != f->opt.node_id &&
         f->state == FO_WAITING && !failover_stranger(f);
}

/* Whose host is to say whether somebody is there; NULL: nobody's. */
static const char *whom_to_probe(const struct failover *f) {
  const struct failover_view *v = &f->view;
  if (f->refused || !f->opt.early || !f->seen) return NULL;
  if (v->has_leader) return doubts_leader(f) && failover_suspect(f) ? v->leader.address : NULL;
  /* No rule holds this candidate back, and its other requests would wait for a lost region that never answers. */
  if (f->st.membership.by_region && f->state != FO_WAITING) return NULL;
  bool last = f->lost && f->before.node_id != f->opt.node_id && f->before.node_id == v->record.node_id;
  return last && f->before.address[0] ? f->before.address : NULL; /* the cool-down wants to know */
}

/* Another request can take two fifths of the lease, and the renewal after it one. */
static bool urgent(const struct failover *f) {
  return f->lease && f->now < f->valid_until_ns && f->now + f->opt.ttl_ns / 5 * 3 >= f->valid_until_ns;
}

/* A leader that was late may look between two renewals, as long as the next one, and what follows it, can take as long
 * as the last. */
static bool time_to_look(const struct failover *f) {
  return f->state == FO_LEADING && f->now >= f->look_at && f->last_ns[FO_LOOK] < f->last_ns[FO_RENEW] &&
         f->now + f->look_took_ns + (f->now - f->renewed_ns) < f->valid_until_ns;
}

/* A slow coordinator has time for only one put during a promotion. */
static bool will_write_term(const struct failover *f) {
  return f->state == FO_PROMOTING && f->promoting && f->st.membership.regions_since;
}

/* From when on it may be asked for; UINT64_MAX: not as things are. */
static uint64_t due_at(const struct failover *f, enum failover_action_kind kind) {
  switch (kind) {
  case FO_RENEW: return f->lease ? f->renew_at : UINT64_MAX;
  case FO_PUBLISH: return will_write_term(f) ? UINT64_MAX : failover_publish_due(f);
  case FO_LOOK: return f->look_at;
  case FO_AGE: return doubts_leader(f) && !failover_suspect(f) ? f->age_at : UINT64_MAX;
  case FO_PROBE: return whom_to_probe(f) ? f->probe_at : UINT64_MAX;
  default: return (!f->lost || f->full) && !(f->state == FO_LEADING && urgent(f)) ? f->survey_at : UINT64_MAX;
  }
}

static bool due(const struct failover *f, enum failover_action_kind kind) {
  return f->now >= due_at(f, kind);
}

static const enum failover_action_kind routine[] = {FO_RENEW, FO_PUBLISH, FO_LOOK, FO_AGE, FO_PROBE, FO_SURVEY};
#define ROUTINES (sizeof routine / sizeof *routine)

static bool routine_next(struct failover *f, struct failover_action *a) {
  enum failover_action_kind next = FO_AUDIT;
  for (size_t i = 0; i < ROUTINES; i++)
    if (due(f, routine[i]) && (next == FO_AUDIT || f->last_ns[routine[i]] < f->last_ns[next])) next = routine[i];
  if (next == FO_AUDIT) return false;
  if (next == FO_PUBLISH) return publish(f, a);
  if (next == FO_PROBE) snprintf(a->address, sizeof a->address, "%s", whom_to_probe(f));
  ask(f, next, a);
  if (next == FO_AGE) a->lease = f->view.leader.lease;
  return true;
}

/* A removed node keeps no lease and so no member key, because a new member may have its id. */
static bool stays_out(const struct failover *f) {
  return f->st.removed && f->state == FO_WAITING && !f->want_resign;
}

static bool request_next(struct failover *f, struct failover_action *a) {
  if (f->stopping) return stop_next(f, a);
  if (failover_stranger(f)) return stranger_next(f, a);
  bool valid = f->lease && f->now < f->valid_until_ns;
  if (f->want_resign && f->now >= max64(f->retry_at, f->resign_at)) {
    if (f->lease) return ask(f, FO_RESIGN, a);
    f->want_resign = false; /* it went with the lease */
  }
  if (stays_out(f)) return f->lease ? ask(f, FO_REVOKE, a) : routine_next(f, a);
  if (urgent(f) && !f->anew && due(f, FO_RENEW)) return ask(f, time_to_look(f) ? FO_LOOK : FO_RENEW, a);
  if (f->state == FO_TAKING || (f->state == FO_KEPT && f->seen && valid && f->reachable)) {
    if (valid) return take(f, a);
    f->state = FO_WAITING;
  }
  if (f->want_record && valid && f->state == FO_LEADING && f->now >= f->retry_at) return record(f, a);
  if (failover_regions_due(f) && f->now >= f->retry_at) return write_regions(f, a);
  if (!f->lease && f->now >= f->grant_at) return ask(f, FO_GRANT, a);
  if (f->anew && f->lease && f->now >= f->publish_at) return publish(f, a);
  if (failover_may_claim(f) && !urgent(f)) return claim_name(f, a);
  return routine_next(f, a);
}

/* What a node that is not open yet should open as, if not as primary: a follower, of nobody if nobody leads. So does
 * one that gets no answer for as long as a lease lasts: it can serve reads at least. Not without data: it has nothing
 * to serve, and as an empty follower it could not begin a new cluster any more. */
static bool open_as_follower(const struct failover *f, bool leads) {
  const bool joined = f->opt.wait_for_peers && !hash128_zero(&f->st.cluster);
  bool serves = f->st.has_data && (!f->opt.first || f->st.epoch || joined);
  if (failover_stranger(f)) return true;
  if (!f->seen) return serves && f->now >= f->began_ns + f->opt.ttl_ns;
  /* After `dabbawal release`, the keys of the former members can remain for up to one lease. */
  const bool may_begin_cluster =
      f->opt.first && !f->st.has_data && !f->view.has_record && hash128_zero(&f->view.cluster);
  if (!leads && may_begin_cluster && f->now < f->began_ns + f->opt.ttl_ns) return false;
  if (!leads && f->opt.first && !joined && failover_cluster_may_exist(f)) return false;
  return leads || !failover_returns(f) || failover_awaits_successor(f);
}

/* A promise of a higher epoch forbids an ordinary stream from the source, but not a fetch. A stream that is up in spite
 * of the promise is of that newer epoch, and is left alone. */
static bool follow_source(struct failover *f, const struct failover_member *source, struct failover_action *a) {
  const bool fetch = f->st.promised_epoch > source->epoch;
  if (fetch ? f->st.link_up : strcmp(source->address, f->st.following) == 0) return false;
  a->fetch = fetch;
  memcpy(a->address, source->address, sizeof a->address);
  a->kind = FO_FOLLOW;
  f->follow_at = f->now + f->opt.renew_ns;
  return true;
}

/* The only node with the missed membership change may be cut off from the coordinator. A fetch without an address lets
 * the node choose among the peers that answer it. A stream that still brings commits or a primary's news is left alone.
 */
static bool fetch_from_unlisted(struct failover *f, struct failover_action *a) {
  if (f->now < max64(f->fetch_at, f->lost_ns + f->opt.candidate_wait_ns) || failover_primary_talks(f)) return false;
  a->kind = FO_FOLLOW;
  a->fetch = true;
  f->fetch_at = f->now + f->opt.renew_ns;
  return true;
}

static bool follow_next(struct failover *f, struct failover_action *a) {
  const struct failover_view *v = &f->view;
  if (f->promoting || f->stopping || f->st.primary || f->want_demote || f->now < f->follow_at) return false;
  if (f->state != FO_WAITING && f->state != FO_STANDING) return false;
  const struct failover_member *source = f->st.open ? failover_members_source(f) : NULL;
  if (source) return follow_source(f, source, a);
  if (f->st.open && failover_members_source_unlisted(f) && fetch_from_unlisted(f, a)) return true;
  bool other = f->seen && v->has_leader && v->leader.node_id != f->opt.node_id && !failover_stranger(f);
  bool leads = other && v->leader.epoch && !f->st.removed;
  if (f->st.open ? !leads || strcmp(v->leader.address, f->st.following) == 0 : !open_as_follower(f, other))
    return false;
  /* Promoted by hand, and talking to us: the key tells of its predecessor for a moment longer. */
  if (leads && f->st.open && f->st.link_up && v->leader.epoch < f->st.epoch) return false;
  if (leads) memcpy(a->address, v->leader.address, sizeof a->address);
  a->kind = FO_FOLLOW;
  f->opening |= !f->st.open;
  f->follow_at = f->now + f->opt.renew_ns;
  return true;
}

static bool local_next(struct failover *f, struct failover_action *a) {
  if (f->want_demote && f->now >= f->demote_at) {
    f->want_demote = f->makes_way = false;
    f->st.primary = false;
    a->kind = FO_DEMOTE;
    return true;
  }
  if (f->want_restricted != f->restricted) {
    f->restricted = a->on = f->want_restricted;
    a->kind = FO_RESTRICT;
    return true;
  }
  if (f->regions.answered) {
    f->regions.answered = false;
    a->kind = FO_REGIONS_REPLY;
    a->reply = f->regions.reply;
    return true;
  }
  if (f->audit_count) {
    a->kind = FO_AUDIT;
    a->audit = f->audits[0];
    memmove(f->audits, f->audits + 1, --f->audit_count * sizeof *f->audits);
    return true;
  }
  if (f->want_promote && f->now < f->valid_until_ns) {
    f->want_promote = false;
    f->promoting = true;
    a->kind = FO_PROMOTE;
    a->timeout_ns = f->valid_until_ns - f->now;
    a->term = f->term;
    a->was_last_primary = failover_returns(f);
    return true;
  }
  if (f->want_promote) { /* too late: the view decides anew */
    f->want_promote = false;
    f->state = FO_WAITING;
  }
  return follow_next(f, a);
}

bool failover_next(struct failover *f, struct failover_action *a) {
  memset(a, 0, sizeof *a);
  if (local_next(f, a)) return true;
  if (f->state == FO_STOPPED || f->asking) return false;
  return request_next(f, a);
}

static uint64_t min64(uint64_t a, uint64_t b) {
  return a < b ? a : b;
}

/* Only what could be done then: whoever is called for anything else is called again at once, and again. */
uint64_t failover_wake(const struct failover *f) {
  uint64_t at = f->want_demote ? f->demote_at : UINT64_MAX;
  if (f->state == FO_LEADING) at = min64(at, f->valid_until_ns);
  if (f->asking || f->stopping || f->state == FO_STOPPED) return at; /* an answer, or the end of a promotion, is next */
  if (f->want_resign) at = min64(at, max64(f->retry_at, f->resign_at));
  if (f->want_record && f->state == FO_LEADING) at = min64(at, f->retry_at);
  if (failover_stranger(f)) return min64(at, f->look_at);
  if (failover_regions_due(f) && !stays_out(f)) at = min64(at, f->retry_at);
  if (!f->lease && !stays_out(f)) at = min64(at, f->grant_at);
  for (size_t i = 0; i < ROUTINES; i++) at = min64(at, due_at(f, routine[i]));
  return at;
}
