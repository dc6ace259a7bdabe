/* One record a line: key TAB value, in which \t, \n, \r and \\ stand for a tab, a line feed, a carriage return and a
 * backslash; every other byte for itself. Lines without anything but blanks are skipped.
 *
 * Spreadsheets put quotes around some cells, double those within, and write what stands in further columns. All that is
 * taken for a part of key or value, as it always may be one, and pointed out. */
#include <stdio.h>
#include <string.h>

#include "dabbawal.h"
#include "replication/cli/load/load_parse.h"
#include "wal/base/status.h"

/* Into `out`; *why is set if the text is wrong. */
static int unescape(struct buf *out, const uint8_t *s, size_t n, const char **why) {
  out->len = 0;
  while (n) {
    const uint8_t *slash = memchr(s, '\\', n);
    size_t plain = slash ? (size_t)(slash - s) : n;
    int rc = buf_append(out, s, plain);
    if (rc || !slash) return rc;
    static const char escapes[] = "tnr\\", bytes[] = "\t\n\r\\";
    const char *e = plain + 1 == n || !s[plain + 1] ? NULL : strchr(escapes, s[plain + 1]);
    if (!e) {
      *why = "invalid backslash escape: only \\t, \\n, \\r and \\\\ are allowed";
      return DW_OK;
    }
    rc = buf_append(out, bytes + (e - escapes), 1);
    if (rc) return rc;
    s += plain + 2;
    n -= plain + 2;
  }
  return DW_OK;
}

static void odd(struct load_parser *p, bool *told, const char *what) {
  if (!*told) p->sink.odd(p->sink.arg, p->lines.number, what);
  *told = true;
}

static bool in_quotes(const uint8_t *s, size_t n) {
  return n >= 2 && s[0] == '"' && s[n - 1] == '"';
}

/* A key in quotes, or a value with doubled ones in between, which JSON has not. */
static void look_for_spreadsheet(struct load_parser *p, const uint8_t *s, size_t key, size_t n) {
  const uint8_t *value = s + key + 1;
  size_t len = n - key - 1;
  if (in_quotes(s, key) || (len > 4 && in_quotes(value, len) && memmem(value + 1, len - 2, "\"\"", 2)))
    odd(p, &p->told_quotes, "has spreadsheet-style quotes; they are stored as part of the key or value");
  if (memchr(value, '\t', len))
    odd(p, &p->told_tabs, "has more than one tab; everything after the first tab is stored as the value");
}

static bool is_empty(const uint8_t *s, size_t n) {
  size_t i = 0;
  bool key = n && s[0] != '\t' && memchr(s, '\t', n);
  while (i < n && (s[i] == ' ' || s[i] == '\t')) i++;
  return i == n && !key;
}

/* Returns whether the line is the header that --header skips. Warns if it looks like one without that option. */
static bool skips_header(struct load_parser *p, const uint8_t *s, size_t key, size_t n) {
  if (p->past_first_row) return false;
  p->past_first_row = true;
  if (p->options.header || key == n) return p->options.header == HEADER_PRESENT;
  const uint8_t *value = s + key + 1, *tab = memchr(value, '\t', n - key - 1);
  if (cells_look_like_header((struct slice){s, key}, (struct slice){value, (size_t)((tab ? tab : s + n) - value)},
                             false))
    p->sink.odd(
        p->sink.arg, p->lines.number,
        "looks like a header, but is stored as a record; use --header to skip it, or --no-header if it is data");
  return false;
}

int load_tsv_line(struct load_parser *p, const uint8_t *s, size_t n) {
  if (!p->lines.cut && is_empty(s, n)) return DW_OK;
  const char *why = NULL;
  const uint8_t *tab = memchr(s, '\t', n);
  size_t key = tab ? (size_t)(tab - s) : n;
  if (skips_header(p, s, key, n)) return DW_OK;
  int rc = DW_OK;
  if (p->lines.cut)
    why = "the line exceeds the maximum record size";
  else if (!tab)
    why = "no tab between key and value";
  else
    rc = unescape(&p->key, s, key, &why);
  if (rc == DW_OK && !why) rc = unescape(&p->value, tab + 1, n - key - 1, &why);
  if (rc) return rc;
  if (!why && p->key.len == 0) why = "the key is empty";
  if (!why && p->key.len > DW_MAX_KEY_BYTES) why = "the key is longer than 64 KiB";
  if (!why && p->value.len > DW_MAX_VALUE_BYTES) why = "the value is larger than 64 MiB";
  if (why) return p->sink.malformed(p->sink.arg, p->lines.number, why);
  look_for_spreadsheet(p, s, key, n);
  return p->sink.record(p->sink.arg, p->lines.number, p->key.data, p->key.len, p->value.data, p->value.len);
}
