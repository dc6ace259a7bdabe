/* See text_wrap.h. */
#include "replication/server/text/text_wrap.h"

#include <string.h>

void text_wrap(FILE *f, const char *first, const char *others, const char *text) {
  size_t column = strlen(first);
  fputs(first, f);
  for (const char *word = text; *word;) {
    const size_t n = strcspn(word, " \n");
    const int paragraph = word > text && word[-1] == '\n';
    if (paragraph || (word > text && column + 1 + n > TEXT_WRAP_COLUMNS)) {
      if (paragraph) fprintf(f, "\n%.*s", (int)strcspn(others, " "), others);
      fprintf(f, "\n%s", others);
      column = strlen(others);
    } else if (word > text) {
      fputc(' ', f);
      column++;
    }
    fwrite(word, 1, n, f);
    column += n;
    word += n + (word[n] != 0);
  }
  fputc('\n', f);
}

void text_wrap_entry(FILE *f, const char *name, const char *arg, int column, const char *text) {
  char head[2 * TEXT_WRAP_COLUMNS], first[2 * TEXT_WRAP_COLUMNS], others[TEXT_WRAP_COLUMNS];
  const int n = snprintf(head, sizeof head, "  %s%s%s", name, arg ? " " : "", arg ? arg : "");
  snprintf(first, sizeof first, "%-*s", column, head);
  snprintf(others, sizeof others, "%*s", column, "");
  if (n + 2 > column) fprintf(f, "%s\n", head);
  text_wrap(f, n + 2 > column ? others : first, others, text);
}
