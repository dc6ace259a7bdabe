/* Changing roles while everything else goes on: dw_promote and dw_follow.
 *
 *   follow somebody:  no ring (follow_cycle_check.c) -> end the stream -> (a primary: demote the engine) -> follow
 *   promote:          promote.c asks around; then: end the stream -> promise -> the engine begins its epoch ->
 * primary
 *
 * One change at a time, in the loop thread; what blocks (the engine's part) runs as a job. The asker waits as strong
 * readers do, or polls. Whoever follows us is asked to come back whenever our role changes: what its connection was
 * told in WELCOME is not true any more.
 */
#include <stdio.h>
#include <string.h>

#include "engine/role/history.h"
#include "replication/archive/service.h"
#include "replication/node/node.h"
#include "replication/node/role/change_role.h"
#include "replication/node/role/role_watch.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define ROLE_RESUME_NS 1000000000ull /* between attempts to follow that fail here, not at the other end */

/* ---- the asker's side: any thread -------------------------------------------------------------- */

int change_role_begin(struct node *n, struct role_request *r) {
  pthread_mutex_lock(&n->role_mu);
  bool busy = n->asked != NULL;
  if (!busy) {
    r->done = false;
    r->asked_ns = node_now(n);
    pthread_cond_init(&r->cond, NULL);
    n->asked = r;
  }
  pthread_mutex_unlock(&n->role_mu);
  if (busy)
    return dw_fail(DW_LOCKED, "another role change is in progress on this node; try again when it has finished");
  node_wake(n, WAKE_ROLE);
  return DW_OK;
}

bool change_role_poll(struct node *n, struct role_request *r, int *rc) {
  pthread_mutex_lock(&n->role_mu);
  bool done = r->done;
  *rc = r->rc;
  if (done && r->rc) dw_fail(r->rc, "%s", r->why);
  pthread_mutex_unlock(&n->role_mu);
  return done;
}

void change_role_end(struct node *n, struct role_request *r) {
  pthread_mutex_lock(&n->role_mu);
  if (n->asked == r) n->asked = NULL;
  pthread_mutex_unlock(&n->role_mu);
  pthread_cond_destroy(&r->cond);
}

static int role_wait(dw_engine *e, struct role_request *r) {
  int rc = engine_ours(e);
  if (rc) return rc;
  struct node *n = engine_replication(e);
  if (engine_refuse_read_only(e)) return DW_READ_ONLY;
  if (!n)
    return dw_fail(DW_INVALID,
                   "replication is not enabled: the engine was opened without the listen, primary or peers option");
  rc = change_role_begin(n, r);
  if (rc) return rc;
  pthread_mutex_lock(&n->role_mu);
  while (!r->done) pthread_cond_wait(&r->cond, &n->role_mu);
  pthread_mutex_unlock(&n->role_mu);
  change_role_poll(n, r, &rc);
  change_role_end(n, r);
  return rc;
}

static int role_call(dw_engine *e, struct role_request *r) {
  const unsigned call = engine_call_begin(e);
  int rc = role_wait(e, r);
  engine_call_end(e, call);
  return rc;
}

int dw_promote(dw_engine *e, const dw_promote_options *opt) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_promote", "the engine");
  struct role_request r = {.promote = true};
  if (opt) r.opt = *opt;
  return role_call(e, &r);
}

int change_role_promote(dw_engine *e, const dw_promote_options *opt, bool was_last_primary) {
  struct role_request r = {.promote = true, .was_last_primary = was_last_primary, .opt = *opt};
  return role_call(e, &r);
}

void change_role_note_coordinator_epoch(dw_engine *e, uint64_t epoch) {
  struct node *n = engine_replication(e);
  if (n) n->coordinator_epoch = epoch;
}

bool change_role_is_promoting(dw_engine *e) {
  struct node *n = engine_replication(e);
  if (!n) return false;
  pthread_mutex_lock(&n->role_mu);
  const bool is_promoting = n->asked && n->asked->promote && !n->asked->done;
  pthread_mutex_unlock(&n->role_mu);
  return is_promoting;
}

static int take_address(struct role_request *r, const char *primary) {
  int rc = address_check_peer(primary);
  if (rc == DW_OK && strlen(primary) >= sizeof r->primary)
    rc = dw_fail(DW_INVALID, "the address '%s' is longer than %d bytes", primary, DW_ADDRESS_BYTES - 1);
  if (rc == DW_OK) snprintf(r->primary, sizeof r->primary, "%s", primary);
  return rc;
}

static int follow(dw_engine *e, const char *primary, bool rejoin) {
  struct role_request r = {.rejoin = rejoin};
  int rc = primary ? take_address(&r, primary) : DW_OK;
  return rc ? rc : role_call(e, &r);
}

int dw_follow(dw_engine *e, const char *primary) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_follow", "the engine");
  return follow(e, primary, false);
}

int dw_rejoin(dw_engine *e, const char *primary) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_rejoin", "the engine");
  return follow(e, primary, true);
}

int change_role_fetch(dw_engine *e, const char *source) {
  struct role_request r = {.fetch = true};
  const int rc = source ? take_address(&r, source) : DW_OK;
  return rc ? rc : role_call(e, &r);
}

/* ---- the loop thread ---------------------------------------------------------------------------- */

/* Who has the answer may ask for the status next: it shows what was done. */
void change_role_answer(struct node *n, int rc, const char *why) {
  struct role_change *c = &n->role_change;
  c->step = ROLE_IDLE;
  role_watch_promoted(n, rc, why);
  members_pump(n, false);
  regions_report(n);
  report_pump(n, node_now(n), true);
  pthread_mutex_lock(&n->role_mu);
  if (c->request) {
    c->request->rc = rc;
    snprintf(c->request->why, sizeof c->request->why, "%s", why);
    c->request->done = true;
    pthread_cond_signal(&c->request->cond);
  }
  c->request = NULL;
  pthread_mutex_unlock(&n->role_mu);
}

/* Those who follow us begin anew, and what they acknowledged is theirs to say again. */
static void role_changed(struct node *n, const char *why) {
  serve_end_all(n, DW_STALE, why);
  quorum_free(&n->quorum);
  quorum_init(&n->quorum);
  regions_role_changed(n, n->role == DW_PRIMARY ? promote_current(n) : NULL);
  n->acks_changed = n->pins_changed = n->report_urgent = true;
}

void change_role_resume(struct node *n) {
  if (n->stopping || n->role != DW_FOLLOWER || engine_removed(n->e)) return;
  /* A promotion that has failed may have stopped it, and its jobs are not back yet: then with a later pump. */
  if (n->follow && (!follow_stopped(n) || !change_role_stream_ended(n))) return;
  if (!n->primary[0] || follow_create(n) == DW_OK) return;
  char why[300];
  dw_error_copy(why, sizeof why);
  engine_log(n->e, DW_LOG_ERROR, "cannot start following %s; will retry: %s", n->primary, why);
  follow_destroy(n);
  n->resume_ns = node_now(n) + ROLE_RESUME_NS;
}

static void demote_run(void *arg) { /* worker */
  struct role_change *c = arg;
  c->rc = engine_demote(c->n->e);
  if (c->rc) dw_error_copy(c->why, sizeof c->why);
  /* Told to follow nobody: what counts is that it stops, noted or not. Its lease may have run out. */
  if (c->rc && c->rc != DW_LOCKED && !c->primary[0]) engine_cease(c->n->e);
}

/* An operator's word holds over restarts; one of the cluster's own takes its place. A node that is set to be the
 * primary finds that one again by asking. One that is set to follow would not ask: its old primary serves it, as a
 * relay, and its acks would count for nobody. */
static void note_told(struct node *n, bool by_operator, const char *primary) {
  const struct follow_file *set = &n->settings_of_open;
  const dw_options opt = {.role = set->role, .primary = set->setting[0] ? set->setting : NULL};
  const bool as_set = set->role == DW_FOLLOWER && primary && strcmp(set->setting, primary) == 0;
  const bool by_cluster = !by_operator && primary && primary[0], moved = by_cluster && set->role == DW_FOLLOWER;
  const bool keep = moved || (by_operator && !as_set);
  char dir[4096], *end;
  if (n->opt->stay_follower) return;
  n->moved = by_cluster;
  if (!keep && !n->was_told) return;
  int rc = engine_store_dir(n->e, dir, sizeof dir);
  if (rc == DW_OK && (end = strrchr(dir, '/'))) *end = '\0';
  if (rc == DW_OK) rc = keep ? follow_file_save(n->env, dir, &opt, primary, moved) : follow_file_remove(n->env, dir);
  if (rc == DW_OK)
    n->was_told = keep;
  else
    engine_log(n->e, DW_LOG_WARN,
               "cannot save the new role and primary, so the change will be lost at the next restart: %s",
               dw_last_error());
}

static void follow_now(struct node *n) {
  struct role_change *c = &n->role_change;
  n->hands_over_to = n->handed_over_epoch = 0;
  if (n->role == DW_PRIMARY) {
    n->role = DW_FOLLOWER;
    role_changed(n, "the upstream node has become a follower; reconnect shortly");
  }
  snprintf(n->primary, sizeof n->primary, "%s", c->primary);
  n->rejoin = c->rejoin;
  n->alone = !n->primary[0];
  note_told(n, c->request != NULL, n->primary);
  engine_log(n->e, DW_LOG_INFO, "now following %s", n->primary[0] ? n->primary : "no primary");
  change_role_resume(n); /* or again later: it is no more to the asker than a primary that can't be reached */
  change_role_answer(n, DW_OK, "");
}

static void fetch_now(struct node *n) {
  char why[400] = "";
  engine_log(n->e, DW_LOG_INFO, "fetching missing commits from %s", n->role_change.primary);
  const int rc = follow_create_fetch(n, n->role_change.primary);
  if (rc) {
    dw_error_copy(why, sizeof why);
    follow_destroy(n);
  }
  transport_pump_again(n->t);
  change_role_answer(n, rc, why);
}

static void demote_done(void *arg) {
  struct role_change *c = arg;
  struct node *n = c->n;
  c->job = false;
  if (n->stopping)
    change_role_answer(n, DW_CLOSED, "the engine is closing");
  else if (c->rc == DW_OK)
    follow_now(n);
  else if (c->rc != DW_LOCKED) /* else once more with the next pump */
    change_role_answer(n, c->rc, c->why);
}

static void promote_run(void *arg) { /* worker */
  struct role_change *c = arg;
  c->rc = archive_service_promote(c->n->e, c->epoch, c->gap);
  if (c->rc) dw_error_copy(c->why, sizeof c->why);
}

static void promote_done(void *arg) {
  struct role_change *c = arg;
  struct node *n = c->n;
  c->job = false;
  struct engine_identity id;
  engine_identity(n->e, &id);
  if (id.role == DW_PRIMARY) { /* also if it was fenced in the same moment */
    n->role = DW_PRIMARY;
    role_changed(n, "the upstream node has become the primary; reconnect shortly");
    /* Without peers nobody could tell it after a restart, while others were told to follow it. */
    note_told(n, !engine_clustered(n->e) && n->settings_of_open.role == DW_FOLLOWER, NULL);
  }
  promote_begun(n, c->rc, c->why);
}

static void start_job(struct node *n, void (*run)(void *), void (*done)(void *)) {
  struct role_change *c = &n->role_change;
  c->n = n;
  c->job = true;
  int rc = transport_work(n->t, run, done, c);
  if (rc == DW_OK) return;
  c->rc = rc;
  snprintf(c->why, sizeof c->why, "out of memory");
  done(c);
}

void change_role_begin_epoch(struct node *n, uint64_t epoch, dw_history_gap gap) {
  n->role_change.epoch = epoch;
  n->role_change.gap = gap;
  start_job(n, promote_run, promote_done);
}

bool change_role_idle(const struct node *n) {
  return !n->role_change.job;
}

static bool busy(const struct node *n) {
  return n->role_change.step != ROLE_IDLE || n->candidate;
}

bool change_role_follow_told(struct node *n, const char *primary) {
  struct role_change *c = &n->role_change;
  if (busy(n) || n->stopping) return false;
  if (follow_is_of(n, primary)) return true;
  *c = (struct role_change){.step = ROLE_ENDING_STREAM};
  snprintf(c->primary, sizeof c->primary, "%s", primary);
  transport_pump_again(n->t);
  return true;
}

static void look_ahead(struct node *n, enum cycle_check_state state) {
  char why[400];
  n->role_change.step = state == CYCLE_CHECK_OPEN ? ROLE_LOOKING_AHEAD : ROLE_ENDING_STREAM;
  if (state == CYCLE_CHECK_FOUND) {
    dw_error_copy(why, sizeof why);
    engine_log(n->e, DW_LOG_WARN, "refused the request to follow another node: %s", why);
    change_role_answer(n, DW_INVALID, why);
  }
  if (state != CYCLE_CHECK_OPEN) cycle_check_end(n);
}

static void take_request(struct node *n, uint64_t now_ns) {
  struct role_change *c = &n->role_change;
  pthread_mutex_lock(&n->role_mu);
  struct role_request *r = n->asked && !n->asked->done ? n->asked : NULL;
  pthread_mutex_unlock(&n->role_mu);
  if (!r) return;
  promote_end_news(n);
  if (busy(n)) return;
  *c = (struct role_change){.request = r};
  if (n->stopping || atomic_load(&n->hurry)) {
    change_role_answer(n, DW_CLOSED, "the engine is closing");
  } else if (r->promote) {
    c->step = ROLE_PROMOTING;
    role_watch_promoting(n, &r->opt, now_ns);
    promote_start(n, r, now_ns);
  } else if (engine_removed(n->e) && (r->primary[0] || r->rejoin)) {
    change_role_answer(n, DW_INVALID, REMOVED_TEXT);
  } else if (r->fetch && (!(r->primary[0] || look_longest_log(n, r->primary)) || follow_fetches_from(n, r->primary))) {
    change_role_answer(n, DW_OK, "");
  } else {
    c->rejoin = r->rejoin;
    bool as_before = r->rejoin && !r->primary[0] && n->role == DW_FOLLOWER;
    snprintf(c->primary, sizeof c->primary, "%s", as_before ? n->primary : r->primary);
    if (r->rejoin && !c->primary[0])
      change_role_answer(n, DW_INVALID,
                         "cannot rejoin: no address was given, and this node is not following a primary");
    else
      look_ahead(n, cycle_check_begin(n, c->primary, now_ns));
  }
}

bool change_role_stream_ended(struct node *n) {
  if (!n->follow) return true;
  follow_stop(n);
  if (!follow_idle(n)) return false;
  follow_destroy(n);
  serve_unblock(n);
  return true;
}

void change_role_pump(struct node *n, uint64_t now_ns) {
  struct role_change *c = &n->role_change;
  if (atomic_load(&n->hurry)) promote_stop(n);
  take_request(n, now_ns);
  if (!busy(n) && now_ns >= n->resume_ns) change_role_resume(n); /* what was in the way, a full disk, may be gone */
  if (c->job) return;
  const bool undone = c->step == ROLE_LOOKING_AHEAD || c->step == ROLE_ENDING_STREAM || c->step == ROLE_DEMOTING;
  if ((n->stopping || atomic_load(&n->hurry)) && undone) {
    cycle_check_end(n);
    change_role_answer(n, DW_CLOSED, "the engine is closing");
    return;
  }
  if (c->step == ROLE_LOOKING_AHEAD) look_ahead(n, cycle_check_pump(n, now_ns));
  if (c->step == ROLE_ENDING_STREAM && change_role_stream_ended(n)) {
    if (n->role != DW_FOLLOWER)
      c->step = ROLE_DEMOTING;
    else if (c->request && c->request->fetch)
      fetch_now(n);
    else
      follow_now(n);
  }
  if (c->step == ROLE_DEMOTING) start_job(n, demote_run, demote_done);
}
