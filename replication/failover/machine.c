/* The failover machine: leases, deadlines, roles. failover.h has the picture, machine_choose.c the judgement of who
 * leads, machine_act.c turns wishes into actions.
 *
 * Three things drive it. Time: the deadline of a primary, the turn of a candidate. Answers: only one request is out at
 * any time, so a view is never older than a transaction answered before it. And the node itself: a primary whose log
 * has failed, or that was fenced by a promotion that somebody made by hand, gives the lease back.
 *
 * An answer that was lost is never guessed at. Whether a transaction was done, the next view tells: a leader key
 * with this node's id is taken over (again), whatever became of the request that put it there. Always with a new lease:
 * what was asked for under an older one, and was given up, may still be carried out, and must not meet the new key.
 */
#include "replication/failover/machine.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/failover/machine_internal.h"
#include "wal/base/status.h"

#define MS 1000000ull
#define SURVEY_NS (10000 * MS)

typedef unsigned long long ull;

struct failover *failover_create(const struct failover_options *o) {
  struct failover *f = calloc(1, sizeof *f);
  if (!f) return NULL;
  f->opt = *o;
  f->reachable = true;
  return f;
}

void failover_destroy(struct failover *f) {
  free(f);
}

const char *failover_state_name(enum failover_state s) {
  static const char *const names[] = {"waiting", "standing", "taking", "promoting", "leading", "kept", "stopped"};
  return (unsigned)s < sizeof names / sizeof *names ? names[s] : "unknown";
}

/* ---- saying what is done and why -------------------------------------------------------------------- */

static void audit(struct failover *f, const char *event, uint64_t since_ns, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
static void audit(struct failover *f, const char *event, uint64_t since_ns, const char *fmt, ...) {
  if (f->audit_count == AUDITS_MAX) { /* nobody fetches them: keep the newest */
    memmove(f->audits, f->audits + 1, (AUDITS_MAX - 1) * sizeof *f->audits);
    f->audit_count--;
  }
  struct failover_audit *a = &f->audits[f->audit_count++];
  *a = (struct failover_audit){.event = event,
                               .from_node = f->before.node_id,
                               .from_epoch = f->before.epoch,
                               .from_lsn = f->before_lsn,
                               .to_node = f->opt.node_id,
                               .to_epoch = f->st.epoch,
                               .to_lsn = f->st.durable_lsn,
                               .duration_ns = since_ns && f->now > since_ns ? f->now - since_ns : 0};
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(a->why, sizeof a->why, fmt, ap);
  va_end(ap);
  snprintf(f->decision, sizeof f->decision, "%s: %.200s", event, a->why);
}

static void held_back(struct failover *f, const char *why) {
  if (strcmp(f->held, why) == 0) return;
  snprintf(f->held, sizeof f->held, "%s", why);
  if (why[0] && f->view.has_record)
    audit(f, "held-back", f->lost_ns, "there is no primary, and this node is not a candidate: %s", why);
}

/* ---- stepping down ------------------------------------------------------------------------------------ */

static uint64_t newest_epoch(const struct failover *f) {
  return f->view.record.epoch > f->st.epoch ? f->view.record.epoch : f->st.epoch;
}

/* A node that has given the lease back leaves it to the others for a while. Once one of them has been promoted, a
 * longer wait would only delay the next failover. */
static bool leaves_lease_to_others(const struct failover *f) {
  return f->now < f->not_before_ns && newest_epoch(f) <= f->resigned_epoch;
}

static void step_down(struct failover *f, bool resign, const char *why) {
  /* The status of a primary that was replaced may already show its successor's epoch. */
  f->resigned_epoch = f->state == FO_LEADING || f->state == FO_KEPT ? f->own_epoch : newest_epoch(f);
  uint64_t since = f->valid_until_ns > f->opt.ttl_ns ? f->valid_until_ns - f->opt.ttl_ns / 5 * 4 : 0;
  f->before = (struct failover_leader){.node_id = f->opt.node_id, .epoch = f->st.epoch};
  f->before_lsn = f->st.durable_lsn;
  audit(f, "stepped-down", since, "%s", why);
  f->audits[f->audit_count - 1].to_node = 0;
  f->state = FO_WAITING;
  f->want_demote = true;
  f->demote_at = f->resign_at = 0;
  f->want_resign = resign;
  f->want_record = f->want_promote = f->want_restricted = false;
  f->lost = false;
  f->look_at = f->now;
  f->not_before_ns = f->now + (resign ? f->opt.ttl_ns : 0);
}

static bool may_keep(const struct failover *f) {
  const uint32_t acks = failover_acks(f);
  const struct failover_membership *m = &f->st.membership;
  const bool enough = m->by_region ? m->has_quorum : f->st.sync_followers >= acks && !m->old_acks_short;
  return f->opt.keep && acks && f->st.all_sync && enough;
}

/* The lease can't be renewed, or is not ours any more. Nobody else is known to lead. */
static void lose_lease(struct failover *f, const char *why) {
  if (!may_keep(f)) {
    step_down(f, false, why);
    return;
  }
  if (f->state == FO_KEPT) return;
  audit(f, "kept", 0, "%s; this node stays primary because %u followers acknowledge its writes (%u needed)", why,
        f->st.sync_followers, failover_acks(f));
  f->state = FO_KEPT;
  f->want_restricted = true;
  f->look_at = f->now;
}

static void lease_gone(struct failover *f) {
  f->lease = 0;
  f->valid_until_ns = 0;
  f->grant_at = f->now;
  const char *why = "the coordinator says that the lease has expired or was revoked";
  if (f->state == FO_LEADING) lose_lease(f, why);
  if (f->state == FO_PROMOTING) step_down(f, false, why); /* the key is gone with it, whatever lease comes next */
}

static const char *trouble(const struct failover *f) {
  if (f->st.removed) return "this node was removed from the cluster";
  if (f->yield.active) return "this node's disk is full, and a follower has space";
  return f->st.hangs ? "this node's disk does not respond" : "this node's WAL or store has failed";
}

/* A node that is opened with the lease, or asks for promises, and whose disk hangs meanwhile. What becomes of it
 * is heard later, if ever: until then it stands for nothing. */
static void watch_promoting(struct failover *f) {
  if (f->promoting && !f->st.healthy) step_down(f, true, trouble(f));
}

/* It acknowledges nothing any more. Perhaps it hands over just now: then its successor still has to hear of that, on
 * connections that a change of roles would close, and tells this node to follow. */
static void make_way(struct failover *f) {
  step_down(f, true, "fenced: a newer epoch was promised to another node");
  f->demote_at = f->now + f->opt.renew_ns;
  f->makes_way = true;
  failover_keep_key_for_successor(f);
}

static void watch_leading(struct failover *f) {
  bool kept = f->state == FO_KEPT;
  f->lost = false;
  if (!f->st.healthy)
    step_down(f, true, trouble(f));
  else if (!f->st.primary)
    make_way(f);
  else if (!kept && f->now >= f->valid_until_ns)
    lose_lease(f, "the lease could not be renewed, and may expire soon");
  else if (kept && !may_keep(f))
    step_down(f, false,
              "this primary has no valid lease, and too few followers acknowledge writes to continue without one");
}

static void give_way(struct failover *f, const struct failover_member *newer) {
  char why[FAILOVER_WHY];
  snprintf(why, sizeof why, "node %llu has followed the newer epoch %llu, and this node is at epoch %llu",
           (ull)newer->node_id, (ull)newer->epoch, (ull)f->st.epoch);
  step_down(f, true, why);
}

/* Somebody was promoted by hand while this node is being opened with the lease: he is to have it. */
static void check_opening(struct failover *f) {
  const struct failover_member *newer = failover_superseded(f);
  if (f->promoting && !f->st.open && newer) give_way(f, newer);
}

/* What a view says to the primary. */
static void check_leading(struct failover *f) {
  const struct failover_view *v = &f->view;
  const struct failover_member *newer = failover_superseded(f);
  char why[FAILOVER_WHY];
  if (v->has_leader && v->leader.node_id != f->opt.node_id) {
    snprintf(why, sizeof why, "node %llu now holds the primary's lease", (ull)v->leader.node_id);
    step_down(f, false, why);
  } else if (newer) {
    give_way(f, newer);
  } else if (failover_term_claimed(f)) {
    step_down(f, true, "another promotion has claimed a newer term in the coordinator's record of the regions");
  } else if (f->state == FO_LEADING && (!v->has_leader || v->leader.lease != f->lease)) {
    lose_lease(f, "the coordinator's leader key, which names the primary, is gone or belongs to another lease");
  } else if (f->state == FO_KEPT) {
    if (v->has_record && v->record.node_id != f->opt.node_id) {
      snprintf(why, sizeof why, "node %llu was promoted meanwhile", (ull)v->record.node_id);
      step_down(f, false, why);
    } else if (v->has_leader && v->leader.lease == f->lease && f->now < f->valid_until_ns) {
      f->state = FO_LEADING;
      f->want_restricted = false;
      f->unpublished = true;
      audit(f, "back", 0, "the coordinator is reachable again, and the lease was renewed in time");
    }
  }
  /* A request that had been given up, and was carried out, took the key once more. */
  if (f->state == FO_LEADING && v->has_leader && v->leader.epoch != f->st.epoch) f->want_record = true;
  if (f->state == FO_LEADING && v->has_record && v->record.members_version != failover_members_version(f))
    f->want_record = true;
}

/* Another cluster has the name. What leads by a lease stops: it is the other's. A primary that a person made goes on,
 * as one without a coordinator. */
static void note_stranger(struct failover *f) {
  char theirs[33], ours[33];
  bool was = f->stranger;
  f->stranger = failover_stranger(f);
  if (!f->stranger) return;
  if (f->state != FO_WAITING && f->state != FO_STANDING)
    step_down(f, false, "another cluster owns this --cluster-name in the coordinator");
  f->state = FO_WAITING;
  f->lost = false;
  f->grant_at = f->look_at = f->now + f->opt.poll_ns;
  if (was) return;
  hash128_hex(&f->view.cluster, theirs);
  hash128_hex(&f->st.cluster, ours);
  audit(f, "stranger", 0,
        "this --cluster-name belongs to cluster %s, but this node is in %s, so failover is off. Change --cluster-name "
        "or correct --data",
        theirs, ours);
}

/* ---- standing ----------------------------------------------------------------------------------------- */

/* Primary by somebody's hand (dabbawal promote), without the lease. The one with the newer epoch is right; a moment is
 * granted to the other one to find out that it was fenced, and to give the lease back, or to lose it if it is dead. */
static void primary_without_lease(struct failover *f) {
  const struct failover_leader *l = &f->view.leader;
  uint64_t grace = f->opt.ttl_ns + f->opt.missed_renewals * f->opt.renew_ns;
  if (!f->odd_since_ns) f->odd_since_ns = f->now;
  if (l->epoch < f->st.epoch && f->view_sent_ns < f->odd_since_ns + grace) return;
  f->odd_since_ns = 0;
  char why[FAILOVER_WHY];
  snprintf(why, sizeof why, "this node is primary, but node %llu has the lease", (ull)l->node_id);
  step_down(f, false, why);
}

static void notice_loss(struct failover *f, bool dead) {
  if (f->lost) return;
  f->lost = true;
  f->lost_ns = f->publish_at = f->look_at = f->now;
  f->held[0] = 0;
  if (dead)
    audit(f, "suspects", 0, "the primary, node %llu, has missed %u lease renewals, and its host refuses connections",
          (ull)f->before.node_id, f->opt.missed_renewals);
}

/* Promoted by hand where no coordinator can give a lease: the operator's word stands in for it, whatever is to be done
 * when a lease runs out. Else nobody could take writes before the coordinator is repaired. */
static void note_unleased(struct failover *f) {
  bool unleased =
      f->st.primary && !f->reachable && !f->want_demote && (f->state == FO_WAITING || f->state == FO_STANDING);
  if (unleased && !f->unleased)
    audit(f, "unleased", 0,
          "an operator promoted this node: it stays primary without a lease until the coordinator is reachable");
  f->unleased = unleased;
  if (unleased) f->odd_since_ns = 0; /* whoever else has the key can't have been told either */
}

/* Is it this node's turn? */
static bool turn(struct failover *f, bool at_once) {
  uint32_t missing, better = failover_rank(f, f->score, &missing);
  if (!f->lease || f->now >= f->valid_until_ns || leaves_lease_to_others(f)) return false;
  if (failover_awaits_successor(f)) return false;
  if (at_once) return true;
  uint64_t settled = f->lost_ns + f->opt.poll_ns;
  if (f->published_ns < f->lost_ns || f->view_sent_ns < settled) return false; /* others must know, and be known */
  /* Promoted by hand, and talking to us: it is to take the lease itself. */
  bool by_hand = f->st.link_up && f->view.has_record && f->st.epoch > f->view.record.epoch;
  return f->now >= settled + (better + (missing > 0) + by_hand) * f->opt.candidate_wait_ns;
}

static void remember_leader(struct failover *f) {
  const struct failover_view *v = &f->view;
  if (!v->has_leader) return;
  f->before = v->leader;
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == v->leader.node_id) f->before_lsn = v->members[i].durable_lsn;
}

/* WAITING and STANDING. */
static void decide(struct failover *f) {
  const struct failover_view *v = &f->view;
  /* Nodes of two clusters that are new under one name may have one id, and no cluster's yet. */
  bool mine = v->has_leader && v->leader.node_id == f->opt.node_id && strcmp(v->leader.address, f->opt.address) == 0;
  bool dead = false;
  char why[FAILOVER_WHY];
  if (!v->has_leader || !f->st.primary) f->odd_since_ns = 0;
  if (!f->lost) remember_leader(f);
  if (f->st.primary && v->has_record && v->record.epoch > f->st.epoch) {
    snprintf(why, sizeof why,
             "the coordinator records the newer epoch %llu of node %llu, so this node cannot stay primary without a "
             "new promotion",
             (ull)v->record.epoch, (ull)v->record.node_id);
    step_down(f, false, why);
    return;
  }
  if (v->has_leader && !mine) {
    if (f->st.primary) primary_without_lease(f);
    dead = f->opt.early && f->refused && failover_suspect(f) && !f->st.link_up;
    if (!dead) {
      if (v->leader.epoch) f->failed = 0;
      f->lost = false;
      f->held[0] = 0;
      f->state = FO_WAITING;
      return;
    }
  }
  notice_loss(f, dead);
  bool held = failover_held(f, why);
  held_back(f, why);
  if (held) {
    f->state = FO_WAITING;
    if (mine && v->leader.lease == f->lease && f->lease) f->want_resign = true;
    return;
  }
  f->state = FO_STANDING;
  /* A key of its own may be a claim that it never made good: then it is a candidate like any other. */
  bool returns = failover_returns(f);
  if (!f->st.open && !returns) return; /* it opens as a follower first: only promises make it primary */
  if (!turn(f, mine || returns)) return;
  f->state = FO_TAKING;
  f->stamp = !returns;
}

/* While the claim was on its way somebody was promoted by hand, and this node has followed him: he is there, the
 * claimed term may be used up, and a last primary is none any more. */
static bool overtaken(const struct failover *f) {
  if (!f->want_promote || !f->st.open || f->st.primary) return false;
  if (failover_awaits_successor(f)) return true;
  return f->st.epoch > f->claimed_over || f->st.epoch >> 32 >= f->term || (!f->stamp && !failover_returns(f));
}

void failover_step(struct failover *f, uint64_t now_ns, uint64_t wall_ms, const struct failover_status *st) {
  f->now = now_ns;
  f->wall_ms = wall_ms;
  bool idle = f->state == FO_WAITING || f->state == FO_STANDING;
  if (idle && st->primary && !f->st.primary) {
    /* Promoted by hand: the lease is to follow, also if it was given back just now. */
    f->look_at = f->now;
    f->not_before_ns = 0;
  }
  if (f->st.link_up && !st->link_up) { /* is the leader dead? */
    f->age_at = f->now;
    f->quick_until_ns = f->now + f->opt.ttl_ns;
  }
  /* Whoever is being promoted tells his followers himself; the leader key names his predecessor for a moment longer. */
  const bool voted = f->st.open && st->promised_epoch > f->st.promised_epoch;
  if (voted) f->follow_at = f->now + 2 * f->opt.renew_ns;
  f->st = *st;
  failover_judge_space(f);
  failover_regions_step(f);
  if ((!st->open || st->primary || st->fenced) && st->epoch > f->own_epoch) f->own_epoch = st->epoch;
  if (!st->at_tail || st->lag_ms < f->opt.ttl_ns / MS) f->heard_ns = now_ns;
  failover_successor_step(f, voted);
  if (f->state == FO_TAKING && failover_awaits_successor(f)) f->state = FO_WAITING;
  if (st->open) f->opening = false;
  if (f->makes_way && !st->fenced) f->want_demote = f->makes_way = false; /* it follows, or was promoted anew */
  if (!f->began_ns) f->began_ns = now_ns;
  if (f->stopping || f->state == FO_STOPPED) return;
  if (f->state == FO_LEADING || f->state == FO_KEPT) watch_leading(f);
  if (f->state == FO_PROMOTING) watch_promoting(f);
  note_unleased(f);
  if (overtaken(f)) {
    f->want_promote = false;
    failover_promoted(f, now_ns, DW_STALE, "a newer epoch has started since this node asked for the lease");
  }
  /* By hand, while it asked for the lease: nothing is left to be promoted. */
  if (f->want_promote && st->primary && !(f->view.has_record && f->view.record.epoch > st->epoch))
    f->want_promote = false;
  if (f->say_promoted && f->state == FO_LEADING) {
    audit(f, "promoted", f->lost_ns, "%s; %.150s",
          f->stamp ? "failover" : "this node was already the last primary, or is the cluster's first", f->score);
    f->audits[f->audit_count - 1].routine = !f->stamp;
  }
  f->say_promoted = false;
  if (f->state == FO_PROMOTING && !f->promoting && !f->want_promote) { /* primary already: it only lacked the lease */
    f->state = FO_LEADING;
    f->want_record = true;
    f->stamp = false; /* no failover has promoted it, even if it began to ask for the lease as a follower */
  }
  /* Promoted by hand, and fenced before it had the lease: with the longest log it would be in everybody's way. */
  f->want_demote |= idle && st->fenced;
  if (f->want_demote || f->want_resign || f->promoting || f->asking || !f->seen || !f->reachable) return;
  if (failover_stranger(f)) return;
  if (f->state == FO_WAITING || f->state == FO_STANDING) decide(f);
}

/* ---- answers ------------------------------------------------------------------------------------------- */

static uint64_t retry_ns(const struct failover *f) {
  return f->full ? 2 * f->opt.renew_ns : f->opt.renew_ns / 4;
}

/* A renewal that comes so late may have been missed; clocks run equally fast to 25 %. */
static uint64_t suspicion_ns(const struct failover *f) {
  return f->opt.missed_renewals * f->opt.renew_ns / 4 * 3;
}

static void lease_answer(struct failover *f, const struct failover_answer *a) {
  if (a->rc == DW_NOT_FOUND) {
    lease_gone(f);
    return;
  }
  if (a->rc) {
    f->renew_at = f->grant_at = f->now + retry_ns(f);
    return;
  }
  if (f->asked == FO_GRANT) {
    f->lease = a->lease;
    f->spent = f->anew = false;
    f->unpublished = true;
    f->publish_at = f->now;
  } else if (f->state == FO_LEADING && f->now >= f->renewed_ns + suspicion_ns(f)) {
    f->anew = true;
    f->publish_at = f->now;
  } else if (f->state != FO_LEADING) {
    f->anew = false;
  }
  uint64_t ttl = a->ttl_ns < f->opt.ttl_ns ? a->ttl_ns : f->opt.ttl_ns;
  f->renewed_ns = f->asked_ns;
  f->renew_at = f->asked_ns + f->opt.renew_ns;
  f->anew_until_ns = f->asked_ns + ttl / 5 * 4;
  if (!f->anew || f->full) f->valid_until_ns = f->anew_until_ns; /* nobody takes a lease from a full coordinator */
}

static void took(struct failover *f) {
  f->took_ns = f->now;
  if (f->view.has_leader && f->view.leader.node_id != f->opt.node_id) f->refused = false;
  if (f->state == FO_KEPT) {
    f->state = FO_LEADING;
    f->want_restricted = f->stamp = false;
    f->want_record = true;
    audit(f, "back", 0, "this primary holds the lease again, and no other node took over in the meantime");
    return;
  }
  f->state = FO_PROMOTING;
  f->want_promote = !f->st.primary;
  audit(f, "lease-taken", f->lost_ns, "%s; %.150s",
        f->stamp ? "the primary is gone, and this node is the best candidate"
                 : "the lease was free, and this node was the last primary or is the cluster's first",
        f->score);
  f->audits[f->audit_count - 1].routine = !f->stamp;
}

static void take_answer(struct failover *f, const struct failover_answer *a) {
  if (a->rc == DW_OK && a->done && f->now < f->valid_until_ns) {
    took(f);
    return;
  }
  if (f->state == FO_TAKING) f->state = FO_WAITING;
  if (a->rc == DW_NOT_FOUND) lease_gone(f);
  f->seen = false; /* nothing is decided before the next view */
  f->look_at = f->now;
}

static void publish_answer(struct failover *f, const struct failover_answer *a) {
  f->publish_at = f->now + retry_ns(f);
  f->unpublished = a->rc || !a->done;
  if (f->anew && (a->rc == DW_NO_SPACE || !f->unpublished)) f->valid_until_ns = f->anew_until_ns;
  if (a->rc == DW_NOT_FOUND) {
    lease_gone(f);
  } else if (!f->unpublished) {
    f->anew = false;
    f->published_ns = f->asked_ns;
    f->publish_at = f->asked_ns + f->opt.renew_ns;
  } else if (a->rc == DW_OK && f->state == FO_LEADING) {
    lose_lease(f, "this node no longer owns the coordinator's leader key, which names the primary");
  }
}

static void record_answer(struct failover *f, const struct failover_answer *a) {
  if (a->rc) return;
  f->want_record = false;
  if (a->done) {
    f->look_at = f->now;
    if (f->anew) f->valid_until_ns = f->anew_until_ns; /* who would take the lease compares the leader key, too */
    f->anew = false;
  } else if (f->state == FO_LEADING) {
    lose_lease(f, "this node no longer owns the coordinator's leader key, which names the primary");
  }
}

static void look_answer(struct failover *f, const struct failover_answer *a) {
  f->look_at = f->now + f->opt.poll_ns;
  f->look_took_ns = f->now - f->asked_ns;
  if (a->rc) return;
  failover_take_view(f, a->view, f->asked_ns);
  note_stranger(f);
  if (f->stranger) return;
  if (f->view.has_record && f->view.record.epoch > f->recorded_epoch) f->recorded_epoch = f->view.record.epoch;
  if (f->state == FO_LEADING || f->state == FO_KEPT) check_leading(f);
  if (f->state == FO_PROMOTING) check_opening(f);
  const struct failover_view *v = &f->view;
  bool by_hand = f->st.primary && (f->state == FO_WAITING || f->state == FO_STANDING);
  if (!v->has_leader || v->leader.epoch == 0 || by_hand || failover_suspect(f))
    f->look_at = f->now + f->opt.poll_ns / 5;
  failover_regions_viewed(f);
}

static void age_answer(struct failover *f, const struct failover_answer *a) {
  if (a->rc == DW_OK) failover_take_age(f, a->idle_ns);
  if (a->rc == DW_NOT_FOUND) f->look_at = f->now; /* its key goes, too */
  bool quick = f->now < f->quick_until_ns || f->idle_ns;
  f->age_at = f->now + (quick ? f->opt.poll_ns / 5 : f->opt.poll_ns);
}

/* Does it take writes? Only what adds something tells. */
static void note_space(struct failover *f, const struct failover_answer *a) {
  bool adds = f->asked == FO_GRANT || f->asked == FO_PUBLISH || f->asked == FO_TAKE || f->asked == FO_RECORD ||
              f->asked == FO_CLAIM || f->asked == FO_REGIONS;
  if (a->rc == DW_NO_SPACE)
    f->full = true;
  else if (a->rc == DW_OK && (adds || f->asked == FO_SURVEY))
    f->full = !adds && !a->done;
}

void failover_answer(struct failover *f, uint64_t now_ns, const struct failover_answer *a) {
  f->now = now_ns;
  f->asking = false;
  note_space(f, a);
  if (a->rc) f->retry_at = f->now + retry_ns(f);
  if (f->asked != FO_PROBE) f->reachable = a->rc == DW_OK || a->rc == DW_NOT_FOUND || a->rc == DW_NO_SPACE;
  switch (f->asked) {
  case FO_GRANT:
  case FO_RENEW: lease_answer(f, a); break;
  case FO_LOOK: look_answer(f, a); break;
  case FO_AGE: age_answer(f, a); break;
  case FO_SURVEY: f->survey_at = f->now + (f->full ? 2 * f->opt.renew_ns : SURVEY_NS); break;
  case FO_PUBLISH: publish_answer(f, a); break;
  case FO_TAKE: take_answer(f, a); break;
  case FO_RECORD: record_answer(f, a); break;
  case FO_REGIONS: failover_regions_written(f, a); break;
  case FO_RESIGN:
    if (f->stopping) {
      f->want_resign = false;
      if (a->rc == DW_OK && a->done) f->lease = 0;
      break;
    }
    if (a->rc == DW_OK || a->rc == DW_NOT_FOUND) f->want_resign = f->seen = false;
    f->look_at = now_ns;
    break;
  case FO_REVOKE:
    if (f->stopping) f->state = FO_STOPPED;
    f->lease = f->valid_until_ns = 0; /* what did not get there ends by itself */
    break;
  case FO_CLAIM: f->look_at = now_ns; break;
  case FO_PROBE:
    f->refused = a->rc == DW_OK && a->done;
    f->probe_at = now_ns + f->opt.poll_ns;
    break;
  default: break;
  }
}

/* Others wait longer the worse they are, and begin anew whenever somebody has the key. So who fails again and again
 * rests twice as long each time, until everybody has had a turn. */
static uint64_t rest_after_failure(struct failover *f) {
  uint64_t all = (failover_nodes(f) + 1) * f->opt.candidate_wait_ns + 2 * f->opt.poll_ns;
  uint64_t rest = (2 * f->opt.candidate_wait_ns) << (f->failed < 16 ? f->failed : 16);
  f->failed++;
  return rest < all ? rest : all;
}

void failover_promoted(struct failover *f, uint64_t now_ns, int rc, const char *why) {
  f->now = now_ns;
  f->promoting = false;
  if (rc == DW_OK) {
    f->st.primary = true;
    if (f->stopping) {
      f->want_demote = true;
      return;
    }
    if (f->state != FO_PROMOTING || now_ns >= f->valid_until_ns) {
      step_down(f, false, "the lease expired before the promotion finished");
      return;
    }
    f->state = FO_LEADING;
    f->want_record = true;
    f->failovers += f->stamp;
    f->failed = 0;
    f->say_promoted = true; /* with the epoch, which the next status tells */
    return;
  }
  audit(f, "promotion-failed", f->took_ns, "%.200s", why);
  if (f->stopping) return;
  f->state = FO_WAITING;
  f->want_resign = true;
  f->lost = false;
  f->not_before_ns = now_ns + rest_after_failure(f);
  f->resigned_epoch = newest_epoch(f);
}

void failover_stop(struct failover *f) {
  if (f->stopping) return;
  f->stopping = true;
  if (f->state == FO_LEADING || f->state == FO_KEPT || f->state == FO_PROMOTING)
    step_down(f, true, "this node is stopping");
  f->want_demote |= f->st.primary;
  f->demote_at = f->resign_at = 0;
}

/* It stands for nothing, and follows nobody, until it is done: nor does it keep others from leading, by a leader key
 * that lives on with a lease that can be renewed again. */
void failover_not_demoted(struct failover *f, uint64_t now_ns) {
  f->now = now_ns;
  f->want_resign |= f->spent;
  f->want_demote = true;
  f->demote_at = now_ns + f->opt.renew_ns;
}

/* ---- asking the machine --------------------------------------------------------------------------------- */

bool failover_may_acknowledge(const struct failover *f, uint64_t now_ns) {
  return f->state == FO_KEPT || (f->state == FO_LEADING && (now_ns < f->valid_until_ns || may_keep(f)));
}

uint64_t failover_serves_until(const struct failover *f) {
  if (f->state == FO_KEPT) return UINT64_MAX;
  return f->state == FO_LEADING || f->state == FO_PROMOTING ? f->valid_until_ns : 0;
}

uint64_t failover_writes_until(const struct failover *f, uint32_t *acks) {
  bool leased = f->state == FO_LEADING || f->state == FO_PROMOTING || f->state == FO_KEPT;
  *acks = !f->want_demote && may_keep(f) ? failover_acks(f) : 0;
  /* A demotion takes its time, and so may a promotion whose lease was given back. */
  return f->want_demote || (f->promoting && !leased) ? 0 : leased ? f->valid_until_ns : UINT64_MAX;
}

void failover_report(const struct failover *f, uint64_t now_ns, struct failover_report *r) {
  *r = (struct failover_report){.state = f->state,
                                .reachable = f->reachable && f->seen,
                                .paused = f->seen && f->view.paused,
                                .has_leader = f->seen && f->view.has_leader,
                                .restricted = f->restricted,
                                .stranger = f->stranger,
                                .writable = !f->full,
                                .lease_left_ms = f->valid_until_ns > now_ns ? (f->valid_until_ns - now_ns) / MS : 0,
                                .term = f->seen && f->view.has_record ? f->view.record.term : 0,
                                .failovers = f->failovers};
  if (f->seen && f->view.has_record && !failover_stranger(f)) r->epoch = f->view.record.epoch;
  if (r->has_leader) {
    r->leader_node = f->view.leader.node_id;
    memcpy(r->leader, f->view.leader.address, sizeof r->leader);
    memcpy(r->leader_client, f->view.leader.client, sizeof r->leader_client);
  }
  r->held_back = f->held[0] && f->view.has_record;
  memcpy(r->decision, f->decision, sizeof r->decision);
  failover_report_limits(f, r);
  uint32_t missing;
  if (f->seen) failover_rank(f, r->score, &missing);
}
