/* make-manual TEMPLATE FILE DATE: a build tool that is not installed. It copies a template, replacing each line of
 * the form @PART@ with that generated part (parts.h), and @version@ and @date@ with their values. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "replication/manual/parts.h"

static const struct {
  const char *line;
  void (*write)(FILE *);
} parts[] = {{"@overview@\n", man_overview},
             {"@commands@\n", man_commands},
             {"@access@\n", man_access},
             {"@tool-exit-codes@\n", man_tool_exit_codes},
             {"@daemon-exit-codes@\n", man_daemon_exit_codes},
             {"@primary-options@\n", man_primary_options},
             {"@follower-options@\n", man_follower_options},
             {"@router-options@\n", man_router_options},
             {"@settings@\n", man_settings},
             {"@sample@\n", sample_settings},
             {"@bash@\n", completion_bash},
             {"@zsh@\n", completion_zsh},
             {"@fish-tool@\n", completion_fish_tool},
             {"@fish-primary@\n", completion_fish_primary},
             {"@fish-follower@\n", completion_fish_follower},
             {"@fish-router@\n", completion_fish_router}};

static bool skip(const char **text, const char *word) {
  const bool there = strncmp(*text, word, strlen(word)) == 0;
  if (there) *text += strlen(word);
  return there;
}

/* Returns false if the line names an unknown part. */
static bool write_line(FILE *out, const char *line, const char *date) {
  for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
    if (strcmp(line, parts[i].line) == 0) {
      parts[i].write(out);
      return true;
    }
  if (line[0] == '@') return false;
  while (*line)
    if (skip(&line, "@version@"))
      fputs(dw_version(), out);
    else if (skip(&line, "@date@"))
      fputs(date, out);
    else
      fputc(*line++, out);
  return true;
}

static int fail(const char *path, const char *why) {
  fprintf(stderr, "make-manual: %s: %s\n", path, why);
  return EXIT_RUNTIME;
}

static int copy(FILE *in, FILE *out, const char *template, const char *date) {
  char *line = NULL;
  size_t cap = 0;
  int code = EXIT_OK;
  while (code == EXIT_OK && getline(&line, &cap, in) > 0)
    if (!write_line(out, line, date))
      code = fail(line, "this template line names a generated section that make-manual does not know");
  free(line);
  return ferror(in) ? fail(template, strerror(errno)) : code;
}

int main(int argc, char **argv) {
  if (argc != 4) return fail("usage", "make-manual TEMPLATE FILE DATE");
  FILE *in = fopen(argv[1], "re");
  if (!in) return fail(argv[1], strerror(errno));
  FILE *out = fopen(argv[2], "we");
  int code = out ? copy(in, out, argv[1], argv[3]) : fail(argv[2], strerror(errno));
  fclose(in);
  if (!out) return code;
  const bool lost = ferror(out);
  if (fclose(out) || lost) code = fail(argv[2], strerror(errno));
  if (code) remove(argv[2]); /* otherwise make would treat the partial file as up to date */
  return code;
}
