/* The table of DW.LINK, and its subcommands for settings. They wait for a commit or the disk, so they run on a worker.
 */
#include "replication/server/resp/links/link_commands.h"

#include <stdio.h>
#include <stdlib.h>

#include "dabbawal_links.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/links/merge_work.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

/* ---- ADD, PAUSE, RESUME and REMOVE ----------------------------------------------------------------- */

typedef int (*change_fn)(dw_engine *, const dw_write_options *, const char *name);

struct change_work {
  struct work w;
  const char *verb;
  change_fn change; /* NULL for ADD */
  dw_write_options write;
  dw_link given; /* holds what `options` points to */
  dw_bytes prefixes[DW_MAX_LINK_PREFIXES];
  dw_link_options options;
  int rc;
  struct dw_message why;
};

static bool change_run(struct work *w) {
  struct change_work *k = (struct change_work *)w;
  const char *name = k->given.name;
  k->rc = k->change ? k->change(w->e, &k->write, name) : dw_link_add(w->e, &k->write, name, &k->options);
  if (k->rc) k->why = dw_error_keep();
  return false;
}

static void audit(struct conn *c, const struct change_work *k, const char *failure) {
  char what[32 + DW_LINK_NAME_BYTES + DW_LINK_REMOTES_BYTES];
  snprintf(what, sizeof what, "dw.link|%s %s%s%s", k->verb, k->given.name, k->change ? "" : " ", k->given.remotes);
  auth_audit(c, (struct audit_event){.event = "command", .what = what, .why = failure});
}

static void change_after(struct work *w) {
  struct change_work *k = (struct change_work *)w;
  struct conn *c = w->c;
  audit(c, k, k->rc ? k->why.text : NULL);
  if (k->rc == DW_NOT_FOUND)
    conn_error(c, "NOLINK %s", k->why.text);
  else
    reply_change(c, k->rc, &k->why);
  free(k);
}

/* `out` is zeroed. Returns NULL if the argument does not fit or has a zero byte. The library checks the rest. */
static const char *copy_text(const struct cmd *cmd, size_t i, char *out, size_t cap) {
  if (cmd->argl[i] >= cap || memchr(cmd->argv[i], 0, cmd->argl[i])) return NULL;
  return memcpy(out, cmd->argv[i], cmd->argl[i]);
}

static const char *add_prefix(const struct cmd *cmd, size_t i, struct change_work *k) {
  const size_t at = k->options.prefix_count, n = cmd->argl[i];
  if (at == DW_MAX_LINK_PREFIXES || n > DW_MAX_PREFIX_BYTES)
    return "ERR a link can have 16 prefixes of up to 255 bytes";
  k->prefixes[k->options.prefix_count++] = (dw_bytes){memcpy(k->given.prefixes[at].data, cmd->argv[i], n), n};
  return NULL;
}

static const char *parse_priority(const struct cmd *cmd, size_t i, dw_link_priority *out) {
  for (*out = DW_LINK_NORMAL; *out <= DW_LINK_LOW; ++*out)
    if (cmd_is(cmd, i, dw_link_priority_name(*out))) return NULL;
  return "ERR PRIORITY must be high, normal or low";
}

/* Parses the option at argument i, which has a value. Returns NULL, or the error to send. */
static const char *parse_option(const struct cmd *cmd, size_t i, struct change_work *k) {
  static const char too_long[] = "ERR the names of a user and of credentials can have at most 64 characters";
  dw_link_options *o = &k->options;
  long long rate;
  if (cmd_is(cmd, i, "PREFIX")) return add_prefix(cmd, i + 1, k);
  if (cmd_is(cmd, i, "PRIORITY")) return parse_priority(cmd, i + 1, &o->priority);
  if (cmd_is(cmd, i, "USER") && !o->user)
    return (o->user = copy_text(cmd, i + 1, k->given.user, sizeof k->given.user)) ? NULL : too_long;
  if (cmd_is(cmd, i, "CREDENTIALS") && !o->credentials)
    return (o->credentials = copy_text(cmd, i + 1, k->given.credentials, sizeof k->given.credentials)) ? NULL
                                                                                                       : too_long;
  if (!cmd_is(cmd, i, "RATE")) return SYNTAX_ERROR;
  if (!cmd_int(cmd, i + 1, &rate) || rate < 0)
    return "ERR RATE must be a number of bytes per second, or 0 for no limit";
  o->bytes_per_s = (uint64_t)rate;
  return NULL;
}

static const char *parse(const struct cmd *cmd, struct change_work *k) {
  if (!copy_text(cmd, 2, k->given.name, sizeof k->given.name))
    return "ERR a link's name must have 1 to 64 letters, digits, _ or -";
  if (k->change) return NULL;
  k->options.prefixes = k->prefixes;
  if (!(k->options.remotes = copy_text(cmd, 3, k->given.remotes, sizeof k->given.remotes)))
    return "ERR the list of remote nodes must be text of at most 1023 bytes";
  const char *error = cmd->argc % 2 ? SYNTAX_ERROR : NULL;
  for (size_t i = 4; !error && i < cmd->argc; i += 2) error = parse_option(cmd, i, k);
  return error;
}

static enum handled start_change(struct conn *c, const struct cmd *cmd, const char *verb, change_fn change) {
  struct change_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the link was not changed");
    return HANDLED;
  }
  k->w = (struct work){.run = change_run, .after = change_after, .operators = true, .writes = true};
  k->verb = verb;
  k->change = change;
  k->write = c->write;
  const char *error = parse(cmd, k);
  if (error) {
    audit(c, k, error);
    conn_error(c, "%s", error);
    free(k);
  } else {
    work_start(c, &k->w);
  }
  return HANDLED;
}

static enum handled add_command(struct conn *c, const struct cmd *cmd) {
  return start_change(c, cmd, "add", NULL);
}
static enum handled pause_command(struct conn *c, const struct cmd *cmd) {
  return start_change(c, cmd, "pause", dw_link_pause);
}
static enum handled resume_command(struct conn *c, const struct cmd *cmd) {
  return start_change(c, cmd, "resume", dw_link_resume);
}
static enum handled remove_command(struct conn *c, const struct cmd *cmd) {
  return start_change(c, cmd, "remove", dw_link_remove);
}

/* ---- LIST ------------------------------------------------------------------------------------------ */

struct list_work {
  struct work w;
  dw_link links[DW_MAX_LINKS];
  size_t count;
  int rc;
  struct dw_message why;
};

static bool list_run(struct work *w) {
  struct list_work *k = (struct list_work *)w;
  k->rc = dw_link_list(w->e, NULL, k->links, DW_MAX_LINKS, &k->count);
  if (k->rc) k->why = dw_error_keep();
  if (k->count > DW_MAX_LINKS) k->count = DW_MAX_LINKS;
  return false;
}

static void add_link(struct conn *c, const dw_link *l) {
  struct buf *out = &c->output.buf;
  resp_map(out, c->proto, 18);
  merge_reply_text(out, "name", l->name);
  merge_reply_text(out, "remotes", l->remotes);
  merge_reply_number(out, "prefix_count", l->prefix_count);
  resp_bulk_str(out, "prefixes");
  resp_array(out, l->prefix_count);
  for (size_t i = 0; i < l->prefix_count; i++) resp_bulk(out, l->prefixes[i].data, l->prefixes[i].size);
  merge_reply_text(out, "user", l->user);
  merge_reply_text(out, "credentials", l->credentials);
  merge_reply_number(out, "bytes_per_s", l->bytes_per_s);
  merge_reply_text(out, "priority", dw_link_priority_name(l->priority));
  merge_reply_text(out, "state", dw_link_state_name(l->state));
  merge_reply_text(out, "error", l->error);
  merge_reply_text(out, "remote_cluster", l->remote_cluster);
  merge_reply_number(out, "remote_lsn", l->remote_lsn);
  merge_reply_number(out, "lag_commits", l->lag_commits);
  merge_reply_number(out, "lag_ms", l->lag_ms);
  merge_reply_number(out, "received_changes", l->received_changes);
  merge_reply_number(out, "received_bytes", l->received_bytes);
  merge_reply_number(out, "connections", l->connections);
  merge_reply_number(out, "snapshots", l->snapshots);
}

static void list_after(struct work *w) {
  struct list_work *k = (struct list_work *)w;
  if (k->rc)
    reply_rc(w->c, k->rc, &k->why);
  else
    resp_array(&w->c->output.buf, k->count);
  for (size_t i = 0; i < k->count; i++) add_link(w->c, &k->links[i]);
  free(k);
}

static enum handled list_command(struct conn *c, const struct cmd *cmd) {
  struct list_work *k = calloc(1, sizeof *k);
  (void)cmd;
  if (!k) {
    conn_error(c, "OOM out of memory; cannot list the links");
    return HANDLED;
  }
  k->w = (struct work){.run = list_run, .after = list_after};
  work_start(c, &k->w);
  return HANDLED;
}

#define MANAGES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand subs[] = {
    {"add", -4, MANAGES, add_command, "<name> <host:port>[,<host:port> ...] [PREFIX <prefix> ...] [USER <user>] [CREDENTIALS <name>] [RATE <bytes-per-second>] [PRIORITY HIGH|NORMAL|LOW]", "Makes this cluster pull changes from the cluster that has these Redis ports. CREDENTIALS names a directory in link-credentials/ of each node's data directory. Send it to the primary.", 0},
    {"pause", 3, MANAGES, pause_command, "<name>", "Stops merging a link's changes, and keeps its position. Send it to the primary.", 0},
    {"resume", 3, MANAGES, resume_command, "<name>", "Continues a paused link. Send it to the primary.", 0},
    {"remove", 3, MANAGES, remove_command, "<name>", "Removes a link, and keeps the keys that it has merged. Send it to the primary.", 0},
    {"list", 2, PERM_MONITOR, list_command, "", "Returns the links. On the primary, it also returns their state and lag.", 0},
    {"pull", 3, PERM_LINK, link_pull_command, "<message>", "The protocol of links, which another cluster sends. The user's key patterns must include the link's prefixes.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.link", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Manages the links on which this cluster pulls changes from other clusters. `dabbawal link` uses this command.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(link_commands, specs);
