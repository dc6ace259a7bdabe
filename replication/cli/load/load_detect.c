/* Detects the input format from the first line, when neither --format nor the file name gives it. */
#include "replication/cli/load/load_parse.h"

#include <string.h>

#define LOOK_BYTES 65536u /* decide after this many bytes at the latest */

static bool is_blank(const uint8_t *s, size_t n) {
  while (n && (s[n - 1] == ' ' || s[n - 1] == '\t' || s[n - 1] == '\r')) n--;
  return n == 0;
}

/* Matches the first line of a RESP command, such as "*3". */
static bool is_command(const uint8_t *s, size_t n) {
  size_t i = 1;
  while (i < n && s[i] >= '0' && s[i] <= '9') i++;
  return s[0] == '*' && i > 1 && is_blank(s + i, n - i);
}

/* Returns whether the line looks like TSV. A key may contain a colon ("user:1"), but a deb822 field name is usually
 * followed by a colon and a space. A key may start with '#', but '#' followed by a space starts a comment. */
static bool has_key(const uint8_t *s, size_t n) {
  const uint8_t *tab = memchr(s, '\t', n), *colon = memchr(s, ':', n);
  if (!tab || tab == s || s[0] == ' ' || (s[0] == '#' && (s[1] == ' ' || s[1] == '\t'))) return false;
  if (!colon || colon > tab) return true;
  return colon[1] != ' ' && colon[1] != '\t' && !is_blank(tab, n - (size_t)(tab - s));
}

enum load_format load_guess(const uint8_t *s, size_t n, bool end) {
  if (rdb_file_begins(s, n)) return LOAD_RESP;
  end |= n >= LOOK_BYTES;
  while (n) {
    const uint8_t *lf = memchr(s, '\n', n);
    if (!lf && !end) return LOAD_ANY;
    size_t len = lf ? (size_t)(lf - s) : n, step = len + (lf != NULL);
    if (!is_blank(s, len)) {
      if (is_command(s, len)) return LOAD_RESP;
      if (has_key(s, len)) return LOAD_TSV;
      if (s[0] != '#') return LOAD_DEB822;
    }
    s += step;
    n -= step;
  }
  return end ? LOAD_DEB822 : LOAD_ANY;
}
