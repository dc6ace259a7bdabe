/* See options.h. */
#include "replication/router/options.h"

#include <stddef.h>

#include "replication/router/router.h"
#include "replication/server/config/config_help.h"

#define FIELD(f)                                                                                                       \
  .kinds = DAEMON_ROUTER, .offset = offsetof(struct router_config, f), .width = sizeof(((struct router_config *)0)->f)
#define TIMES .min = 10, .max = 50000 /* nodes are only sure to remember a token for one minute */
#define SIZES .min = 1 << 20, .max = UINT64_MAX
#define TEXT_BYTES 4096

static const struct option_word read_words[] = {
    {"auto", DEFAULT_READ_AUTO}, {"strong", DEFAULT_READ_STRONG}, {"session", DEFAULT_READ_SESSION}, {NULL, 0}};

static const struct option_word trust_words[] = {
    {"auto", TRUST_EOF_AUTO}, {"always", TRUST_EOF_ALWAYS}, {"never", TRUST_EOF_NEVER}, {NULL, 0}};

/* clang-format off */
static const struct option options[] = {
  {"nodes", .type = OPTION_ADDRESSES, FIELD(nodes), .required = DAEMON_ROUTER, .arg = "LIST", .group = "Addresses",
   .help = "The --resp addresses of some nodes, separated by commas. The router discovers the others."},
  {"resp", .type = OPTION_ADDRESS, FIELD(resp), .required = DAEMON_ROUTER, .arg = "ADDRESS",
   .help = "Where clients connect. A port alone means 127.0.0.1."},
  {"http", .type = OPTION_ADDRESS, FIELD(http), .arg = "ADDRESS",
   .help = "Where /status, /metrics, /healthz and /readyz are served, without a login."},
  {"allow-remote", .type = OPTION_FLAG, FIELD(allow_remote), .max = 1,
   .help = "Allow addresses other than loopback for --resp and --http. Create users on the cluster first."},

  {"region", .type = OPTION_TEXT, FIELD(region), .max = TEXT_BYTES, .arg = "NAME", .group = "Requests",
   .help = "The router's region. Reads prefer the nodes in it."},
  {"default-read", .type = OPTION_WORD, FIELD(default_read), .words = read_words, .arg = "LEVEL",
   .help = "What a read sees unless a policy or DW.READ sets its level. With strong, it sees every acknowledged write. "
           "With session, it sees those of this router. With auto, it is strong while the primary is reachable and in "
           "the router's region."},
  {"timeout", .type = OPTION_TIME, FIELD(timeout_ms), TIMES, .usual = 30000, .arg = "TIME",
   .help = "How long a request is held and retried, at most 50s."},
  {"read-timeout", .type = OPTION_TIME, FIELD(read_timeout_ms), TIMES, .usual = 500, .arg = "TIME",
   .help = "How long a follower may be silent before the read goes to another node."},
  {"no-tokens", .type = OPTION_FLAG, FIELD(no_tokens), .max = 1,
   .help = "Do not add idempotency tokens. A write that a failure interrupts then fails with INDOUBT."},
  {"trust-eof", .type = OPTION_WORD, FIELD(trust_eof), .words = trust_words, .arg = "WHEN",
   .help = "When subscribers stay connected after the primary's connection has ended without a reset. With auto, they "
           "do if the node and the router see the same addresses and ports, so that no proxy can have hidden a reset."},

  {"user", .type = OPTION_TEXT, FIELD(user), .max = TEXT_BYTES, .arg = "NAME", .group = "Security",
   .help = "The user for the router's own probes, if it is not `default`. Clients log in as themselves."},
  {"password-file", .type = OPTION_PATH, FIELD(password_file), .arg = "FILE",
   .help = "The file that holds that user's password."},
  {"tls-ca", .type = OPTION_PATH, FIELD(tls_ca), .arg = "FILE",
   .help = "Connect to the nodes with TLS, and trust this certificate authority."},
  {"resp-tls-dir", .type = OPTION_PATH, FIELD(tls_dir), .arg = "DIR",
   .help = "Require TLS from Redis and HTTP clients, with ca.crt, tls.crt and tls.key from this directory."},

  {"max-clients", .type = OPTION_NUMBER, FIELD(max_clients), .min = 1, .max = 1000000, .usual = 10000, .arg = "N",
   .group = "Limits", .help = "The most client connections."},
  {"client-memory", .type = OPTION_SIZE, FIELD(client_memory), SIZES, .usual = 256u << 20, .arg = "SIZE",
   .help = "The most buffer memory for one client."},
  {"memory", .type = OPTION_SIZE, FIELD(memory), SIZES, .usual = 1u << 30, .arg = "SIZE",
   .help = "The most buffer memory for all clients. A percentage refers to the memory of the machine or container."},

  {"config", .type = OPTION_PATH, FIELD(file), .arg = "FILE", .group = "Process",
   .help = "Read options from FILE, which has one `name = value` line for each option, without the leading dashes. "
           "Command-line options override the file."},
  {"from-env", .type = OPTION_FLAG, FIELD(from_env),
   .help = "Also read options from environment variables, such as DABBAWAL_NODES for --nodes, and the password from "
           "DABBAWAL_PASSWORD. They override the --config file, and command-line options override them."},
  {"help", "h", .type = OPTION_FLAG, FIELD(help), .help = "Print the list of options and exit."},
  {"version", "V", .type = OPTION_FLAG, FIELD(version), .help = "Print the version and exit."},
};
/* clang-format on */

const struct option_list router_option_list = {options, sizeof options / sizeof *options};

void router_help(FILE *f) {
  fputs("Usage: dabbawal-router --nodes HOST:PORT[,HOST:PORT...] --resp [HOST:]PORT [OPTION...]\n\n"
        "A proxy for Redis clients that sends writes to the primary, spreads reads over\n"
        "followers, and hides failovers.\n",
        f);
  config_help_options(f, router_option_list, DAEMON_ROUTER);
}
