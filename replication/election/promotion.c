/* See promotion.h. */
#include "replication/election/promotion.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "wal/base/status.h"

#define TERMS_AHEAD (1u << 20)
#define READ_REGIONS_NS 3000000000ull
#define SILENCE_NS 500000000ull
#define FOLLOWING_MS 2000u /* a follower whose data is older may be unable to follow */
#define FETCHES_MAX 6u     /* a source that still follows a primary is always ahead */
#define FETCH_ATTEMPTS 2u  /* for each source */

typedef unsigned long long ull;

static void clock_to(struct promotion *p, uint64_t now_ns) {
  if (now_ns > p->now_ns) p->now_ns = now_ns;
}

static void fail(struct promotion *p, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void fail(struct promotion *p, int code, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(p->text, sizeof p->text, fmt, ap);
  va_end(ap);
  p->code = code;
  p->phase = PROMOTING_FAILED;
}

static bool votes_in(const struct promotion *p, size_t i, unsigned set) {
  const struct voters *v = p->cfg.voters;
  return !v || (v->other[i].sets >> set & 1 && region_counts(&v->set[set], p->in_sync, v->other[i].region[set]));
}

/* A voter in a region that is out of sync is treated as a learner. */
static bool is_learner(const struct promotion *p, size_t i) {
  return !votes_in(p, i, VOTERS_NEW) && !votes_in(p, i, VOTERS_OLD);
}

static void begin_asking(struct promotion *p) {
  p->phase = PROMOTING_ASKING;
  p->asking_ns = p->now_ns;
  for (size_t i = 0; i < p->cfg.peers; i++) {
    p->peer[i].unreachable = is_learner(p, i); /* until the epoch has begun */
    p->peer[i].empty = false;
  }
}

/* The next question goes to everybody who can be reached. */
static void ask_all(struct promotion *p) {
  for (size_t i = 0; i < p->cfg.peers; i++) p->peer[i].asked = p->peer[i].answered = false;
}

void promotion_start(struct promotion *p, const struct promotion_config *cfg, const struct promotion_self *self,
                     uint64_t now_ns) {
  memset(p, 0, sizeof *p);
  p->cfg = *cfg;
  if (p->cfg.peers > PROMOTION_PEERS) p->cfg.peers = PROMOTION_PEERS;
  p->self = *self;
  p->start_ns = p->now_ns = now_ns;
  p->in_sync = REGIONS_ALL;
  if (!cfg->voters || !voters_since(cfg->voters)) begin_asking(p);
  promotion_tick(p, now_ns);
}

void promotion_name(struct promotion *p, size_t i, const char *address) {
  if (i < p->cfg.peers) snprintf(p->peer[i].name, sizeof p->peer[i].name, "%.63s", address);
}

/* A record in async mode may be older than a restart of the nodes in another mode. */
struct voter_set promotion_voters(const struct promotion_config *cfg, unsigned s, region_mask in_sync) {
  if (!cfg->voters)
    return (struct voter_set){.voters = (uint32_t)cfg->peers + 1, .acks = cfg->acks, .mode = cfg->mode, .self = true};
  struct voter_set set = voters_within(&cfg->voters->set[s], in_sync);
  if (set.mode == DW_ASYNC) set.mode = cfg->mode;
  return set;
}

size_t promotion_need(const struct promotion_config *cfg) {
  const struct voter_set all = promotion_voters(cfg, VOTERS_NEW, REGIONS_ALL);
  return cfg->force ? 1 : voters_promises(&all);
}

/* ---- who has what ---------------------------------------------------------------------------- */

/* By the epoch of the last block, then by LSN: docs/internals/decisions/0007. */
bool promotion_has_more(const struct wal_pos *a, const struct wal_pos *b) {
  return a->epoch > b->epoch || (a->epoch == b->epoch && a->lsn > b->lsn);
}

static bool settled(const struct promotion *p) {
  for (const struct promotion_peer *peer = p->peer; peer < p->peer + p->cfg.peers; peer++)
    if (!peer->answered && !peer->unreachable && !(peer->silent && p->phase == PROMOTING_ASKING)) return false;
  return true;
}

#define VERIFIED (-2)

static bool has_answered(const struct promotion_peer *peer, int verdict) {
  return verdict == VERIFIED ? peer->known : peer->answered;
}

/* Peers whose answers count: with data, and without more than we have. verdict -1: those who could promise, once we
 * have what they have. VERIFIED: those who have given any answer, and remember what they have acknowledged. */
static size_t count(const struct promotion *p, unsigned set, int verdict, uint8_t by_region[REGION_IDS]) {
  size_t n = 0;
  for (size_t i = 0; i < p->cfg.peers; i++) {
    const struct promotion_peer *peer = &p->peer[i];
    if (!has_answered(peer, verdict) || !peer->last.has_data) continue;
    if (verdict == VERIFIED && peer->last.formats.features & NODE_MAY_LACK_WRITES) continue;
    if (!votes_in(p, i, set)) continue;
    if (verdict != -1 && promotion_has_more(&peer->last.durable, &p->self.durable)) continue;
    bool twice = peer->last.node_id == p->cfg.node_id; /* one node under two addresses */
    for (size_t k = 0; k < i; k++)
      twice |= has_answered(&p->peer[k], verdict) && p->peer[k].last.node_id == peer->last.node_id;
    if (twice || (verdict >= 0 && peer->last.verdict != verdict)) continue;
    n++;
    if (p->cfg.voters) by_region[p->cfg.voters->other[i].region[set]]++;
  }
  return n;
}

/* A node without data cannot promise, and gets data only from a primary. So the last primary of a new cluster needs
 * only the promises of all nodes that have data. No other node has a commit that it lacks. A membership record names
 * only voters that once had data. */
static bool all_others_are_empty(const struct promotion *p, size_t missing) {
  size_t empty = 0;
  for (size_t i = 0; i < p->cfg.peers; i++) empty += p->peer[i].empty;
  return p->cfg.was_last_primary && !p->cfg.voters && empty && empty == missing;
}

/* The promises from one set of voters, including this node's own. */
struct tally {
  struct voter_set set;
  size_t have, need;
};

/* Returns the tally of a set that has too few promises, or that of the last set if all have enough. */
static struct tally tally(const struct promotion *p, int verdict) {
  const unsigned sets = p->cfg.voters ? p->cfg.voters->sets : 1;
  struct tally t = {0};
  for (unsigned s = 0; s < sets && t.have >= t.need; s++) {
    uint8_t by_region[REGION_IDS] = {0};
    t.set = promotion_voters(&p->cfg, s, p->in_sync);
    const bool self_counts = verdict != VERIFIED || !p->self.is_copy;
    by_region[t.set.self_region] = t.set.self && self_counts;
    t.have = count(p, s, verdict, by_region) + ((t.set.self || p->cfg.force) && self_counts);
    t.need = p->cfg.force ? 1 : voters_promises(&t.set);
    if (t.have < t.need && voters_outnumber_by_region(&t.set, by_region)) t.need = t.have;
    if (t.have < t.need && all_others_are_empty(p, t.set.voters - t.have)) t.need = t.have;
  }
  return t;
}

/* An unverified node keeps its promise, but may have forgotten what it acknowledged. Any other voter's answer shows
 * that as well as its promise does, so the result does not depend on whose promise came first. */
bool promotion_relies_on_unverified(const struct promotion *p) {
  const struct tally t = tally(p, VERIFIED);
  bool any = p->self.is_copy;
  for (size_t i = 0; i < p->cfg.peers; i++) any |= p->peer[i].last.formats.features & NODE_MAY_LACK_WRITES;
  return any && t.have < t.need;
}

/* A log that ends somewhere, and no data to speak of. */
static bool lacks(const struct promotion_peer *peer) {
  return peer->last.durable.epoch != 0;
}

static void describe_missing(const struct promotion *p, char *out, size_t cap) {
  size_t at = 0;
  out[0] = '\0';
  for (size_t i = 0; i < p->cfg.peers && at < cap; i++) {
    const struct promotion_peer *peer = &p->peer[i];
    const char *why = peer->unreachable ? peer->why
                      : !peer->answered ? "no answer yet"
                      : !peer->last.has_data && lacks(peer)
                          ? "lacks commits that it had before it rejoined, so it cannot vote"
                      : !peer->last.has_data                ? "has no data"
                      : peer->last.verdict == FENCE_REFUSED ? peer->last.text
                                                            : NULL;
    if (!why || is_learner(p, i)) continue;
    int n = peer->name[0] ? snprintf(out + at, cap - at, "; %s: %.100s", peer->name, why)
                          : snprintf(out + at, cap - at, "; peer %zu: %.100s", i + 1, why);
    at += n > 0 ? (size_t)n : 0;
  }
}

/* Without the other half of a pair nobody knows its last epoch, but the coordinator may. A claim that is absurd does
 * not use up the terms. */
static uint64_t above_claim(uint64_t last, uint32_t min_term) {
  uint64_t next = epoch_term(last) + 1;
  return min_term > next && min_term - next < TERMS_AHEAD ? (uint64_t)(min_term - 1) << 32 : last;
}

/* What a peer claims that can't be is no reason to use up the numbers. */
static void choose_epoch(struct promotion *p) {
  const uint64_t own = p->self.durable.epoch > p->self.promised_epoch ? p->self.durable.epoch : p->self.promised_epoch;
  uint64_t last = own;
  const uint64_t recorded = p->cfg.coordinator_epoch;
  if (p->cfg.force && recorded > own && epoch_plausible(recorded, own)) last = recorded;
  for (size_t i = 0; i < p->cfg.peers; i++) {
    const struct msg_fenced *m = &p->peer[i].last;
    if (!p->peer[i].known) continue;
    if (m->durable.epoch > last && epoch_plausible(m->durable.epoch, own)) last = m->durable.epoch;
    if (m->promised_epoch > last && epoch_plausible(m->promised_epoch, own)) last = m->promised_epoch;
  }
  last = above_claim(above_claim(last, p->cfg.min_term), (uint32_t)(p->regions.term + 1));
  p->epoch = epoch_next_term(last, p->cfg.draw);
}

/* ---- reasons to refuse -------------------------------------------------------------------------- */

/* LSNs of different epochs do not count the same commits. */
static void how_much_more(const struct wal_pos *theirs, const struct wal_pos *ours, char out[40]) {
  ull n = (ull)(theirs->lsn - ours->lsn);
  if (theirs->epoch == ours->epoch)
    snprintf(out, 40, "%llu more commit%s", n, n == 1 ? "" : "s");
  else
    snprintf(out, 40, "more");
}

static bool is_running_primary(const struct msg_fenced *m) {
  return m->role == DW_PRIMARY && !m->fenced;
}

/* An automatic failover does without a node that can neither be promoted nor send its log, as if that node were down.
 * The promises of the others then cover every acknowledged sync write. */
static bool is_passed_over(const struct promotion *p, const struct promotion_peer *peer) {
  if (peer->failed_fetches < FETCH_ATTEMPTS || peer->last.priority) return false;
  const struct tally t = tally(p, FENCE_TOLD);
  return p->cfg.min_term && p->cfg.mode == DW_SYNC && t.have >= t.need;
}

/* Returns the peer that is furthest ahead of this node, or NULL. A running primary comes first, and among equal logs
 * one that may be promoted. */
static const struct promotion_peer *furthest_ahead(const struct promotion *p) {
  const struct promotion_peer *best = NULL;
  for (const struct promotion_peer *peer = p->peer; peer < p->peer + p->cfg.peers; peer++) {
    const struct msg_fenced *m = &peer->last;
    if (!peer->answered || !promotion_has_more(&m->durable, &p->self.durable) || is_passed_over(p, peer)) continue;
    if (!m->has_data && p->cfg.mode != DW_ASYNC) continue; /* it lacks what it once had: it can't be promoted itself */
    if (is_running_primary(m)) return peer;
    if (best && promotion_has_more(&best->last.durable, &m->durable)) continue;
    if (!best || promotion_has_more(&m->durable, &best->last.durable) || (m->priority && !best->last.priority) ||
        (!m->priority == !best->last.priority && peer->failed_fetches < best->failed_fetches))
      best = peer;
  }
  return best;
}

static bool somebody_has_more(struct promotion *p) {
  const struct promotion_peer *peer = furthest_ahead(p);
  char more[40];
  if (!peer) return false;
  const struct msg_fenced *m = &peer->last;
  const char *error = peer == &p->peer[p->source] ? p->fetch_error : "";
  how_much_more(&m->durable, &p->self.durable, more);
  fail(p, DW_STALE,
       "node %llu (a %s%s%s) has %s than this node: its log ends at LSN %llu of epoch %llu, this node's at LSN %llu "
       "of epoch %llu%s%s",
       (ull)m->node_id, m->role == DW_PRIMARY ? m->fenced ? "fenced primary" : "primary" : "follower",
       peer->name[0] ? ", " : "", peer->name, more, (ull)m->durable.lsn, (ull)m->durable.epoch,
       (ull)p->self.durable.lsn, (ull)p->self.durable.epoch,
       is_running_primary(m) ? ". To replace a running primary, use 'dabbawal switchover'"
       : error[0]            ? ". Fetching them failed: "
                             : "",
       error);
  return true;
}

/* Returns true, and fails, if this node is known to lack commits that may have been acknowledged. */
static bool log_is_incomplete(struct promotion *p) {
  const struct wal_pos recorded = {.lsn = p->regions.lsn, .epoch = p->regions.epoch};
  if (p->cfg.force) return false;
  if (p->self.lacks && p->cfg.mode != DW_ASYNC) /* in async mode no write has waited for its acknowledgements */
    fail(p, DW_STALE,
         "cannot promote this node until it has received the commits that it dropped when it installed a checkpoint "
         "older than its own log");
  else if (!p->cfg.handover && promotion_has_more(&recorded, &p->self.durable))
    fail(p, DW_STALE, "cannot promote this node: its log ends before LSN %llu of epoch %llu, which its region has had",
         (ull)recorded.lsn, (ull)recorded.epoch);
  return p->phase == PROMOTING_FAILED;
}

/* A forced promotion may lose commits, but not the one that began encryption: this node would write plain text. */
static bool would_end_encryption(struct promotion *p) {
  for (size_t i = 0; i < p->cfg.peers && !p->self.encrypted; i++) {
    const struct msg_fenced *m = &p->peer[i].last;
    if (!p->peer[i].answered || !(m->formats.features & NODE_LOG_ENCRYPTED)) continue;
    if (!promotion_has_more(&m->durable, &p->self.durable)) continue;
    fail(p, DW_BAD_KEY,
         "cannot promote this node, even by force: node %llu is encrypted, but this node's log ends before encryption "
         "began. Promote that node, or let this one follow it with the master key first",
         (ull)m->node_id);
    return true;
  }
  return false;
}

/* A fetch leaves the age of this node's data as it was, so a later promotion must learn the age from the source again.
 * Logs of one epoch have one writer, so this node has everything that such a follower has applied if its log is no
 * longer. The time since the question counts as well. */
static void adopt_age_of_sources(struct promotion *p) {
  const uint64_t waited_ms = (p->now_ns - p->asking_ns) / 1000000;
  for (const struct promotion_peer *peer = p->peer; peer < p->peer + p->cfg.peers; peer++) {
    const struct msg_fenced *m = &peer->last;
    if (!peer->answered || m->role != DW_FOLLOWER || !m->has_data || (m->priority && !p->cfg.min_term)) continue;
    if (m->durable.epoch != p->self.durable.epoch || m->durable.lsn > p->self.durable.lsn) continue;
    if (m->staleness_ms < p->self.staleness_ms && waited_ms < p->self.staleness_ms - m->staleness_ms)
      p->self.staleness_ms = m->staleness_ms + waited_ms;
  }
}

static bool too_stale(struct promotion *p) {
  if (!p->cfg.max_lag_ms || p->self.staleness_ms <= p->cfg.max_lag_ms) return false;
  if (p->self.staleness_ms == UINT64_MAX)
    fail(p, DW_STALE,
         "cannot promote: the age of this node's data is unknown, and the limit for a promotion is %llu ms",
         (ull)p->cfg.max_lag_ms);
  else
    fail(p, DW_STALE,
         "this node is too stale to promote: its data is %llu ms old, and the limit for a promotion is %llu ms",
         (ull)p->self.staleness_ms, (ull)p->cfg.max_lag_ms);
  return true;
}

/* ---- fetching missing commits ------------------------------------------------------------------- */

/* Returns true if a fetch has begun, or if the promotion has failed because the fetched data would be too old. */
static bool begins_fetch(struct promotion *p) {
  const struct promotion_peer *peer = furthest_ahead(p);
  if (!peer || p->cfg.handover || p->cfg.force || is_running_primary(&peer->last)) return false;
  if (peer->last.priority && !p->cfg.min_term) return false;
  if (p->fetches == FETCHES_MAX || peer->failed_fetches >= FETCH_ATTEMPTS) return false;
  if (peer->last.staleness_ms < p->self.staleness_ms) p->self.staleness_ms = peer->last.staleness_ms;
  if (too_stale(p)) return true;
  p->source = (size_t)(peer - p->peer);
  p->fetches++;
  p->phase = PROMOTING_FETCHING;
  return true;
}

static void await_fetch(struct promotion *p) {
  const struct msg_fenced *m = &p->peer[p->source].last;
  if (p->now_ns - p->start_ns < p->cfg.timeout_ns) return;
  fail(p, DW_TIMEOUT,
       "this node is still fetching missing commits from node %llu, and has reached LSN %llu of %llu. The fetch "
       "continues; try again",
       (ull)m->node_id, (ull)p->self.durable.lsn, (ull)m->durable.lsn);
}

/* ---- a primary that hands over ------------------------------------------------------------------ */

/* Nobody can hand over what a newer primary has written: not an old one that has come back and knows of nothing. */
static bool outdated(struct promotion *p, size_t primary, uint64_t newest) {
  const struct msg_fenced *m = &p->peer[primary].last;
  if (m->durable.epoch >= newest) return false;
  fail(p, DW_NOT_FOUND,
       "node %llu cannot hand over: it is a primary of epoch %llu, but the newer epoch %llu has started",
       (ull)m->node_id, (ull)m->durable.epoch, (ull)newest);
  return true;
}

/* Who that is; false: there is none, and it has failed. */
static bool find_primary(struct promotion *p) {
  size_t found = p->cfg.peers;
  for (size_t i = 0; i < p->cfg.peers; i++) {
    const struct msg_fenced *m = &p->peer[i].last;
    if (!p->peer[i].answered || m->role != DW_PRIMARY || m->fenced) continue;
    if (found == p->cfg.peers || m->durable.epoch > p->peer[found].last.durable.epoch) found = i;
  }
  if (found == p->cfg.peers) {
    char missing[300];
    describe_missing(p, missing, sizeof missing);
    fail(p, DW_NOT_FOUND, "cannot switch over: no primary is reachable%s", missing);
    return false;
  }
  uint64_t newest = p->self.durable.epoch;
  for (size_t i = 0; i < p->cfg.peers; i++)
    if (p->peer[i].answered && p->peer[i].last.durable.epoch > newest) newest = p->peer[i].last.durable.epoch;
  if (outdated(p, found, newest)) return false;
  p->primary = found;
  return true;
}

/* A plain promotion fences a live primary, which then waits for an operator. That stops all writes if the remaining
 * followers are too few for `acks`. It also does if the primary writes on, so that some of several required promises
 * are given and the others are refused. A coordinator (min_term) repairs both by itself. True: p->primary is set. */
static bool depends_on_primary(struct promotion *p) {
  size_t found = p->cfg.peers, followers = 0;
  if (p->cfg.mode == DW_ASYNC || p->cfg.min_term) return false;
  for (size_t i = 0; i < p->cfg.peers; i++) {
    const struct msg_fenced *m = &p->peer[i].last;
    if (!p->peer[i].answered || !m->has_data) continue;
    if (m->durable.epoch > p->self.durable.epoch) return false;
    if (m->durable.epoch < p->self.durable.epoch) continue;
    if (m->role == DW_PRIMARY && !m->fenced) found = i;
    followers += m->role == DW_FOLLOWER && m->staleness_ms <= FOLLOWING_MS;
  }
  const bool regions =
      p->cfg.voters && p->cfg.voters->set[VOTERS_NEW].regions.acks; /* it may be needed for its region */
  if (found == p->cfg.peers || (!regions && followers >= p->cfg.acks && promotion_need(&p->cfg) <= 2)) return false;
  p->primary = found;
  return true;
}

static void lost_the_primary(struct promotion *p) {
  const struct promotion_peer *peer = &p->peer[p->primary];
  fail(p, DW_IO, "lost the connection to the primary%s%s during the switchover: %s", peer->name[0] ? ", " : "",
       peer->name, peer->why);
}

static void drained(struct promotion *p) {
  struct promotion_peer *peer = &p->peer[p->primary];
  const struct msg_fenced *m = &peer->last;
  if (outdated(p, p->primary, p->self.durable.epoch)) return; /* this node still follows, perhaps another one */
  if (peer->unreachable) {
    lost_the_primary(p);
  } else if (p->now_ns - p->start_ns >= p->cfg.timeout_ns && m->writing) {
    fail(p, DW_TIMEOUT,
         "the switchover timed out: writes in progress on the primary still wait for its disk or for acknowledgements. "
         "Check the primary's status and try again");
  } else if (p->now_ns - p->start_ns >= p->cfg.timeout_ns) {
    fail(p, DW_TIMEOUT,
         "this node did not catch up in time: the primary's log ends at LSN %llu, this node's at LSN %llu",
         (ull)m->durable.lsn, (ull)p->self.durable.lsn);
  } else if (peer->answered && m->verdict == FENCE_REFUSED) {
    fail(p, DW_FENCED, "the primary refused the switchover: %s", m->text);
  } else if (peer->answered && (m->fenced || m->role != DW_PRIMARY)) {
    fail(p, DW_FENCED, "the primary refused the switchover: it is already handing over to another node");
  } else if (peer->answered && !m->writing && !promotion_has_more(&m->durable, &p->self.durable)) {
    choose_epoch(p);
    p->phase = PROMOTING_HANDING;
    peer->asked = peer->answered = false;
  } else if (peer->answered && p->now_ns >= p->pause_ns) {
    peer->asked = peer->answered = false;
  }
}

/* The promise that hands over may be on its way to the primary's disk: who gave up now would leave it fenced, and
 * nobody primary. So that one is waited for half as long again, and the others' have half of the time at least
 * (promotion_promised): twice `timeout_ns` in all. */
static uint64_t end_ns(const struct promotion *p) {
  const struct promotion_peer *from = &p->peer[p->primary];
  bool under_way = p->phase == PROMOTING_HANDING && from->asked && !from->answered;
  return p->start_ns + p->cfg.timeout_ns + (under_way ? p->cfg.timeout_ns / 2 : 0);
}

/* Its promise fences it, and is the first one of all: who refuses it goes on as if nothing had been asked. */
static void handed(struct promotion *p) {
  struct promotion_peer *peer = &p->peer[p->primary];
  const struct msg_fenced *m = &peer->last;
  bool more = m->writing || promotion_has_more(&m->durable, &p->self.durable);
  if (peer->unreachable) {
    lost_the_primary(p);
  } else if (peer->answered && m->verdict == FENCE_PROMISED) {
    p->phase = PROMOTING_SELF;
  } else if (p->now_ns >= end_ns(p)) {
    fail(p, DW_TIMEOUT, "the primary did not promise (vote for) epoch %llu in time", (ull)p->epoch);
  } else if (peer->answered && more) {
    p->phase = PROMOTING_DRAINING;
    peer->asked = peer->answered = false;
  } else if (peer->answered) {
    fail(p, DW_FENCED, "the primary refused the switchover: %s", m->text);
  }
}

/* ---- the coordinator's record of the regions ---------------------------------------------------- */

static uint64_t read_end_ns(const struct promotion *p) {
  const uint64_t share_ns = p->cfg.timeout_ns / (p->cfg.force ? 4 : 3);
  return p->start_ns + (share_ns < READ_REGIONS_NS ? share_ns : READ_REGIONS_NS);
}

static void await_regions(struct promotion *p) {
  if (p->now_ns < read_end_ns(p)) return;
  if (p->cfg.force)
    begin_asking(p);
  else
    fail(
        p, DW_TIMEOUT,
        "cannot promote this node: with on-region-loss=continue it must read from the coordinator (etcd) which regions "
        "are in sync, and it has no answer. Check --coordinator. A forced promotion can lose acknowledged writes");
}

static bool region_is_behind(struct promotion *p) {
  const struct voters *v = p->cfg.voters;
  const struct voter_set *own = &v->set[VOTERS_NEW];
  if (!region_counts(own, p->in_sync, own->self_region) && !region_names_has(&p->regions.in_sync, p->cfg.old_region))
    fail(p, DW_STALE,
         "cannot promote this node: its region '%s' is recorded as out of sync, so it may lack acknowledged writes. "
         "Wait until the region is in sync, or promote a node in %.200s. A forced promotion loses those writes",
         v->region[own->self_region], region_names_text(&p->regions.in_sync).text);
  return p->phase == PROMOTING_FAILED;
}

/* Nothing needs to be claimed if all voters have promised, as they must without a record. */
static void claim_or_begin(struct promotion *p) {
  const struct wal_pos recorded = {.lsn = p->regions.lsn, .epoch = p->regions.epoch};
  p->phase = PROMOTING_BEGINNING;
  if (!p->regions.since || p->cfg.force) return;
  if (epoch_term(p->epoch) <= p->regions.term || promotion_has_more(&recorded, &p->self.durable)) {
    fail(p, DW_STALE, "cannot promote this node: the coordinator's record of the regions is of a newer term or log");
    return;
  }
  p->regions.term = epoch_term(p->epoch);
  p->phase = PROMOTING_CLAIMING;
}

static uint64_t claim_end_ns(const struct promotion *p) {
  return p->start_ns + p->cfg.timeout_ns + (p->cfg.handover ? p->cfg.timeout_ns / 2 : 0);
}

/* ---- asking ---------------------------------------------------------------------------------- */

/* A lost region neither answers nor refuses, so it gets only a short time once the other voters are enough. */
static uint64_t asking_end_ns(const struct promotion *p) {
  const uint64_t silence_ns = p->cfg.timeout_ns / 8 < SILENCE_NS ? p->cfg.timeout_ns / 8 : SILENCE_NS;
  const uint64_t end = p->start_ns + p->cfg.timeout_ns / 2, early = p->asking_ns + silence_ns;
  if (!p->cfg.voters || !p->cfg.voters->set[VOTERS_NEW].regions.acks || p->cfg.handover || p->cfg.force) return end;
  if (p->cfg.min_term && promotion_relies_on_unverified(p)) return end;
  const struct tally t = tally(p, -1);
  return t.have >= t.need && early < end ? early : end;
}

/* A voter that has more counts only once this node has fetched that. */
static bool has_nothing_more(const struct promotion *p, const struct promotion_peer *peer) {
  const struct msg_fenced *m = &peer->last;
  return peer->empty || (peer->known && !(m->has_data && promotion_has_more(&m->durable, &p->self.durable)));
}

/* A voter that has not answered may be the only one left with a write that a copy has forgotten. Only an operator may
 * give that write up, so this applies to automatic failover alone. */
static bool must_hear_all_voters(struct promotion *p) {
  char missing[300];
  bool has_heard_all = true;
  for (size_t i = 0; i < p->cfg.peers; i++) has_heard_all &= has_nothing_more(p, &p->peer[i]) || is_learner(p, i);
  if (!p->cfg.min_term || p->cfg.handover || p->cfg.force || has_heard_all || !promotion_relies_on_unverified(p))
    return false;
  describe_missing(p, missing, sizeof missing);
  fail(p, DW_NOT_ENOUGH_FOLLOWERS,
       "a voter runs on a copy, so all voters must answer. Start them, or accept lost writes with 'dabbawal promote'%s",
       missing);
  return true;
}

static void asked_around(struct promotion *p) {
  char missing[300];
  if (!settled(p) && p->now_ns < asking_end_ns(p)) return;
  adopt_age_of_sources(p);
  if (begins_fetch(p) || log_is_incomplete(p)) return;
  const struct tally t = tally(p, -1);
  if (p->cfg.handover ? !find_primary(p) : !p->cfg.force && (somebody_has_more(p) || too_stale(p))) return;
  if (p->cfg.force && would_end_encryption(p)) return;
  if (t.have < t.need) {
    describe_missing(p, missing, sizeof missing);
    fail(p, DW_NOT_ENOUGH_FOLLOWERS,
         "the promotion needs %zu promises (votes) with %u nodes and %u acks, but only %zu nodes can give one%s%s",
         t.need, t.set.voters, t.set.acks, t.have,
         t.set.all ? "; all must vote, because the coordinator does not record any region as in sync" : "", missing);
    return;
  }
  if (must_hear_all_voters(p)) return;
  if (!p->cfg.handover && depends_on_primary(p)) {
    p->tries_handover = p->cfg.handover = true;
    p->was_forced = p->cfg.force;
    p->cfg.force = false; /* a forced promise does not wait for the primary's writes */
  }
  if (p->cfg.handover) {
    p->phase = PROMOTING_DRAINING;
    p->peer[p->primary].asked = p->peer[p->primary].answered = false;
    return;
  }
  choose_epoch(p);
  p->phase = PROMOTING_SELF;
  if (p->epoch < p->cfg.coordinator_epoch && !p->cfg.force && !p->cfg.min_term)
    fail(p, DW_STALE,
         "the coordinator records the newer epoch %llu, which this node and those that answer have missed. Start a "
         "node that has it, or force the promotion, which can lose the writes of that epoch",
         (ull)p->cfg.coordinator_epoch);
}

static uint64_t try_end_ns(const struct promotion *p) {
  return p->start_ns + p->cfg.timeout_ns / 4 * 3;
}

/* A plain promotion must still replace a primary that answers but is too broken to hand over. */
static void end_handover_try(struct promotion *p) {
  struct promotion_peer *from = &p->peer[p->primary];
  if (p->phase == PROMOTING_SELF) { /* the primary has promised */
    p->tries_handover = false;
    p->cfg.force = p->was_forced;
    return;
  }
  if (p->phase != PROMOTING_FAILED && p->now_ns < try_end_ns(p)) return;
  p->tries_handover = p->cfg.handover = false;
  p->cfg.force = p->was_forced;
  from->answered = !from->unreachable; /* its last answer counts */
  if (!p->cfg.force && somebody_has_more(p)) return;
  choose_epoch(p);
  p->phase = PROMOTING_SELF;
}

/* ---- promising ------------------------------------------------------------------------------- */

static void collected(struct promotion *p) {
  char missing[300];
  const struct tally t = tally(p, FENCE_PROMISED);
  const size_t need = t.need, have = t.have;
  const struct promotion_peer *from = &p->peer[p->primary];
  /* Who hands over is fenced before we begin, and has no more than we then: its pause runs out, and what it
   * acknowledged after that would be lost. */
  bool fenced = !p->cfg.handover || (from->answered && from->last.verdict == FENCE_PROMISED);
  if (p->cfg.handover && !p->cfg.force && fenced && promotion_has_more(&from->last.durable, &p->self.durable) &&
      somebody_has_more(p))
    return;
  if (p->cfg.handover && !p->cfg.force && outdated(p, p->primary, p->self.durable.epoch)) return;
  if (have >= need && fenced) {
    claim_or_begin(p);
    return;
  }
  bool late = p->now_ns - p->start_ns >= p->cfg.timeout_ns;
  if (!settled(p) && !late) return;
  if (!p->cfg.force && somebody_has_more(p)) return;
  describe_missing(p, missing, sizeof missing);
  bool beaten = false;
  for (size_t i = 0; i < p->cfg.peers; i++)
    beaten |=
        p->peer[i].answered && p->peer[i].last.verdict == FENCE_REFUSED && p->peer[i].last.promised_epoch >= p->epoch;
  fail(p,
       beaten ? DW_FENCED
       : late ? DW_TIMEOUT
              : DW_NOT_ENOUGH_FOLLOWERS,
       "the promotion got %zu of the %zu required promises (votes) for epoch %llu%s%s", have, need, (ull)p->epoch,
       fenced ? "" : ", but none from the primary that was to hand over", missing);
}

/* The driver ends this node's stream first, which may be hashing a checkpoint. Nothing has changed anywhere yet, and
 * once the time is over nothing shall: an epoch that is promised and not begun stands in the old primary's way. */
static void ended_in_time(struct promotion *p) {
  if (p->cfg.handover) return; /* the primary has promised and is fenced: only going on helps */
  if (p->now_ns - p->start_ns >= p->cfg.timeout_ns)
    fail(p, DW_TIMEOUT,
         "the promotion timed out while this node was stopping its replication stream; no node was asked to vote");
}

static void advance(struct promotion *p) {
  if (p->phase == PROMOTING_READING) await_regions(p);
  if (p->phase == PROMOTING_ASKING) asked_around(p);
  if (p->phase == PROMOTING_FETCHING) await_fetch(p);
  if (p->phase == PROMOTING_DRAINING) drained(p);
  if (p->phase == PROMOTING_HANDING) handed(p);
  if (p->tries_handover) end_handover_try(p);
  if (p->phase == PROMOTING_SELF) ended_in_time(p);
  if (p->phase == PROMOTING_PROMISING) collected(p);
  if (p->phase == PROMOTING_CLAIMING && p->now_ns >= claim_end_ns(p)) promotion_claimed(p, DW_TIMEOUT, p->now_ns);
}

/* ---- events ---------------------------------------------------------------------------------- */

bool promotion_wants(const struct promotion *p, size_t i, enum fence_what *what) {
  const struct promotion_peer *peer = &p->peer[i];
  if (i >= p->cfg.peers || peer->asked || peer->unreachable) return false;
  switch (p->phase) {
  case PROMOTING_ASKING: *what = FENCE_ASK; return true;
  case PROMOTING_DRAINING: *what = FENCE_PAUSE; return i == p->primary;
  case PROMOTING_HANDING: *what = FENCE_PROMISE; return i == p->primary;
  case PROMOTING_PROMISING: *what = FENCE_PROMISE; return true;
  case PROMOTING_BEGUN: *what = FENCE_BEGUN; return true;
  default: return false;
  }
}

void promotion_asked(struct promotion *p, size_t i) {
  p->pause_ns = p->now_ns + PROMOTION_PAUSE_NS;
  p->peer[i].asked = true;
}

/* A node that replaced a voter does not have what that voter acknowledged, so its promise must not count. */
static bool is_stranger(const struct promotion *p, size_t i, const struct msg_fenced *m) {
  const struct voter *expected = p->cfg.voters ? &p->cfg.voters->other[i] : NULL;
  return expected && (expected->node_id != m->node_id || !hash128_eq(&expected->incarnation, &m->incarnation));
}

void promotion_answer(struct promotion *p, size_t i, const struct msg_fenced *m, uint64_t now_ns) {
  clock_to(p, now_ns);
  struct promotion_peer *peer = &p->peer[i];
  if (i >= p->cfg.peers || !peer->asked) return;
  if (is_stranger(p, i, m)) {
    promotion_unreachable(p, i, "the node there is not the member that had this address", now_ns);
    return;
  }
  peer->answered = peer->known = true;
  peer->last = *m;
  advance(p);
}

/* What it has promised stays, whatever becomes of the connection. */
static bool has_handed_over(const struct promotion *p, size_t i) {
  return p->cfg.handover && i == p->primary && (p->phase == PROMOTING_SELF || p->phase == PROMOTING_PROMISING);
}

void promotion_unreachable(struct promotion *p, size_t i, const char *why, uint64_t now_ns) {
  clock_to(p, now_ns);
  if (i >= p->cfg.peers) return;
  struct promotion_peer *peer = &p->peer[i];
  peer->unreachable = true;
  if (!has_handed_over(p, i)) peer->answered = false;
  snprintf(peer->why, sizeof peer->why, "%s", why);
  advance(p);
}

void promotion_peer_is_empty(struct promotion *p, size_t i) {
  if (i < p->cfg.peers && p->phase == PROMOTING_ASKING) p->peer[i].empty = true;
}

void promotion_self_now(struct promotion *p, const struct promotion_self *self) {
  if (p->phase <= PROMOTING_DRAINING) p->self = *self;
}

void promotion_count_with(struct promotion *p, dw_mode mode, uint32_t acks) {
  p->cfg.mode = mode;
  p->cfg.acks = acks;
}

void promotion_regions_read(struct promotion *p, const struct region_record *record, uint64_t now_ns) {
  clock_to(p, now_ns);
  if (p->phase != PROMOTING_READING) return;
  const bool valid = record->since == voters_since(p->cfg.voters);
  if (valid) p->regions = *record;
  if (!p->cfg.force) p->in_sync = valid ? voters_mask(p->cfg.voters, &record->in_sync) : REGIONS_UNKNOWN;
  if (!p->cfg.force && region_is_behind(p)) return;
  begin_asking(p);
  advance(p);
}

void promotion_claimed(struct promotion *p, int rc, uint64_t now_ns) {
  clock_to(p, now_ns);
  if (p->phase != PROMOTING_CLAIMING) return;
  if (rc == DW_OK)
    p->phase = PROMOTING_BEGINNING;
  else if (rc == DW_CONFLICT)
    fail(p, DW_FENCED,
         "the coordinator's record of the regions, or its lease, changed during the promotion; try again");
  else
    fail(p, DW_TIMEOUT, "the promotion could not write its term to the coordinator (etcd); try again");
}

void promotion_fetched(struct promotion *p, const char *why, const struct promotion_self *self, uint64_t now_ns) {
  clock_to(p, now_ns);
  if (p->phase != PROMOTING_FETCHING) return;
  struct promotion_peer *source = &p->peer[p->source];
  const bool complete = !promotion_has_more(&source->last.durable, &self->durable);
  const uint64_t used_ns = p->now_ns - p->start_ns;
  p->self = *self;
  source->failed_fetches += !complete;
  snprintf(p->fetch_error, sizeof p->fetch_error, "%s", complete ? "" : why);
  if (complete) p->cfg.max_lag_ms = 0; /* begins_fetch has checked it, and without a primary the age is unknown now */
  p->cfg.timeout_ns -= used_ns < p->cfg.timeout_ns ? used_ns : p->cfg.timeout_ns;
  p->start_ns = p->now_ns;
  for (size_t i = 0; i < p->cfg.peers; i++) p->peer[i].silent = !p->peer[i].answered && !p->peer[i].empty;
  ask_all(p);
  begin_asking(p);
}

void promotion_tick(struct promotion *p, uint64_t now_ns) {
  clock_to(p, now_ns);
  advance(p);
}

void promotion_promised(struct promotion *p, int rc, const char *text, const struct promotion_self *self,
                        uint64_t now_ns) {
  clock_to(p, now_ns);
  if (p->phase != PROMOTING_SELF) return;
  if (rc) {
    fail(p, rc, "%s", text);
    return;
  }
  p->self = *self;
  if (!p->cfg.handover && log_is_incomplete(p)) return; /* the stream may have installed a checkpoint before it ended */
  ask_all(p);
  if (p->cfg.handover) {
    p->peer[p->primary].asked = p->peer[p->primary].answered = true;
    uint64_t half = p->cfg.timeout_ns / 2;
    if (p->now_ns - p->start_ns > half) p->start_ns = p->now_ns - half;
  }
  p->phase = PROMOTING_PROMISING;
  advance(p);
}

void promotion_begun(struct promotion *p, int rc, const char *text, uint64_t now_ns) {
  clock_to(p, now_ns);
  if (p->phase != PROMOTING_BEGINNING) return;
  if (rc) {
    fail(p, rc, "%s", text);
    return;
  }
  for (size_t i = 0; i < p->cfg.peers; i++) p->peer[i].unreachable = false; /* once more: it is worth knowing */
  ask_all(p);
  p->phase = PROMOTING_BEGUN;
}

void promotion_members_changed(struct promotion *p) {
  if (p->phase > PROMOTING_SELF) return;
  p->tries_handover = false;
  fail(p, DW_STALE, "the cluster's members changed during the promotion; try again");
}

void promotion_beaten(struct promotion *p, uint64_t epoch, uint64_t node_id) {
  p->tries_handover = false;
  if (!promotion_settled(p))
    fail(p, DW_FENCED, "node %llu was elected first: it was promised epoch %llu", (ull)node_id, (ull)epoch);
}

/* ---- looking --------------------------------------------------------------------------------- */

enum promotion_step promotion_next(const struct promotion *p) {
  switch (p->phase) {
  case PROMOTING_READING: return PROMOTION_READ_REGIONS;
  case PROMOTING_CLAIMING: return PROMOTION_CLAIM;
  case PROMOTING_FETCHING: return PROMOTION_FETCH;
  case PROMOTING_SELF: return PROMOTION_PROMISE_SELF;
  case PROMOTING_BEGINNING: return PROMOTION_BEGIN;
  case PROMOTING_BEGUN: return PROMOTION_BEGUN;
  case PROMOTING_FAILED: return PROMOTION_FAILED;
  default: return PROMOTION_WAIT;
  }
}

bool promotion_settled(const struct promotion *p) {
  return p->phase == PROMOTING_BEGUN || p->phase == PROMOTING_FAILED;
}

uint64_t promotion_epoch(const struct promotion *p) {
  return p->epoch;
}

/* Of the last question: before the one for promises nobody else was asked for any, but the primary that hands over. */
bool promotion_lonely(const struct promotion *p) {
  for (size_t i = 0; i < p->cfg.peers; i++) {
    const struct promotion_peer *peer = &p->peer[i];
    if (peer->asked && !(peer->answered && peer->last.verdict == FENCE_REFUSED)) return false;
  }
  return true;
}

struct region_names promotion_regions_heard(const struct promotion *p) {
  const struct voters *v = p->cfg.voters;
  struct region_names heard = {0};
  for (size_t i = 0; v && i < p->cfg.peers; i++)
    if (p->peer[i].known) (void)region_names_add(&heard, v->region[v->other[i].region[VOTERS_NEW]]);
  return heard;
}

uint64_t promotion_next_tick(const struct promotion *p) {
  if (p->phase == PROMOTING_READING) return read_end_ns(p);
  if (p->phase == PROMOTING_CLAIMING) return claim_end_ns(p);
  if (p->phase == PROMOTING_ASKING) return asking_end_ns(p);
  if (p->phase == PROMOTING_FETCHING) return end_ns(p);
  uint64_t end = p->tries_handover ? try_end_ns(p) : end_ns(p);
  if (p->phase == PROMOTING_DRAINING) return p->peer[p->primary].answered && p->pause_ns < end ? p->pause_ns : end;
  if (p->phase == PROMOTING_SELF && p->cfg.handover) return UINT64_MAX;
  return p->phase >= PROMOTING_HANDING && p->phase <= PROMOTING_PROMISING ? end : UINT64_MAX;
}

int promotion_error(const struct promotion *p, const char **text) {
  *text = p->text;
  return p->code;
}
