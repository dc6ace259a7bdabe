/* dabbawal-router: the command line, startup, the event loop's pump, and shutdown. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <uv.h>

#include "replication/failover/connect/password_input.h"
#include "replication/router/options.h"
#include "replication/router/router.h"
#include "replication/router/shards/shard_table.h"
#include "replication/server/http/http_accept.h"
#include "replication/server/process/init_process.h"

#define TICK_MS 10u

static struct secret password;

static _Noreturn void quit(int code, const char *what, const char *why) {
  fprintf(stderr, "dabbawal-router: %s: %s\n", what, why);
  exit(code);
}

static void print_lines(struct buf *lines) {
  for (size_t at = 0, n; at < lines->len; at += n + 1) {
    const char *line = (const char *)lines->data + at, *end = memchr(line, '\n', lines->len - at);
    n = end ? (size_t)(end - line) : lines->len - at;
    fprintf(stderr, "dabbawal-router: %.*s\n", (int)n, line);
  }
  buf_free(lines);
}

static void load_options(int argc, char **argv, struct router_config *a, struct router_options *o) {
  struct buf errors = {0}, warnings = {0};
  const int rc = config_load_router(router_option_list, a, argc, argv, &errors, &warnings);
  print_lines(&warnings);
  print_lines(&errors);
  if (rc) quit(rc == DW_INVALID ? 2 : 1, dw_last_error(), "see dabbawal-router --help");
  if (a->help) router_help(stdout);
  if (a->version && !a->help) printf("dabbawal-router %s\n", dw_version());
  if (a->help || a->version) exit(0);
  if (!a->nodes[0] || address_check_peers(a->nodes))
    quit(2, "--nodes", a->nodes[0] ? dw_last_error() : "the list is empty");
  *o = (struct router_options){.nodes = a->nodes,
                               .region = a->region ? a->region : "",
                               .user = a->user ? a->user : "default",
                               .timeout_ms = a->timeout_ms,
                               .read_timeout_ms = a->read_timeout_ms,
                               .client_memory = a->client_memory,
                               .memory = a->memory,
                               .max_clients = a->max_clients,
                               .tokens = !a->no_tokens,
                               .trust_eof = (enum trust_eof)a->trust_eof};
}

/* A node without users trusts connections from its own machine, and the router would pass that trust on. */
static void require_loopback(const char *address) {
  struct address a;
  struct in_addr ip;
  if (!address || address_parse(address, &a)) return;
  if (strcmp(a.host, "localhost") == 0 || strcmp(a.host, "::1") == 0) return;
  if (uv_inet_pton(AF_INET, a.host, &ip) == 0 && ntohl(ip.s_addr) >> 24 == 127) return;
  quit(2, address,
       "other machines could reach the cluster through this address. Create users, then add --allow-remote");
}

static void open_credentials(const struct router_config *a, struct router_options *o) {
  if (a->password_file && secret_from_file(a->password_file, &password)) quit(2, "--password-file", dw_last_error());
  const int found =
      a->from_env && !a->password_file ? secret_from_environment("DABBAWAL_PASSWORD", &password) : DW_NOT_FOUND;
  if (found == DW_INVALID) quit(2, "--from-env", dw_last_error());
  if (a->password_file || found == DW_OK) o->password = password.text;
  /* The router shows no certificate to the nodes, because every client would be logged in by it. */
  if (a->tls_ca &&
      tls_context_open(&(struct tls_settings){.ca = a->tls_ca, .anonymous = true, .watch = true}, &o->node_tls))
    quit(2, "--tls-ca", dw_last_error());
  if (a->tls_dir && tls_context_open(&(struct tls_settings){.dir = a->tls_dir, .watch = true}, &o->client_tls))
    quit(2, "--resp-tls-dir", dw_last_error());
}

/* A probe logs in again only after a failure, which is the worst time to find that its password is out of date. A pipe
 * can be read only once, and a file that is being rewritten may be empty for a moment. */
static void reload_password(struct router *r, const char *path) {
  struct stat file;
  struct secret current;
  if (!path || stat(path, &file) || !S_ISREG(file.st_mode) || secret_from_file(path, &current)) return;
  pthread_mutex_lock(r->shared_lock);
  password = current;
  pthread_mutex_unlock(r->shared_lock);
  secret_wipe(&current);
}

static void stop_routers(struct router *first) {
  for (struct router *r = first; r; r = r->next) {
    clients_stop(r);
    members_stop(r);
  }
  shard_table_stop(first);
  transport_finish(first->transport);
}

static void tick(struct router *first) {
  const bool accepts_restore = atomic_exchange(&first->accepts_restore, false);
  first->next_tick_ms = first->v.now_ms + TICK_MS;
  for (struct router *r = first; r; r = r->next) {
    if (accepts_restore) members_accept_restore(r);
    members_tick(r);
    clients_tick(r);
    pthread_mutex_lock(r->shared_lock);
    r->report = r->v;
    pthread_mutex_unlock(r->shared_lock);
  }
}

/* A client of one router can wake a client of another. */
static void run_clients(struct router *first) {
  for (bool again = true; again;) {
    again = false;
    for (struct router *r = first; r; r = r->next) {
      again |= r->dirty && r != first;
      if (r->dirty) clients_run(r);
    }
  }
}

static void pump(void *arg) {
  struct router *first = arg;
  const uint64_t now_us = uv_hrtime() / 1000;
  const bool ticks = now_us / 1000 >= first->next_tick_ms;
  bool has_news = ticks;
  for (struct router *r = first; r; r = r->next) {
    r->now_us = now_us;
    r->v.now_ms = now_us / 1000;
    has_news |= r->probe_news;
    if (r->probe_news && !first->stop) members_run(r);
  }
  if (first->stop) {
    stop_routers(first);
    return;
  }
  if (ticks) tick(first);
  if (has_news) shard_table_run(first);
  run_clients(first);
  for (struct router *r = first; r; r = r->next) members_ask_read_point(r);
  /* One more millisecond, because the loop's timers may fire that much too early. */
  transport_pump_at(first->transport, (first->next_tick_ms + 1) * 1000000, now_us * 1000);
}

static void accept_failed(void *arg, const char *why) {
  logger_line(((struct router *)arg)->log, DW_LOG_WARN, "cannot accept a client: %s", why);
}

int main(int argc, char **argv) {
  static pthread_mutex_t shared_lock = PTHREAD_MUTEX_INITIALIZER;
  static struct router r = {.shared_lock = &shared_lock, .report.primary = NO_NODE};
  static struct router_config a;
  init_process_exit_on_signal();
  load_options(argc, argv, &a, &r.opt);
  r.v.point.level = (enum default_read)a.default_read;
  r.v.point.wait_ms = a.timeout_ms / 2 < READ_POINT_WAIT_MS ? a.timeout_ms / 2 : READ_POINT_WAIT_MS;
  if (!a.allow_remote) require_loopback(a.resp), require_loopback(a.http);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGHUP);
  sigaddset(&signals, SIGUSR2);
  pthread_sigmask(SIG_BLOCK, &signals, NULL);
  signal(SIGPIPE, SIG_IGN);
  struct rlimit files;
  if (getrlimit(RLIMIT_NOFILE, &files) == 0) setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
  open_credentials(&a, &r.opt);

  const struct transport_events events = {
      .ctx = &r, .accepted = client_accept, .accept_failed = accept_failed, .pump = pump};
  struct http_acceptor *http = NULL;
  uint16_t port, http_port;
  r.random = uv_hrtime();
  members_start(&r);
  if (logger_open(NULL, DW_LOG_INFO, &r.log) || transport_create(&events, &r.transport) ||
      transport_listen(r.transport, a.resp, &port) || (a.http && report_start(&r, a.http, &http, &http_port)) ||
      transport_start(r.transport))
    quit(1, "cannot start", dw_last_error());
  logger_line(r.log, DW_LOG_INFO, "serving Redis clients on port %u", port);
  if (http) logger_line(r.log, DW_LOG_INFO, "serving HTTP on port %u", http_port);

  for (int got; (got = sigtimedwait(&signals, NULL, &(struct timespec){.tv_sec = 1})) != SIGINT && got != SIGTERM;) {
    if (got == SIGUSR2) r.accepts_restore = true;
    reload_password(&r, a.password_file);
    init_process_reap_orphans();
  }
  r.stop = true; /* the next tick sees it */
  if (http) http_acceptor_close(http);
  transport_destroy(r.transport);
  shard_table_free(&r);
  known_scripts_clear(&r.scripts);
  tls_context_close(r.opt.node_tls);
  tls_context_close(r.opt.client_tls);
  logger_close(r.log);
  return 0;
}
