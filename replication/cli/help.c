/* See help.h. */
#include "replication/cli/help.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "replication/cli/connect_options.h"
#include "replication/server/config/config.h"
#include "replication/server/text/text_wrap.h"
#include "replication/util/text.h"

#define SUMMARY_COLUMN 21
#define FLAG_COLUMN 26

static void how_to_start(FILE *f) {
  fputs("To start a primary and a follower, run the daemons (each has its own --help):\n"
        "  dabbawal-primary  --data DIR1 --listen 7400 --resp 6400\n"
        "  dabbawal-follower --data DIR2 --primary 7400 --resp 6401\n"
        "Then try `dabbawal status 6400`, and read and write with `redis-cli -p 6400`.\n",
        f);
}

/* Prints the overview's entry for row i and returns the next row. More than two subcommands share an entry. */
static size_t overview_line(FILE *f, size_t i) {
  const struct cli_command *c = cli_command_at(i);
  size_t end = i;
  while (cli_command_at(end) && strcmp(cli_command_at(end)->name, c->name) == 0) end++;
  if (end - i <= 2) {
    text_wrap_entry(f, c->name, c->sub, SUMMARY_COLUMN, c->summary);
    return i + 1;
  }
  char text[1024];
  size_t n = (size_t)snprintf(text, sizeof text, "%s:", cli_command_summary(c));
  for (; i < end && n < sizeof text; i++)
    n += (size_t)snprintf(text + n, sizeof text - n, " %s%s", cli_command_at(i)->sub, i + 1 < end ? "," : "");
  text_wrap_entry(f, c->name, "...", SUMMARY_COLUMN, text);
  return end;
}

void help_overview(FILE *f) {
  fputs("usage: dabbawal COMMAND [arguments] [options]\n\n", f);
  how_to_start(f);
  for (size_t i = 0; cli_command_at(i); i = overview_line(f, i)) {
    const char *group = cli_group_title(cli_command_at(i));
    if (group) fprintf(f, "\n%s\n", group);
  }
  fputs("\nMore\n", f);
  text_wrap_entry(f, "help", "COMMAND", SUMMARY_COLUMN, "show a command's options; same as COMMAND --help");
  text_wrap_entry(f, "help", "access", SUMMARY_COLUMN, "show the TLS, login and key options of all commands");
  text_wrap_entry(f, "help", "all", SUMMARY_COLUMN, "show all commands and exit codes, like man dabbawal");
  text_wrap_entry(f, "version", NULL, SUMMARY_COLUMN, "print the version; same as -V or --version");
}

/* Returns whether the command has options that its usage line does not already show. */
static bool has_options(const struct cli_command *c) {
  for (const struct cli_flag *o = c->flags; o->name; o++)
    if (!strstr(c->usage, o->name)) return true;
  return false;
}

void help_usage(FILE *f, const struct cli_command *c, const char *first, const char *others) {
  const char *form = c->usage;
  do {
    const int n = (int)strcspn(form, "\n");
    fprintf(f, "%sdabbawal %s%s%.*s%s\n", form == c->usage ? first : others, cli_command_title(c).text, n ? " " : "", n,
            form, has_options(c) ? " [options]" : "");
    form += n;
  } while (*form++);
}

static void list(const struct cli_flag *flags, int column) {
  if (flags->name) putchar('\n');
  for (; flags->name; flags++) text_wrap_entry(stdout, flags->name, flags->arg, column, flags->text);
}

static void about_access(void) {
  text_wrap(stdout, "", "", cli_access_text);
  list(cli_access_flags, FLAG_COLUMN);
}

/* Prints the help of the matching commands; a NULL name or sub matches all. Returns the union of their traits. */
static unsigned about_commands(const char *name, const char *sub) {
  const struct cli_command *c;
  unsigned traits = 0, shown = 0;
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    if ((name && strcmp(c->name, name) != 0) || (sub && !(c->sub && strcmp(c->sub, sub) == 0))) continue;
    if (shown++) putchar('\n');
    help_usage(stdout, c, "usage: ", "       ");
    putchar('\n');
    text_wrap(stdout, "  ", "  ", c->text);
    list(c->flags, FLAG_COLUMN);
    traits |= c->traits;
  }
  return traits;
}

int help_about(const char *name, const char *sub) {
  if (strcmp(name, "help") == 0 || strcmp(name, "version") == 0) {
    help_overview(stdout);
  } else if (strcmp(name, "access") == 0) {
    about_access();
  } else if (strcmp(name, "all") == 0) {
    about_commands(NULL, NULL);
    putchar('\n');
    about_access();
    puts("\nExit codes");
    list(cli_exit_codes, 7);
  } else if (!cli_command_find(name, NULL)) {
    return help_unknown(name);
  } else if (about_commands(name, cli_command_find(name, sub) ? sub : NULL) & CLI_DIALS) {
    puts("\nFor TLS and login options (--tls-dir, --user), see dabbawal help access.");
  }
  return EXIT_OK;
}

static bool is_among(const char *name, const char *const *words) {
  while (*words && strcasecmp(name, *words) != 0) words++;
  return *words;
}

/* Returns advice for a first word that users of other servers try, or NULL. */
static const char *newcomer_advice(const char *name) {
  static const char *const node_words[] = {"start", "stop",    "restart",  "run",  "serve", "server",
                                           "init",  "primary", "follower", "node", NULL};
  static const char *const redis_words[] = {"get",  "set", "put",   "del",     "ping",
                                            "info", "cli", "shell", "connect", NULL};
  if (name[0] == '-') return "options go after a command; see dabbawal --help";
  if (is_among(name, node_words)) return "a node is a separate program, which SIGTERM stops";
  return is_among(name, redis_words) ? "use a Redis client to read and write keys" : NULL;
}

int help_unknown(const char *name) {
  char shown[101], meant[200] = "";
  const char *advice = newcomer_advice(name);
  const struct cli_command *c, *last = NULL;
  size_t n = 0;
  for (size_t i = 0; (c = cli_command_at(i)) && n < sizeof meant; i++) {
    const bool sub = c->sub && strcmp(name, c->sub) == 0, again = last && strcmp(last->name, c->name) == 0;
    if (!sub && (advice || again || !close_spelling(name, c->name))) continue;
    n += (size_t)snprintf(meant + n, sizeof meant - n, "%s'%s%s%s'", n ? " or " : "", c->name, sub ? " " : "",
                          sub ? c->sub : "");
    last = c;
  }
  text_clean(shown, sizeof shown, name);
  fprintf(stderr, "dabbawal: unknown command '%s': ", shown);
  if (advice) {
    fprintf(stderr, "%s\n", advice);
    how_to_start(stderr);
  }
  if (n)
    fprintf(stderr, "%s %s?\n", advice ? "Or did you mean" : "did you mean", meant);
  else if (!advice)
    fputs("see dabbawal --help\n", stderr);
  return EXIT_CONFIG;
}
