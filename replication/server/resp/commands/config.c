/* CONFIG, DW.CONFIG, and stubs for MODULE and the Redis Cluster commands.
 *
 * CONFIG serves the Redis settings that tools read at startup, and the daemon's own settings (config_live.h). DW.CONFIG
 * serves only the daemon's settings, in more detail. */
#include "replication/server/resp/commands/config.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/config/config_live.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/commands/info.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "wal/base/status.h"

#define SLOWLOG_MAX_LEN_LIMIT 10000

/* Redis settings and their fixed values. NULL: current_value computes the value. */
static const char *const settings[][2] = {
    {"save", ""},
    {"appendonly", "yes"},
    {"appendfsync", "always"},
    {"maxmemory", NULL},
    {"maxmemory-policy", NULL},
    {"maxclients", NULL},
    {"databases", "16"},
    {"timeout", "0"},
    {"tcp-keepalive", "300"},
    {"port", NULL},
    {"replica-read-only", "yes"},
    {"slave-read-only", "yes"},
    {"cluster-enabled", NULL},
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

static const char *current_value(const struct conn *c, const char *name, char text[24]) {
  const struct resp_server *s = c->s;
  long long v = 0;
  if (strcmp(name, "maxmemory-policy") == 0) return eviction_policy(s);
  if (strcmp(name, "cluster-enabled") == 0) return conn_sees_cluster(c) ? "yes" : "no";
  if (strcmp(name, "maxmemory") == 0) v = (long long)engine_options(s->e)->max_bytes;
  if (strcmp(name, "maxclients") == 0) v = s->opt.max_clients;
  if (strcmp(name, "port") == 0) v = s->port;
  if (strcmp(name, "slowlog-log-slower-than") == 0) v = atomic_load(&s->stats.slower_than_us);
  if (strcmp(name, "slowlog-max-len") == 0) v = atomic_load(&s->stats.slow_most);
  snprintf(text, 24, "%lld", v);
  return text;
}

static bool asks_for(const struct cmd *cmd, const char *name) {
  for (size_t i = 2; i < cmd->argc; i++)
    if (cmd_is(cmd, i, name) || resp_glob(cmd->argv[i], cmd->argl[i], name, strlen(name))) return true;
  return false;
}

/* Appends the names and values of the daemon settings that match. Returns the number of matches. */
static size_t get_daemon_settings(struct live_config *live_config, const struct cmd *cmd, struct buf *found) {
  struct config now;
  const enum daemon_kind kind = live_config_now(live_config, &now);
  size_t hits = 0;
  for (const struct option *o = option_table; o < option_table + option_count; o++) {
    char room[OPTION_TEXT_BYTES];
    if (!(o->kinds & kind) || !option_is_setting(o) || !asks_for(cmd, o->name)) continue;
    const char *text = option_text(&now, o, room);
    hits++;
    resp_bulk_str(found, o->name);
    resp_bulk_str(found, text ? text : "");
  }
  return hits;
}

static enum handled config_get(struct conn *c, const struct cmd *cmd) {
  size_t hits = 0;
  struct buf found = {0};
  char text[24];
  for (size_t k = 0; k < sizeof settings / sizeof *settings; k++) {
    const char *name = settings[k][0];
    if (!asks_for(cmd, name)) continue;
    hits++;
    resp_bulk_str(&found, name);
    resp_bulk_str(&found, settings[k][1] ? settings[k][1] : current_value(c, name, text));
  }
  if (c->s->opt.live_config) hits += get_daemon_settings(c->s->opt.live_config, cmd, &found);
  resp_map(&c->output.buf, c->proto, hits);
  resp_raw(&c->output.buf, found.data, found.len);
  buf_free(&found);
  return HANDLED;
}

static struct live_config_requester requester_of(const struct conn *c) {
  struct live_config_requester who = {0};
  if (c->access.login.user) snprintf(who.user, sizeof who.user, "%s", login_name(&c->access.login));
  memcpy(who.address, c->peer, sizeof who.address);
  return who;
}

/* Applies the changes. Returns false if an error has been sent. */
static bool change(struct conn *c, const struct config_change *changes, size_t count) {
  const struct live_config_requester who = requester_of(c);
  const int rc = count ? live_config_change(c->s->opt.live_config, changes, count, &who) : DW_OK;
  if (rc) conn_error(c, "%s %s", rc == DW_NO_MEMORY ? "OOM" : "ERR", dw_last_error());
  return rc == DW_OK;
}

/* Returns true and fills `out` if argument i names a daemon setting and a value follows. The Redis name maxclients
 * is accepted for max-clients. */
static bool parse_daemon_setting(const struct conn *c, const struct cmd *cmd, size_t i, struct config_change *out) {
  const char *name = cmd_is(cmd, i, "maxclients") ? "max-clients" : NULL;
  for (const struct option *o = option_table; !name && o < option_table + option_count; o++)
    name = cmd_is(cmd, i, o->name) ? o->name : o->alias && cmd_is(cmd, i, o->alias) ? o->alias : NULL;
  if (!name || !c->s->opt.live_config || i + 1 == cmd->argc) return false;
  *out = (struct config_change){name, cmd->argv[i + 1], strlen(name), cmd->argl[i + 1]};
  return true;
}

/* Parses the value of the SLOWLOG setting that argument i names. Returns false if an error has been sent. */
static bool slowlog_value(struct conn *c, const struct cmd *cmd, size_t i, bool is_slower, long long *v) {
  if (i + 1 < cmd->argc && cmd_int(cmd, i + 1, v) && (is_slower ? *v >= -1 : *v >= 0 && *v <= SLOWLOG_MAX_LEN_LIMIT))
    return true;
  conn_error(c, "ERR CONFIG SET failed (possibly related to argument '%s') - argument must be a number from %s",
             is_slower ? "slowlog-log-slower-than" : "slowlog-max-len", is_slower ? "-1 upwards" : "0 to 10000");
  return false;
}

/* Changes either all of the given settings or none. */
static enum handled config_set(struct conn *c, const struct cmd *cmd) {
  long long slower = atomic_load(&c->s->stats.slower_than_us), most = atomic_load(&c->s->stats.slow_most);
  struct config_change own[OPTIONS_MAX];
  size_t count = 0;
  for (size_t i = 2; i < cmd->argc; i += 2) {
    const bool is_slower = cmd_is(cmd, i, "slowlog-log-slower-than");
    if (is_slower || cmd_is(cmd, i, "slowlog-max-len")) {
      if (!slowlog_value(c, cmd, i, is_slower, is_slower ? &slower : &most)) return HANDLED;
    } else if (count == OPTIONS_MAX || !parse_daemon_setting(c, cmd, i, &own[count++])) {
      return conn_error(c, "ERR CONFIG SET is not supported for '%.*s': use the daemon's flags or its config file",
                        QUOTED_ARG(cmd, i));
    }
  }
  if (!change(c, own, count)) return HANDLED;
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
  return conn_error(c,
                    "ERR CONFIG REWRITE is not supported: to make a setting permanent, edit the daemon's flags or its "
                    "configuration file");
}

static const struct subcommand config_subs[] = {
    {"get", -3, PERM_MONITOR, config_get, "<pattern> [<pattern> ...]",
     "Returns the names and values of the settings that match a pattern.", 0},
    {"set", -4, PERM_ADMIN, config_set, "<directive> <value> [<directive> <value> ...]",
     "Changes settings until the node restarts. Accepts the daemon's live settings, slowlog-log-slower-than (in "
     "microseconds) and slowlog-max-len.",
     0},
    {"resetstat", 2, PERM_ADMIN, config_resetstat, "",
     "Resets the statistics that INFO shows. The counters of the HTTP endpoint /metrics are not reset.", 0},
    {"rewrite", 2, PERM_ADMIN, config_rewrite, "",
     "Always returns an error, because the server never writes its configuration file.", 0},
};

/* ---- DW.CONFIG --------------------------------------------------------------------------------------- */

static bool is_daemon(struct conn *c) {
  if (!c->s->opt.live_config)
    conn_error(
        c,
        "ERR DW.CONFIG is not available: this server is not run by the dabbawal daemon, so it has no daemon settings");
  return c->s->opt.live_config != NULL;
}

static enum handled dw_config_show(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  if (!is_daemon(c)) return HANDLED;
  char *json = live_config_json(c->s->opt.live_config);
  if (json)
    resp_bulk_str(&c->output.buf, json);
  else
    conn_error(c, "OOM out of memory; cannot run DW.CONFIG SHOW");
  free(json);
  return HANDLED;
}

/* Handles SET, which takes names and values, and RESET, which takes only names. */
static enum handled dw_config_change(struct conn *c, const struct cmd *cmd) {
  const size_t step = cmd_is(cmd, 1, "SET") ? 2 : 1, count = (cmd->argc - 2) / step;
  struct config_change all[OPTIONS_MAX];
  if (!is_daemon(c)) return HANDLED;
  if (cmd->argc % step || count > OPTIONS_MAX)
    return conn_error(c, "ERR wrong number of arguments for 'dw.config|%s' command", step == 2 ? "set" : "reset");
  for (size_t k = 0, i = 2; k < count; k++, i += step) {
    all[k] = (struct config_change){.name = cmd->argv[i], .name_n = cmd->argl[i]};
    if (step == 2) all[k].value = cmd->argv[i + 1], all[k].value_n = cmd->argl[i + 1];
  }
  return change(c, all, count) ? reply_ok(c, cmd) : HANDLED;
}

static int prepare_reload(struct admin_call *call) {
  *(struct live_config_requester *)call->state = requester_of(call->c);
  return is_daemon(call->c) ? DW_OK : ADMIN_REPLIED;
}

static int reload(struct admin_call *call) {
  char summary[LIVE_CONFIG_SUMMARY_BYTES] = "";
  const int rc = live_config_reload(call->options->live_config, call->state, summary);
  snprintf(call->ok, sizeof call->ok, "OK %s", summary);
  return rc;
}

ADMIN_COMMAND(dw_config_reload) = {.parse = prepare_reload,
                                   .run = reload,
                                   .state_bytes = sizeof(struct live_config_requester),
                                   .operators = true,
                                   .error_words = {{ANY_ERROR, "ERR"}},
                                   .not_started = "the configuration file was not reloaded"};

static const struct subcommand dw_config_subs[] = {
    {"show", 2, PERM_MONITOR, dw_config_show, "",
     "Returns JSON with the value and source of each setting, and shows which changes need a restart.", 0},
    {"set", -4, PERM_ADMIN, dw_config_change, "<name> <value> [<name> <value> ...]",
     "Changes settings until the node restarts. If one change is rejected, none is applied.", 0},
    {"reset", -3, PERM_ADMIN, dw_config_change, "<name> [<name> ...]",
     "Undoes DW.CONFIG SET for the given settings, so that the command-line flags and the configuration file apply "
     "again.",
     0},
    {"reload", 2, PERM_ADMIN, dw_config_reload, "", "Reloads the configuration file.", 0},
};

/* ---- modules, which are not supported ---------------------------------------------------------------- */

static enum handled none(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_array(&c->output.buf, 0);
  return HANDLED;
}

static const struct subcommand module_subs[] = {
    {"list", 2, ANY_USER, none, "", "Always returns an empty list, because modules are not supported.", 0}};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("config", 0, NULL, "server", "Reads and changes settings: the daemon's own, and the Redis settings that tools commonly query.", "SET accepts the daemon's [live settings](configuration.md#changing-settings-at-run-time) and only five Redis settings: `maxclients`, `notify-keyspace-events`, `tracking-table-max-keys`, `slowlog-log-slower-than` and `slowlog-max-len`. REWRITE is not supported. `maxmemory` shows the value of `--max-bytes`.", config_subs),
    CONTAINER("dw.config", CMD_BAD_MULTI, NULL, "dabbawal", "Shows and changes the daemon's settings. `dabbawal config` uses this command.", "Not in Redis.", dw_config_subs),
    CONTAINER("module", 0, NULL, "server", "Reports that no modules are loaded.", "Modules cannot be loaded.", module_subs),
};
/* clang-format on */
COMMAND_LIST(config_commands, specs);
