/* The COMMAND command, subcommand dispatch and the HELP subcommands. All of them are driven by the command table. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/commands/info.h"
#include "replication/server/resp/commands/session.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/commands/key_specs.h"
#include "replication/server/resp/protocol/glob.h"
#include "replication/server/resp/protocol/map_entries.h"

enum handled reply_ok(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_simple(&c->output.buf, "OK");
  return HANDLED;
}

/* ---- subcommands ----------------------------------------------------------------------------------- */

static void upper(char *out, size_t cap, const char *word) {
  size_t i = 0;
  for (; word[i] && i + 1 < cap; i++) out[i] = (char)toupper((unsigned char)word[i]);
  out[i] = 0;
}

static void help_line(struct conn *c, const char *fmt, const char *a, const char *b) {
  char line[300];
  snprintf(line, sizeof line, fmt, a, b);
  resp_simple(&c->output.buf, line);
}

static void help(struct conn *c, const struct cmd_spec *spec) {
  char word[32];
  upper(word, sizeof word, spec->name);
  resp_array(&c->output.buf, 3 + 2 * spec->subs->count);
  help_line(c, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:%s", word, "");
  for (size_t i = 0; i < spec->subs->count; i++) {
    const struct subcommand *sub = &spec->subs->at[i];
    upper(word, sizeof word, sub->name);
    help_line(c, *sub->args ? "%s %s" : "%s%s", word, sub->args);
    help_line(c, "    %s%s", sub->summary, "");
  }
  help_line(c, "HELP%s%s", "", "");
  help_line(c, "    Prints this help.%s%s", "", "");
}

enum handled cmd_container(struct conn *c, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const struct subcommand *sub = subcommand_of(cmd, spec);
  c->subcommand = subcommand_number(spec, sub);
  if (sub && arity_fits(sub->arity, cmd->argc)) return sub->fn(c, cmd);
  const bool asks_help = !sub && cmd_is(cmd, 1, "help");
  if (asks_help && cmd->argc == 2) {
    help(c, spec);
    return HANDLED;
  }
  if (sub || asks_help)
    return conn_error(c, "ERR wrong number of arguments for '%s|%s' command", spec->name, sub ? sub->name : "help");
  char word[32];
  upper(word, sizeof word, spec->name);
  return conn_error(c, "ERR unknown subcommand '%.*s'. Try %s HELP.", QUOTED_ARG(cmd, 1), word);
}

/* ---- COMMAND --------------------------------------------------------------------------------------- */

static void describe_categories(struct conn *c, const struct acl_command *entry) {
  char name[32];
  size_t count = 0;
  for (size_t i = 0; catalog_category(i); i++) count += catalog_in_category(entry, i);
  resp_set(&c->output.buf, c->proto, count);
  for (size_t i = 0; catalog_category(i); i++) {
    snprintf(name, sizeof name, "@%s", catalog_category(i));
    if (catalog_in_category(entry, i)) resp_simple(&c->output.buf, name);
  }
}

/* Appends the first nine of the ten fields of COMMAND INFO, for a command or, if `sub` is not NULL, for its
 * subcommand. */
static void describe(struct conn *c, const struct cmd_spec *s, const struct subcommand *sub) {
  const struct acl_command *entry = catalog_entry(s, sub);
  const unsigned flags = sub ? subcommand_flags(s, sub) : s->flags & CMD_NO_MULTI ? s->flags & CMD_WRITE : s->flags;
  struct buf *out = &c->output.buf;
  resp_array(out, 10);
  resp_bulk_str(out, entry->name);
  resp_int(out, sub ? sub->arity : s->arity);
  /* Cluster clients use the flags and the positions to choose a node. */
  const bool routes = conn_sees_cluster(c), is_pubsub = routes && strcmp(s->group, "pubsub") == 0;
  const bool has_channels = is_pubsub && name_is_among(s->name, " spublish ssubscribe sunsubscribe ");
  const bool blocks = entry->categories >> IN_BLOCKING & 1, movable_keys = flags & CMD_SCRIPT || s->find_keys ||
                                                                           s->rights & SORT_PATTERNS ||
                                                                           (routes && strcmp(s->name, "dw.once") == 0);
  resp_set(out, c->proto, 1u + blocks + movable_keys + is_pubsub);
  resp_simple(out, flags & CMD_WRITE ? "write" : flags & CMD_READ ? "readonly" : "fast");
  if (blocks) resp_simple(out, "blocking");
  if (movable_keys) resp_simple(out, "movablekeys");
  if (is_pubsub) resp_simple(out, "pubsub");
  resp_int(out, has_channels ? 1 : sub ? sub->key : s->first_key);
  resp_int(out, has_channels ? (s->arity > 0 ? 1 : -1) : sub ? sub->key : s->last_key);
  resp_int(out, has_channels ? 1 : sub ? sub->key != 0 : s->key_step);
  describe_categories(c, entry);
  resp_set(out, c->proto, 0); /* tips */
  key_specs_reply(out, c->proto, s, sub);
}

static void describe_subcommand(struct conn *c, const struct cmd_spec *s, const struct subcommand *sub) {
  describe(c, s, sub);
  resp_array(&c->output.buf, 0);
}

static void describe_command(struct conn *c, const struct cmd_spec *s) {
  describe(c, s, NULL);
  resp_array(&c->output.buf, s->subs ? s->subs->count : 0);
  for (size_t i = 0; s->subs && i < s->subs->count; i++) describe_subcommand(c, s, &s->subs->at[i]);
}

/* Looks up "get" or "config|get". Returns NULL if there is no such command. */
static const struct cmd_spec *find_name(const uint8_t *name, size_t n, const struct subcommand **sub) {
  const uint8_t *bar = memchr(name, '|', n);
  const size_t first = bar ? (size_t)(bar - name) : n;
  const struct cmd_spec *s = resp_find(name, first);
  *sub = NULL;
  if (s && bar)
    *sub = subcommand_of(&(struct cmd){2, (const uint8_t *[]){name, bar + 1}, (size_t[]){first, n - first - 1}}, s);
  return bar && !*sub ? NULL : s;
}

static enum handled command_all(struct conn *c) {
  resp_array(&c->output.buf, resp_command_count());
  for (size_t i = 0; i < resp_command_count(); i++) describe_command(c, resp_command(i));
  return HANDLED;
}

/* Limits the reply size: a name takes a few bytes in the request, but thousands in the reply. */
static bool too_many_names(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc - 2 <= COMMANDS_MAX) return false;
  conn_error(c, "ERR COMMAND INFO and COMMAND DOCS accept at most %u command names", COMMANDS_MAX);
  return true;
}

static enum handled command_info(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc == 2) return command_all(c);
  if (too_many_names(c, cmd)) return HANDLED;
  resp_array(&c->output.buf, cmd->argc - 2);
  for (size_t i = 2; i < cmd->argc; i++) {
    const struct subcommand *sub;
    const struct cmd_spec *s = find_name(cmd->argv[i], cmd->argl[i], &sub);
    if (sub)
      describe_subcommand(c, s, sub);
    else if (s)
      describe_command(c, s);
    else
      resp_nil(&c->output.buf, c->proto);
  }
  return HANDLED;
}

static enum handled command_count(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->output.buf, (long long)resp_command_count());
  return HANDLED;
}

/* Modules are not supported, so the MODULE filter matches nothing. */
static bool passes_filter(const struct cmd *cmd, const struct acl_command *entry) {
  if (cmd_is(cmd, 3, "PATTERN")) return resp_glob(cmd->argv[4], cmd->argl[4], entry->name, strlen(entry->name));
  for (size_t i = 0; cmd_is(cmd, 3, "ACLCAT") && catalog_category(i); i++)
    if (cmd_is(cmd, 4, catalog_category(i))) return catalog_in_category(entry, i);
  return false;
}

static enum handled command_list(struct conn *c, const struct cmd *cmd) {
  struct buf names = {0};
  size_t n = 0;
  const bool filter = cmd->argc > 2;
  if (filter && (cmd->argc != 5 || !cmd_is(cmd, 2, "FILTERBY") ||
                 !(cmd_is(cmd, 3, "PATTERN") || cmd_is(cmd, 3, "MODULE") || cmd_is(cmd, 3, "ACLCAT"))))
    return conn_error(c, "ERR syntax error");
  for (size_t i = 0; i < catalog()->count; i++) {
    const struct acl_command *entry = &catalog()->at[i];
    if (filter && !passes_filter(cmd, entry)) continue;
    resp_bulk_str(&names, entry->name);
    n++;
  }
  resp_array(&c->output.buf, n);
  resp_raw(&c->output.buf, names.data, names.len);
  buf_free(&names);
  return HANDLED;
}

/* ---- COMMAND DOCS ---- */

/* Finds the next item of an argument synopsis: a word, or an optional group in brackets. Returns the position after
 * the item, or NULL at the end. */
static const char *next_argument(const char *at, const char **text, size_t *n, bool *optional) {
  int depth = 0;
  while (*at == ' ') at++;
  if (!*at) return NULL;
  *text = at;
  *optional = *at == '[';
  for (; *at && (depth || *at != ' '); at++) depth += (*at == '[') - (*at == ']');
  *n = (size_t)(at - *text);
  if (*optional) (*text)++, *n -= 2;
  return at;
}

static void document_arguments(struct conn *c, const char *args) {
  const char *text;
  size_t n, count = 0;
  bool optional;
  for (const char *at = args; (at = next_argument(at, &text, &n, &optional));) count++;
  resp_array(&c->output.buf, count);
  for (const char *at = args; (at = next_argument(at, &text, &n, &optional));) {
    resp_map(&c->output.buf, c->proto, optional ? 4 : 3);
    map_add_bytes(&c->output.buf, "name", (dw_bytes){text, n});
    map_add_text(&c->output.buf, "type", "string");
    map_add_bytes(&c->output.buf, "display_text", (dw_bytes){text, n});
    if (!optional) continue;
    resp_bulk_str(&c->output.buf, "flags");
    resp_array(&c->output.buf, 1);
    resp_simple(&c->output.buf, "optional");
  }
}

static void document(struct conn *c, const char *name, const char *group, const char *args, const char *summary,
                     size_t more) {
  resp_bulk_str(&c->output.buf, name);
  resp_map(&c->output.buf, c->proto, (*args ? 4u : 3u) + more);
  map_add_text(&c->output.buf, "summary", summary);
  map_add_text(&c->output.buf, "since", "0.1.0"); /* the command table does not record when a command was added */
  map_add_text(&c->output.buf, "group", group);
  if (!*args) return;
  resp_bulk_str(&c->output.buf, "arguments");
  document_arguments(c, args);
}

static void document_command(struct conn *c, const struct cmd_spec *s) {
  char name[64];
  document(c, s->name, s->group, s->subs ? "" : s->args, s->summary, s->subs != NULL);
  if (!s->subs) return;
  resp_bulk_str(&c->output.buf, "subcommands");
  resp_map(&c->output.buf, c->proto, s->subs->count);
  for (size_t i = 0; i < s->subs->count; i++) {
    const struct subcommand *sub = &s->subs->at[i];
    snprintf(name, sizeof name, "%s|%s", s->name, sub->name);
    document(c, name, s->group, sub->args, sub->summary, 0);
  }
}

static enum handled command_docs(struct conn *c, const struct cmd *cmd) {
  size_t known = 0;
  if (too_many_names(c, cmd)) return HANDLED;
  for (size_t i = 2; i < cmd->argc; i++) known += resp_find(cmd->argv[i], cmd->argl[i]) != NULL;
  resp_map(&c->output.buf, c->proto, cmd->argc == 2 ? resp_command_count() : known);
  for (size_t i = 0; cmd->argc == 2 && i < resp_command_count(); i++) document_command(c, resp_command(i));
  for (size_t i = 2; i < cmd->argc; i++) {
    const struct cmd_spec *s = resp_find(cmd->argv[i], cmd->argl[i]);
    if (s) document_command(c, s);
  }
  return HANDLED;
}

/* ---- COMMAND GETKEYS ---- */

static enum handled getkeys(struct conn *c, const struct cmd *cmd, bool flags) {
  const size_t skip = cmd->argc > 4 && cmd_is(cmd, 2, "dw.once") ? 4 : 2; /* COMMAND GETKEYS [DW.ONCE token] */
  const struct cmd inner = {cmd->argc - skip, cmd->argv + skip, cmd->argl + skip};
  const struct cmd_spec *s = resp_find(inner.argv[0], inner.argl[0]);
  struct key_range keys;
  if (!s) {
    conn_error(c, "ERR Invalid command specified");
  } else if (!arity_fits(s->arity, inner.argc)) {
    conn_error(c, "ERR Invalid number of arguments specified for command");
  } else if (!(keys = command_keys(&inner, s, subcommand_of(&inner, s))).first) {
    conn_error(c, "ERR The command has no key arguments");
  } else if (s->find_keys && keys.first >= keys.end) {
    conn_error(c, "ERR Invalid arguments specified for command");
  } else if (reserve_echo_reply(c, &inner, 0)) {
    size_t count = 0;
    for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) count++;
    resp_array(&c->output.buf, count);
    for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
      if (flags) resp_array(&c->output.buf, 2);
      resp_bulk(&c->output.buf, inner.argv[i], inner.argl[i]);
      if (flags) key_flags_reply(&c->output.buf, c->proto, s, &inner, i == keys.first);
    }
  }
  return HANDLED;
}

static enum handled command_getkeys(struct conn *c, const struct cmd *cmd) {
  return getkeys(c, cmd, false);
}
static enum handled command_getkeysandflags(struct conn *c, const struct cmd *cmd) {
  return getkeys(c, cmd, true);
}

static const struct subcommand command_subs[] = {
    {"count", 2, ANY_USER, command_count, "", "Returns the number of commands that this server supports.", 0},
    {"list", -2, ANY_USER, command_list, "[FILTERBY <MODULE name | ACLCAT category | PATTERN pattern>]",
     "Returns the names of all commands, or of those that match the filter.", 0},
    {"info", -2, ANY_USER, command_info, "[<command-name> ...]",
     "Returns the arity, flags and key positions of the given commands, or of all commands.", 0},
    {"docs", -2, ANY_USER, command_docs, "[<command-name> ...]",
     "Returns the summary and arguments of the given commands, or of all commands.", 0},
    {"getkeys", -4, ANY_USER, command_getkeys, "<full-command>",
     "Returns the arguments of the given command that are keys.", 0},
    {"getkeysandflags", -4, ANY_USER, command_getkeysandflags, "<full-command>",
     "Returns the keys of the given command, with flags that show whether each key is read or written.", 0},
};

static enum handled cmd_command(struct conn *c, const struct cmd *cmd) {
  return cmd->argc == 1 ? command_all(c) : cmd_container(c, cmd);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    {"command", -1, CMD_SENTINEL, ANY_USER, cmd_command, NULL, NO_KEY, "server", "[subcommand [argument ...]]", "Describes the commands that this server supports.", "The only command flags are `write`, `readonly`, `fast`, `blocking` and `movablekeys`. The ACL categories are those in [users and permissions](../operations/security/users.md). Replies contain no command tips or notes. DOCS reports the type of every argument as string, and does not accept names of the form `command|subcommand`.", SUBCOMMANDS(command_subs), 0, 0},
};
/* clang-format on */
COMMAND_LIST(help_commands, specs);
