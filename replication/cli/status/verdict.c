/* See verdict.h. */
#include "replication/cli/status/verdict.h"

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define INDENT 12u
#define COLUMNS_MIN 40u
#define COLUMNS_MAX 120u /* longer lines are hard to read */

bool terminal_supports_escapes(FILE *f) {
  const char *term = getenv("TERM");
  return isatty(fileno(f)) == 1 && term && *term && strcmp(term, "dumb") != 0;
}

struct style style_of(FILE *f) {
  const char *no_colour = getenv("NO_COLOR");
  struct style s = {.colour = terminal_supports_escapes(f) && !(no_colour && *no_colour)};
  struct winsize size;
  if (ioctl(fileno(f), TIOCGWINSZ, &size) == 0 && size.ws_col >= COLUMNS_MIN)
    s.columns = size.ws_col < COLUMNS_MAX ? size.ws_col : COLUMNS_MAX;
  return s;
}

const char *level_colour(enum finding_level level) {
  return level == FINDING_CRITICAL ? "\033[1;31m" : level == FINDING_WARNING ? "\033[1;33m" : "\033[1;32m";
}

const char *level_word(enum finding_level level) {
  return level == FINDING_CRITICAL ? "CRITICAL" : level == FINDING_WARNING ? "WARNING" : "OK";
}

const char *finding_word(const struct finding *f) {
  return f->level == FINDING_NOTE ? "NOTE" : level_word(f->level);
}

/* Counts bytes, so lines with non-ASCII text wrap early. */
void print_wrapped(FILE *f, const struct style *s, unsigned at, unsigned indent, const char *text) {
  for (bool first = true; *text; first = false) {
    const size_t blanks = strspn(text, " "), word = strcspn(text + blanks, " ");
    if (!first && s->columns && at + blanks + word > s->columns) {
      fprintf(f, "\n%*s%.*s", (int)indent, "", (int)word, text + blanks);
      at = indent + (unsigned)word;
    } else {
      fprintf(f, "%.*s", (int)(blanks + word), text);
      at += (unsigned)(blanks + word);
    }
    text += blanks + word;
  }
  fputc('\n', f);
}

void print_commands(FILE *f, const struct style *s, unsigned indent, const struct commands *c) {
  for (size_t i = 0; i < c->count; i++)
    fprintf(f, "%*s%s%s%s\n", (int)indent, "", s->colour ? COLOUR_BOLD : "", c->line[i], s->colour ? COLOUR_OFF : "");
}

void print_verdict(FILE *f, const struct style *s, const struct verdict *v) {
  fprintf(f, "%s%s%s: %s\n", s->colour ? level_colour(v->level) : "", level_word(v->level), s->colour ? COLOUR_OFF : "",
          v->summary);
}

void print_findings(FILE *f, const struct style *s, const struct findings *all) {
  for (size_t i = 0; i < all->count; i++) {
    const struct finding *one = &all->at[i];
    const bool colour = s->colour && one->level != FINDING_NOTE;
    fprintf(f, "  %s%-*s%s", colour ? level_colour(one->level) : "", (int)INDENT - 2, finding_word(one),
            colour ? COLOUR_OFF : "");
    print_wrapped(f, s, INDENT, INDENT, one->what);
    if (one->advice[0]) {
      fprintf(f, "%*s", (int)INDENT, "");
      print_wrapped(f, s, INDENT, INDENT, one->advice);
    }
    print_commands(f, s, INDENT + 2, &one->commands);
  }
  if (all->left_out) fprintf(f, "  and %zu more issues\n", all->left_out);
}
