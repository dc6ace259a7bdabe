/* See daemon.h. Starting goes from security over the role and the engine to the ports, and stopping goes backwards. */
#include "replication/server/daemon.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "engine/admission/admission_run.h"
#include "engine/apply/delay.h"
#include "engine/core/live_options.h"
#include "replication/failover/coordinated.h"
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
#include "replication/server/process/dir_owner.h"
#include "replication/server/process/log.h"
#include "replication/server/process/process_memory_limit.h"
#include "replication/server/resp/client/dial.h"
#include "replication/server/resp/server.h"
#include "replication/server/role_hook.h"
#include "replication/server/security_setup.h"
#include "replication/server/status/status_json.h"
#include "replication/server/users/users.h"
#include "replication/tls/tls.h"
#include "replication/util/text.h"
#include "replication/util/address.h"
#include "wal/base/status.h"
#include "engine/membership/membership.h"

#define FINISH_MS 2000u /* for writes under way, at the end */
#define HEAR_MS 500u    /* for their answers, once nothing is waited for any more */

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

void daemon_fail(struct daemon *d, int rc, const char *fmt, ...) {
  char line[1500];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  text_printable(line);
  if (d->log) logger_line(d->log, DW_LOG_ERROR, "%s", line);
  d->rc = rc;
  d->host.failed(d->host.arg, line);
}

/* ---- starting ---------------------------------------------------------------------------------- */

#define FILES_KEPT 1000u /* descriptors that clients leave to the store and to other nodes; of a low limit the half */

/* The store's files and all connections share one limit. A store that finds no descriptor for a table file takes no
 * more writes until it is opened anew, so clients must not use up all of them. */
static void share_file_limit(struct daemon *d) {
  struct rlimit r;
  if (getrlimit(RLIMIT_NOFILE, &r) != 0) return;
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
    daemon_fail(d, rc, "%s: %s", dw_rc_name(rc), dw_last_error());
    return rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc);
  }
  snprintf(d->client_address, sizeof d->client_address, "%.*s:%u", n, d->c.resp, port);
  d->c.engine.client_address = d->client_address;
  return EXIT_OK;
}

/* code: if it was no refusal. */
static int not_guarded(struct daemon *d, int rc, int code) {
  char lines[PROTECTED_MODE_LINES][PROTECTED_MODE_LINE_BYTES];
  if (!d->security_setup.refused) return daemon_fail(d, rc, "%s", dw_last_error()), code;
  protected_mode_refusal(&d->security_setup.protected_mode, d->engine && d->security_setup.empty, lines);
  for (int i = 0; i < PROTECTED_MODE_LINES; i++) daemon_fail(d, DW_INVALID, "%s", lines[i]);
  return EXIT_CONFIG;
}

static int begin_guard(struct daemon *d) {
  int rc = audit_writer_start(logger_engine, d->log, &d->audit);
  if (rc) return not_guarded(d, rc, EXIT_RUNTIME);
  d->security_setup = (struct security_setup){
      .config = &d->c, .log = d->log, .audit = d->audit, .stop = d->host.refused, .arg = d->host.arg};
  data_dir_own(d->c.data, (const char *const[]){d->c.log_file, d->c.pid_file}, &d->own);
  rc = security_begin(&d->security_setup, d->own.list);
  return rc ? not_guarded(d, rc, rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc)) : EXIT_OK;
}

/* ---- automatic failover -------------------------------------------------------------------------- */

static dw_coordinator coordinator_of(const struct daemon *d) {
  const struct config *c = &d->c;
  const dw_server_options *o = &d->host.options;
  dw_coordinator all = c->failover;
  all.url = c->coordinator;
  all.cluster_name = c->cluster_name;
  all.advertise = c->advertise;
  all.app_address = o->app_address;
  all.on_primary = o->on_primary;
  all.cancel = o->cancel;
  all.arg = o->arg;
  all.wait_ms = o->wait_ms;
  return all;
}

/* Whether this node is primary is the lease's question, so the engine waits for an answer. */
static int await_role(struct daemon *d) {
  const dw_coordinator coordinator = coordinator_of(d);
  const struct coordinated_node node = {.dir = d->c.data,
                                        .own_files = d->own.list,
                                        .options = &d->c.engine,
                                        .may_create = security_may_create_cluster(&d->security_setup),
                                        .wait_for_peers = d->c.wait_for_peers,
                                        .audit = d->audit};
  int rc = coordinated_start(&coordinator, &node, &d->failover);
  if (rc) {
    daemon_fail(d, rc, "%s: %s", rc == DW_LOCKED ? dw_rc_name(rc) : "coordinator", dw_last_error());
    return daemon_exit_code(rc);
  }
  logger_line(d->log, DW_LOG_INFO, "coordinator %s: waiting for a role (primary or follower) in cluster %s%s",
              d->c.coordinator, d->c.cluster_name,
              d->c.wait_for_peers && d->security_setup.empty
                  ? "; a new cluster is created only when all peers have started without data"
                  : "");
  if (d->host.waiting) d->host.waiting(d->host.arg);
  d->rc = coordinated_await_role(d->failover, &coordinator, &d->c.engine, d->follow);
  if (d->rc) return DAEMON_CANCELLED;
  if (d->kind == DAEMON_PRIMARY && !security_may_create_cluster(&d->security_setup) &&
      security_check_role(&d->security_setup, failover_run_finds_none(d->failover)))
    return not_guarded(d, DW_INVALID, EXIT_CONFIG);
  return EXIT_OK;
}

static int may_follow(void *arg, const char *user) {
  return users_may_replicate(((struct daemon *)arg)->users, user);
}

static int open_users(struct daemon *d) {
  const struct users_options o = {.exposed = protected_mode_needs_login(&d->security_setup.protected_mode),
                                  .guarded = d->c.engine.tls_dir || d->c.engine.tls_cert,
                                  .refused = &d->security_setup.refused};
  struct users *users;
  const int rc = users_open(d->engine, &o, &users);
  if (rc) {
    daemon_fail(d, rc, "users: %s", dw_last_error());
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
  if (tls_is_enabled(&d->c.engine)) d->c.engine.may_follow = may_follow;
  d->c.engine.may_follow_arg = d;
  logger_options(d->log, &d->c.engine);
  int rc = role_hook_install(&d->c, d->log, d->audit, &d->host.options, &d->role_hook);
  if (rc) return daemon_fail(d, rc, "%s", dw_last_error()), EXIT_RUNTIME;
  if (d->c.coordinator) {
    int code = await_role(d);
    if (code) return code;
  }
  d->security_setup.host.replay = d->host.opening ? d->host.opening(d->host.arg) : NULL;
  d->security_setup.host.failover = d->failover;
  d->security_setup.host.has_settings = true;
  d->security_setup.host.close = d->host.close;
  d->security_setup.host.awaits_reads = d->host.awaits_reads;
  d->security_setup.role_hook = d->role_hook;
  d->security_setup.host.owner = d->host.arg;
  d->security_setup.host.memory = &d->c.memory;
  d->c.engine.name = choose_name(d);
  rc = node_open_beside(d->c.data, &d->c.engine, d->own.list, &d->security_setup.host, &d->engine);
  if (d->failover) rc = coordinated_attach(d->failover, &d->c.engine, d->engine, rc);
  if (rc == DW_OK) trust_audit(d->engine, d->audit);
  if (rc == DW_OK) membership_audit(d->engine, d->audit);
  if (rc == DW_OK) return EXIT_OK;
  daemon_fail(d, rc, "%s: %s", dw_rc_name(rc), dw_last_error());
  if (rc == DW_IO && data_dir_is_wrong(d->c.data)) return EXIT_CONFIG;
  return rc == DW_IO && cannot_bind(d->c.listen) ? EXIT_BIND : daemon_exit_code(rc);
}

static int open_guard(struct daemon *d) {
  const int rc = security_open(&d->security_setup, d->engine, d->users);
  return rc ? not_guarded(d, rc, EXIT_RUNTIME) : EXIT_OK;
}

int daemon_collect(struct daemon *d, dw_engine *e, struct node_view *v) {
  struct failover_run *failover = daemon_hooks_of(e)->failover;
  if (v->for_health_check) {
    const int rc = status_essentials_get(e, &v->epochs);
    return rc ? rc : dw_status_get(e, &v->status);
  }
  v->start_time_s = d ? d->started_s : 0;
  v->has_resp = d && d->resp;
  if (v->has_resp) resp_server_metrics(d->resp, &v->resp);
  int rc = status_epochs_get(e, &v->epochs);
  v->has_failover = failover != NULL;
  if (failover) failover_run_report(failover, &v->failover);
  drill_report(d ? d->drill : NULL, &v->drill);
  uncounted_get(e, &v->uncounted);
  latency_stats_read(e, &v->meters);
  ack_stats_read(e, &v->acks);
  v->orphans = orphan_stats_get(e);
  v->long_writes = long_write_stats_get(e);
  return rc ? rc : dw_status_get(e, &v->status);
}

static int collect(void *arg, struct node_view *v) {
  struct daemon *d = arg;
  return daemon_collect(d, d->engine, v);
}

static void report_failover(void *arg, struct failover_report *r) {
  failover_run_report(arg, r);
}

static struct resp_options resp_options_of(const struct daemon *d, const struct config *c) {
  return (struct resp_options){.listen = c->resp,
                               .bound = d->resp_bound,
                               .tls = d->tls,
                               .tls_required = c->engine.tls != DW_TLS_OPTIONAL,
                               .login_ms = c->login_ms,
                               .data = c->data,
                               .cluster_name = c->cluster_name,
                               .max_staleness_ms = c->max_staleness_ms,
                               .max_clients = c->max_clients,
                               .descriptors = d->client_limit,
                               .client_memory = c->client_memory,
                               .script_timeout_ms = c->script_timeout_ms,
                               .script_memory = c->script_memory,
                               .keyspace_events = c->keyspace_events,
                               .tracking_max_keys = c->tracking_max_keys,
                               .user_write_rate = c->user_write_rate,
                               .threads = c->resp_threads,
                               .log = logger_engine,
                               .log_arg = d->log,
                               .failover = d->failover ? report_failover : NULL,
                               .audit = d->audit,
                               .users = d->users,
                               .live_config = d->live_config,
                               .drill = d->drill,
                               .failover_arg = d->failover};
}

static int open_front_ends(struct daemon *d) {
  d->drill = drill_create(d->engine, d->failover, d->audit);
  int rc = d->drill ? tls_context_of(&d->c.engine, NULL, NULL, &d->tls) : dw_fail_nomem(0);
  if (rc == DW_OK && d->c.resp) {
    const struct resp_options ro = resp_options_of(d, &d->c);
    d->resp_bound = 0; /* the server takes it */
    rc = resp_server_start(d->engine, &ro, &d->resp);
  }
  if (rc == DW_OK && d->c.http) {
    struct http_options ho = {.listen = d->c.http,
                              .collect = collect,
                              .arg = d,
                              .max_staleness_ms = d->c.max_staleness_ms,
                              .tls = d->tls,
                              .tls_required = d->c.engine.tls != DW_TLS_OPTIONAL,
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
  daemon_fail(d, rc, "%s: %s", dw_rc_name(rc), dw_last_error());
  return rc == DW_IO ? EXIT_BIND : daemon_exit_code(rc);
}

/* The steps that can refuse a change come first. */
static int apply_settings(void *arg, const struct config *c) {
  const struct daemon *d = arg;
  int rc = config_memory_check(c);
  if (rc == DW_OK) rc = engine_set_live_options(d->engine, &c->engine);
  if (rc) return rc;
  const struct resp_options clients = resp_options_of(d, c);
  if (d->resp) resp_server_tune(d->resp, &clients);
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

/* "127.0.0.1:7400", with the port that was really bound; "-" if there is none. */
static void actual(char *dst, size_t cap, const char *address, unsigned port) {
  if (address)
    snprintf(dst, cap, "%.*s:%u", (int)(strrchr(address, ':') - address), address, port);
  else
    snprintf(dst, cap, "-");
}

void daemon_ready(struct daemon *d) {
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
  role_hook_ready(d->role_hook);
}

/* ---- the whole --------------------------------------------------------------------------------- */

int daemon_close(struct daemon *d, int code) {
  live_config_end(d->live_config);
  role_hook_stopping(d->role_hook);
  drill_stop(d->drill);
  if (d->failover) failover_run_stop(d->failover); /* first: others may go on at once */
  if (d->engine) daemon_hooks_await_reads(d->engine, true);
  if (d->engine) dw_stop(d->engine); /* nobody's patience with followers holds up the end */
  http_server_stop(d->http); /* it may wait for a hung read, so writes have ended and `demoted` was reported first */
  if (d->engine) (void)dw_drain(d->engine, HEAR_MS); /* clients hear which of their writes are in doubt */
  if (d->resp) resp_server_stop(d->resp);
  if (d->resp_bound) close(d->resp_bound);
  tls_context_close(d->tls);
  security_end(&d->security_setup);
  if (d->engine) daemon_hooks_await_reads(d->engine, false);
  int rc = d->engine ? node_close_engine(d->engine) : DW_OK;
  if (rc) {
    daemon_fail(d, rc, "error while closing the database: %s: %s", dw_rc_name(rc), dw_last_error());
    if (code == EXIT_OK) code = daemon_exit_code(rc);
  }
  drill_free(d->drill);
  role_hook_end(d->role_hook);
  failover_run_free(d->failover);
  users_close(d->users);
  audit_writer_end(d->audit);
  return code;
}

/* Clients are waiting for writes, which dw_stop would leave in doubt. Only where it takes a moment: nobody's patience
 * with a disk that hangs or with followers holds up the end. */
static void finish_writes(struct daemon *d) {
  const uint32_t late = DW_PROBLEM_LOG_STOPPED | DW_PROBLEM_DISK_HANGS | DW_PROBLEM_STORE | DW_PROBLEM_FENCED |
                        DW_PROBLEM_FEW_FOLLOWERS | DW_PROBLEM_IN_DOUBT | DW_PROBLEM_COMMIT_STALLED;
  if (!d->resp || engine_role(d->engine) != DW_PRIMARY || dw_problems(d->engine, NULL, 0) & late) return;
  if (!resp_server_finish(d->resp, FINISH_MS))
    logger_line(d->log, DW_LOG_WARN,
                "stopping: some client writes have not finished after %u ms; they are in doubt (they may or may not be "
                "committed)",
                FINISH_MS);
}

static void log_warnings(struct daemon *d) {
  const struct buf *w = &d->c.warnings;
  for (size_t at = 0, n; at < w->len; at += n + 1) {
    n = strcspn((const char *)w->data + at, "\n"); /* the last line has one, too */
    logger_line(d->log, DW_LOG_WARN, "%.*s", (int)n, (const char *)w->data + at);
  }
}

int daemon_prepare(struct daemon *d, int argc, char **argv) {
  const dw_server_options *o = &d->host.options;
  const dw_log_level least = (dw_log_level)d->c.log_level;
  d->started_s = (double)env_posix()->ops->wall_ns(env_posix()) / 1e9;
  int rc = owner_check_node(d->c.data);
  if (rc == DW_OK)
    rc = o->log ? logger_open_function(o->log, o->arg, least, &d->log)
                : data_dir_open_log(d->c.data, d->c.log_file, least, &d->log);
  if (rc) return daemon_fail(d, rc, "%s", dw_last_error()), EXIT_CONFIG;
  rc = live_config_create(d->kind, argc, argv, &d->c, d->log, &d->live_config);
  return rc ? daemon_fail(d, rc, "%s", dw_last_error()), EXIT_RUNTIME : EXIT_OK;
}

int daemon_open(struct daemon *d) {
  log_warnings(d);
  share_file_limit(d);
  log_memory_plan(d);
  int code = begin_guard(d);
  if (code == EXIT_OK) code = find_client_address(d);
  if (code == EXIT_OK) code = open_engine(d);
  if (code == EXIT_OK) code = open_users(d);
  if (code == EXIT_OK) code = open_guard(d);
  if (code == EXIT_OK) code = open_front_ends(d);
  if (code == EXIT_OK) begin_running(d);
  return code;
}

int daemon_shut_down(struct daemon *d, const char *why) {
  if (d->security_setup.refused) return daemon_close(d, not_guarded(d, DW_INVALID, EXIT_CONFIG));
  logger_line(d->log, DW_LOG_INFO, "stopping: %s", why);
  security_stopping(&d->security_setup, why);
  drill_stop(d->drill); /* the handover needs the other nodes */
  const struct dial_access as_node = {.tls = d->tls, .tls_optional = d->c.engine.tls == DW_TLS_OPTIONAL};
  if (d->engine && d->failover) handover_before_stop(d->engine, d->failover, &as_node, logger_engine, d->log);
  finish_writes(d); /* before the lease is given back */
  const int code = daemon_close(d, EXIT_OK);
  if (code == EXIT_OK) logger_line(d->log, DW_LOG_INFO, "stopped");
  return code;
}

void daemon_free(struct daemon *d) {
  live_config_free(d->live_config);
  logger_close(d->log);
  config_free(&d->c);
}
