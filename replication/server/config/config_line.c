/* Parses one line of a configuration file: name = value # comment.
 *
 * A value that starts with " or ' ends at the next matching quote that is followed only by spaces or a comment.
 * Everything between the quotes is the value, including spaces and #. To keep quotes in a value, enclose it in the
 * other kind of quotes. */
#include <string.h>

#include "replication/server/config/config.h"

/* A no-break space counts as a space, because lines copied from web pages often contain one. */
static const char no_break_space[] = "\xc2\xa0";

static char *skip_blanks(char *s) {
  for (;; s += 2) {
    s += strspn(s, " \t");
    if (strncmp(s, no_break_space, 2) != 0) return s;
  }
}

static char *trim(char *s) {
  s = skip_blanks(s);
  for (size_t n = strlen(s); n;) {
    if (s[n - 1] == ' ' || s[n - 1] == '\t')
      n--;
    else if (n >= 2 && memcmp(s + n - 2, no_break_space, 2) == 0)
      n -= 2;
    else
      break;
    s[n] = 0;
  }
  return s;
}

/* A # starts a comment at the start of the line or after a space or tab. */
static char *find_comment(char *s) {
  for (char *p = s; (p = strchr(p, '#')); p++)
    if (p == s || p[-1] == ' ' || p[-1] == '\t') return p;
  return s + strlen(s);
}

static char *closing_quote(char *value) {
  for (char *p = value; (p = strchr(p + 1, value[0]));) {
    const char *rest = skip_blanks(p + 1);
    if (!*rest || *rest == '#') return p;
  }
  return NULL;
}

bool config_line(char *text, char **name, char **value) {
  char *equals = strchr(text, '='), *comment = find_comment(text);
  *value = NULL;
  if (equals && equals < comment) {
    *equals = 0;
    *value = skip_blanks(equals + 1);
  } else {
    *comment = 0;
  }
  *name = trim(text);
  if (!*value) return true;
  if (**value != '"' && **value != '\'') {
    *comment = 0;
    *value = trim(*value);
    return true;
  }
  char *end = closing_quote(*value);
  if (!end) return false;
  *end = 0;
  ++*value;
  return true;
}
