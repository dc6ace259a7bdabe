#include "replication/cli/cli.h"

#include <stdarg.h>
#include <stdio.h>

#include "replication/server/config/config.h"
#include "replication/util/text.h"

static void say(const char *command, const char *fmt, va_list ap) {
  char line[1500];
  vsnprintf(line, sizeof line, fmt, ap);
  text_printable(line);
  fprintf(stderr, "dabbawal %s: %s\n", command, line);
}

int cli_fail(const char *command, int code, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  say(command, fmt, ap);
  va_end(ap);
  return code;
}

bool cli_wrong(const char *command, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  say(command, fmt, ap);
  va_end(ap);
  return false;
}

void cli_doubt(const char *command, const char *option, const char *text, uint64_t most_ms) {
  char words[200];
  if (text && doubtful_duration(text, most_ms, words, sizeof words)) cli_wrong(command, "%s: %s", option, words);
}
