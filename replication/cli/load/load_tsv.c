/* One record a line: key TAB value, in which \t, \n, \r and \\ stand for a tab, a line feed, a carriage return and a
 * backslash; every other byte for itself. Lines without anything but blanks are skipped.
 *
 * Spreadsheets put quotes around some cells, double those within, and write what stands in further columns. All that is
 * taken for a part of key or value, as it always may be one, and pointed out. */
#include <ctype.h>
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

static void odd(struct load_parser *p, uint64_t line, bool *told, const char *what) {
  if (!*told) p->sink.odd(p->sink.arg, line, what);
  *told = true;
}

static bool in_quotes(const uint8_t *s, size_t n) {
  return n >= 2 && s[0] == '"' && s[n - 1] == '"';
}

/* A key in quotes, or a value with doubled ones in between, which JSON has not. */
static void look_for_spreadsheet(struct load_parser *p, uint64_t line, const uint8_t *s, size_t key, size_t n) {
  const uint8_t *value = s + key + 1;
  size_t len = n - key - 1;
  if (in_quotes(s, key) || (len > 4 && in_quotes(value, len) && memmem(value + 1, len - 2, "\"\"", 2)))
    odd(p, line, &p->told_quotes, "has spreadsheet-style quotes; they are stored as part of the key or value");
  if (memchr(value, '\t', len))
    odd(p, line, &p->told_tabs, "has more than one tab; everything after the first tab is stored as the value");
}

static bool is_empty(const uint8_t *s, size_t n) {
  size_t i = 0;
  bool key = n && s[0] != '\t' && memchr(s, '\t', n);
  while (i < n && (s[i] == ' ' || s[i] == '\t')) i++;
  return i == n && !key;
}

static int take_record(struct load_parser *p, uint64_t line, const uint8_t *s, size_t n, bool cut) {
  const char *why = NULL;
  const uint8_t *tab = memchr(s, '\t', n);
  size_t key = tab ? (size_t)(tab - s) : n;
  int rc = DW_OK;
  if (cut)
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
  if (why) return p->sink.malformed(p->sink.arg, line, why);
  look_for_spreadsheet(p, line, s, key, n);
  return p->sink.record(p->sink.arg, line, p->key.data, p->key.len, p->value.data, p->value.len);
}

/* ---- titles and the header ----
 *
 * Any line may be a record, so a line is skipped only on strong evidence and never without a warning. */

#define START_LINE_MAX_BYTES 4096u

struct row {
  struct slice key, value; /* the first two cells */
  bool is_title;           /* only the first cell has text */
};

static struct row row_of(struct slice line) {
  const uint8_t *tab = line.n ? memchr(line.data, '\t', line.n) : NULL;
  if (!tab) return (struct row){.key = line, .is_title = true};
  const size_t key = (size_t)(tab - line.data), rest = line.n - key - 1;
  const uint8_t *end = memchr(tab + 1, '\t', rest);
  return (struct row){{line.data, key}, {tab + 1, end ? (size_t)(end - tab - 1) : rest}, is_empty(tab, rest + 1)};
}

static struct slice text_of(const struct tsv_line *line) {
  return (struct slice){line->text.data, line->text.len};
}

static struct slice without_final_digits(struct slice s) {
  while (s.n && isdigit(s.data[s.n - 1])) s.n--;
  return s;
}

/* Sample data such as "key", "value" above "key2", "value2" is not a header, and neither is a file's only record. */
static bool is_header(struct row names, struct row next) {
  uint64_t number;
  if (!next.key.n || cells_look_like_header(without_final_digits(next.key), without_final_digits(next.value), true))
    return false;
  return cells_look_like_header(names.key, names.value, !cell_number(next.key, &number));
}

static bool may_be_header(struct row names, struct row next) {
  return cells_look_like_header(names.key, names.value, false) ||
         cells_look_like_header(names.value, names.key, true) || cell_looks_like_key(next.key) ||
         cell_looks_like_key(next.value);
}

static void warn(struct load_parser *p, const struct tsv_line *line, const char *what) {
  char text[240];
  snprintf(text, sizeof text, "('%s') %s", cell_show(row_of(text_of(line)).key).text, what);
  p->sink.odd(p->sink.arg, line->number, text);
}

/* Skips or stores the waiting lines: any titles, and then perhaps a row of names. `next` is the line after them, or
 * empty. */
static int decide_start(struct load_parser *p, struct slice next_line) {
  struct tsv_start *s = &p->start;
  const size_t count = s->count;
  const bool told = p->options.header == HEADER_PRESENT;
  const struct row last = row_of(text_of(&s->lines[count - 1])), next = row_of(next_line);
  const bool has_header = !last.is_title && (told ? count == 1 || cells_look_like_header(last.key, last.value, false)
                                                  : is_header(last, next));
  int rc = DW_OK;
  s->count = 0;
  s->decided = true;
  if (has_header) {
    for (size_t i = 0; i + 1 < count; i++) warn(p, &s->lines[i], "is above the header and is skipped");
    if (!told) warn(p, &s->lines[count - 1], "is read as a header and is skipped; if it is data, use --no-header");
    s->header = text_of(&s->lines[count - 1]);
    return DW_OK;
  }
  const struct tsv_line *first = &s->lines[0];
  const bool skipped_a_title = told && row_of(text_of(first)).key.n == first->text.len; /* a header would have a tab */
  for (size_t i = told; rc == DW_OK && i < count; i++) {
    const struct tsv_line *line = &s->lines[i];
    const bool is_names = i + 1 == count && !last.is_title;
    const bool is_stored = row_of(text_of(line)).key.n < line->text.len; /* a line without a tab is malformed */
    if (is_names && (skipped_a_title || may_be_header(last, next)))
      warn(p, line,
           "looks like a header, but is stored as a record; use --header or --skip-lines to skip it, or --no-header if "
           "it is data");
    else if (!is_names && is_stored && (!last.is_title || !next.is_title))
      warn(p, line,
           "looks like a title, but is stored with an empty value; use --skip-lines to skip it, or --no-header if it "
           "is data");
    rc = take_record(p, line->number, line->text.data, line->text.len, false);
  }
  return rc;
}

int load_tsv_release(struct load_parser *p) {
  return p->start.count ? decide_start(p, (struct slice){0}) : DW_OK;
}

/* Returns whether the line may be a title or the header, and must wait for the next line. */
static bool must_wait(const struct tsv_start *s, struct slice line) {
  if (s->count == TSV_START_LINES || line.n > START_LINE_MAX_BYTES) return false;
  if (s->count && !row_of(text_of(&s->lines[s->count - 1])).is_title) return false;
  const struct row row = row_of(line);
  return row.is_title || (cell_is_name(cell_trim(row.key)) && cell_is_name(cell_trim(row.value)));
}

int load_tsv_line(struct load_parser *p, const uint8_t *s, size_t n) {
  struct tsv_start *start = &p->start;
  const struct slice line = {s, n};
  if (!p->lines.cut && is_empty(s, n)) return DW_OK;
  if (!start->decided && p->options.header != HEADER_ABSENT) {
    if (must_wait(start, line)) {
      start->lines[start->count].number = p->lines.number;
      return buf_append(&start->lines[start->count++].text, s, n);
    }
    start->decided = true;
    if (!start->count && p->options.header == HEADER_PRESENT) return DW_OK;
    const int rc = start->count ? decide_start(p, line) : DW_OK;
    if (rc) return rc;
  }
  if (start->header.n && slice_equal(cell_trim(line), cell_trim(start->header))) {
    p->sink.odd(p->sink.arg, p->lines.number, "repeats the header and is skipped");
    return DW_OK;
  }
  return take_record(p, p->lines.number, s, n, p->lines.cut);
}
