/* What the command table says to clients: COMMAND, HELP of commands with subcommands, and which of these is meant. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/glob.h"
#include "replication/server/resp/internal.h"

enum handled reply_ok(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_simple(&c->out, "OK");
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
  resp_simple(&c->out, line);
}

static void help(struct conn *c, const struct cmd_spec *spec) {
  char word[32];
  upper(word, sizeof word, spec->name);
  resp_array(&c->out, 3 + 2 * spec->subs->count);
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
  for (size_t i = 0; i < spec->subs->count; i++) {
    const struct subcommand *sub = &spec->subs->at[i];
    if (!cmd_is(cmd, 1, sub->name)) continue;
    if (arity_fits(sub->arity, cmd->argc)) return sub->fn(c, cmd);
    conn_error(c, "ERR wrong number of arguments for '%s|%s' command", spec->name, sub->name);
    return HANDLED;
  }
  if (cmd_is(cmd, 1, "help") && cmd->argc == 2) {
    help(c, spec);
    return HANDLED;
  }
  char word[32];
  upper(word, sizeof word, spec->name);
  conn_error(c, "ERR unknown subcommand '%.*s'. Try %s HELP.", (int)(cmd->argl[1] < 128 ? cmd->argl[1] : 128),
             (const char *)cmd->argv[1], word);
  return HANDLED;
}

/* ---- COMMAND --------------------------------------------------------------------------------------- */

/* Redis' ten fields, without the last one; categories, tips and key specifications are empty here. */
static void describe(struct conn *c, const char *name, int arity, unsigned flags, int first, int last, int step) {
  struct buf *out = &c->out;
  resp_array(out, 10);
  resp_bulk_str(out, name);
  resp_int(out, arity);
  resp_set(out, c->proto, 1);
  resp_simple(out, flags & CMD_WRITE ? "write" : flags & CMD_READ ? "readonly" : "fast");
  resp_int(out, first);
  resp_int(out, last);
  resp_int(out, step);
  for (int i = 0; i < 3; i++) resp_set(out, c->proto, 0);
}

static void describe_command(struct conn *c, const struct cmd_spec *s) {
  char name[64];
  describe(c, s->name, s->arity, s->flags & CMD_NO_MULTI ? 0 : s->flags, s->first_key, s->last_key, s->key_step);
  resp_array(&c->out, s->subs ? s->subs->count : 0);
  for (size_t i = 0; s->subs && i < s->subs->count; i++) {
    const struct subcommand *sub = &s->subs->at[i];
    snprintf(name, sizeof name, "%s|%s", s->name, sub->name);
    describe(c, name, sub->arity, sub->key ? CMD_READ : 0, sub->key, sub->key, sub->key != 0);
    resp_array(&c->out, 0);
  }
}

static enum handled command_all(struct conn *c) {
  resp_array(&c->out, resp_command_count());
  for (size_t i = 0; i < resp_command_count(); i++) describe_command(c, resp_command(i));
  return HANDLED;
}

/* Each name costs some bytes, and its answer thousands. */
static bool too_many_names(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc - 2 <= COMMANDS_MAX) return false;
  conn_error(c, "ERR at most %u commands at a time", COMMANDS_MAX);
  return true;
}

static enum handled command_info(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc == 2) return command_all(c);
  if (too_many_names(c, cmd)) return HANDLED;
  resp_array(&c->out, cmd->argc - 2);
  for (size_t i = 2; i < cmd->argc; i++) {
    const struct cmd_spec *s = resp_find(cmd->argv[i], cmd->argl[i]);
    if (s)
      describe_command(c, s);
    else
      resp_nil(&c->out, c->proto);
  }
  return HANDLED;
}

static enum handled command_count(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->out, (long long)resp_command_count());
  return HANDLED;
}

static enum handled command_list(struct conn *c, const struct cmd *cmd) {
  struct buf names = {0};
  size_t n = 0;
  const bool filter = cmd->argc > 2, pattern = filter && cmd->argc == 5 && cmd_is(cmd, 3, "PATTERN");
  if (filter && (cmd->argc != 5 || !cmd_is(cmd, 2, "FILTERBY") ||
                 !(pattern || cmd_is(cmd, 3, "MODULE") || cmd_is(cmd, 3, "ACLCAT")))) {
    conn_error(c, "ERR syntax error");
    return HANDLED;
  }
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *s = resp_command(i);
    if (filter && !(pattern && resp_glob(cmd->argv[4], cmd->argl[4], s->name, s->name_n))) continue;
    resp_bulk(&names, s->name, s->name_n);
    n++;
  }
  resp_array(&c->out, n);
  resp_raw(&c->out, names.data, names.len);
  buf_free(&names);
  return HANDLED;
}

/* ---- COMMAND DOCS ---- */

/* The next part of what may follow a command: a word, or all within brackets, which may be left out. */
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
  resp_array(&c->out, count);
  for (const char *at = args; (at = next_argument(at, &text, &n, &optional));) {
    resp_map(&c->out, c->proto, optional ? 4 : 3);
    resp_bulk_str(&c->out, "name");
    resp_bulk(&c->out, text, n);
    resp_bulk_str(&c->out, "type");
    resp_bulk_str(&c->out, "string");
    resp_bulk_str(&c->out, "display_text");
    resp_bulk(&c->out, text, n);
    if (!optional) continue;
    resp_bulk_str(&c->out, "flags");
    resp_array(&c->out, 1);
    resp_simple(&c->out, "optional");
  }
}

static void document(struct conn *c, const char *name, const char *group, const char *args, const char *summary,
                     size_t more) {
  resp_bulk_str(&c->out, name);
  resp_map(&c->out, c->proto, (*args ? 4u : 3u) + more);
  resp_bulk_str(&c->out, "summary");
  resp_bulk_str(&c->out, summary);
  resp_bulk_str(&c->out, "since");
  resp_bulk_str(&c->out, "0.1.0"); /* the command table does not record when a command was added */
  resp_bulk_str(&c->out, "group");
  resp_bulk_str(&c->out, group);
  if (!*args) return;
  resp_bulk_str(&c->out, "arguments");
  document_arguments(c, args);
}

static void document_command(struct conn *c, const struct cmd_spec *s) {
  char name[64];
  document(c, s->name, s->group, s->subs ? "" : s->args, s->summary, s->subs != NULL);
  if (!s->subs) return;
  resp_bulk_str(&c->out, "subcommands");
  resp_map(&c->out, c->proto, s->subs->count);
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
  resp_map(&c->out, c->proto, cmd->argc == 2 ? resp_command_count() : known);
  for (size_t i = 0; cmd->argc == 2 && i < resp_command_count(); i++) document_command(c, resp_command(i));
  for (size_t i = 2; i < cmd->argc; i++) {
    const struct cmd_spec *s = resp_find(cmd->argv[i], cmd->argl[i]);
    if (s) document_command(c, s);
  }
  return HANDLED;
}

/* ---- COMMAND GETKEYS ---- */

static bool find_keys(const struct cmd_spec *s, const struct cmd *cmd, size_t argc, size_t *first, size_t *last,
                      size_t *step) {
  *first = (size_t)s->first_key;
  *last = s->last_key < 0 ? argc - 1 : (size_t)s->last_key;
  *step = (size_t)s->key_step;
  for (size_t i = 0; s->subs && argc > 2 && i < s->subs->count; i++)
    if (cmd_is(cmd, 3, s->subs->at[i].name)) *first = *last = (size_t)s->subs->at[i].key, *step = 1;
  if (s->flags & CMD_SCRIPT) {
    long long n;
    *first = 3, *step = 1;
    *last = cmd_int(cmd, 4, &n) && n > 0 && (size_t)n <= argc - 3 ? 2 + (size_t)n : 2;
  }
  return *first != 0;
}

static enum handled getkeys(struct conn *c, const struct cmd *cmd, bool flags) {
  const struct cmd_spec *s = resp_find(cmd->argv[2], cmd->argl[2]);
  size_t argc = cmd->argc - 2, first, last, step;
  if (!s) {
    conn_error(c, "ERR Invalid command specified");
  } else if (!arity_fits(s->arity, argc)) {
    conn_error(c, "ERR Invalid number of arguments specified for command");
  } else if (!find_keys(s, cmd, argc, &first, &last, &step)) {
    conn_error(c, "ERR The command has no key arguments");
  } else if (may_repeat(c, cmd, 2)) {
    resp_array(&c->out, (last + step - first) / step);
    for (size_t i = first; i <= last; i += step) {
      if (flags) resp_array(&c->out, 2);
      resp_bulk(&c->out, cmd->argv[2 + i], cmd->argl[2 + i]);
      if (!flags) continue;
      resp_set(&c->out, c->proto, 1);
      resp_simple(&c->out, s->flags & CMD_WRITE ? "RW" : "RO");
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
    {"count", 2, ANY_USER, command_count, "", "How many commands there are.", 0},
    {"list", -2, ANY_USER, command_list, "[FILTERBY <MODULE name | ACLCAT category | PATTERN pattern>]", "Their names.",
     0},
    {"info", -2, ANY_USER, command_info, "[<command-name> ...]", "Arity, flags and keys of commands.", 0},
    {"docs", -2, ANY_USER, command_docs, "[<command-name> ...]", "What commands do, and their arguments.", 0},
    {"getkeys", -4, ANY_USER, command_getkeys, "<full-command>", "The keys in a command.", 0},
    {"getkeysandflags", -4, ANY_USER, command_getkeysandflags, "<full-command>",
     "The same, and whether they are written.", 0},
};
static const struct subcommands command_subcommands = {command_subs, sizeof command_subs / sizeof *command_subs};

static enum handled cmd_command(struct conn *c, const struct cmd *cmd) {
  return cmd->argc == 1 ? command_all(c) : cmd_container(c, cmd);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    {"command", -1, CMD_SENTINEL, ANY_USER, cmd_command, NULL, NO_KEY, "server", "[subcommand [argument ...]]", "This table.", SAME, &command_subcommands, 0, 0},
};
/* clang-format on */
COMMAND_LIST(help_commands, specs);
