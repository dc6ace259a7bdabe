/* Formats the command and option tables as roff, with the man(7) macros. */
#include <ctype.h>
#include <string.h>

#include "replication/cli/commands.h"
#include "replication/cli/connect_options.h"
#include "replication/manual/parts.h"

/* Writes n bytes, escaped so that roff prints them literally and they can be pasted into a shell. */
static void literal(FILE *f, const char *s, size_t n) {
  if (n && *s == '.') fputs("\\&", f);
  for (; n; n--, s++) switch (*s) {
    case '\\': fputs("\\e", f); break;
    case '-': fputs("\\-", f); break;
    case '\'': fputs("\\(aq", f); break;
    case '"': fputs("\\(dq", f); break;
    default: fputc(*s, f);
    }
}

static void in_font(FILE *f, char font, const char *s, size_t n) {
  fprintf(f, "\\f%c", font);
  literal(f, s, n);
  fputs("\\fR", f);
}

/* Writes n bytes, with options and `commands` in bold. */
static void marked(FILE *f, const char *s, size_t n) {
  for (const char *end = s + n, *tick; s < end; s += n) {
    if (*s == '`' && (tick = memchr(s + 1, '`', (size_t)(end - s - 1)))) {
      n = (size_t)(tick + 1 - s);
      in_font(f, 'B', s + 1, n - 2);
    } else if (strncmp(s, "--", 2) == 0) {
      n = strspn(s, "abcdefghijklmnopqrstuvwxyz-");
      in_font(f, 'B', s, n);
    } else {
      for (n = 1; s + n < end && s[n] != '`' && strncmp(s + n, "--", 2) != 0;) n++;
      literal(f, s, n);
    }
  }
}

/* Writes running text, a few words per line. `next` is the macro that separates paragraphs. */
static void text(FILE *f, const char *s, const char *next) {
  enum { WORDS_UP_TO = 30 }; /* keeps lines, with the last word and its escapes, below mandoc's limit of 80 bytes */
  while (*s) {
    size_t n = 0;
    for (bool quoted = false; s[n] && s[n] != '\n' && (s[n] != ' ' || quoted || n < WORDS_UP_TO); n++)
      quoted ^= s[n] == '`';
    marked(f, s, n);
    fputc('\n', f);
    if (s[n] == '\n') fprintf(f, "%s\n", next);
    s += n + (s[n] != 0);
  }
}

static void entry(FILE *f, const char *name, const char *between, const char *arg, const char *says) {
  fputs(".TP\n", f);
  in_font(f, 'B', name, strlen(name));
  if (arg) {
    fputs(between, f);
    in_font(f, islower((unsigned char)*arg) && strchr(arg, '|') ? 'B' : 'I', arg, strlen(arg));
  }
  fputc('\n', f);
  text(f, says, ".IP");
}

static void flags(FILE *f, const struct cli_flag *o) {
  for (; o->name; o++) entry(f, o->name, " ", o->arg, o->text);
}

/* ---- the tool ------------------------------------------------------------------------------------ */

void man_overview(FILE *f) {
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    if (cli_group_title(c)) fprintf(f, "%s.SS %s\n.PD 0\n", i ? ".PD\n" : "", cli_group_title(c));
    fputs(".TP 18\n", f);
    in_font(f, 'B', cli_command_title(c).text, strlen(cli_command_title(c).text));
    fputc('\n', f);
    text(f, c->summary, ".IP");
  }
  fputs(".PD\n", f);
}

void man_commands(FILE *f) {
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    const struct cli_title title = cli_command_title(c);
    fputs(".SS ", f);
    literal(f, title.text, strlen(title.text));
    fputs("\n.nf\n", f);
    const char *form = c->usage;
    do {
      const size_t n = strcspn(form, "\n");
      fputs("\\fBdabbawal\\fR ", f);
      in_font(f, 'B', title.text, strlen(title.text));
      if (n) fputc(' ', f);
      marked(f, form, n);
      fputc('\n', f);
      form += n;
    } while (*form++);
    fputs(".fi\n.PP\n", f);
    text(f, c->text, ".PP");
    flags(f, c->flags);
  }
}

void man_access(FILE *f) {
  text(f, cli_access_text, ".PP");
  flags(f, cli_access_flags);
}

void man_tool_exit_codes(FILE *f) {
  flags(f, cli_exit_codes);
}

/* ---- the daemons --------------------------------------------------------------------------------- */

void man_daemon_exit_codes(FILE *f) {
  for (size_t i = 0; config_exit_code(i); i++) {
    fprintf(f, ".TP\n.B %zu\n", i);
    text(f, config_exit_code(i), ".IP");
  }
}

static void option(FILE *f, const struct option *o, bool in_file) {
  const struct option_facts facts = option_facts(o);
  const char *dashes = in_file ? "" : "--";
  char name[80], says[800];
  if (o->alias && (o->alias[1] || !in_file))
    snprintf(name, sizeof name, "%s%s, %s%s", o->alias[1] ? dashes : "-", o->alias, dashes, o->name);
  else
    snprintf(name, sizeof name, "%s%s", dashes, o->name);
  entry(f, name, in_file ? " = " : " ", o->arg || !in_file ? o->arg : "yes|no", o->help);
  if (!facts.setting) return;
  fputs(".br\n", f);
  if (facts.usual[0] && (o->arg || in_file)) {
    snprintf(says, sizeof says, "Default: `%s`.", facts.usual);
    text(f, says, ".IP");
  }
  sample_terms(o, facts.words[0] || facts.range[0], says, sizeof says);
  text(f, says, ".IP");
}

static void options(FILE *f, unsigned kinds, bool in_file) {
  const struct option_list list = kinds == DAEMON_ROUTER ? router_option_list : NODE_OPTIONS;
  for (const struct option *o = list.at; o < list.at + list.count; o++) {
    if (o->group) fprintf(f, ".SS %s\n", o->group);
    if ((o->kinds & kinds) && (!in_file || option_facts(o).setting)) option(f, o, in_file);
  }
}

void man_primary_options(FILE *f) {
  options(f, DAEMON_PRIMARY, false);
}

void man_follower_options(FILE *f) {
  options(f, DAEMON_FOLLOWER, false);
}

void man_router_options(FILE *f) {
  options(f, DAEMON_ROUTER, false);
}

void man_settings(FILE *f) {
  options(f, DAEMON_PRIMARY | DAEMON_FOLLOWER, true);
}
