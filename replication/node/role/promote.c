/* A promotion's driver: connections to all peers (asker.h), and the machine of promotion.h between them.
 *
 * The stream from the old primary goes on while others are asked what they have, and ends before this node promises the
 * new epoch to itself. If the promotion fails after that the stream is taken up again, and this node's own promise back
 * unless others gave theirs; what is promised stands, so an old primary of a lower epoch is fenced as soon as one of
 * them comes to it: the next promotion, or a newer primary, ends that.
 *
 * To fetch missing commits, the candidate follows the node that has them, like a cascaded follower. That stream
 * outlives a promotion that times out, so that a large fetch completes during later attempts.
 *
 * Once the epoch has begun the asker has his answer; the news goes to the peers for a moment longer, or until somebody
 * wants another change of roles: a primary that has to stand down can't wait for peers that do not listen.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/encryption/encryption.h"
#include "engine/maintenance/forecast.h"
#include "engine/role/removed.h"
#include "engine/role/history.h"
#include "replication/election/promotion.h"
#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "replication/node/role/role_watch.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define PROMOTE_TIMEOUT_MS 5000u
#define PROMOTE_NEWS_NS 2000000000ull /* for telling the peers that the epoch has begun */
#define FOLLOWERS_NS 2000000000ull    /* for the followers to connect to the new primary */

struct candidate {
  struct promotion p;
  struct voters voters; /* of the membership record when the promotion began */
  uint64_t changes;     /* engine_quorum_changes at that time */
  unsigned views;       /* node_membership.views; while it is the same, peer i is n->ids.at[i] */
  struct engine_identity id;
  char own[MSG_ADDRESS_BYTES];
  struct engine_promise before; /* what this node had promised when it promised itself the new epoch */
  bool fetching, promised, beginning, answered;
  uint64_t news_ns; /* until then peers are told */
  size_t count;
  struct asker peer[PROMOTION_PEERS];
};

void promote_own_address(const struct node *n, char out[MSG_ADDRESS_BYTES]) {
  struct address a;
  out[0] = '\0';
  if (!n->opt->listen || address_parse(n->opt->listen, &a)) return;
  if (address_is_wildcard(&a)) a.host[0] = '\0';
  snprintf(a.port, sizeof a.port, "%u", n->listen_port);
  (void)address_join(&a, out, MSG_ADDRESS_BYTES);
}

/* ---- peers ------------------------------------------------------------------------------------ */

static void drop_unreachable_peer(struct candidate *c, size_t i) {
  struct asker *a = &c->peer[i];
  char text[200];
  snprintf(text, sizeof text, "%.190s", asker_why(a));
  if (asker_found_no_data(a)) promotion_peer_is_empty(&c->p, i);
  asker_drop(a);
  promotion_unreachable(&c->p, i, text, node_now(a->n));
  transport_pump_again(a->n->t);
}

static void peer_pump(struct node *n, struct candidate *c, size_t i) {
  struct asker *a = &c->peer[i];
  enum fence_what what;
  enum asker_state state = asker_pump(a);
  /* While a silent node is waited for, the others close their idle connections. Their answers still count. */
  if (state == ASKER_FAILED && c->p.phase == PROMOTING_ASKING && c->p.peer[i].answered) {
    asker_drop(a);
    return;
  }
  if (state == ASKER_FAILED) {
    drop_unreachable_peer(c, i);
    return;
  }
  if (state == ASKER_ANSWERED) {
    const struct msg_fenced *m = asker_take(a);
    if (c->views == n->membership.views) peer_identity_learned(n, i, m);
    promotion_answer(&c->p, i, m, node_now(n));
    state = ASKER_IDLE;
  }
  if (!promotion_wants(&c->p, i, &what)) return;
  if (state == ASKER_NONE) asker_dial(a);
  if (state != ASKER_IDLE) return;
  promotion_asked(&c->p, i);
  struct msg_fence ask = {.what = (uint8_t)what, .force = c->p.cfg.force, .durable = c->p.self.durable};
  ask.epoch_hash = engine_epoch_hash(n->e, ask.durable.epoch);
  if (what == FENCE_PROMISE || what == FENCE_BEGUN) ask.epoch = promotion_epoch(&c->p);
  memcpy(ask.address, c->own, sizeof ask.address);
  asker_ask(a, &ask);
}

/* ---- life ------------------------------------------------------------------------------------- */

static void fill_self(struct node *n, struct promotion_self *self) {
  struct engine_positions pos;
  struct engine_promise promise;
  engine_positions(n->e, &pos);
  engine_promised(n->e, &promise);
  *self = (struct promotion_self){.durable = pos.tail,
                                  .staleness_ms = pos.staleness_ms,
                                  .promised_epoch = promise.epoch,
                                  .is_copy = history_may_lack_writes(n->e),
                                  .lacks = pos.lacks,
                                  .encrypted = encryption_log_key(n->e) != 0};
}

static int check_start(struct node *n, bool force) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  if (n->role == DW_PRIMARY)
    return dw_fail(DW_INVALID, pos.fenced ? "cannot promote a fenced primary; make it follow the current primary first"
                                          : "this node is already the primary");
  if (encryption_check_promotion(n->e)) return DW_BAD_KEY;
  if (residency_check_promotion(n)) return DW_RESIDENCY;
  if (pos.tail.epoch == 0) return dw_fail(DW_INVALID, "cannot promote this follower: it has no data yet");
  if (engine_removed(n->e)) return engine_refuse_removed(n->e);
  if (n->membership.record && !n->ids.voters.set[VOTERS_NEW].self && !force)
    return dw_fail(DW_INVALID, "cannot promote this node: it is not a voter of the cluster. A new member gets its vote "
                               "from the primary once it has caught up; see 'dabbawal member list'");
  if (!n->membership.record && !n->opt->peers && !force)
    return dw_fail(DW_INVALID, "cannot promote this node: no peers are configured, so no other node can vote. List the "
                               "other nodes in the peers option, or force the promotion");
  return engine_sound(n->e); /* else the old primary would be fenced for nothing */
}

uint32_t promote_priority(struct node *n) {
  struct disk_usage_report disk;
  engine_disk_usage(n->e, &disk);
  return n->role == DW_FOLLOWER && (disk.full || check_start(n, false)) ? 0 : engine_priority(n->e);
}

static void finish(struct node *n) {
  struct candidate *c = n->candidate;
  for (size_t i = 0; i < c->count; i++) asker_drop(&c->peer[i]);
  n->candidate = NULL;
  regions_end_promotion(n);
  free(c);
  change_role_resume(n);
}

/* Whoever was faster has perhaps begun a lower epoch, and would be fenced by the one that comes to nothing here. But
 * where another node may have promised that one, too, its number must be known to the next candidate, or he chooses one
 * below. */
static void unpromise(struct node *n) {
  const struct candidate *c = n->candidate;
  struct engine_promise now;
  engine_promised(n->e, &now);
  if (!c->promised || !promotion_lonely(&c->p) || now.epoch != promotion_epoch(&c->p) || now.node_id != c->id.node_id)
    return;
  if (engine_unpromise(n->e, now.epoch, &c->before))
    engine_log(n->e, DW_LOG_WARN, "cannot withdraw this node's vote for itself after the failed promotion: %s",
               dw_last_error());
}

static void failed(struct node *n, int code, const char *why) {
  unpromise(n);
  engine_log(n->e, DW_LOG_WARN, "promotion failed (%s): %s", dw_rc_name(code), why);
  change_role_answer(n, code, why);
  finish(n);
}

/* Starts the machine with the current members. */
static void start_machine(struct node *n, struct promotion_config *cfg, uint64_t now_ns) {
  struct candidate *c = n->candidate;
  struct promotion_self self;
  c->count = asker_peers(n, c->peer, PROMOTION_PEERS);
  fill_self(n, &self);
  cfg->node_id = c->id.node_id;
  cfg->peers = c->count;
  c->voters = n->ids.voters;
  c->changes = n->membership.changes;
  c->views = n->membership.views;
  cfg->voters = c->voters.sets ? &c->voters : NULL;
  const struct member_entry *me = membership_self(n);
  snprintf(cfg->old_region, sizeof cfg->old_region, "%s", me && me->was_voter ? me->old_region : "");
  promotion_start(&c->p, cfg, &self, now_ns);
  for (size_t i = 0; i < c->count; i++) promotion_name(&c->p, i, c->peer[i].address);
}

void promote_start(struct node *n, const struct role_request *r, uint64_t now_ns) {
  const dw_promote_options *opt = &r->opt;
  char why[400];
  int rc = membership_refresh(n);
  struct node_settings all; /* a primary with fewer acks than we ask for may have acknowledged what we lack */
  members_careful(n, &all);
  struct promotion_config cfg = {.mode = (dw_mode)all.mode,
                                 .acks = all.acks,
                                 .handover = opt->handover,
                                 .force = opt->force,
                                 .max_lag_ms = opt->max_lag_ms,
                                 .min_term = opt->min_term,
                                 .was_last_primary = r->was_last_primary,
                                 .coordinator_epoch = n->coordinator_epoch,
                                 .timeout_ns = (opt->timeout_ms ? opt->timeout_ms : PROMOTE_TIMEOUT_MS) * 1000000ull};
  struct candidate *c = NULL;
  if (rc == DW_OK) rc = check_start(n, opt->force);
  /* The lease that it was asked for under may be another's by now. */
  if (rc == DW_OK && opt->min_term && now_ns > r->asked_ns + cfg.timeout_ns)
    rc = dw_fail(DW_TIMEOUT, "the promotion timed out before it could start. Nothing was changed");
  if (rc == DW_OK) rc = n->env->ops->random(n->env, &cfg.draw, sizeof cfg.draw);
  if (rc == DW_OK && !(c = calloc(1, sizeof *c))) rc = dw_fail_nomem(sizeof *c);
  if (rc) {
    dw_error_copy(why, sizeof why);
    change_role_answer(n, rc, why);
    return;
  }
  n->candidate = c;
  engine_identity(n->e, &c->id);
  promote_own_address(n, c->own);
  if (daemon_hooks_advertise(n->e)) snprintf(c->own, sizeof c->own, "%s", daemon_hooks_advertise(n->e));
  start_machine(n, &cfg, now_ns);
  engine_log(n->e, opt->force ? DW_LOG_WARN : DW_LOG_INFO,
             "starting promotion with %zu peers%s; promises (votes) needed: %zu", c->count,
             opt->force ? " (forced)" : "", promotion_need(&cfg));
  transport_pump_again(n->t);
}

bool promote_yield(struct node *n, uint64_t epoch, uint64_t node_id) {
  struct candidate *c = n->candidate;
  if (!c || promotion_settled(&c->p)) return true;
  if (promotion_next(&c->p) == PROMOTION_BEGIN) return false;
  promotion_beaten(&c->p, epoch, node_id);
  transport_pump_again(n->t);
  return true;
}

static void give_up(struct node *n, int code, const char *why) {
  if (!n->candidate || n->role_change.job) return;
  if (promotion_next(&n->candidate->p) != PROMOTION_BEGUN) {
    failed(n, code, why);
    return;
  }
  if (!n->candidate->answered) change_role_answer(n, DW_OK, "");
  finish(n); /* the news is all that is left of it */
}

const struct promotion *promote_current(const struct node *n) {
  return n->candidate ? &n->candidate->p : NULL;
}

void promote_stop(struct node *n) {
  give_up(n, DW_CLOSED, "the engine is closing");
}

/* The nodes that have answered are about to follow. A node that is promoted alone refuses sync writes at once. */
static void expect_followers(struct node *n, uint64_t until_ns) {
  const struct candidate *c = n->candidate;
  bool answered = false;
  for (size_t i = 0; i < c->count; i++) answered |= c->p.peer[i].known;
  engine_expect_followers(n->e, answered ? until_ns : 0);
}

void promote_begun(struct node *n, int rc, const char *why) {
  if (!n->candidate) return;
  expect_followers(n, node_now(n) + FOLLOWERS_NS);
  promotion_begun(&n->candidate->p, rc, why, node_now(n));
  if (n->stopping && rc == DW_OK) {
    change_role_answer(n, DW_OK, "");
    finish(n);
  } else if (n->stopping) {
    failed(n, rc, why);
  }
  transport_pump_again(n->t);
}

/* ---- driving ---------------------------------------------------------------------------------- */

/* The log may gain or lose a membership record until the stream has ended. */
static bool same_members(struct node *n) {
  struct candidate *c = n->candidate;
  if (engine_quorum_changes(n->e) == c->changes) return true;
  promotion_members_changed(&c->p);
  return false;
}

/* Promises the epoch to ourselves: durable before anybody else is asked for it. */
static void promise_self(struct node *n) {
  struct candidate *c = n->candidate;
  struct promotion_self self;
  char why[300] = "";
  if (!same_members(n)) return;
  engine_promised(n->e, &c->before);
  int rc = engine_replica_sync(n->e, NULL);
  if (rc == DW_OK) rc = engine_promise(n->e, promotion_epoch(&c->p), c->id.node_id, c->own);
  c->promised = rc == DW_OK;
  if (rc) dw_error_copy(why, sizeof why);
  fill_self(n, &self);
  promotion_promised(&c->p, rc, why, &self, node_now(n));
}

/* Replaces the stream from the old primary, unless an earlier promotion has left a fetch from the same node running. */
static int begin_fetch(struct node *n, const char *source) {
  struct candidate *c = n->candidate;
  for (size_t i = 0; i < c->count; i++) asker_drop(&c->peer[i]); /* idle connections would time out */
  c->fetching = follow_fetches_from(n, source);
  if (c->fetching || !change_role_stream_ended(n)) return DW_OK;
  engine_log(n->e, DW_LOG_INFO, "fetching missing commits from %s, whose log ends at LSN %llu, before the promotion",
             source, (unsigned long long)c->p.peer[c->p.source].last.durable.lsn);
  const int rc = follow_create_fetch(n, source);
  if (rc) follow_destroy(n);
  c->fetching = rc == DW_OK;
  transport_pump_again(n->t);
  return rc;
}

/* The fetched log may have other members, or a record that forbids this node's promotion. */
static int end_fetch(struct node *n, uint64_t now_ns) {
  struct candidate *c = n->candidate;
  struct promotion_self self;
  char why[MSG_TEXT_BYTES];
  snprintf(why, sizeof why, "%s", n->follow ? follow_error(n) : "");
  if (!change_role_stream_ended(n)) return DW_OK;
  c->fetching = false;
  int rc = engine_replica_sync(n->e, NULL);
  if (rc == DW_OK) rc = membership_refresh(n);
  if (rc == DW_OK) rc = check_start(n, false);
  if (rc) return rc;
  change_role_resume(n);
  fill_self(n, &self);
  promotion_fetched(&c->p, why, &self, now_ns);
  if (n->membership.changes != c->changes) {
    struct promotion_config cfg = c->p.cfg;
    regions_end_promotion(n);
    start_machine(n, &cfg, now_ns);
  }
  transport_pump_again(n->t);
  return DW_OK;
}

static void fetch(struct node *n, uint64_t now_ns) {
  struct candidate *c = n->candidate;
  const char *source = c->peer[c->p.source].address;
  char why[400];
  const int rc = !c->fetching ? begin_fetch(n, source) : follow_fetches_from(n, source) ? DW_OK : end_fetch(n, now_ns);
  if (rc == DW_OK) return;
  dw_error_copy(why, sizeof why);
  failed(n, rc, why);
}

/* An election proves that nothing is lost only if enough voters remember what they have acknowledged. A primary that
 * hands over has all writes, and has checked that this node has them too. */
static dw_history_gap gap_of(struct node *n, const struct promotion *p) {
  if (p->cfg.handover && !p->cfg.force) return DW_GAP_NONE;
  const bool copied = history_may_lack_writes(n->e) || promotion_relies_on_unverified(p);
  return copied ? DW_GAP_COPY : p->cfg.force ? DW_GAP_FORCED : DW_GAP_NONE;
}

static bool all_told(const struct candidate *c) {
  for (size_t i = 0; i < c->count; i++)
    if (!c->p.peer[i].answered && !c->p.peer[i].unreachable) return false;
  return true;
}

void promote_end_news(struct node *n) {
  if (n->candidate && n->candidate->answered && !n->role_change.job) finish(n);
}

static void begun(struct node *n, uint64_t now_ns) {
  struct candidate *c = n->candidate;
  if (!c->answered) {
    c->answered = true;
    c->news_ns = now_ns + PROMOTE_NEWS_NS;
    change_role_answer(n, DW_OK, "");
    transport_pump_again(n->t);
  } else if (all_told(c) || now_ns >= c->news_ns) {
    finish(n);
  }
}

static uint64_t sooner(uint64_t a, uint64_t b) {
  return a < b ? a : b;
}

uint64_t promote_pump(struct node *n, uint64_t now_ns) {
  struct candidate *c = n->candidate;
  const char *why;
  if (!c) return UINT64_MAX;
  if (n->follow) {
    struct promotion_self self;
    fill_self(n, &self);
    promotion_self_now(&c->p, &self);
  }
  struct node_settings all; /* the primary may still tell who has others */
  members_careful(n, &all);
  promotion_count_with(&c->p, (dw_mode)all.mode, all.acks);
  if (!c->fetching) (void)same_members(n);
  promotion_tick(&c->p, now_ns);
  for (size_t i = 0; i < c->count && !engine_removed(n->e); i++) peer_pump(n, c, i);
  if (engine_removed(n->e)) {
    give_up(n, DW_INVALID, REMOVED_TEXT);
    return UINT64_MAX;
  }
  switch (promotion_next(&c->p)) {
  case PROMOTION_WAIT: break;
  case PROMOTION_READ_REGIONS:
  case PROMOTION_CLAIM: regions_serve_promotion(n, &c->p); break;
  case PROMOTION_FETCH: fetch(n, now_ns); break;
  case PROMOTION_PROMISE_SELF:
    if (change_role_stream_ended(n)) {
      promise_self(n);
      transport_pump_again(n->t);
    }
    break;
  case PROMOTION_BEGIN:
    if (!c->beginning) {
      c->beginning = true;
      expect_followers(n, UINT64_MAX); /* their time starts when the disk has the epoch */
      const dw_history_gap gap = gap_of(n, &c->p);
      role_watch_elected(n, &c->p.cfg, gap == DW_GAP_COPY);
      if (!c->p.cfg.handover) cluster_time_note_takeover(n->e);
      change_role_begin_epoch(n, promotion_epoch(&c->p), gap);
    }
    break;
  case PROMOTION_BEGUN: begun(n, now_ns); break;
  case PROMOTION_FAILED: {
    int code = promotion_error(&c->p, &why);
    char text[400];
    snprintf(text, sizeof text, "%s", why);
    failed(n, code, text);
    break;
  }
  }
  if (!n->candidate) return UINT64_MAX;
  return sooner(promotion_next_tick(&c->p), c->answered ? c->news_ns : UINT64_MAX);
}
