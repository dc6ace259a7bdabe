/* dabbawal-router: the command line, startup, the event loop's pump, and shutdown. */
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <uv.h>

#include "replication/failover/connect/password_input.h"
#include "replication/router/router.h"
#include "replication/server/http/http_accept.h"
#include "replication/util/values.h"

#define TICK_MS 10u
#define TOKEN_TIMEOUT_MS 50000u /* nodes are only sure to remember a token for one minute */

static const char usage[] =
    "Usage: dabbawal-router --nodes HOST:PORT[,HOST:PORT...] --resp [HOST:]PORT [OPTION...]\n"
    "A proxy for Redis clients that sends writes to the primary, spreads reads over followers, and hides failovers.\n\n"
    "  --nodes LIST          the --resp addresses of some nodes; the router discovers the others\n"
    "  --resp ADDRESS        where clients connect; a port alone means 127.0.0.1\n"
    "  --http ADDRESS        where /status, /metrics, /healthz and /readyz are served\n"
    "  --region NAME         prefer nodes in this region for reads\n"
    "  --timeout TIME        how long a request is held and retried (default 30s, at most 50s)\n"
    "  --read-timeout TIME   how long a follower may be silent before the read goes elsewhere (default 500ms)\n"
    "  --no-tokens           do not add idempotency tokens; an interrupted write then fails with INDOUBT\n"
    "  --user NAME           the user for the router's own probes (default: default)\n"
    "  --password-file FILE  that user's password\n"
    "  --tls-ca FILE         connect to the nodes with TLS, and trust this CA\n"
    "  --resp-tls-dir DIR    require TLS from clients, with ca.crt, tls.crt and tls.key from this directory\n"
    "  --allow-remote        allow --resp and --http on addresses other than loopback\n"
    "  --max-clients N       the most client connections (default 10000)\n"
    "  --client-memory SIZE  the most buffer memory for one client (default 256M)\n"
    "  --memory SIZE         the most buffer memory for all clients (default 1G)\n"
    "  --help, --version\n";

struct arguments {
  char *nodes, *resp, *http;
  const char *password_file, *tls_ca, *tls_dir;
  bool allow_remote;
};

static _Noreturn void quit(int code, const char *what, const char *why) {
  fprintf(stderr, "dabbawal-router: %s: %s\n", what, why);
  exit(code);
}

static void set_address(char **field, char *parsed, const char *option) {
  if (!parsed) quit(2, option, dw_last_error());
  free(*field);
  *field = parsed;
}

static uint64_t duration(const char *option, const char *text) {
  uint64_t ms;
  if (!parse_duration_ms(text, &ms) || ms < TICK_MS || ms > TOKEN_TIMEOUT_MS)
    quit(2, option, "give a time from 10ms to 50s");
  return ms;
}

static uint64_t size(const char *option, const char *text) {
  uint64_t bytes;
  if (!parse_size(text, &bytes) || bytes < 1u << 20) quit(2, option, "give a size of at least 1M");
  return bytes;
}

static void parse_arguments(int argc, char **argv, struct arguments *a, struct router_options *o) {
  static const struct option options[] = {
      {"nodes", 1, NULL, 'n'},       {"resp", 1, NULL, 'r'},          {"http", 1, NULL, 'H'},
      {"region", 1, NULL, 'g'},      {"timeout", 1, NULL, 't'},       {"read-timeout", 1, NULL, 'T'},
      {"no-tokens", 0, NULL, 'k'},   {"user", 1, NULL, 'u'},          {"password-file", 1, NULL, 'p'},
      {"tls-ca", 1, NULL, 'c'},      {"resp-tls-dir", 1, NULL, 'd'},  {"allow-remote", 0, NULL, 'a'},
      {"max-clients", 1, NULL, 'x'}, {"client-memory", 1, NULL, 'm'}, {"memory", 1, NULL, 'M'},
      {"help", 0, NULL, 'h'},        {"version", 0, NULL, 'v'},       {0}};
  for (int option; (option = getopt_long(argc, argv, "h", options, NULL)) != -1;) {
    switch (option) {
    case 'n': set_address(&a->nodes, parse_addresses(optarg), "--nodes"); break;
    case 'r': set_address(&a->resp, parse_address(optarg), "--resp"); break;
    case 'H': set_address(&a->http, parse_address(optarg), "--http"); break;
    case 'g': o->region = optarg; break;
    case 't': o->timeout_ms = duration("--timeout", optarg); break;
    case 'T': o->read_timeout_ms = duration("--read-timeout", optarg); break;
    case 'k': o->tokens = false; break;
    case 'u': o->user = optarg; break;
    case 'p': a->password_file = optarg; break;
    case 'c': a->tls_ca = optarg; break;
    case 'd': a->tls_dir = optarg; break;
    case 'a': a->allow_remote = true; break;
    case 'x':
      if (!parse_number(optarg, 1, 1000000, &o->max_clients))
        quit(2, "--max-clients", "give a number from 1 to 1000000");
      break;
    case 'm': o->client_memory = size("--client-memory", optarg); break;
    case 'M': o->memory = size("--memory", optarg); break;
    case 'h': fputs(usage, stdout); exit(0);
    case 'v': printf("dabbawal-router %s\n", dw_version()); exit(0);
    default: quit(2, "invalid command line", "see dabbawal-router --help");
    }
  }
  if (optind < argc) quit(2, argv[optind], "unexpected argument; see dabbawal-router --help");
  if (!a->nodes || !a->resp) quit(2, "--nodes and --resp are required", "see dabbawal-router --help");
  if (!a->nodes[0] || address_check_peers(a->nodes))
    quit(2, "--nodes", a->nodes[0] ? dw_last_error() : "the list is empty");
  o->nodes = a->nodes;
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

static void open_credentials(const struct arguments *a, struct router_options *o) {
  static struct secret password;
  if (a->password_file && secret_from_file(a->password_file, &password)) quit(2, "--password-file", dw_last_error());
  if (a->password_file) o->password = password.text;
  /* The router shows no certificate to the nodes, because every client would be logged in by it. */
  if (a->tls_ca &&
      tls_context_open(&(struct tls_settings){.ca = a->tls_ca, .anonymous = true, .watch = true}, &o->node_tls))
    quit(2, "--tls-ca", dw_last_error());
  if (a->tls_dir && tls_context_open(&(struct tls_settings){.dir = a->tls_dir, .watch = true}, &o->client_tls))
    quit(2, "--resp-tls-dir", dw_last_error());
}

static void pump(void *arg) {
  struct router *r = arg;
  r->now_us = uv_hrtime() / 1000;
  r->v.now_ms = r->now_us / 1000;
  if (r->stop) {
    clients_stop(r);
    members_stop(r);
    transport_finish(r->transport);
    return;
  }
  if (r->probe_news) members_run(r);
  if (r->v.now_ms >= r->next_tick_ms) {
    r->next_tick_ms = r->v.now_ms + TICK_MS;
    members_tick(r);
    clients_tick(r);
    pthread_mutex_lock(&r->report_lock);
    r->report = r->v;
    pthread_mutex_unlock(&r->report_lock);
  }
  clients_run(r);
  /* One more millisecond, because the loop's timers may fire that much too early. */
  transport_pump_at(r->transport, (r->next_tick_ms + 1) * 1000000, r->now_us * 1000);
}

static void accept_failed(void *arg, const char *why) {
  logger_line(((struct router *)arg)->log, DW_LOG_WARN, "cannot accept a client: %s", why);
}

int main(int argc, char **argv) {
  static struct router r = {.opt = {.region = "",
                                    .user = "default",
                                    .timeout_ms = 30000,
                                    .read_timeout_ms = 500,
                                    .client_memory = 256u << 20,
                                    .memory = 1u << 30,
                                    .max_clients = 10000,
                                    .tokens = true},
                            .report_lock = PTHREAD_MUTEX_INITIALIZER,
                            .report.primary = NO_NODE};
  static struct arguments a;
  parse_arguments(argc, argv, &a, &r.opt);
  if (!a.allow_remote) require_loopback(a.resp), require_loopback(a.http);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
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

  int received;
  sigwait(&signals, &received);
  r.stop = true; /* the next tick sees it */
  if (http) http_acceptor_close(http);
  transport_destroy(r.transport);
  known_scripts_clear(&r.scripts);
  tls_context_close(r.opt.node_tls);
  tls_context_close(r.opt.client_tls);
  logger_close(r.log);
  return 0;
}
