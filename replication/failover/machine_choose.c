/* Who should lead, judged by one node from what it has seen: pure questions over struct failover.
 *
 * Candidates are compared by what they have durable - (epoch, LSN): in one epoch there is one writer, so the greater
 * pair has all that the lesser has, or its tail was never acknowledged - then by disk space, priority, preferred
 * region, lag, load, and at last by node id, so that all nodes agree on one order. Each waits `candidate_wait` for
 * every better one it sees alive, and once more if not all nodes have been seen: bounded, so that a better candidate
 * that does nothing stops nobody.
 */
#include <stdio.h>
#include <string.h>

#include "replication/failover/machine_internal.h"
#include "replication/util/address.h"

#define HOUR_MS 3600000ull
#define REFRESH_NS (60000 * MS) /* of a member key of which nothing changes: for people, and for the audit log */
#define MS 1000000ull

typedef unsigned long long ull;

static bool member_preferred(const struct failover_options *o, const struct failover_member *m) {
  return o->preferred_region[0] && strcmp(o->preferred_region, m->region) == 0;
}

static int order(uint64_t a, uint64_t b) {
  return a < b ? -1 : a > b;
}

/* Lags are published at different moments, and grow while there is no primary: finer classes would let two nodes each
 * take the other for the better one. */
static uint64_t lag_class(uint64_t lag_ms) {
  return lag_ms < 10000 ? 0 : lag_ms < 60000 ? 1 : lag_ms < UINT64_MAX ? 2 : 3;
}

/* Likewise. */
static bool overloaded(const struct failover_member *m) {
  return m->load >= 400;
}

int failover_compare(const struct failover_options *o, const struct failover_member *a,
                     const struct failover_member *b) {
  int by = order(a->epoch, b->epoch);
  if (!by) by = order(a->durable_lsn, b->durable_lsn);
  if (!by) by = order(b->space == FO_SPACE_LOW, a->space == FO_SPACE_LOW);
  if (!by) by = order(a->priority, b->priority);
  if (!by) by = order(member_preferred(o, a), member_preferred(o, b));
  if (!by) by = order(lag_class(b->lag_ms), lag_class(a->lag_ms));
  if (!by) by = order(overloaded(b), overloaded(a));
  return by ? by : order(b->node_id, a->node_id);
}

void failover_self(const struct failover *f, struct failover_member *m) {
  *m = (struct failover_member){.node_id = f->opt.node_id,
                                .epoch = f->st.epoch,
                                .durable_lsn = f->st.durable_lsn,
                                .lag_ms = f->st.lag_ms,
                                .priority = failover_priority(f),
                                .load = f->st.load,
                                .primary = f->st.primary,
                                .healthy = f->st.healthy,
                                .has_data = f->st.has_data,
                                .space = f->st.space,
                                .by_lease = true,
                                .cluster = f->st.cluster};
  snprintf(m->region, sizeof m->region, "%s", failover_region(f));
  snprintf(m->address, sizeof m->address, "%s", f->opt.address);
}

static const struct member_seen *seen(const struct failover *f, uint64_t node_id) {
  for (uint32_t i = 0; i < f->member_count; i++)
    if (f->members[i].node_id == node_id) return &f->members[i];
  return NULL;
}

/* While somebody leads a key that is there is enough: it goes with its node's lease. Once nobody does, everybody who
 * lives says what it has; not all notice it at the same moment. */
bool failover_fresh(const struct failover *f, const struct failover_member *m) {
  const struct member_seen *s = seen(f, m->node_id);
  return s && (!f->lost || s->since_ns + f->opt.missed_renewals * f->opt.renew_ns + f->opt.poll_ns >= f->lost_ns);
}

bool failover_suspect(const struct failover *f) {
  return f->view.has_leader && f->idle_ns >= f->opt.missed_renewals * f->opt.renew_ns;
}

/* The coordinator tells whole seconds. Between two answers that are less than that apart there was no renewal, if the
 * second one would show it: then the time between them counts, too. */
void failover_take_age(struct failover *f, uint64_t idle_ns) {
  uint64_t by = f->now - idle_ns;
  bool none_since = f->renewed_by_ns && f->now - f->aged_ns < idle_ns;
  if (!none_since || by < f->renewed_by_ns) f->renewed_by_ns = by;
  f->aged_ns = f->asked_ns;
  uint64_t known = f->asked_ns > f->renewed_by_ns ? f->asked_ns - f->renewed_by_ns : 0;
  f->idle_ns = known > idle_ns ? known : idle_ns;
}

/* ---- what others are told --------------------------------------------------------------------------------- */

static bool rewritten_for_others(const struct failover *f) {
  for (uint32_t i = 0; f->seen && i < f->view.member_count; i++)
    if (!f->view.members[i].by_lease) return true;
  return false;
}

void failover_tune(struct failover *f, const struct failover_options *o) {
  f->opt.priority = o->priority;
  f->opt.early = o->early;
  f->opt.candidate_wait_ns = o->candidate_wait_ns;
  f->opt.cooldown_ns = o->cooldown_ns;
  f->opt.max_per_hour = o->max_per_hour;
}

uint64_t failover_publish_due(const struct failover *f) {
  const struct failover_member *p = &f->published;
  if (!f->lease || !f->view_sent_ns) return UINT64_MAX; /* whose the name is comes first */
  bool news = f->unpublished || f->anew || p->epoch != f->st.epoch || p->primary != f->st.primary ||
              p->healthy != f->st.healthy || p->has_data != f->st.has_data || p->priority != failover_priority(f) ||
              strcmp(p->region, failover_region(f)) != 0 || p->space != f->st.space ||
              !hash128_eq(&p->cluster, &f->st.cluster) ||
              (f->lost && (f->published_ns < f->lost_ns || p->durable_lsn != f->st.durable_lsn));
  uint64_t again = f->published_ns + (rewritten_for_others(f) ? f->opt.renew_ns : REFRESH_NS);
  return news || again < f->publish_at ? f->publish_at : again;
}

uint32_t failover_rank(const struct failover *f, char score[FAILOVER_WHY], uint32_t *missing) {
  struct failover_member self;
  uint32_t better = 0, alive = 1, registered = 1;
  failover_self(f, &self);
  for (uint32_t i = 0; i < f->view.member_count; i++) {
    const struct failover_member *m = &f->view.members[i];
    bool leads = f->view.has_leader && f->view.leader.node_id == m->node_id;
    if (m->node_id == self.node_id || (leads && f->lost)) continue;
    if (!leads && !failover_is_voter(f, m->node_id)) continue;
    registered++;
    if (!failover_fresh(f, m)) continue;
    alive++;
    better += leads || (failover_eligible(f, m) && failover_compare(&f->opt, m, &self) > 0);
  }
  uint32_t expected = failover_nodes(f) > 1 ? failover_nodes(f) - 1 : 1; /* without the primary that is gone */
  /* The nodes of a lost region have already been waited for: their leases have expired together with the primary's. */
  if (f->st.membership.by_region && registered < expected) expected = registered;
  *missing = alive < expected ? expected - alive : 0;
  char lag[24] = "unknown";
  if (self.lag_ms != UINT64_MAX) snprintf(lag, sizeof lag, "%llu", (ull)self.lag_ms);
  snprintf(score, FAILOVER_WHY,
           "epoch=%llu lsn=%llu priority=%u preferred_region=%s lag_ms=%s load=%u%% better=%u missing=%u",
           (ull)self.epoch, (ull)self.durable_lsn, self.priority, member_preferred(&f->opt, &self) ? "yes" : "no", lag,
           self.load, better, *missing);
  return better;
}

/* Age of a failover: by the wall clock it was written with, or by how long its record has been seen here, whichever is
 * more. A clock that is wrong can so delay failovers by one cool-down at most, and not for ever. */
static uint64_t stamp_age_ms(const struct failover *f, uint64_t stamp_ms) {
  uint64_t wall = f->wall_ms > stamp_ms ? f->wall_ms - stamp_ms : 0, here = (f->now - f->record_since_ns) / MS;
  return wall > here ? wall : here;
}

/* Who leads, or did until just now. */
static uint64_t last_leader(const struct failover *f, const struct failover_view *v) {
  return v->has_leader ? v->leader.node_id : f->before.node_id;
}

/* The cool-down leaves the lead to the last primary, so that it does not go back and forth. Whoever refuses
 * connections or has lost its log does not come back for it; whoever has vanished is given the time of a lease. */
static bool last_may_return(const struct failover *f) {
  const struct failover_view *v = &f->view;
  if (f->refused && last_leader(f, v) == v->record.node_id) return false;
  if (!failover_is_voter(f, v->record.node_id)) return false;
  /* Somebody was promoted since by a person, or by a primary that was stopped, and never had the lease. */
  bool superseded = f->st.epoch > v->record.epoch && f->opt.node_id != v->record.node_id;
  for (uint32_t i = 0; i < v->member_count; i++)
    superseded |= v->members[i].epoch > v->record.epoch && v->members[i].node_id != v->record.node_id;
  if (superseded) return false;
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == v->record.node_id) return v->members[i].healthy && v->members[i].has_data;
  return f->now < f->lost_ns + f->opt.ttl_ns;
}

uint32_t failover_count_last_hour(const struct failover *f) {
  const struct failover_record *r = &f->view.record;
  uint32_t recent = 0;
  for (uint32_t i = 0; i < r->count; i++) recent += stamp_age_ms(f, r->stamps_ms[i]) < HOUR_MS;
  return recent;
}

static bool limited(const struct failover *f, char why[FAILOVER_WHY]) {
  const struct failover_record *r = &f->view.record;
  if (!f->view.has_record || !r->count) return false;
  const uint32_t recent = failover_count_last_hour(f);
  uint64_t last = stamp_age_ms(f, r->stamps_ms[r->count - 1]);
  if (last < f->opt.cooldown_ns / MS && last_may_return(f))
    snprintf(why, FAILOVER_WHY,
             "the last failover was less than %llu ms ago (--failover-cooldown), and the primary that it elected, node "
             "%llu, may still return",
             (ull)(f->opt.cooldown_ns / MS), (ull)r->node_id);
  else if (f->opt.max_per_hour && recent >= f->opt.max_per_hour)
    snprintf(why, FAILOVER_WHY,
             "there were %u failovers in the last hour, which reaches the limit of %u (--max-failovers-per-hour)",
             recent, f->opt.max_per_hour);
  else
    return false;
  return true;
}

void failover_report_limits(const struct failover *f, struct failover_report *out) {
  const struct failover_record *r = &f->view.record;
  const uint32_t cap = f->opt.max_per_hour, recent = failover_count_last_hour(f);
  const uint64_t cooldown_ms = f->opt.cooldown_ns / MS;
  const uint64_t age_ms = r->count ? stamp_age_ms(f, r->stamps_ms[r->count - 1]) : UINT64_MAX;
  out->cooldown_left_ms = cooldown_ms > age_ms ? cooldown_ms - age_ms : 0;
  out->failovers_left = !cap ? UINT32_MAX : cap > recent ? cap - recent : 0;
}

/* Nobody has ever been primary; but for a first start of this node's that was cut off. */
static bool virgin(const struct failover *f) {
  const struct failover_record *r = &f->view.record;
  if (!f->st.has_data && !hash128_zero(&f->view.cluster)) return false; /* there is a cluster, with data */
  return !f->view.has_record || (r->epoch == 0 && r->node_id == f->opt.node_id);
}

static bool has_registered(const struct failover *f, const char *address) {
  for (uint32_t i = 0; i < f->view.member_count; i++)
    if (strcmp(f->view.members[i].address, address) == 0) return true;
  return false;
}

/* An empty coordinator does not prove that there is no cluster, because it may have lost its data too. */
bool failover_cluster_may_exist(const struct failover *f) {
  if (!f->opt.wait_for_peers || f->view.has_record) return false;
  if (!hash128_zero(&f->st.cluster)) return true;
  for (const struct failover_member *m = f->view.members; m < f->view.members + f->view.member_count; m++) {
    if (m->node_id == f->opt.node_id) continue;
    if (m->epoch || !hash128_zero(&m->cluster)) return true;
  }
  char address[ADDRESS_BYTES];
  for (const char *list = f->opt.peers; list && address_next(&list, address);)
    if (!has_registered(f, address)) return true;
  return false;
}

/* Somebody's log is of a newer epoch than this node's: whoever is primary in the older one can be followed by nobody
 * who has met the newer, whether that one is on record or not. */
const struct failover_member *failover_superseded(const struct failover *f) {
  for (uint32_t i = 0; i < f->view.member_count; i++) {
    const struct failover_member *m = &f->view.members[i];
    if (m->node_id != f->opt.node_id && m->epoch > f->st.epoch && failover_is_voter(f, m->node_id)) return m;
  }
  return NULL;
}

/* The last primary comes back, or the first one comes: that is no failover. Not if its data is gone, with or without a
 * new directory in its place: what it would come back with is another cluster. Nor if it has followed a newer epoch of
 * another node since, which an operator's promotion began and nobody put on record. */
bool failover_returns(const struct failover *f) {
  if (f->st.removed) return false;
  if (f->st.primary) return true;
  /* Without a record the first primary is who is called so; or who was it until just now, if it is the coordinator that
   * has lost its data. That one is open, so it asks for promises like any other. */
  bool was_last = f->st.open && f->st.has_data && f->own_epoch && f->st.epoch == f->own_epoch;
  if (virgin(f)) return ((f->opt.first && !failover_cluster_may_exist(f)) || was_last) && !failover_superseded(f);
  /* The record has gone back, as after a restore from a snapshot. An old pause must not stop the last primary. */
  if (was_last && f->recorded_epoch > f->view.record.epoch) return !failover_superseded(f);
  return f->view.record.node_id == f->opt.node_id && f->st.has_data && f->st.epoch >= f->view.record.epoch &&
         f->st.epoch <= f->own_epoch && !failover_superseded(f);
}

/* Followers that were told to follow each other, in a circle, hear from each other and from no primary: then nothing
 * confirms what they have. */
bool failover_primary_talks(const struct failover *f) {
  return f->st.link_up && f->now < f->heard_ns + f->opt.ttl_ns;
}

/* The coordinator has lost a record that this node saw, and the last primary has had two leases to write it again. */
static bool record_lost(const struct failover *f) {
  return f->recorded_epoch && f->now >= f->lost_ns + 2 * f->opt.ttl_ns;
}

bool failover_held(const struct failover *f, char why[FAILOVER_WHY]) {
  const char *text = NULL;
  why[0] = 0;
  if (f->st.removed)
    text = "it was removed from the cluster";
  else if (f->yield.active)
    text = "its disk is full, and it has stepped down for a follower that has space";
  else if (!f->st.healthy)
    text = f->st.hangs ? "its disk does not respond" : "its WAL or store has failed";
  else if (f->full)
    text = "the coordinator's database is full and rejects writes, so no node can take the lease";
  else if (f->opening)
    text = "it is still starting as a follower";
  else if (!f->st.has_data && f->opt.first && !virgin(f))
    text = "it has no data, and this --cluster-name has had a primary before. For a new cluster, run 'dabbawal "
           "release' and restart this node";
  else if (!f->st.has_data && !(f->opt.first && virgin(f) && !f->st.open))
    text = f->st.open ? "it has no data" : "it is still starting, and was never a primary";
  else if (f->st.membership.no_vote && !f->st.primary)
    text = "it is not a voting member of the cluster; see 'dabbawal member list'";
  else if (failover_members_outdated(f) && !failover_returns(f))
    text =
        "it has missed a change of the cluster's members, and may have been removed. Start a node that has that change";
  else if (failover_out_of_sync(f, failover_region(f)) && failover_out_of_sync(f, f->st.membership.old_region) &&
           !f->st.primary)
    text = "its region is recorded as out of sync, so it may lack acknowledged writes";
  else if (failover_priority(f) == 0 && !failover_returns(f))
    text = f->st.membership.voter_count ? "its priority is 0" : "its --priority is 0";
  else if (virgin(f) && !failover_returns(f) && !record_lost(f))
    text = f->opt.wait_for_peers
               ? "the coordinator has no record of a primary; start the last primary, or promote a node"
               : "the coordinator has no record of a primary yet, and the first primary must be started with "
                 "dabbawal-primary";
  else if (f->view.paused && !failover_returns(f))
    text = "failover is paused";
  else if (f->now < f->unsure_until_ns && !f->refused && !failover_returns(f))
    text = "the coordinator dropped the last primary's lease before it was due to expire, and that node is unreachable "
           "and may still act as primary";
  else if (f->opt.keep && failover_primary_talks(f) && !failover_returns(f))
    text = "this node is still connected to the old primary, which may keep running without the coordinator";
  if (text) snprintf(why, FAILOVER_WHY, "%s", text);
  return text || (!failover_returns(f) && limited(f, why));
}

/* Claims change the record, too. */
static bool same_failovers(const struct failover_record *a, const struct failover_record *b) {
  return a->count == b->count && (!a->count || a->stamps_ms[a->count - 1] == b->stamps_ms[b->count - 1]);
}

/* Some versions of etcd drop a lease that was renewed a moment ago. Its holder finds out with its next request; one
 * that is cut off goes on until its deadline. Whoever has given the key back has its member key yet; whom this node
 * hears will be asked for a promise; and who had not renewed for four fifths of the lease has stopped. */
static bool ended_early(const struct failover *f, const struct failover_view *v) {
  const struct failover_leader *was = &f->view.leader;
  if (!f->view.has_leader || v->has_leader || was->node_id == f->opt.node_id || f->st.link_up) return false;
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == was->node_id) return false;
  return !f->renewed_by_ns || f->now < f->renewed_by_ns + f->opt.ttl_ns / 5 * 4;
}

/* A request that was given up may be carried out behind the next one, and what this node had said before is there for
 * good. */
static bool tells_old_news(const struct failover *f, const struct failover_view *v, uint64_t sent_ns) {
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == f->opt.node_id)
      return sent_ns > f->published_ns && v->members[i].healthy != f->published.healthy;
  return false;
}

void failover_take_view(struct failover *f, const struct failover_view *all, uint64_t sent_ns) {
  struct failover_view known = *all, *v = &known;
  failover_drop_strangers(f, v);
  if (ended_early(f, v)) f->unsure_until_ns = f->now + f->opt.ttl_ns;
  struct member_seen now[FAILOVER_MEMBERS];
  for (uint32_t i = 0; i < v->member_count; i++) {
    const struct failover_member *m = &v->members[i];
    const struct member_seen *s = seen(f, m->node_id);
    now[i] = s && s->revision == m->revision ? *s : (struct member_seen){m->node_id, m->revision, f->now};
  }
  bool same = (v->has_leader ? v->leader.revision : 0) == f->leader_revision;
  const struct member_seen *was = same ? seen(f, last_leader(f, v)) : NULL;
  int64_t beat = was ? was->revision : 0;
  memcpy(f->members, now, v->member_count * sizeof *now);
  f->member_count = v->member_count;
  was = seen(f, last_leader(f, v));
  if (!same || (was && was->revision != beat)) { /* a key that was put anew is a sign of life, too */
    f->refused = false;
    f->idle_ns = f->renewed_by_ns = 0;
  }
  f->leader_revision = v->has_leader ? v->leader.revision : 0;
  if (!f->record_since_ns || !same_failovers(&f->view.record, &v->record)) f->record_since_ns = f->now;
  if (f->view.record.epoch != v->record.epoch)
    f->lost = false; /* somebody has led since: what is lost now is another */
  f->unpublished |= tells_old_news(f, v, sent_ns);
  f->view = *v;
  f->view_sent_ns = sent_ns;
  f->seen = true;
}

bool failover_heirs(struct failover *f, uint64_t since_ns, uint64_t ids[FAILOVER_MEMBERS], uint32_t *count) {
  const struct failover_view *v = &f->view;
  struct failover_member best[FAILOVER_MEMBERS];
  uint32_t n = 0;
  *count = 0;
  if (!f->st.primary || f->stranger || f->full || !f->reachable) return true;
  if (f->view_sent_ns < since_ns) { /* the operator's pause may be younger */
    f->look_at = f->now;
    return false;
  }
  for (uint32_t i = 0; i < v->member_count && !v->paused; i++) {
    struct failover_member m = v->members[i];
    if (m.node_id == f->opt.node_id || !failover_eligible(f, &m)) continue;
    m.epoch = m.durable_lsn = 0; /* as it was published, long ago */
    uint32_t at = n++;
    for (; at && failover_compare(&f->opt, &m, &best[at - 1]) > 0; at--) best[at] = best[at - 1];
    best[at] = m;
  }
  for (uint32_t i = 0; i < n; i++) ids[i] = best[i].node_id;
  *count = n;
  return true;
}
