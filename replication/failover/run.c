#include "replication/failover/run.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "engine/role/removed.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/coordinator_health.h"
#include "replication/failover/keys.h"
#include "replication/failover/machine_node.h"
#include "replication/net/dns_cache.h"
#include "replication/node/regions/regions_run.h"
#include "replication/node/role/change_role.h"
#include "replication/node/role/role_events.h"
#include "wal/base/env.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define MS 1000000ull
#define PROBE_MS 200
#define HEIRS_NS (4000 * MS) /* with the default lease, a slow coordinator has answered or failed by then */
#define FOLLOW_RETRY_NS 10000000l

typedef unsigned long long ull;

enum promotion_state { PROMOTION_NONE, PROMOTION_RUNS, PROMOTION_DONE };

struct failover_run {
  struct failover_run_options opt;
  struct coordinator *coordinator;
  char prefix[COORD_KEY_BYTES];
  pthread_t thread, promoter;

  /* the run's thread */
  struct failover *machine;
  struct failover_status status;
  struct failover_view view;
  dw_status *engine_status;
  struct coordinator_health health;
  bool said_not_demoted;
  struct failover_opening opening;
  struct role_events *primary_events; /* NULL: nobody asked for them */
  dw_primary announced;

  pthread_mutex_t mu;
  pthread_cond_t wake;    /* the thread's */
  pthread_cond_t decided; /* whoever waits in failover_run_role */
  pthread_cond_t followed;
  /* all below: mu */
  dw_engine *engine;
  struct failover_options tuned; /* not yet told to the machine, if tuned_anew */
  bool tuned_anew;
  bool stop, restricted;
  bool woken;           /* the node has a request for the coordinator */
  atomic_bool isolated; /* may be read without mu */
  bool open_as_known, found_none;
  dw_role open_as;
  char open_follow[FAILOVER_TEXT];
  clockid_t opener; /* the processor time of who opens the engine, once open_as_known */
  uint64_t writes_until_ns;
  uint32_t writes_acks;
  bool following;                  /* dw_follow runs */
  char follow_whom[FAILOVER_TEXT]; /* "": nobody */
  bool follow_fetches;
  int follow_rc;
  char follow_why[300];
  enum promotion_state promotion;
  uint32_t promote_timeout_ms, promote_term;
  bool was_last_primary;
  int promote_rc;
  char promote_why[400];
  struct failover_report report;
  struct failover_apps apps;
  uint64_t heirs_since_ns; /* somebody waits in failover_run_heirs since then; 0: nobody */
  uint64_t heirs[FAILOVER_MEMBERS];
  uint32_t heir_count;
};

static uint64_t now_ns(void) { /* what the engine reads, too */
  return env_posix()->ops->mono_ns(env_posix());
}

static uint64_t wall_ms(void) {
  return env_posix()->ops->wall_ns(env_posix()) / MS;
}

static void say(struct failover_run *r, dw_log_level level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void say(struct failover_run *r, dw_log_level level, const char *fmt, ...) {
  char line[1000];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (r->opt.log) r->opt.log(r->opt.log_arg, level, line);
}

/* ---- the node ------------------------------------------------------------------------------------------- */

static uint32_t machine_load(void) {
  double one;
  long processors = sysconf(_SC_NPROCESSORS_ONLN);
  return getloadavg(&one, 1) == 1 && processors > 0 ? (uint32_t)(one * 100 / (double)processors) : 0;
}

static dw_engine *engine_of(struct failover_run *r) {
  pthread_mutex_lock(&r->mu);
  dw_engine *e = r->engine;
  pthread_mutex_unlock(&r->mu);
  return e;
}

static bool opening_hangs(struct failover_run *r) {
  pthread_mutex_lock(&r->mu);
  bool opens = r->open_as_known && !r->engine;
  clockid_t clock = r->opener;
  pthread_mutex_unlock(&r->mu);
  struct timespec used;
  if (!opens || clock_gettime(clock, &used)) return false;
  return failover_opening_hangs(&r->opening, now_ns(), (uint64_t)used.tv_sec * 1000 * MS + (uint64_t)used.tv_nsec);
}

static void announce_primary(struct failover_run *r) {
  dw_primary now;
  if (!r->primary_events) return;
  failover_run_primary(r, r->engine_status, &now);
  const dw_primary *last = &r->announced;
  if (now.node_id == last->node_id && now.is_self == last->is_self && strcmp(now.address, last->address) == 0 &&
      strcmp(now.client_address, last->client_address) == 0 && strcmp(now.app_address, last->app_address) == 0)
    return;
  r->announced = now;
  role_events_add_primary(r->primary_events, &now);
}

static void take_status(struct failover_run *r) {
  dw_engine *e = engine_of(r);
  failover_see_closed(r->opt.has_data, r->opt.own_epoch, &r->status);
  r->status.promised_epoch = r->opt.voted_epoch;
  r->status.cluster = r->opt.own_cluster;
  if (e && dw_status_get(e, r->engine_status) == DW_OK) {
    struct uncounted u;
    uncounted_get(e, &u);
    failover_see(r->engine_status, &u, &r->status);
    failover_see_membership(e, r->engine_status, &r->status);
    r->status.promised_epoch = r->engine_status->promised_epoch;
    r->status.handed_over = r->status.fenced && engine_stepped_aside(e);
    struct disk_usage_report disk;
    engine_disk_usage(e, &disk);
    failover_see_disk(&disk, &r->status);
    announce_primary(r);
  }
  r->status.hangs = e ? engine_disk_hangs(e) : opening_hangs(r);
  if (r->status.hangs) r->status.healthy = false;
  if (e ? engine_removed(e) : r->opt.removed) failover_see_removed(&r->status);
  r->status.load = machine_load();
}

static void promotion_ended(struct failover_run *r, int rc, const char *why) { /* mu */
  r->promotion = PROMOTION_DONE;
  r->promote_rc = rc;
  snprintf(r->promote_why, sizeof r->promote_why, "%s", why);
  pthread_cond_signal(&r->wake);
}

static void open_as(struct failover_run *r, dw_role role, const char *primary) {
  struct failover_report seen;
  failover_report(r->machine, now_ns(), &seen);
  pthread_mutex_lock(&r->mu);
  if (!r->open_as_known) {
    r->found_none = seen.reachable && !seen.term && !seen.has_leader;
    r->open_as_known = true;
    r->open_as = role;
    snprintf(r->open_follow, sizeof r->open_follow, "%s", primary);
    if (role == DW_PRIMARY && r->stop)
      promotion_ended(r, DW_CLOSED, "the daemon is stopping"); /* nobody attaches */
    else if (role == DW_PRIMARY)
      r->promotion = PROMOTION_RUNS; /* ended by failover_run_attach */
    pthread_cond_broadcast(&r->decided);
  } else if (role == DW_PRIMARY && r->promotion == PROMOTION_NONE) {
    promotion_ended(r, DW_LOCKED, "this node is still starting as a follower");
  }
  pthread_mutex_unlock(&r->mu);
}

static void *promote_main(void *arg) {
  struct failover_run *r = arg;
  /* The last primary does not lag, and a restart makes the age of any node's data unknown. */
  dw_promote_options o = {.timeout_ms = r->promote_timeout_ms,
                          .max_lag_ms = r->was_last_primary ? 0 : r->opt.max_lag_ms,
                          .min_term = r->promote_term};
  int rc = change_role_promote(r->engine, &o, r->was_last_primary);
  char why[400];
  snprintf(why, sizeof why, "%s: %.300s", dw_rc_name(rc), rc ? dw_last_error() : "");
  pthread_mutex_lock(&r->mu);
  promotion_ended(r, rc, why);
  pthread_mutex_unlock(&r->mu);
  return NULL;
}

/* mu */
static void start_promoter(struct failover_run *r) {
  r->promotion = PROMOTION_RUNS;
  if (thread_start(&r->promoter, promote_main, r, "dw-promote"))
    promotion_ended(r, DW_NO_MEMORY, "cannot start a thread for the promotion");
  else
    pthread_detach(r->promoter); /* joined by its result: nobody frees the run before that */
}

static void promote(struct failover_run *r, const struct failover_action *a) {
  r->was_last_primary = a->was_last_primary;
  r->promote_timeout_ms = (uint32_t)(a->timeout_ns / MS);
  if (r->promote_timeout_ms == 0) r->promote_timeout_ms = 1;
  r->promote_term = a->term > UINT32_MAX ? 0 : (uint32_t)a->term;
  if (!engine_of(r)) {
    open_as(r, DW_PRIMARY, "");
    return;
  }
  pthread_mutex_lock(&r->mu);
  start_promoter(r);
  pthread_mutex_unlock(&r->mu);
}

/* Steps down until it is done: a change of role that is under way ends by itself. It may be the very one: a primary
 * that handed over follows its successor by itself, and is to go on with that. */
static void *follow_main(void *arg) {
  struct failover_run *r = arg;
  const char *whom = r->follow_whom[0] ? r->follow_whom : NULL; /* stays while this runs */
  int (*const change)(dw_engine *, const char *) = r->follow_fetches ? change_role_fetch : dw_follow;
  const bool steps_down = !whom && !r->follow_fetches;
  int rc;
  while ((rc = !steps_down || engine_role(r->engine) == DW_PRIMARY ? change(r->engine, whom) : DW_OK) == DW_LOCKED &&
         steps_down)
    nanosleep(&(struct timespec){.tv_nsec = FOLLOW_RETRY_NS}, NULL);
  pthread_mutex_lock(&r->mu);
  r->following = false;
  r->follow_rc = rc;
  snprintf(r->follow_why, sizeof r->follow_why, "%s: %.250s", dw_rc_name(rc), rc ? dw_last_error() : "");
  pthread_cond_broadcast(&r->followed);
  pthread_mutex_unlock(&r->mu);
  return NULL;
}

/* dw_follow waits for the disk, and the lease does not: so it runs in a thread of its own. DW_TIMEOUT: it goes on
 * there, or what was asked for before does. */
static int follow_soon(struct failover_run *r, const char *whom, bool fetch, char why[300]) {
  uint64_t until = now_ns() + r->opt.machine.ttl_ns / 10;
  pthread_t t;
  int err = DW_OK;
  pthread_mutex_lock(&r->mu);
  bool ours = !r->following;
  if (ours) {
    snprintf(r->follow_whom, sizeof r->follow_whom, "%s", whom);
    r->follow_fetches = fetch;
    err = thread_start(&t, follow_main, r, "dw-follow");
    r->following = !err;
    if (!err) pthread_detach(t); /* failover_run_stop waits for its end */
  }
  while (r->following && env_cond_wait(env_posix(), &r->followed, &r->mu, until)) {
  }
  bool done = ours && !r->following;
  int rc = err ? DW_NO_MEMORY : done ? r->follow_rc : DW_TIMEOUT;
  snprintf(why, 300, "%s",
           err    ? "cannot start a thread for the role change"
           : done ? r->follow_why
                  : "timed out waiting for the disk or for another role change");
  pthread_mutex_unlock(&r->mu);
  return rc;
}

static void follow(struct failover_run *r, const char *address, bool fetch) {
  char why[300];
  if (!engine_of(r)) {
    open_as(r, DW_FOLLOWER, address);
    return;
  }
  int rc = follow_soon(r, address, fetch, why);
  if (rc && rc != DW_TIMEOUT)
    say(r, DW_LOG_WARN, "coordinator: can't follow %s: %s", address[0] ? address : "a peer", why);
}

/* If it can't be noted on disk the engine acknowledges nothing all the same, but can't be promoted again before it has
 * become a follower. */
static void demote(struct failover_run *r) {
  dw_engine *e = engine_of(r);
  char why[300];
  int rc = e && engine_role(e) == DW_PRIMARY ? follow_soon(r, "", false, why) : DW_OK;
  if (rc) engine_cease(e);
  if (rc && !r->said_not_demoted && engine_goes_on(e) == DW_OK)
    say(r, DW_LOG_ERROR,
        "coordinator: cannot record on disk that this node steps down. The node acknowledges no writes and will retry: "
        "%s",
        why);
  r->said_not_demoted = rc != DW_OK;
  if (rc) failover_not_demoted(r->machine, now_ns());
}

static void restrict_writes(struct failover_run *r, bool on) {
  const uint32_t acks = failover_acks(r->machine);
  pthread_mutex_lock(&r->mu);
  r->restricted = on;
  if (r->engine) engine_restrict(r->engine, on ? acks : 0);
  pthread_mutex_unlock(&r->mu);
  say(r, DW_LOG_WARN,
      on ? "coordinator: this primary has no valid lease, so it now accepts only writes that wait for %u followers to "
           "acknowledge them"
         : "coordinator: this node accepts all writes again",
      acks);
}

/* ---- does its host refuse? ------------------------------------------------------------------------------ */

static bool refuses(const struct sockaddr *a, socklen_t len) {
  int fd = socket(a->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), err = 0;
  if (fd < 0) return false;
  if (connect(fd, a, len) == 0) {
    close(fd);
    return false;
  }
  err = errno;
  struct pollfd p = {.fd = fd, .events = POLLOUT};
  socklen_t n = sizeof err;
  if (err == EINPROGRESS && (poll(&p, 1, PROBE_MS) != 1 || getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &n) != 0))
    err = 0;
  close(fd);
  return err == ECONNREFUSED;
}

/* Only if all its addresses do. */
static bool probe(const char *address) {
  struct dns_answer found;
  if (dns_wait(address, DNS_CACHED, PROBE_MS, NULL, &found) != DW_OK) return false;
  bool all = found.count > 0;
  for (unsigned i = 0; i < found.count && all; i++) all = refuses(&found.at[i].any, dns_address_size(&found.at[i]));
  return all;
}

/* ---- the coordinator ------------------------------------------------------------------------------------ */

#define TXN_MAX 6
struct txn {
  struct coord_compare compare[TXN_MAX];
  struct coord_change change[TXN_MAX];
  size_t compares, changes;
  char leader_key[COORD_KEY_BYTES + 40], record_key[COORD_KEY_BYTES + 40], member_key[COORD_KEY_BYTES + 40],
      pause_key[COORD_KEY_BYTES + 40], cluster_key[COORD_KEY_BYTES + 40], regions_key[COORD_KEY_BYTES + 40];
  char *leader, *record, *member, *cluster, *regions;
};

static void txn_keys(const struct failover_run *r, struct txn *t, uint64_t member) {
  memset(t, 0, sizeof *t);
  snprintf(t->leader_key, sizeof t->leader_key, "%s" KEY_LEADER, r->prefix);
  snprintf(t->record_key, sizeof t->record_key, "%s" KEY_RECORD, r->prefix);
  snprintf(t->cluster_key, sizeof t->cluster_key, "%s" KEY_CLUSTER, r->prefix);
  snprintf(t->regions_key, sizeof t->regions_key, "%s" KEY_REGIONS, r->prefix);
  snprintf(t->pause_key, sizeof t->pause_key, "%s" KEY_PAUSE, r->prefix);
  snprintf(t->member_key, sizeof t->member_key, "%s" KEY_MEMBERS "%llu", r->prefix, (ull)member);
}

static void if_mine(struct txn *t, uint64_t lease) {
  t->compare[t->compares++] = (struct coord_compare){.key = t->leader_key, .by_lease = true, .lease = lease};
}
static void if_revision(struct txn *t, const char *key, int64_t revision) {
  t->compare[t->compares++] = (struct coord_compare){.key = key, .revision = revision};
}
static void then_put(struct txn *t, const char *key, const char *value, uint64_t lease) {
  t->change[t->changes++] = (struct coord_change){.key = key, .value = value, .lease = lease};
}

static void build_txn(const struct failover_run *r, const struct failover_action *a, struct txn *t) {
  const struct failover_expect *x = &a->expect;
  txn_keys(r, t, a->kind == FO_PUBLISH ? a->member.node_id : x->member_id);
  if (a->kind == FO_TAKE) {
    if_revision(t, t->leader_key, x->leader_revision);
    if_revision(t, t->record_key, x->record_revision);
    if_revision(t, t->cluster_key, x->cluster_revision);
    if (x->member_id) if_revision(t, t->member_key, x->member_revision);
    if (x->unpaused) if_revision(t, t->pause_key, 0);
  } else if (a->kind == FO_CLAIM) {
    if_revision(t, t->leader_key, x->leader_revision);
    if_revision(t, t->cluster_key, 0);
  } else if ((a->kind != FO_PUBLISH && a->kind != FO_REGIONS) || a->if_leading) {
    if_mine(t, a->lease);
  }
  if (a->kind == FO_PUBLISH) {
    then_put(t, t->member_key, t->member = failover_member_app_json(&a->member, r->opt.app_address), a->lease);
  } else if (a->kind == FO_REGIONS) {
    if_revision(t, t->regions_key, a->regions.revision);
    then_put(t, t->regions_key, t->regions = failover_regions_json(&a->regions), 0);
  } else if (a->kind == FO_RESIGN) {
    t->change[t->changes++] = (struct coord_change){.key = t->leader_key};
  } else if (a->kind != FO_CLAIM) {
    then_put(t, t->leader_key, t->leader = failover_leader_json(&a->leader), a->lease);
    then_put(t, t->record_key, t->record = failover_record_json(&a->record), 0);
  }
  if (!hash128_zero(&a->cluster)) then_put(t, t->cluster_key, t->cluster = failover_cluster_json(&a->cluster), 0);
}

static int run_txn(struct failover_run *r, const struct failover_action *a, unsigned timeout_ms, bool *done) {
  struct txn t;
  build_txn(r, a, &t);
  bool whole = true;
  for (size_t i = 0; i < t.changes; i++) whole &= t.change[i].value || a->kind == FO_RESIGN;
  int rc = whole
               ? r->coordinator->ops->txn(r->coordinator, t.compare, t.compares, t.change, t.changes, timeout_ms, done)
               : dw_fail_nomem(0);
  free(t.leader);
  free(t.record);
  free(t.member);
  free(t.cluster);
  free(t.regions);
  return rc;
}

static int look(struct failover_run *r, unsigned timeout_ms) {
  struct coord_entries list = {0};
  unsigned bad = 0;
  int rc = r->coordinator->ops->list(r->coordinator, r->prefix, timeout_ms, &list);
  if (rc == DW_OK) rc = failover_view_parse(&list, &r->view, &bad);
  if (rc == DW_OK) {
    pthread_mutex_lock(&r->mu);
    failover_apps_parse(&list, &r->apps);
    pthread_mutex_unlock(&r->mu);
  }
  coord_entries_free(&list);
  if (rc == DW_NOT_FOUND) rc = DW_IO; /* of the whole service, not of a lease */
  if (rc == DW_OK && r->view.has_leader) dns_prefetch(r->view.leader.address); /* for a later probe */
  return rc;
}

static void ask(struct failover_run *r, const struct failover_action *a) {
  struct coordinator *c = r->coordinator;
  struct failover_answer answer = {.why = "", .view = &r->view};
  unsigned ms = (unsigned)(a->timeout_ns / MS);
  uint64_t ttl_ms = 0, idle_ms = 0;
  struct coord_survey survey = {0};
  if (ms == 0) ms = 1;
  if (r->isolated) {
    failover_answer(r->machine, now_ns(),
                    &(struct failover_answer){.rc = DW_IO, .why = "this node is isolated by a drill"});
    return;
  }
  switch (a->kind) {
  case FO_GRANT: answer.rc = c->ops->grant(c, r->opt.machine.ttl_ns / MS, ms, &answer.lease, &ttl_ms); break;
  case FO_RENEW: answer.rc = c->ops->keepalive(c, a->lease, ms, &ttl_ms); break;
  case FO_REVOKE: answer.rc = c->ops->revoke(c, a->lease, ms); break;
  case FO_LOOK: answer.rc = look(r, ms); break;
  case FO_AGE: answer.rc = c->ops->age(c, a->lease, ms, &idle_ms); break;
  case FO_SURVEY: answer.rc = c->ops->survey(c, ms, &survey); break;
  case FO_PROBE: answer.done = probe(a->address); break;
  default: answer.rc = run_txn(r, a, ms, &answer.done); break;
  }
  answer.ttl_ns = ttl_ms * MS;
  answer.idle_ns = idle_ms * MS;
  if (answer.rc) answer.why = dw_last_error();
  coordinator_health_record(&r->health, a->kind, answer.rc, answer.why);
  if (a->kind == FO_SURVEY && answer.rc == DW_OK) {
    if (survey.status_denied && !r->health.survey.status_denied)
      say(r, DW_LOG_INFO,
          "coordinator: etcd shows its status only to the role root. Failover works, but this node cannot warn about "
          "etcd's size, version or compaction");
    coordinator_health_surveyed(&r->health, &survey);
    answer.done = !survey.full;
  }
  failover_answer(r->machine, now_ns(), &answer);
}

/* ---- the thread ------------------------------------------------------------------------------------------- */

static void carry_out(struct failover_run *r, const struct failover_action *a) {
  switch (a->kind) {
  case FO_PROMOTE: promote(r, a); break;
  case FO_FOLLOW: follow(r, a->address, a->fetch); break;
  case FO_DEMOTE: demote(r); break;
  case FO_RESTRICT: restrict_writes(r, a->on); break;
  case FO_REGIONS_REPLY: regions_reply(engine_of(r), &a->reply); break;
  case FO_AUDIT:
    say(r, a->audit.routine ? DW_LOG_INFO : DW_LOG_WARN, "failover: %s: %s", a->audit.event, a->audit.why);
    audit_record(r->opt.audit, &(struct audit_event){.decision = &a->audit});
    break;
  default: ask(r, a); break;
  }
}

static void tell_heirs(struct failover_run *r) {
  uint64_t ids[FAILOVER_MEMBERS];
  uint32_t n;
  pthread_mutex_lock(&r->mu);
  uint64_t since = r->heirs_since_ns;
  pthread_mutex_unlock(&r->mu);
  if (!since || !failover_heirs(r->machine, since, ids, &n)) return;
  pthread_mutex_lock(&r->mu);
  if (r->heirs_since_ns == since) {
    r->heirs_since_ns = 0;
    r->heir_count = n;
    memcpy(r->heirs, ids, n * sizeof *ids);
    pthread_cond_broadcast(&r->decided);
  }
  pthread_mutex_unlock(&r->mu);
}

/* What happened outside since the last time. False: it is over. */
static bool hear(struct failover_run *r) {
  pthread_mutex_lock(&r->mu);
  bool stop = r->stop, done = r->promotion == PROMOTION_DONE;
  int rc = r->promote_rc;
  char why[400];
  memcpy(why, r->promote_why, sizeof why);
  if (done) r->promotion = PROMOTION_NONE;
  if (r->tuned_anew) failover_tune(r->machine, &r->tuned);
  r->tuned_anew = false;
  pthread_mutex_unlock(&r->mu);
  if (done) failover_promoted(r->machine, now_ns(), rc, why);
  if (stop) failover_stop(r->machine);
  take_status(r);
  failover_step(r->machine, now_ns(), wall_ms(), &r->status);
  tell_heirs(r);
  uint32_t acks;
  uint64_t writes = failover_writes_until(r->machine, &acks);
  pthread_mutex_lock(&r->mu);
  r->writes_until_ns = writes;
  r->writes_acks = acks;
  if (r->engine && !r->isolated) engine_lease(r->engine, failover_serves_until(r->machine), writes, acks);
  pthread_mutex_unlock(&r->mu);
  struct failover_report report;
  failover_report(r->machine, now_ns(), &report);
  coordinator_health_report(&r->health, &report);
  pthread_mutex_lock(&r->mu);
  r->report = report;
  if (r->engine) change_role_note_coordinator_epoch(r->engine, report.epoch);
  pthread_mutex_unlock(&r->mu);
  return report.state != FO_STOPPED;
}

/* Until the machine wants to be called, or something happens. */
static void rest(struct failover_run *r) {
  uint64_t at = failover_wake(r->machine), soon = now_ns() + 100 * MS;
  if (at > soon) at = soon; /* a failed log, a lost stream: the engine does not call us */
  pthread_mutex_lock(&r->mu);
  if (r->promotion != PROMOTION_DONE && !r->woken) env_cond_wait(env_posix(), &r->wake, &r->mu, at);
  r->woken = false;
  pthread_mutex_unlock(&r->mu);
}

static void *run_main(void *arg) {
  struct failover_run *r = arg;
  struct failover_action *a = malloc(sizeof *a);
  while (a && hear(r)) {
    if (failover_next(r->machine, a))
      carry_out(r, a);
    else
      rest(r);
  }
  if (!a) say(r, DW_LOG_ERROR, "coordinator: out of memory, so this node does not take part in failover");
  free(a);
  return NULL;
}

/* ---- life ------------------------------------------------------------------------------------------------- */

int failover_run_start(const struct failover_run_options *o, struct failover_run **out) {
  struct failover_run *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->opt = *o;
  r->tuned = o->machine;
  r->health = (struct coordinator_health){.log = o->log, .log_arg = o->log_arg};
  pthread_mutex_init(&r->mu, NULL);
  pthread_cond_init(&r->wake, NULL);
  pthread_cond_init(&r->decided, NULL);
  pthread_cond_init(&r->followed, NULL);
  int rc = failover_prefix(o->cluster, r->prefix);
  if (rc == DW_OK) rc = coordinator_open_with(o->url, &o->access, &r->coordinator);
  r->machine = failover_create(&r->opt.machine);
  r->engine_status = malloc(sizeof *r->engine_status);
  if (rc == DW_OK && (!r->machine || !r->engine_status)) rc = dw_fail_nomem(sizeof *r->engine_status);
  if (rc == DW_OK && o->on_primary)
    rc = role_events_create_primary(env_posix(), o->on_primary, o->on_primary_arg, &r->primary_events);
  if (rc == DW_OK) rc = thread_start(&r->thread, run_main, r, "dw-failover");
  if (rc) {
    const struct dw_message why = dw_error_keep();
    failover_run_free(r);
    return dw_fail_again(rc, &why);
  }
  *out = r;
  return DW_OK;
}

bool failover_run_role(struct failover_run *r, bool (*stop)(void *), void *arg, dw_role *role,
                       char primary[FAILOVER_TEXT]) {
  pthread_mutex_lock(&r->mu);
  if (pthread_getcpuclockid(pthread_self(), &r->opener)) r->opener = CLOCK_PROCESS_CPUTIME_ID;
  for (bool stopped = false; !r->open_as_known && !stopped;) {
    pthread_mutex_unlock(&r->mu); /* `stop` may be the program's, and slow */
    stopped = stop(arg);
    pthread_mutex_lock(&r->mu);
    if (!r->open_as_known && !stopped) env_cond_wait(env_posix(), &r->decided, &r->mu, now_ns() + 50 * MS);
  }
  bool known = r->open_as_known;
  *role = r->open_as;
  memcpy(primary, r->open_follow, FAILOVER_TEXT);
  pthread_mutex_unlock(&r->mu);
  return known;
}

bool failover_run_finds_none(struct failover_run *r) {
  pthread_mutex_lock(&r->mu);
  const bool none = r->found_none;
  pthread_mutex_unlock(&r->mu);
  return none;
}

static int still_last(const struct failover_run *r, dw_engine *e) {
  struct engine_positions pos;
  engine_positions(e, &pos);
  return failover_still_last(pos.epoch, r->opt.own_epoch);
}

static void wake_for_regions(void *arg) {
  struct failover_run *r = arg;
  pthread_mutex_lock(&r->mu);
  r->woken = true;
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_attach(struct failover_run *r, dw_engine *e, int rc, const char *why) {
  if (rc == DW_OK) regions_attach(e, wake_for_regions, r);
  pthread_mutex_lock(&r->mu);
  if (rc == DW_OK) {
    engine_lease(e, 0, r->writes_until_ns, r->writes_acks); /* until the machine says more */
    engine_restrict(e, r->restricted ? r->opt.machine.acks : 0);
    change_role_note_coordinator_epoch(e, r->report.epoch);
    r->engine = e;
  }
  /* A primary that was stopped in good order has noted that it follows, and opens so: then it asks for promises. */
  bool follows = r->promotion == PROMOTION_RUNS && rc == DW_OK && engine_role(e) == DW_FOLLOWER;
  if (follows) rc = still_last(r, e);
  if (follows && rc == DW_OK)
    start_promoter(r);
  else if (r->promotion == PROMOTION_RUNS)
    promotion_ended(r, rc, follows ? dw_last_error() : why);
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_tune(struct failover_run *r, const struct failover_options *o, uint64_t max_lag_ms) {
  r->opt.max_lag_ms = max_lag_ms;
  pthread_mutex_lock(&r->mu);
  r->tuned = *o;
  r->tuned_anew = true;
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_set_priority(struct failover_run *r, uint32_t priority) {
  pthread_mutex_lock(&r->mu);
  r->tuned.priority = priority;
  r->tuned_anew = true;
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_primary(struct failover_run *r, const dw_status *s, dw_primary *p) {
  *p = (dw_primary){.is_self = s->role == DW_PRIMARY && !s->fenced};
  p->node_id = p->is_self ? s->node_id : s->primary_node == s->node_id ? 0 : s->primary_node;
  if (!p->node_id) return;
  if (p->node_id == s->primary_node) memcpy(p->client_address, s->primary_client, sizeof p->client_address);
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (m->node_id == p->node_id) memcpy(p->address, m->address, sizeof p->address);
  if (!r) return;
  pthread_mutex_lock(&r->mu);
  const char *app = p->is_self ? r->opt.app_address : "";
  for (uint32_t i = 0; i < r->apps.count && !p->is_self; i++)
    if (r->apps.app[i].node_id == p->node_id) app = r->apps.app[i].address;
  snprintf(p->app_address, sizeof p->app_address, "%s", app);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_isolate(struct failover_run *r, bool on) {
  pthread_mutex_lock(&r->mu);
  r->isolated = on;
  if (on && r->engine) engine_lease(r->engine, 0, 0, 0);
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
}

void failover_run_report(struct failover_run *r, struct failover_report *out) {
  pthread_mutex_lock(&r->mu);
  *out = r->report;
  pthread_mutex_unlock(&r->mu);
}

uint32_t failover_run_heirs(struct failover_run *r, uint64_t ids[FAILOVER_MEMBERS]) {
  const uint64_t start = now_ns(), until = start + HEIRS_NS;
  pthread_mutex_lock(&r->mu);
  r->heirs_since_ns = start;
  r->woken = true;
  pthread_cond_signal(&r->wake);
  while (r->heirs_since_ns && now_ns() < until) env_cond_wait(env_posix(), &r->decided, &r->mu, until);
  uint32_t n = r->heirs_since_ns ? 0 : r->heir_count;
  r->heirs_since_ns = 0;
  memcpy(ids, r->heirs, n * sizeof *ids);
  pthread_mutex_unlock(&r->mu);
  return n;
}

void failover_run_stop(struct failover_run *r) {
  pthread_mutex_lock(&r->mu);
  r->stop = true;
  /* Nobody opens an engine any more. */
  if (r->promotion == PROMOTION_RUNS && !r->engine) promotion_ended(r, DW_CLOSED, "the daemon is stopping");
  pthread_cond_signal(&r->wake);
  pthread_mutex_unlock(&r->mu);
  pthread_join(r->thread, NULL);
  if (engine_of(r)) regions_attach(engine_of(r), NULL, NULL);
  pthread_mutex_lock(&r->mu);
  while (r->following) pthread_cond_wait(&r->followed, &r->mu); /* it needs the engine; the lease is given back */
  pthread_mutex_unlock(&r->mu);
}

void failover_run_free(struct failover_run *r) {
  if (!r) return;
  role_events_close(r->primary_events, ROLE_EVENTS_CLOSE_MS);
  failover_destroy(r->machine);
  if (r->coordinator) r->coordinator->ops->destroy(r->coordinator);
  free(r->engine_status);
  pthread_cond_destroy(&r->wake);
  pthread_cond_destroy(&r->decided);
  pthread_cond_destroy(&r->followed);
  pthread_mutex_destroy(&r->mu);
  free(r);
}
