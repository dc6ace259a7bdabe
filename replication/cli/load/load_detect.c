/* Detects the input format, when neither --format nor the file name gives it. The first line usually tells. Otherwise,
 * the input is deb822 if a Package field follows, and CSV if it has delimiters. */
#include "replication/cli/load/load_parse.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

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

/* Matches the start of a JSON object, or of an array of objects. A CSV key such as "{user}:1" does not match. */
static bool is_json(const uint8_t *s, size_t n) {
  struct slice rest = cell_trim((struct slice){s, n});
  if (rest.data[0] != '{' && rest.data[0] != '[') return false;
  rest = cell_trim((struct slice){rest.data + 1, rest.n - 1});
  return is_blank(rest.data, rest.n) || rest.data[0] == '"' || rest.data[0] == '{';
}

/* Returns whether a CSV delimiter comes before the first tab. */
static bool has_delimiter(const uint8_t *s, size_t n) {
  for (size_t i = 0; i < n && s[i] != '\t'; i++)
    if (s[i] == ',' || s[i] == ';' || s[i] == '|') return true;
  return false;
}

/* Matches "Name: value". */
static bool is_field(const uint8_t *s, size_t n) {
  size_t i = 0;
  while (i < n && (isalnum(s[i]) || s[i] == '-')) i++;
  return i && i + 1 < n && s[i] == ':' && isblank(s[i + 1]);
}

/* Returns LOAD_ANY if the first line is not enough to tell. A file named *.csv is TSV if tabs are its delimiter. */
static enum load_format format_of_line(const struct load_parser *p, const uint8_t *s, size_t n) {
  const bool json = cell_trim((struct slice){s, n}).n && is_json(s, n);
  if (is_command(s, n)) return LOAD_RESP;
  if (json && p->suggested == LOAD_JSONL) return LOAD_JSONL;
  if (p->options.delimiter) return LOAD_CSV;
  if (load_chooses_columns(&p->options)) return json || p->suggested == LOAD_JSONL ? LOAD_JSONL : LOAD_CSV;
  if (has_key(s, n)) return p->suggested == LOAD_CSV && has_delimiter(s, n) ? LOAD_CSV : LOAD_TSV;
  if (json) return LOAD_JSONL;
  return p->suggested == LOAD_DEB822 && is_field(s, n) ? LOAD_DEB822 : LOAD_ANY;
}

enum load_format load_guess(const struct load_parser *p, bool end) {
  const uint8_t *s = p->pending.data;
  size_t n = p->pending.len;
  if (rdb_file_begins(s, n)) return LOAD_RESP;
  end |= n >= LOOK_BYTES;
  bool first = true, table = false;
  for (uint64_t number = 1; n; number++) {
    const uint8_t *lf = memchr(s, '\n', n);
    if (!lf && !end) return LOAD_ANY;
    size_t len = lf ? (size_t)(lf - s) : n, step = len + (lf != NULL);
    if (number > p->options.skip_lines && !is_blank(s, len)) {
      const enum load_format format = first ? format_of_line(p, s, len) : LOAD_ANY;
      if (format != LOAD_ANY) return format;
      if (len >= 8 && strncasecmp((const char *)s, "Package:", 8) == 0 && !has_delimiter(s, len)) return LOAD_DEB822;
      first &= s[0] == '#';
      table |= s[0] != '#' && has_delimiter(s, len);
    }
    s += step;
    n -= step;
  }
  return !end ? LOAD_ANY : table && p->suggested == LOAD_DEB822 ? LOAD_CSV : p->suggested;
}
