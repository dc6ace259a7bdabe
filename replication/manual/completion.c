/* Generates the data for shell completion: what may be typed where. The logic is in the templates.
 *
 * The candidates for an option's value or a command's arguments are derived from the placeholders in its usage. They
 * are passed to the shell as a list of words, in which @file and @dir stand for file and directory names. */
#include <string.h>

#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/manual/parts.h"

struct offer {
  char words[4000]; /* each word is preceded by a space */
};

static void add(struct offer *o, const char *word, size_t n) {
  const size_t len = strlen(o->words);
  snprintf(o->words + len, sizeof o->words - len, " %.*s", (int)n, word);
}

static bool is(const char *s, size_t n, const char *word) {
  return strlen(word) == n && memcmp(s, word, n) == 0;
}

/* If `node` is true, a data directory may be given instead of HOST:PORT. */
static struct offer offer_for(const char *usage, bool node) {
  struct offer o = {""};
  bool files = false, dirs = false;
  for (const char *s = usage; *s; s += strspn(s, " |\n")) {
    const size_t n = strncmp(s, "--", 2) == 0 ? strcspn(s, "\n") : strcspn(s, " |\n");
    files |= is(s, n, "FILE");
    dirs |= is(s, n, "DIR") || (node && (strncmp(s, "HOST:PORT", 9) == 0 || is(s, n, "NODE")));
    if (*s >= 'a' && *s <= 'z' && strspn(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == n) add(&o, s, n);
    s += n;
  }
  for (size_t k = 0; strstr(usage, "=VALUE") && k < option_count; k++)
    if (option_facts(&option_table[k]).setting) add(&o, option_table[k].name, strlen(option_table[k].name));
  if (files || dirs) add(&o, files ? "@file" : "@dir", files ? 5 : 4);
  return o;
}

static struct offer arguments_of(const struct cli_command *c) {
  return offer_for(c->usage, c->traits & CLI_DIALS);
}

/* The output syntax of one shell. `where` is a daemon's name, "dabbawal", or "dabbawal" followed by a command. */
struct shell {
  void (*begin)(FILE *, const char *where);
  void (*command)(FILE *, const char *where, const char *word, const char *summary);
  void (*option)(FILE *, const char *where, const struct cli_flag *);
  void (*arguments)(FILE *, const char *where, const struct offer *);
  const char *end;
};

/* Writes `text` up to its first ';' for use inside single quotes, with a backslash before each character in
 * `special`. */
static void describe(FILE *f, const char *text, const char *quote, const char *special) {
  for (; *text && *text != ';'; text++)
    if (*text == '\'')
      fputs(quote, f);
    else if (*text != '`')
      fprintf(f, strchr(special, *text) ? "\\%c" : "%c", *text);
}

/* ---- bash ---------------------------------------------------------------------------------------- */

static void case_begin(FILE *f, const char *where) {
  fprintf(f, "  '%s')\n", where);
}

static void bash_command(FILE *f, const char *where, const char *word, const char *summary) {
  (void)where, (void)summary;
  fprintf(f, "    commands+=(%s)\n", word);
}

static void bash_option(FILE *f, const char *where, const struct cli_flag *o) {
  (void)where;
  fprintf(f, "    options+=(%s)", o->name);
  if (o->arg) fprintf(f, " values[%s]='%s'", o->name, offer_for(o->arg, false).words);
  fputc('\n', f);
}

static void bash_arguments(FILE *f, const char *where, const struct offer *o) {
  (void)where;
  fprintf(f, "    arguments='%s'\n", o->words);
}

static const struct shell bash = {case_begin, bash_command, bash_option, bash_arguments, "    ;;\n"};

/* ---- zsh ----------------------------------------------------------------------------------------- */

static void zsh_command(FILE *f, const char *where, const char *word, const char *summary) {
  (void)where;
  fprintf(f, "    subcommands+=('%s:", word);
  describe(f, summary, "'\\''", "\\");
  fputs("')\n", f);
}

static void zsh_option(FILE *f, const char *where, const struct cli_flag *o) {
  (void)where;
  fprintf(f, "    specs+=('%s%s[", o->name, o->arg ? "=" : "");
  describe(f, o->text, "'\\''", "\\[]:");
  fputc(']', f);
  if (o->arg) {
    fputc(':', f);
    describe(f, o->arg, "'\\''", "\\:");
    fprintf(f, ":{_dabbawal_offer%s}", offer_for(o->arg, false).words);
  }
  fputs("')\n", f);
}

static const struct shell zsh = {case_begin, zsh_command, zsh_option, bash_arguments, "    ;;\n"};

/* ---- fish ---------------------------------------------------------------------------------------- */

static void fish_begin(FILE *f, const char *where) {
  fprintf(f, "\n# %s\n", where);
}

static void fish_complete(FILE *f, const char *where, const char *condition) {
  const int n = (int)strcspn(where, " ");
  fprintf(f, "complete -c %.*s", n, where);
  if (is(where, (size_t)n, "dabbawal")) fprintf(f, " -n '__dabbawal_%s%s'", condition, where + n);
}

static void fish_offer(FILE *f, const struct offer *o) {
  const char *names = strchr(o->words, '@');
  const bool dirs = names && strcmp(names, "@dir") == 0;
  const int n = (int)strcspn(o->words, "@");
  fputs(names && !dirs ? " -F" : " -f", f);
  if (n > 1 || dirs) fprintf(f, " -a '%.*s%s'", n - 1, o->words + 1, dirs ? "(__fish_complete_directories)" : "");
}

static void fish_describe(FILE *f, const char *text) {
  fputs(" -d '", f);
  describe(f, text, "\\'", "\\");
  fputs("'\n", f);
}

static void fish_command(FILE *f, const char *where, const char *word, const char *summary) {
  fish_complete(f, where, "behind");
  fprintf(f, " -a %s", word);
  fish_describe(f, summary);
}

static void fish_option(FILE *f, const char *where, const struct cli_flag *o) {
  fish_complete(f, where, "in");
  fprintf(f, " -l %s", o->name + 2);
  if (o->arg) {
    const struct offer offer = offer_for(o->arg, false);
    fputs(" -r", f);
    fish_offer(f, &offer);
  }
  fish_describe(f, o->text);
}

static void fish_arguments(FILE *f, const char *where, const struct offer *o) {
  fish_complete(f, where, "in");
  fish_offer(f, o);
  fputc('\n', f);
}

static const struct shell fish = {fish_begin, fish_command, fish_option, fish_arguments, ""};

/* ---- the walk through the tables ----------------------------------------------------------------- */

static void daemon_options(FILE *f, const struct shell *s, enum daemon_kind kind) {
  const struct option_list list = kind == DAEMON_ROUTER ? router_option_list : NODE_OPTIONS;
  s->begin(f, config_program(kind));
  for (const struct option *o = list.at; o < list.at + list.count; o++) {
    const struct option_facts facts = option_facts(o);
    char name[64];
    snprintf(name, sizeof name, "--%s", o->name);
    if (o->kinds & kind)
      s->option(f, config_program(kind),
                &(struct cli_flag){name, facts.words[0] ? facts.words : o->arg, .text = o->help});
  }
  fputs(s->end, f);
}

/* Writes the completions that follow a command or subcommand. If `c` is NULL, only a subcommand can follow. */
static void place(FILE *f, const struct shell *s, const char *title, const struct cli_command *c) {
  const struct cli_command *sub;
  char where[80];
  snprintf(where, sizeof where, "dabbawal %s", title);
  s->begin(f, where);
  for (size_t i = 0; (sub = cli_command_at(i)); i++)
    if (sub->sub && strcmp(sub->name, title) == 0) s->command(f, where, sub->sub, sub->summary);
  if (c) {
    const struct offer arguments = arguments_of(c);
    for (const struct cli_flag *o = c->flags; o->name; o++) s->option(f, where, o);
    for (const struct cli_flag *o = cli_access_flags; o->name && (c->traits & CLI_DIALS); o++) s->option(f, where, o);
    s->arguments(f, where, &arguments);
  }
  s->option(f, where, &(struct cli_flag){"--help", .text = "show the help for this command"});
  fputs(s->end, f);
}

static void tool(FILE *f, const struct shell *s) {
  const struct cli_command *c;
  s->begin(f, "dabbawal");
  for (size_t i = 0; (c = cli_command_at(i)); i++)
    if (c == cli_command_find(c->name, NULL)) s->command(f, "dabbawal", c->name, cli_command_summary(c));
  s->command(f, "dabbawal", "help", "show the help for a command");
  s->option(f, "dabbawal", &(struct cli_flag){"--help", .text = "list the commands"});
  s->option(f, "dabbawal", &(struct cli_flag){"--version", .text = "print the version"});
  fputs(s->end, f);
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    if (c->sub && c == cli_command_find(c->name, NULL)) place(f, s, c->name, NULL);
    place(f, s, cli_command_title(c).text, c);
  }
}

static void all_programs(FILE *f, const struct shell *s) {
  tool(f, s);
  daemon_options(f, s, DAEMON_PRIMARY);
  daemon_options(f, s, DAEMON_FOLLOWER);
  daemon_options(f, s, DAEMON_ROUTER);
}

void completion_bash(FILE *f) {
  all_programs(f, &bash);
}

void completion_zsh(FILE *f) {
  all_programs(f, &zsh);
}

void completion_fish_tool(FILE *f) {
  tool(f, &fish);
}

void completion_fish_primary(FILE *f) {
  daemon_options(f, &fish, DAEMON_PRIMARY);
}

void completion_fish_follower(FILE *f) {
  daemon_options(f, &fish, DAEMON_FOLLOWER);
}

void completion_fish_router(FILE *f) {
  daemon_options(f, &fish, DAEMON_ROUTER);
}
