/* Finds the row for a command line, parses the arguments as the row declares them, and runs it. See commands.h. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/util/text.h"

/* ---- options --------------------------------------------------------------------------------------- */

/* Returns option i of those that the call accepts, or NULL if i is past the end. The connection options come last. */
static const struct cli_flag *flag_at(const struct cli_call *c, size_t i) {
  for (const struct cli_command *row = c->command; row->name; row++) {
    for (const struct cli_flag *f = row->flags; f->name; f++)
      if (i-- == 0) return f;
    if (!c->family->shares_options) break;
  }
  for (const struct cli_flag *f = cli_access_flags; f->name; f++)
    if (i-- == 0) return f;
  return NULL;
}

static bool unknown_option(const struct cli_call *c, const char *arg) {
  const struct cli_flag *f;
  char name[64];
  snprintf(name, sizeof name, "%.*s", (int)strcspn(arg, "="), arg);
  if (strncmp(arg, "--password", 10) == 0)
    return cli_wrong(c->name, "a password cannot be given as an argument, because other users could see it; use "
                              "--password-file, --ask-password or DABBAWAL_PASSWORD");
  if (strcmp(name, "--port") == 0 || strcmp(name, "-p") == 0 || strcmp(name, "--host") == 0)
    return cli_wrong(c->name,
                     "unknown option %.200s: name a node as HOST:PORT, or by its port alone; see dabbawal %s --help",
                     arg, c->name);
  for (size_t i = 0; (f = flag_at(c, i)); i++)
    if (close_spelling(name + strspn(name, "-"), f->name + 2))
      return cli_wrong(c->name, "unknown option %.200s: did you mean %s?", arg, f->name);
  return cli_wrong(c->name, "unknown option %.200s", arg);
}

/* Advances *i if the value is the next argument. */
static bool take_option(const struct cli_call *c, int argc, char **argv, int *i) {
  const char *arg = argv[*i];
  const size_t n = strcspn(arg, "=");
  const struct cli_flag *f;
  for (size_t k = 0; (f = flag_at(c, k)); k++)
    if (strlen(f->name) == n && memcmp(f->name, arg, n) == 0) break;
  if (!f) return unknown_option(c, arg);
  if (f->given) {
    *f->given = true;
    return !arg[n] || cli_wrong(c->name, "%s: takes no value", f->name);
  }
  if (!arg[n] && (*i + 1 == argc || strncmp(argv[*i + 1], "--", 2) == 0))
    return cli_wrong(c->name, "%s: needs a value", f->name);
  const char *value = arg[n] ? arg + n + 1 : argv[++*i];
  /* Scripts override an earlier option with a later one. A refusal would break them, and adding up could grant more. */
  /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): a flag that is not a switch has a value */
  if (!f->count && *f->value != f->preset && strcmp(*f->value, value) != 0)
    cli_wrong(c->name, "warning: %s was given more than once, and only its last value is used", f->name);
  const size_t at = f->count ? (*f->count)++ : 0;
  if (!f->count || at < f->most) f->value[at] = value;
  return true;
}

/* Takes `--name value`, `--name=value`, switches and other arguments ("-" is one). Prints a line for each mistake. */
static bool parse(struct cli_call *c, int argc, char **argv) {
  const struct cli_flag *f;
  bool good = true;
  for (size_t i = 0; (f = flag_at(c, i)); i++) {
    if (f->given) *f->given = false;
    if (f->value) *f->value = f->preset;
    if (f->count) *f->count = 0;
  }
  for (int i = 1; i < argc; i++) {
    if (argv[i][0] == '-' && argv[i][1] != 0)
      good &= take_option(c, argc, argv, &i);
    else if (c->count < c->command->most)
      c->word[c->count++] = argv[i];
    else
      good = cli_wrong(c->name, "unexpected argument '%.200s'", argv[i]);
  }
  if (c->count < c->command->least) good = cli_wrong(c->name, "too few arguments: see dabbawal %s --help", c->name);
  return cli_key_options_valid(c->name) && good;
}

/* ---- subcommands ----------------------------------------------------------------------------------- */

struct subcommands {
  char text[300]; /* "verify, dump or repair" */
};

static struct subcommands subcommands_of(const struct cli_command *first) {
  struct subcommands s = {""};
  size_t n = 0;
  for (const struct cli_command *row = first; row->name && n < sizeof s.text; row++)
    n += (size_t)snprintf(s.text + n, sizeof s.text - n, "%s%s", !n ? "" : row[1].name ? ", " : " or ", row->sub);
  return s;
}

static bool has_flag(const struct cli_command *row, const char *name) {
  const struct cli_flag *f = row->flags;
  while (f->name && strcmp(f->name, name) != 0) f++;
  return f->name;
}

/* For subcommands that share their options, after parsing. */
static bool select_subcommand(struct cli_call *c) {
  const struct cli_command *first = c->command;
  c->command = cli_command_find(first->name, c->word[0]);
  if (c->family->check) return c->family->check(c);
  if (!c->command)
    return cli_wrong(c->name, "unknown command '%.100s': expected %s", c->word[0], subcommands_of(first).text);
  for (const struct cli_command *row = first; row->name; row++)
    for (const struct cli_flag *f = row->flags; f->name; f++)
      if ((f->given ? *f->given : *f->value != f->preset) && !has_flag(c->command, f->name))
        return cli_wrong(c->name, "%s: one of the options belongs to a different subcommand: see dabbawal %s --help",
                         c->word[0], c->name);
  return true;
}

int cli_run(const char *name, int argc, char **argv) {
  static const struct cli_family plain = {0};
  const struct cli_command *first = cli_command_find(name, NULL);
  struct cli_call c = {.name = name, .command = first, .family = first->family ? first->family : &plain};
  struct cli_title title;
  if (first->sub && !c.family->shares_options) {
    c.command = cli_command_find(name, argc > 1 ? argv[1] : "");
    if (!c.command && c.family->expected) return cli_fail(name, EXIT_CONFIG, "%s", c.family->expected);
    if (!c.command)
      return cli_fail(name, EXIT_CONFIG, "expected %s: see dabbawal %s --help", subcommands_of(first).text, name);
    title = cli_command_title(c.command);
    if (!c.family->short_name) c.name = title.text;
    argc--, argv++;
  }
  c.valid = parse(&c, argc, argv) && (!c.family->shares_options || select_subcommand(&c));
  const int code = c.valid || first->traits & CLI_LISTS_MISTAKES ? c.command->run(&c) : EXIT_CONFIG;
  free(c.address);
  return code;
}
