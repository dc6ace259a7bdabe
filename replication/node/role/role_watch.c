/* See role_watch.h. */
#include "replication/node/role/role_watch.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/commit/submit/probe_write.h"
#include "engine/role/withhold.h"
#include "replication/election/failover_outcome.h"
#include "replication/node/node.h"
#include "replication/node/role/role_events.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define PROBE_POLL_NS 2000000u

typedef unsigned long long ull;

struct role_watch {
  struct role_events *events;
  struct failover_outcome outcome;
  struct probe_write *probe;
  bool announced; /* the startup event was queued */
  bool primary;   /* according to the last event */
  uint64_t epoch; /* the last one in which this node was the primary */
  bool promoting;
  bool replaced;     /* `outcome` describes a promotion by which this node replaced another primary */
  dw_failover shown; /* report_mu */
};

int role_watch_create(struct node *n) {
  if (!n->opt->on_role_change) return DW_OK;
  n->role_watch = calloc(1, sizeof *n->role_watch);
  if (!n->role_watch) return dw_fail_nomem(sizeof *n->role_watch);
  return role_events_create(n->env, n->opt->on_role_change, n->opt->on_role_change_arg, &n->role_watch->events);
}

void role_watch_destroy(struct node *n) {
  if (!n->role_watch) return;
  probe_write_destroy(n->role_watch->probe);
  role_events_close(n->role_watch->events, ROLE_EVENTS_CLOSE_MS);
  free(n->role_watch);
}

void role_watch_last_failover(void *node, dw_failover *out) {
  struct node *n = node;
  if (!n->role_watch) return;
  pthread_mutex_lock(&n->report_mu);
  *out = n->role_watch->shown;
  pthread_mutex_unlock(&n->report_mu);
}

static void publish(struct node *n) {
  pthread_mutex_lock(&n->report_mu);
  n->role_watch->shown = n->role_watch->outcome.report;
  pthread_mutex_unlock(&n->report_mu);
}

/* Queues an event. The log already has the other kinds, from the code that changes the role. */
static void emit(struct node *n, dw_role_event_kind kind, const dw_failover *failover, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
static void emit(struct node *n, dw_role_event_kind kind, const dw_failover *failover, const char *fmt, ...) {
  const struct msg_member *listed = members_find(&n->members.list, n->members.self.node_id);
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  dw_role_event event = {.kind = kind,
                         .role = n->role_watch->primary ? DW_PRIMARY : DW_FOLLOWER,
                         .node_id = n->members.self.node_id,
                         .epoch = pos.epoch};
  if (failover) event.failover = *failover;
  text_clean(event.name, sizeof event.name, member_label(&n->members.self));
  text_clean(event.region, sizeof event.region, listed ? listed->region : n->members.self.region);
  text_clean(event.client_address, sizeof event.client_address, n->members.self.client);
  if (event.failover.old_primary)
    text_clean(event.old_primary_name, sizeof event.old_primary_name, node_label(n, event.failover.old_primary).text);
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(event.text, sizeof event.text, fmt, ap);
  va_end(ap);
  text_printable(event.text);
  const bool harmful = event.failover.lost_last_lsn && !event.failover.sync_writes_safe;
  if (kind == DW_ROLE_VERIFIED || kind == DW_ROLE_LOSS)
    engine_log(n->e, harmful ? DW_LOG_WARN : DW_LOG_INFO, "%s", event.text);
  role_events_add(n->role_watch->events, &event);
}

/* ---- the role ---- */

static bool closing(const struct node *n) {
  return n->stopping || atomic_load(&n->hurry);
}

static void step_down(struct node *n) {
  struct role_watch *w = n->role_watch;
  struct engine_promise promise;
  engine_promised(n->e, &promise);
  w->primary = false;
  probe_write_destroy(w->probe);
  w->probe = NULL;
  if (closing(n))
    emit(n, DW_ROLE_DEMOTED, NULL, "this node is no longer the primary, because it is shutting down");
  else if (promise.epoch > w->epoch)
    emit(n, DW_ROLE_DEMOTED, NULL, "this node is no longer the primary, because node %s is taking over",
         node_label(n, promise.node_id).text);
  else
    emit(n, DW_ROLE_DEMOTED, NULL, "this node is no longer the primary, because it has stepped down");
}

/* Fencing has many causes, some of them in other threads, so this compares states instead of waiting for calls. */
static void check_role(struct node *n) {
  struct role_watch *w = n->role_watch;
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  const bool primary = pos.role == DW_PRIMARY && !pos.fenced && !closing(n);
  if (!w->announced) {
    /* A primary that was replaced while it was down must not claim the clients' address. A lease rules that out. */
    if (closing(n) || (primary && !n->opt->stay_follower && !look_asked_all(n))) return;
    w->announced = true;
    w->primary = primary;
    emit(n, DW_ROLE_STARTUP, NULL, "this node has started as %s", primary ? "the primary" : "a follower");
  } else if (w->primary && !primary) {
    step_down(n);
  } else if (!w->primary && primary) {
    w->primary = true;
    emit(n, DW_ROLE_COMPLETED, NULL, "this node continues as the primary, because it could not step down");
  }
  if (primary) w->epoch = pos.epoch;
}

/* ---- promotions ---- */

/* A former primary that was fenced may never have received its successor's epoch. */
static uint64_t last_primary(struct node *n) {
  struct epoch_record last = {0};
  struct engine_promise promise;
  (void)engine_last_epochs(n->e, &last, 1);
  engine_promised(n->e, &promise);
  return last.node_id == n->members.self.node_id && promise.epoch > last.epoch ? promise.node_id : last.node_id;
}

void role_watch_promoting(struct node *n, const dw_promote_options *opt, uint64_t now_ns) {
  struct role_watch *w = n->role_watch;
  if (!w || n->role == DW_PRIMARY) return;
  check_role(n);
  outcome_start(&w->outcome, opt, last_primary(n), env_wall_ms(n->env), now_ns);
  w->promoting = true;
  w->replaced = false;
  emit(n, DW_ROLE_STARTED, &w->outcome.report, "the promotion of this node has started (%s%s)",
       failover_cause_name(w->outcome.report.cause), opt->force ? ", forced" : "");
}

void role_watch_elected(struct node *n, const struct promotion_config *cfg, bool from_copy) {
  if (!n->role_watch) return;
  const struct commit_defaults usual = live_commit_defaults(engine_live_options(n->e));
  outcome_elected(&n->role_watch->outcome, cfg->handover, cfg->force,
                  cfg->mode == DW_SYNC && usual.mode == DW_SYNC && usual.ack != DW_ACK_RECEIVED);
  if (from_copy) outcome_from_copy(&n->role_watch->outcome);
}

void role_watch_promoted(struct node *n, int rc, const char *why) {
  struct role_watch *w = n->role_watch;
  struct epoch_record last[2] = {{0}, {0}};
  if (!w || !w->promoting) return;
  const dw_failover *r = &w->outcome.report;
  w->promoting = false;
  if (rc) {
    emit(n, DW_ROLE_FAILED, r, "the promotion of this node has failed (%s): %s", dw_rc_name(rc), why);
    return;
  }
  (void)engine_last_epochs(n->e, last, 2);
  if (withhold_may_lack_erasure(n->e)) outcome_from_copy(&w->outcome);
  outcome_complete(&w->outcome, &last[0], &last[1], node_now(n));
  w->primary = true;
  w->epoch = r->epoch;
  w->replaced = r->old_primary != n->members.self.node_id;
  if (!w->replaced) {
    emit(n, DW_ROLE_COMPLETED, r, "this node is the primary again");
    return;
  }
  publish(n);
  emit(n, DW_ROLE_COMPLETED, r, "this node has replaced node %s as the primary after LSN %llu (%s%s); %s",
       node_label(n, r->old_primary).text, (ull)r->start_lsn, failover_cause_name(r->cause),
       r->forced ? ", forced" : "", failover_loss_text(r).text);
}

/* ---- after a failover ---- */

void role_watch_input(struct node *n, const struct receiver *r, uint64_t now_ns) {
  struct receiver_upstream u;
  if (!n->role_watch) return;
  const dw_peer_state state = receiver_state(r);
  if (state != DW_PEER_STREAMING && state != DW_PEER_CATCHING_UP) return;
  receiver_upstream(r, &u);
  /* A relay's own messages say nothing about the primary, but the answers that it passes on do. */
  const uint64_t alive_ns = u.role == DW_PRIMARY ? now_ns : receiver_fresh_as_of(r);
  if (alive_ns != UINT64_MAX) outcome_primary_alive(&n->role_watch->outcome, u.epoch, alive_ns);
  role_watch_log_end(n, u.node_id, &(struct wal_pos){.epoch = u.epoch, .lsn = u.tail_lsn}, LOG_END_MAY_GROW);
}

void role_watch_log_end(struct node *n, uint64_t node_id, const struct wal_pos *end, enum log_end_kind kind) {
  struct role_watch *w = n->role_watch;
  if (!w) return;
  const dw_failover *r = &w->outcome.report;
  const dw_lsn known = r->lost_last_lsn;
  if (!outcome_log_end(&w->outcome, node_id, (dw_point){end->epoch, end->lsn}, kind) || !w->replaced) return;
  publish(n);
  if (r->lost_last_lsn > known)
    emit(n, DW_ROLE_LOSS, r, "node %s has writes from before the failover that this node lacks: %s",
         node_label(n, node_id).text, failover_loss_text(r).text);
}

static uint64_t run_probe(struct node *n, uint64_t now_ns) {
  struct role_watch *w = n->role_watch;
  const dw_failover *r = &w->outcome.report;
  char rto[100] = "is unknown, because this node has not heard from the old primary since it started";
  if (!w->probe && !(w->probe = probe_write_create(n->e, r->epoch, r->start_lsn))) return UINT64_MAX;
  const struct probe_result result = probe_write_poll(w->probe, now_ns);
  if (!result.lsn) return result.in_progress ? now_ns + PROBE_POLL_NS : UINT64_MAX;
  probe_write_destroy(w->probe);
  w->probe = NULL;
  outcome_verify(&w->outcome, result.lsn, result.committed_ns);
  publish(n);
  if (r->rto_ms) snprintf(rto, sizeof rto, "was %llu ms", (ull)r->rto_ms);
  emit(n, DW_ROLE_VERIFIED, r, "failover verified: a probe write committed at LSN %llu; the recovery time (RTO) %s; %s",
       (ull)r->probe_lsn, rto, failover_loss_text(r).text);
  return UINT64_MAX;
}

uint64_t role_watch_pump(struct node *n, uint64_t now_ns, bool tick) {
  struct role_watch *w = n->role_watch;
  if (!w || w->promoting) return UINT64_MAX;
  const bool unverified = w->primary && w->replaced && !w->outcome.report.probe_lsn;
  /* check_role takes the engine's lock, so a busy node calls it only when something has changed. */
  const bool changed = n->report_urgent || closing(n) || w->primary != (n->role == DW_PRIMARY);
  if (tick || changed || unverified || !w->announced) check_role(n);
  return w->primary && unverified ? run_probe(n, now_ns) : UINT64_MAX;
}
