/* CONFIG: settings that tools ask for before they begin, and the few that can be set while the server runs.
 * MODULE, which has as little to tell. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/glob.h"
#include "replication/server/resp/internal.h"

#define SLOW_MOST_LIMIT 10000

/* NULL: see current(). */
static const char *const settings[][2] = {
    {"save", ""},
    {"appendonly", "yes"},
    {"appendfsync", "always"},
    {"maxmemory", "0"},
    {"maxmemory-policy", NULL},
    {"maxclients", NULL},
    {"databases", "16"},
    {"timeout", "0"},
    {"tcp-keepalive", "300"},
    {"port", NULL},
    {"replica-read-only", "yes"},
    {"slave-read-only", "yes"},
    {"cluster-enabled", "no"},
    {"notify-keyspace-events", ""},
    {"requirepass", ""},
    {"proto-max-bulk-len", "67108864"},
    {"latency-monitor-threshold", "0"},
    {"latency-tracking", "no"},
    {"slowlog-log-slower-than", NULL},
    {"slowlog-max-len", NULL},
};

const char *eviction_policy(const struct resp_server *s) {
  return engine_options(s->e)->max_bytes ? "allkeys-lru" : "noeviction";
}

static const char *current(const struct resp_server *s, const char *name, char text[24]) {
  long long v = 0;
  if (strcmp(name, "maxmemory-policy") == 0) return eviction_policy(s);
  if (strcmp(name, "maxclients") == 0) v = s->opt.max_clients;
  if (strcmp(name, "port") == 0) v = s->port;
  if (strcmp(name, "slowlog-log-slower-than") == 0) v = atomic_load(&s->stats.slower_than_us);
  if (strcmp(name, "slowlog-max-len") == 0) v = atomic_load(&s->stats.slow_most);
  snprintf(text, 24, "%lld", v);
  return text;
}

static enum handled config_get(struct conn *c, const struct cmd *cmd) {
  size_t hits = 0;
  struct buf found = {0};
  char text[24];
  for (size_t k = 0; k < sizeof settings / sizeof *settings; k++) {
    const char *name = settings[k][0];
    bool hit = false;
    for (size_t i = 2; i < cmd->argc; i++)
      hit |= cmd_is(cmd, i, name) || resp_glob(cmd->argv[i], cmd->argl[i], name, strlen(name));
    if (!hit) continue;
    hits++;
    resp_bulk_str(&found, name);
    resp_bulk_str(&found, settings[k][1] ? settings[k][1] : current(c->s, name, text));
  }
  resp_map(&c->out, c->proto, hits);
  resp_raw(&c->out, found.data, found.len);
  buf_free(&found);
  return HANDLED;
}

/* All of it or nothing. */
static enum handled config_set(struct conn *c, const struct cmd *cmd) {
  long long slower = atomic_load(&c->s->stats.slower_than_us), most = atomic_load(&c->s->stats.slow_most);
  for (size_t i = 2; i < cmd->argc; i += 2) {
    const bool is_slower = cmd_is(cmd, i, "slowlog-log-slower-than"), is_most = cmd_is(cmd, i, "slowlog-max-len");
    long long v;
    if (!is_slower && !is_most) {
      conn_error(c, "ERR CONFIG SET is not supported: use the daemon's flags or its config file");
      return HANDLED;
    }
    if (i + 1 == cmd->argc || !cmd_int(cmd, i + 1, &v) || v < (is_slower ? -1 : 0) ||
        (is_most && v > SLOW_MOST_LIMIT)) {
      conn_error(c, "ERR CONFIG SET failed (possibly related to argument '%s') - argument must be a number from %d%s",
                 is_slower ? "slowlog-log-slower-than" : "slowlog-max-len", is_slower ? -1 : 0,
                 is_slower ? "" : " to 10000");
      return HANDLED;
    }
    *(is_slower ? &slower : &most) = v;
  }
  atomic_store(&c->s->stats.slower_than_us, slower);
  atomic_store(&c->s->stats.slow_most, (unsigned)most);
  return reply_ok(c, cmd);
}

static enum handled config_resetstat(struct conn *c, const struct cmd *cmd) {
  stats_reset(c->s);
  return reply_ok(c, cmd);
}

static enum handled config_rewrite(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  conn_error(c, "ERR CONFIG REWRITE is not supported: the daemon's flags and its config file are the operator's");
  return HANDLED;
}

static const struct subcommand config_subs[] = {
    {"get", -3, RIGHT_MONITOR, config_get, "<pattern> [<pattern> ...]", "Settings whose names match, and their values.",
     0},
    {"set", -4, RIGHT_ADMIN, config_set, "<directive> <value> [<directive> <value> ...]",
     "Changes slowlog-log-slower-than (microseconds) or slowlog-max-len until the restart.", 0},
    {"resetstat", 2, RIGHT_ADMIN, config_resetstat, "", "INFO counts from zero again; /metrics does not.", 0},
    {"rewrite", 2, RIGHT_ADMIN, config_rewrite, "", "Refused.", 0},
};
static const struct subcommands config_subcommands = {config_subs, sizeof config_subs / sizeof *config_subs};

/* ---- modules and clusters: there are none ------------------------------------------------------------ */

static enum handled none(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_array(&c->out, 0);
  return HANDLED;
}

static const struct subcommand module_subs[] = {{"list", 2, ANY_USER, none, "", "Nothing: there are no modules.", 0}};
static const struct subcommands module_subcommands = {module_subs, 1};

static enum handled cmd_cluster(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  conn_error(c, "ERR This instance has cluster support disabled");
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("config", 0, NULL, "server", "Settings that tools ask for.", "SET takes slowlog-log-slower-than and slowlog-max-len; all else is a flag of the daemon.", &config_subcommands),
    CONTAINER("module", 0, NULL, "server", "There are no modules.", "None can be loaded.", &module_subcommands),
    COMMAND("cluster", -2, 0, ANY_USER, cmd_cluster, NULL, NO_KEY, "cluster", "subcommand [argument ...]", "Refused, as by a Redis that is no part of one.", "All nodes have all keys."),
    COMMAND("readonly", 1, 0, ANY_USER, cmd_cluster, NULL, NO_KEY, "cluster", "", "Refused, likewise.", "Followers answer reads without it."),
    COMMAND("readwrite", 1, 0, ANY_USER, cmd_cluster, NULL, NO_KEY, "cluster", "", "Refused, likewise.", SAME),
};
/* clang-format on */
COMMAND_LIST(config_commands, specs);
