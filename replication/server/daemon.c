/* flags -> log -> signals -> engine -> front ends -> "ready" -> wait for a signal -> the same backwards.
 *
 * Signals. They are blocked before any thread is made, so only the signal thread ever takes them, by sigwait: there is
 * no handler and nothing async-signal-unsafe. The first SIGTERM or SIGINT asks the main thread to stop (if recovery is
 * still running, as soon as it is done); another one seconds later exits at once, which a log-structured engine
 * survives like any kill. Sooner it is the same wish: timeout(1) and others signal the process and its group. SIGHUP's
 * reload reads a file, which may hang: it has a thread of its own, which the end waits for only a moment.
 *
 * What goes wrong before "ready" is one line on stderr (and in the log file, if there is one) and an exit code.
 */
#include "replication/server/daemon.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "engine/admission/admission_run.h"
#include "engine/apply/delay.h"
#include "engine/core/live_options.h"
#include "engine/lifecycle/identity.h"
#include "replication/failover/run.h"
#include "replication/net/listener.h"
#include "replication/node/node.h"
#include "replication/protocol/node_name.h"
#include "replication/server/audit/audit_writer.h"
#include "replication/server/config/config_live.h"
#include "replication/server/config/config_memory.h"
#include "replication/server/data_dir.h"
#include "replication/server/drill/drill.h"
#include "replication/server/handover.h"
#include "replication/server/http/http.h"
#include "replication/server/process/allocator.h"
#include "replication/server/process/build_info.h"
#include "replication/server/process/dir_owner.h"
#include "replication/server/process/log.h"
#include "replication/server/process/oom_retry.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/server/resp/client/dial.h"
#include "replication/server/resp/server.h"
#include "replication/server/role_hook.h"
#include "replication/server/security_setup.h"
#include "replication/server/status/status_json.h"
#include "replication/server/systemd_notify.h"
#include "replication/server/users/users.h"
#include "replication/util/text.h"
#include "replication/util/address.h"
#include "wal/base/standard_fds.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"
#include "engine/membership/member_options.h"

#define FINISH_MS 2000u    /* for writes under way, at the end */
#define HEAR_MS 500u       /* for their answers, once nothing is waited for any more */
#define ASKED_TO_STOP (-1) /* before there was anything to open; no exit code */

enum reload { RELOAD_NONE, RELOAD_RUNS, RELOAD_DUE };

struct daemon {
  enum daemon_kind kind;
  struct config c;
  struct logger *log;
  struct notify *notify; /* NULL: no service manager */
  struct live_config *live_config;
  uint32_t client_limit; /* by the limit of open files; 0: any number */
  dw_engine *engine;
  struct resp_server *resp;
  struct http_server *http;
  struct failover_run *failover; /* NULL: no coordinator */
  struct drill *drill;
  struct audit *audit;
  struct security_setup security_setup;
  struct tls_context *tls;     /* of the front ends; NULL: none */
  struct users *_Atomic users; /* NULL until the engine is open */
  char follow[FAILOVER_TEXT];
  int resp_bound; /* a socket that has --resp's port already; 0: none */
  char client_address[DW_ADDRESS_BYTES + 8];
  double started_s;
  bool pid_written;
  bool has_reloader;  /* to be joined; the signal thread's, until that has ended */
  enum reload reload; /* mu */
  struct data_dir_own own;

  sigset_t signals;
  pthread_t signal_thread, reloader;
  pthread_mutex_t mu;
  pthread_cond_t wake;
  int signal; /* mu; the one that asked to stop, 0: none yet */
  bool over;  /* mu; the signal thread is to end */
  char default_name[ADDRESS_BYTES];
};

int daemon_exit_code(int rc) {
  switch (rc) {
  case DW_OK: return EXIT_OK;
  case DW_INVALID: return EXIT_CONFIG;
  case DW_LOCKED: return EXIT_LOCKED;
  case DW_CORRUPT:
  case DW_DIVERGED:
  case DW_UNSUPPORTED: return EXIT_BAD_DATA;
  default: return EXIT_RUNTIME;
  }
}

/* Not where stderr is a pipe whose reader hangs: it must not hold up the end. */
static bool stderr_takes_a_line(void) {
  return poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, 1000) != 0;
}

/* One line, seen by whoever started us. */
static void say_failure(const struct daemon *d, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void say_failure(const struct daemon *d, const char *fmt, ...) {
  char line[1500];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  text_printable(line);
  if (d->log) logger_line(d->log, DW_LOG_ERROR, "%s", line);
  if ((!d->log || logger_to_file(d->log)) && stderr_takes_a_line())
    fprintf(stderr, "%s: %s\n", config_program(d->kind), line);
}

/* ---- signals ----------------------------------------------------------------------------------- */

#define IMPATIENT_S 1
#define RELOAD_END_S 2 /* for a reload that is under way at the end */

static void *reload_main(void *arg) {
  struct daemon *d = arg;
  pthread_mutex_lock(&d->mu);
  while (d->reload == RELOAD_DUE) {
    d->reload = RELOAD_RUNS;
    pthread_mutex_unlock(&d->mu);
    notify_reloading(d->notify);
    notify_reloaded(d->notify, live_config_sighup(d->live_config) ? dw_last_error() : NULL);
    pthread_mutex_lock(&d->mu);
  }
  d->reload = RELOAD_NONE;
  pthread_mutex_unlock(&d->mu);
  return NULL;
}

static void reload(struct daemon *d) {
  logger_reopen(d->log);
  pthread_mutex_lock(&d->mu);
  const bool under_way = d->reload != RELOAD_NONE;
  d->reload = RELOAD_DUE;
  pthread_mutex_unlock(&d->mu);
  if (under_way) return;
  if (d->has_reloader) pthread_join(d->reloader, NULL);
  d->has_reloader = thread_start(&d->reloader, reload_main, d, "dw-reload") == DW_OK;
  if (!d->has_reloader) reload_main(d);
}

/* All is closed. A reload that hangs still uses what would be freed next. */
static void end_reload(struct daemon *d, int code) {
  struct timespec until;
  clock_gettime(CLOCK_REALTIME, &until);
  until.tv_sec += RELOAD_END_S;
  if (!d->has_reloader || pthread_timedjoin_np(d->reloader, NULL, &until) == 0) return;
  logger_line(d->log, DW_LOG_WARN,
              "a reload is still blocked reading the configuration file; exiting without waiting for it");
  logger_flush(d->log, 2000);
  _exit(code);
}

static void *signal_main(void *arg) {
  struct daemon *d = arg;
  struct timespec first = {0}, now;
  for (int sig; sigwait(&d->signals, &sig) == 0;) {
    pthread_mutex_lock(&d->mu);
    bool again = d->signal != 0, over = d->over;
    if (over || (sig != SIGTERM && sig != SIGINT)) {
      pthread_mutex_unlock(&d->mu);
      if (over) break;
      if (sig == SIGHUP)
        reload(d);
      else
        logger_line(d->log, DW_LOG_INFO,
                    "ignoring the signal '%s'; use SIGHUP to reopen the log file and reload the configuration",
                    strsignal(sig));
      continue;
    }
    d->signal = sig;
    pthread_cond_signal(&d->wake);
    pthread_mutex_unlock(&d->mu);
    clock_gettime(CLOCK_MONOTONIC, &now);
    if (!again) first = now;
    if (again && now.tv_sec - first.tv_sec > IMPATIENT_S) {
      logger_line(d->log, DW_LOG_WARN,
                  "received a second stop signal (%s); exiting immediately without a clean shutdown", strsignal(sig));
      logger_flush(d->log, 200);
      _exit(EXIT_RUNTIME);
    }
  }
  return NULL;
}

static int start_signals(struct daemon *d) {
  signal(SIGPIPE, SIG_IGN);
  sigemptyset(&d->signals);
  sigaddset(&d->signals, SIGTERM);
  sigaddset(&d->signals, SIGINT);
  sigaddset(&d->signals, SIGHUP);
  sigaddset(&d->signals, SIGUSR1); /* what reopens the log of other servers must not end this one */
  sigaddset(&d->signals, SIGUSR2);
  pthread_sigmask(SIG_BLOCK, &d->signals, NULL);
  pthread_mutex_init(&d->mu, NULL);
  pthread_cond_init(&d->wake, NULL);
  return thread_start(&d->signal_thread, signal_main, d, "dw-signals");
}

static void stop_signals(struct daemon *d) {
  pthread_mutex_lock(&d->mu);
  d->over = true;
  pthread_mutex_unlock(&d->mu);
  pthread_kill(d->signal_thread, SIGHUP);
  pthread_join(d->signal_thread, NULL);
}

static int wait_for_signal(struct daemon *d) {
  pthread_mutex_lock(&d->mu);
  while (!d->signal) pthread_cond_wait(&d->wake, &d->mu);
  int sig = d->signal;
  pthread_mutex_unlock(&d->mu);
  return sig;
}

/* ---- starting ---------------------------------------------------------------------------------- */

#define FILES_KEPT 1000u /* descriptors that clients leave to the store and to other nodes; of a low limit the half */

/* The store's files and all connections share one limit. A store that finds no descriptor for a table file takes no
 * more writes until it is opened anew, so clients must not use up all of them. */
static void share_file_limit(struct daemon *d) {
  struct rlimit r;
  if (getrlimit(RLIMIT_NOFILE, &r) != 0) return;
  rlim_t before = r.rlim_cur;
  r.rlim_cur = r.rlim_max;
  if (before != r.rlim_max && setrlimit(RLIMIT_NOFILE, &r) != 0) {
    logger_line(d->log, DW_LOG_WARN, "can't raise the limit of open files: %s", strerror(errno));
    r.rlim_cur = before;
  }
  rlim_t kept = r.rlim_cur / 2 < FILES_KEPT ? r.rlim_cur / 2 : FILES_KEPT, clients = r.rlim_cur - kept;
  if (d->c.resp && clients < UINT32_MAX) d->client_limit = (uint32_t)clients;
  if (!d->c.resp || r.rlim_cur == RLIM_INFINITY || clients >= d->c.max_clients) return;
  logger_line(d->log, DW_LOG_WARN,
              "max-clients is reduced to %llu from %llu, because the open file limit (ulimit -n) is %llu",
              (unsigned long long)clients, (unsigned long long)d->c.max_clients, (unsigned long long)r.rlim_cur);
  d->c.max_clients = (uint32_t)clients;
}

static void log_memory_plan(struct daemon *d) {
  const struct memory_plan *p = &d->c.memory;
  if (!p->limit) return;
  logger_line(
      d->log, DW_LOG_INFO,
      "memory limit %lluMiB: block-cache %lluMiB, memtable %lluMiB, client-memory %lluMiB, script-memory %lluMiB",
      (unsigned long long)p->limit >> 20, (unsigned long long)p->cache >> 20, (unsigned long long)p->memtable >> 20,
      (unsigned long long)p->clients >> 20, (unsigned long long)p->script >> 20);
  const uint64_t available = memory_limit();
  if (p->limit > available)
    logger_line(d->log, DW_LOG_WARN,
                "--memory is more than the %lluMiB that the machine, the container or ulimit allows; the process may "
                "run out of memory when its caches fill",
                (unsigned long long)available >> 20);
}

/* Was it this address that the engine could not get? Asked only after it failed, for the exit code. */
static bool cannot_bind(const char *address) {
  uint16_t port;
  int fd;
  if (!address) return false;
  if (listener_bind(address, &fd, &port)) return true;
  bool failed = listen(fd, 1) != 0;
  close(fd);
  return failed;
}

/* What other nodes tell clients: --client-address, else --resp. With port 0 that is known once it is bound, so it is
 * bound here; nobody gets through before the engine is open. A wildcard stays one: others put in the host that they see
 * us from. */
static int find_client_address(struct daemon *d) {
  uint16_t port;
  if (d->c.client_address || !d->c.resp) return EXIT_OK;
  const char *colon = strrchr(d->c.resp, ':');
  int n = (int)(colon - d->c.resp);
  if (strspn(colon + 1, "0") != strlen(colon + 1)) {
    d->c.engine.client_address = d->c.resp;
    return EXIT_OK;
  }
  int rc = listener_bind(d->c.resp, &d->resp_bound, &port);
  if (rc) {
    say_failure(d, "%s: %s", dw_rc_name(rc), dw_last_error());
    return rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc);
  }
  snprintf(d->client_address, sizeof d->client_address, "%.*s:%u", n, d->c.resp, port);
  d->c.engine.client_address = d->client_address;
  return EXIT_OK;
}

static void stop_refused(void *arg) {
  struct daemon *d = arg;
  pthread_mutex_lock(&d->mu);
  d->signal = SIGTERM;
  pthread_cond_signal(&d->wake);
  pthread_mutex_unlock(&d->mu);
}

/* code: if it was no refusal. */
static int not_guarded(struct daemon *d, int code) {
  char lines[PROTECTED_MODE_LINES][PROTECTED_MODE_LINE_BYTES];
  if (!d->security_setup.refused) return say_failure(d, "%s", dw_last_error()), code;
  protected_mode_refusal(&d->security_setup.protected_mode, d->engine && d->security_setup.empty, lines);
  for (int i = 0; i < PROTECTED_MODE_LINES; i++) say_failure(d, "%s", lines[i]);
  return EXIT_CONFIG;
}

static int begin_guard(struct daemon *d) {
  if (audit_writer_start(logger_engine, d->log, &d->audit) != DW_OK) return not_guarded(d, EXIT_RUNTIME);
  d->security_setup =
      (struct security_setup){.config = &d->c, .log = d->log, .audit = d->audit, .stop = stop_refused, .arg = d};
  data_dir_own(d->c.data, (const char *const[]){d->c.log_file, d->c.pid_file}, &d->own);
  const int rc = security_begin(&d->security_setup, d->own.list);
  return rc ? not_guarded(d, rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc)) : EXIT_OK;
}

/* ---- automatic failover -------------------------------------------------------------------------- */

static bool asked_to_stop(void *arg) {
  struct daemon *d = arg;
  pthread_mutex_lock(&d->mu);
  bool stop = d->signal != 0;
  pthread_mutex_unlock(&d->mu);
  return stop;
}

static uint32_t count_addresses(const char *list) {
  uint32_t n = list != NULL;
  for (; list && *list; list++) n += *list == ',';
  return n;
}

/* A primary without peers would count the acknowledgements of any follower, and could not be promoted again. A node
 * that only joins needs none: it is not a candidate until a membership record gives it a vote. */
static int refuse_without_peers(void) {
  return dw_fail(DW_INVALID, "a primary with --coordinator needs --peers until the first 'dabbawal member' change. To "
                             "join an existing cluster, use dabbawal-follower");
}

static int start_failover(struct daemon *d) {
  const struct config *c = &d->c;
  const struct config_failover *f = &c->failover;
  struct node_file node = {0};
  int found = node_file_load_beside(env_posix(), c->data, d->own.list,
                                    &node); /* what is wrong with it, opening the engine will say */
  if (d->kind == DAEMON_PRIMARY && found == DW_NOT_FOUND && !c->peers) return refuse_without_peers();
  struct failover_run_options o = {.url = c->coordinator,
                                   .access = c->coordinator_access,
                                   .cluster = c->cluster_name,
                                   .audit = d->audit,
                                   .has_data = found != DW_NOT_FOUND,
                                   .removed = node.removed,
                                   .own_epoch = node_epoch_begun(env_posix(), c->data, &node),
                                   .own_cluster = node.cluster_id,
                                   .max_lag_ms = f->max_lag_ms,
                                   .log = logger_engine,
                                   .log_arg = d->log};
  o.machine =
      (struct failover_options){.node_id = c->engine.node_id,
                                .region = c->region ? c->region : "",
                                .preferred_region = c->preferred_region ? c->preferred_region : "",
                                .address = c->advertise ? c->advertise : c->listen,
                                .client_address = c->engine.client_address ? c->engine.client_address : "",
                                .priority = delay_priority(&c->engine),
                                .nodes = count_addresses(c->peers) + 1,
                                .acks = c->engine.acks,
                                .first = d->kind == DAEMON_PRIMARY && security_may_create_cluster(&d->security_setup),
                                .keep = f->keep != 0,
                                .early = f->early != 0,
                                .ttl_ns = f->lease_ttl_ms * 1000000,
                                .renew_ns = f->renew_ms * 1000000,
                                .poll_ns = f->poll_ms * 1000000,
                                .candidate_wait_ns = f->candidate_wait_ms * 1000000,
                                .cooldown_ns = f->cooldown_ms * 1000000,
                                .missed_renewals = f->missed_renewals,
                                .max_per_hour = f->max_per_hour};
  return failover_run_start(&o, &d->failover);
}

/* Whether this node is primary is the lease's question, so the engine waits for an answer. */
static int await_role(struct daemon *d) {
  int rc = start_failover(d);
  if (rc) {
    say_failure(d, "coordinator: %s", dw_last_error());
    return daemon_exit_code(rc);
  }
  logger_line(d->log, DW_LOG_INFO, "coordinator %s: waiting for a role (primary or follower) in cluster %s",
              d->c.coordinator, d->c.cluster_name);
  notify_waiting(d->notify, d->c.coordinator);
  if (!failover_run_role(d->failover, asked_to_stop, d, &d->c.engine.role, d->follow)) return ASKED_TO_STOP;
  if (d->kind == DAEMON_PRIMARY && !security_may_create_cluster(&d->security_setup) &&
      security_check_role(&d->security_setup, failover_run_finds_none(d->failover)))
    return not_guarded(d, EXIT_CONFIG);
  d->c.engine.stay_follower = 1;
  d->c.engine.primary = d->c.engine.role == DW_FOLLOWER && d->follow[0] ? d->follow : NULL;
  return EXIT_OK;
}

static int may_follow(void *arg, const char *user) {
  return users_may_replicate(((struct daemon *)arg)->users, user);
}

static int open_users(struct daemon *d) {
  const struct users_options o = {.exposed = protected_mode_needs_login(&d->security_setup.protected_mode),
                                  .guarded = d->c.engine.tls_dir || d->c.engine.tls_cert};
  struct users *users;
  if (users_open(d->engine, &o, &users) != DW_OK) {
    say_failure(d, "users: %s", dw_last_error());
    return EXIT_RUNTIME;
  }
  d->users = users;
  return EXIT_OK;
}

/* --name, else --advertise, else --listen with this host's name in place of a wildcard. NULL lets the engine show the
 * listening address. */
static const char *choose_name(struct daemon *d) {
  const struct config *c = &d->c;
  struct address a;
  if (c->name && *c->name) return c->name;
  if (c->advertise && node_name_valid(c->advertise)) return c->advertise;
  if (!c->listen || address_parse(c->listen, &a) || strcmp(a.port, "0") == 0) return NULL;
  if (a.host[0] && strcmp(a.host, "0.0.0.0") != 0 && strcmp(a.host, "::") != 0) return NULL;
  if (gethostname(a.host, sizeof a.host) || !address_join(&a, d->default_name, sizeof d->default_name)) return NULL;
  return node_name_valid(d->default_name) ? d->default_name : NULL;
}

static int open_engine(struct daemon *d) {
  d->c.engine.may_follow = may_follow;
  d->c.engine.may_follow_arg = d;
  logger_options(d->log, &d->c.engine);
  role_hook_install(&d->c, d->log, d->audit);
  if (d->c.coordinator) {
    int code = await_role(d);
    if (code) return code;
  }
  d->security_setup.host.replay = notify_opening(d->notify);
  d->security_setup.host.memory = &d->c.memory;
  d->c.engine.name = choose_name(d);
  int rc = node_open_beside(d->c.data, &d->c.engine, d->own.list, &d->security_setup.host, &d->engine);
  if (rc == DW_OK && d->failover && !engine_clustered(d->engine) && d->c.engine.role == DW_PRIMARY)
    rc = refuse_without_peers();
  if (d->failover) failover_run_attach(d->failover, d->engine, rc, rc ? dw_last_error() : "");
  if (rc == DW_OK) trust_audit(d->engine, d->audit);
  if (rc == DW_OK) membership_audit(d->engine, d->audit);
  if (rc == DW_OK) return EXIT_OK;
  say_failure(d, "%s: %s", dw_rc_name(rc), dw_last_error());
  if (rc == DW_IO && data_dir_is_wrong(d->c.data)) return EXIT_CONFIG;
  return rc == DW_IO && cannot_bind(d->c.listen) ? EXIT_BIND : daemon_exit_code(rc);
}

static int open_guard(struct daemon *d) {
  return security_open(&d->security_setup, d->engine, d->users) == DW_OK ? EXIT_OK : not_guarded(d, EXIT_RUNTIME);
}

static int collect(void *arg, struct node_view *v) {
  struct daemon *d = arg;
  v->start_time_s = d->started_s;
  v->has_resp = d->resp != NULL;
  if (d->resp) resp_server_metrics(d->resp, &v->resp);
  int rc = status_epochs_get(d->engine, &v->epochs);
  v->has_failover = d->failover != NULL;
  if (d->failover) failover_run_report(d->failover, &v->failover);
  drill_report(d->drill, &v->drill);
  uncounted_get(d->engine, &v->uncounted);
  latency_stats_read(d->engine, &v->meters);
  ack_stats_read(d->engine, &v->acks);
  v->orphans = orphan_stats_get(d->engine);
  return rc ? rc : dw_status_get(d->engine, &v->status);
}

static void report_failover(void *arg, struct failover_report *r) {
  failover_run_report(arg, r);
}

static int open_front_ends(struct daemon *d) {
  d->drill = drill_create(d->engine, d->failover, d->audit);
  int rc = d->drill ? tls_context_of(&d->c.engine, NULL, NULL, &d->tls) : dw_fail_nomem(0);
  const bool tls_required = d->c.engine.tls != DW_TLS_OPTIONAL;
  if (rc == DW_OK && d->c.resp) {
    struct resp_options ro = {.listen = d->c.resp,
                              .bound = d->resp_bound,
                              .tls = d->tls,
                              .tls_required = tls_required,
                              .login_ms = d->c.login_ms,
                              .data = d->c.data,
                              .cluster_name = d->c.cluster_name,
                              .max_staleness_ms = d->c.max_staleness_ms,
                              .max_clients = d->c.max_clients,
                              .client_memory = d->c.client_memory,
                              .script_timeout_ms = d->c.script_timeout_ms,
                              .script_memory = d->c.script_memory,
                              .keyspace_events = d->c.keyspace_events,
                              .tracking_max_keys = d->c.tracking_max_keys,
                              .user_write_rate = d->c.user_write_rate,
                              .threads = d->c.resp_threads,
                              .log = logger_engine,
                              .log_arg = d->log,
                              .failover = d->failover ? report_failover : NULL,
                              .audit = d->audit,
                              .users = d->users,
                              .live_config = d->live_config,
                              .drill = d->drill,
                              .failover_arg = d->failover};
    rc = resp_server_start(d->engine, &ro, &d->resp);
  }
  if (rc == DW_OK && d->c.http) {
    struct http_options ho = {.listen = d->c.http,
                              .collect = collect,
                              .arg = d,
                              .max_staleness_ms = d->c.max_staleness_ms,
                              .tls = d->tls,
                              .tls_required = tls_required,
                              .users = d->users,
                              .audit = d->audit,
                              .events = logger_events(d->log),
                              .cluster_name = d->c.cluster_name,
                              .open_metrics = d->c.open_metrics,
                              .log = logger_engine,
                              .log_arg = d->log};
    rc = http_server_start(&ho, &d->http);
  }
  if (rc == DW_OK) return EXIT_OK;
  say_failure(d, "%s: %s", dw_rc_name(rc), dw_last_error());
  return rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc);
}

/* The steps that can refuse a change come first. */
static int apply_settings(void *arg, const struct config *c) {
  const struct daemon *d = arg;
  int rc = config_memory_check(c);
  if (rc == DW_OK) rc = engine_set_live_options(d->engine, &c->engine);
  if (rc) return rc;
  if (d->resp)
    resp_server_tune(d->resp, &(struct resp_options){.login_ms = c->login_ms,
                                                     .max_staleness_ms = c->max_staleness_ms,
                                                     .max_clients = c->max_clients,
                                                     .client_memory = c->client_memory,
                                                     .keyspace_events = c->keyspace_events,
                                                     .tracking_max_keys = c->tracking_max_keys,
                                                     .user_write_rate = c->user_write_rate,
                                                     .script_timeout_ms = c->script_timeout_ms,
                                                     .script_memory = c->script_memory});
  engine_set_overload_target(d->engine, c->overload_target_ms);
  if (d->http) http_server_tune(d->http, c->max_staleness_ms, c->open_metrics);
  if (d->failover)
    failover_run_tune(d->failover,
                      &(struct failover_options){.priority = delay_priority(&c->engine),
                                                 .early = c->failover.early != 0,
                                                 .candidate_wait_ns = c->failover.candidate_wait_ms * 1000000,
                                                 .cooldown_ns = c->failover.cooldown_ms * 1000000,
                                                 .max_per_hour = c->failover.max_per_hour},
                      c->failover.max_lag_ms);
  return DW_OK;
}

static const char *option_override(void *arg, const char *option) {
  return engine_option_override(((const struct daemon *)arg)->engine, option);
}

static void begin_running(struct daemon *d) {
  engine_set_overload_target(d->engine, d->c.overload_target_ms);
  live_config_begin(d->live_config, &(struct live_config_hooks){.apply = apply_settings,
                                                                .override = option_override,
                                                                .arg = d,
                                                                .audit = d->audit,
                                                                .client_limit = d->client_limit});
}

static int write_pid(struct daemon *d) {
  if (!d->c.pid_file) return EXIT_OK;
  FILE *f = fopen(d->c.pid_file, "we");
  bool done = f && fprintf(f, "%ld\n", (long)getpid()) > 0;
  if (f && fclose(f) != 0) done = false;
  d->pid_written = f != NULL;
  if (done) return EXIT_OK;
  say_failure(d, "can't write the pid file %s: %s", d->c.pid_file, strerror(errno));
  return EXIT_CONFIG;
}

/* "127.0.0.1:7400", with the port that was really bound; "-" if there is none. */
static void actual(char *dst, size_t cap, const char *address, unsigned port) {
  if (address)
    snprintf(dst, cap, "%.*s:%u", (int)(strrchr(address, ':') - address), address, port);
  else
    snprintf(dst, cap, "-");
}

static void say_ready(struct daemon *d) {
  char listen[DW_ADDRESS_BYTES + 8], resp[DW_ADDRESS_BYTES + 8], http[DW_ADDRESS_BYTES + 8];
  dw_status *s = calloc(1, sizeof *s);
  if (s && dw_status_get(d->engine, s) == DW_OK) {
    actual(listen, sizeof listen, d->c.listen, s->listen_port);
    actual(resp, sizeof resp, d->c.resp, d->resp ? resp_server_port(d->resp) : 0);
    actual(http, sizeof http, d->c.http, d->http ? http_server_port(d->http) : 0);
    logger_line(d->log, DW_LOG_INFO, "ready role=%s listen=%s resp=%s http=%s node_id=%llu data=%s pid=%ld version=%s",
                status_role(s->role), listen, resp, http, (unsigned long long)s->node_id, d->c.data, (long)getpid(),
                dw_version());
  }
  free(s);
}

/* ---- the whole --------------------------------------------------------------------------------- */

static int close_all(struct daemon *d, int code) {
  live_config_end(d->live_config);
  role_hook_stopping();
  drill_stop(d->drill);
  if (d->failover) failover_run_stop(d->failover); /* first: others may go on at once */
  http_server_stop(d->http);
  if (d->engine) dw_stop(d->engine);                 /* nobody's patience with followers holds up the end */
  if (d->engine) (void)dw_drain(d->engine, HEAR_MS); /* but clients hear which of their writes are in doubt */
  if (d->resp) resp_server_stop(d->resp);
  tls_context_close(d->tls);
  security_end(&d->security_setup);
  int rc = d->engine ? dw_close(d->engine) : DW_OK;
  if (rc) {
    say_failure(d, "error while closing the database: %s: %s", dw_rc_name(rc), dw_last_error());
    if (code == EXIT_OK) code = daemon_exit_code(rc);
  }
  drill_free(d->drill);
  role_hook_end();
  failover_run_free(d->failover);
  users_close(d->users);
  audit_writer_end(d->audit);
  if (d->pid_written) unlink(d->c.pid_file);
  return code;
}

/* Clients are waiting for writes, which dw_stop would leave in doubt. Only where it takes a moment: nobody's patience
 * with a disk that hangs or with followers holds up the end. */
static void finish_writes(struct daemon *d) {
  const uint32_t late = DW_PROBLEM_LOG_STOPPED | DW_PROBLEM_DISK_HANGS | DW_PROBLEM_STORE | DW_PROBLEM_FENCED |
                        DW_PROBLEM_FEW_FOLLOWERS | DW_PROBLEM_IN_DOUBT;
  if (!d->resp || engine_role(d->engine) != DW_PRIMARY || dw_problems(d->engine, NULL, 0) & late) return;
  if (!resp_server_finish(d->resp, FINISH_MS))
    logger_line(d->log, DW_LOG_WARN,
                "stopping: some client writes have not finished after %u ms; they are in doubt (they may or may not be "
                "committed)",
                FINISH_MS);
}

static int run(struct daemon *d) {
  int code = begin_guard(d);
  if (code == EXIT_OK) code = find_client_address(d);
  if (code == EXIT_OK) code = open_engine(d);
  if (code == EXIT_OK) code = open_users(d);
  if (code == EXIT_OK) code = open_guard(d);
  if (code == EXIT_OK) code = open_front_ends(d);
  if (code == EXIT_OK) begin_running(d);
  if (code == EXIT_OK) code = write_pid(d);
  if (code == EXIT_OK) say_ready(d);
  if (code == EXIT_OK) role_hook_ready();
  if (code == EXIT_OK) notify_ready(d->notify, d->engine);
  if (code == EXIT_OK || code == ASKED_TO_STOP) {
    int sig = wait_for_signal(d);
    notify_stopping(d->notify);
    if (d->security_setup.refused) return close_all(d, not_guarded(d, EXIT_CONFIG));
    logger_line(d->log, DW_LOG_INFO, "stopping: %s", strsignal(sig));
    security_stopping(&d->security_setup, strsignal(sig));
    drill_stop(d->drill); /* the handover needs the other nodes */
    const struct dial_access as_node = {.tls = d->tls, .tls_optional = d->c.engine.tls == DW_TLS_OPTIONAL};
    if (code == EXIT_OK && d->failover) handover_before_stop(d->engine, d->failover, &as_node, logger_engine, d->log);
    if (code == EXIT_OK) finish_writes(d); /* before the lease is given back */
    code = EXIT_OK;
  }
  code = close_all(d, code);
  if (code == EXIT_OK) logger_line(d->log, DW_LOG_INFO, "stopped");
  return code;
}

/* The lines come as "text\n" each; every one gets the program's name. */
static void print_errors(enum daemon_kind kind, const struct buf *errors) {
  for (size_t at = 0; at < errors->len && stderr_takes_a_line();) {
    const char *line = (const char *)errors->data + at, *end = memchr(line, '\n', errors->len - at);
    size_t n = end ? (size_t)(end - line) : errors->len - at;
    fprintf(stderr, "%s: %.*s\n", config_program(kind), (int)n, line);
    at += n + 1;
  }
}

static void log_warnings(struct daemon *d) {
  const struct buf *w = &d->c.warnings;
  for (size_t at = 0, n; at < w->len; at += n + 1) {
    n = strcspn((const char *)w->data + at, "\n"); /* the last line has one, too */
    logger_line(d->log, DW_LOG_WARN, "%.*s", (int)n, (const char *)w->data + at);
  }
}

int daemon_main(enum daemon_kind kind, int argc, char **argv) {
  struct daemon d = {.kind = kind};
  struct buf errors = {0};
  struct timespec now;
  standard_fds_reserve(); /* before anything is opened; for good */
  clock_gettime(CLOCK_REALTIME, &now);
  d.started_s = (double)now.tv_sec + (double)now.tv_nsec / 1e9;
  allocator_configure();
  oom_retry_install();
  int rc = config_load(&d.c, kind, argc, argv, &errors), code = EXIT_OK;
  if (rc == DW_INVALID) {
    print_errors(kind, &errors);
    code = EXIT_CONFIG;
  } else if (rc) {
    say_failure(&d, "%s", dw_last_error());
    code = EXIT_RUNTIME;
  } else if (d.c.help) {
    config_help(stdout, kind);
  } else if (d.c.version) {
    build_print_version(config_program(kind));
  } else if (owner_check_node(d.c.data) != DW_OK ||
             data_dir_open_log(d.c.data, d.c.log_file, (dw_log_level)d.c.log_level, &d.log) != DW_OK) {
    say_failure(&d, "%s", dw_last_error());
    code = EXIT_CONFIG;
  } else if (notify_start(d.log, &d.notify) != DW_OK ||
             live_config_create(kind, argc, argv, &d.c, d.log, &d.live_config) != DW_OK || start_signals(&d) != DW_OK) {
    say_failure(&d, "%s", dw_last_error());
    code = EXIT_RUNTIME;
  } else {
    log_warnings(&d);
    share_file_limit(&d);
    log_memory_plan(&d);
    code = run(&d);
    stop_signals(&d);
    end_reload(&d, code);
  }
  live_config_free(d.live_config);
  notify_end(d.notify);
  logger_close(d.log);
  buf_free(&errors);
  config_free(&d.c);
  return code;
}
