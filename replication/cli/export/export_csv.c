/* The CSV format of `dabbawal export` (RFC 4180). replication/cli/export/README.md describes the columns. */
#include <stdio.h>

#include "replication/cli/export/export_format.h"
#include "replication/cli/export/record_text.h"
#include "replication/failover/etcd_json.h"

enum column { DB, KEY, TYPE, EXPIRES_MS, ID, FIELD, VALUE, GROUP, CONSUMER, DATA_COLUMNS };
static const char *const column_names[] = {"db",    "key",   "type",  "expires_ms", "id",
                                           "field", "value", "group", "consumer"};

/* ---- formulas -------------------------------------------------------------------------------------- */

static bool is_one_of(char c, const char *set) {
  return c && strchr(set, c);
}

/* Some spreadsheets also accept the full-width forms of these characters. The text must be UTF-8. */
static bool is_formula_sign(const char *text) {
  return is_one_of(text[0], "=+-@") ||
         (text[0] == '\xef' && text[1] == '\xbc' && is_one_of(text[2], "\x9d\x8b\x8d\xa0"));
}

static bool is_negative_number(const char *text, size_t n) {
  size_t i = 1;
  while (i < n && is_one_of(text[i], "0123456789.")) i++;
  return n > 1 && i == n && text[0] == '-';
}

static bool begins_formula(const char *text, size_t n) {
  size_t i = 0;
  while (i < n && text[i] == ' ') i++;
  return i < n && (is_formula_sign(text + i) || is_one_of(text[i], "\t\r\n")) && !is_negative_number(text, n);
}

/* A spreadsheet that splits at semicolons or tabs ignores the quotes of a cell that follows a comma. It would find a
 * formula in the middle of such a cell, where a leading apostrophe has no effect. */
static bool hides_formula(const char *text, size_t n) {
  bool after_separator = false;
  for (size_t i = 0; i < n; i++) {
    if (after_separator && is_formula_sign(text + i)) return true;
    after_separator = is_one_of(text[i], ";\t\r\n") || (after_separator && is_one_of(text[i], " \""));
  }
  return false;
}

/* ---- cells and rows -------------------------------------------------------------------------------- */

static bool needs_quotes(const char *text, size_t n) {
  for (size_t i = 0; i < n; i++)
    if (text[i] == ',' || text[i] == '"' || text[i] == '\r' || text[i] == '\n') return true;
  return is_one_of(text[0], " \t") || is_one_of(text[n - 1], " \t");
}

static void write_cell(struct line *l, const char *text, size_t n, bool apostrophe) {
  const bool quoted = needs_quotes(text, n);
  if (quoted) line_text(l, "\"");
  if (apostrophe) line_text(l, "'");
  for (const char *quote; (quote = memchr(text, '"', n)); n -= (size_t)(quote + 1 - text), text = quote + 1) {
    line_bytes(l, text, (size_t)(quote - text));
    line_text(l, "\"\"");
  }
  line_bytes(l, text, n);
  if (quoted) line_text(l, "\"");
}

struct encodings {
  char text[DATA_COLUMNS * 2 * sizeof " expires_ms:apostrophe"];
  size_t n;
};

static void add_encoding(struct encodings *e, unsigned column, const char *name) {
  e->n +=
      (size_t)snprintf(e->text + e->n, sizeof e->text - e->n, "%s%s:%s", e->n ? " " : "", column_names[column], name);
}

static void encode_cell(struct export_writer *w, struct line *l, unsigned column, dw_bytes cell, struct encodings *e) {
  const bool base64 = !record_is_text(cell) || (w->escape_formulas && hides_formula(cell.data, cell.size));
  if (base64) {
    w->scratch.len = 0;
    if ((l->rc = base64_encode(&w->scratch, cell.data, cell.size))) return;
    cell = (dw_bytes){w->scratch.data, w->scratch.len};
  }
  const bool formula = begins_formula(cell.data, cell.size), apostrophe = formula && w->escape_formulas;
  if (!w->escape_formulas && (formula || hides_formula(cell.data, cell.size))) w->formulas++;
  if (apostrophe) add_encoding(e, column, "apostrophe");
  if (base64) add_encoding(e, column, "base64");
  write_cell(l, cell.data, cell.size, apostrophe);
}

static int write_row(struct export_writer *w, const dw_bytes cells[DATA_COLUMNS]) {
  const size_t before = w->out.len;
  struct line l = {&w->out, DW_OK};
  struct encodings encodings;
  encodings.n = 0;
  for (unsigned column = 0; !l.rc && column < DATA_COLUMNS; column++) {
    if (cells[column].size) encode_cell(w, &l, column, cells[column], &encodings);
    line_text(&l, ",");
  }
  line_bytes(&l, encodings.text, encodings.n);
  line_text(&l, "\r\n");
  if (l.rc) w->out.len = before;
  return l.rc;
}

/* ---- records --------------------------------------------------------------------------------------- */

struct row {
  dw_bytes cells[DATA_COLUMNS];
  struct number_text numbers[DATA_COLUMNS];
};

static dw_bytes text_cell(const char *text) {
  return (dw_bytes){text, strlen(text)};
}

static void set_number(struct row *r, enum column column, struct number_text number) {
  r->numbers[column] = number;
  r->cells[column] = text_cell(r->numbers[column].text);
}

static void set_content(struct row *r, const dw_change *c) {
  switch (c->kind) {
  case DW_CHANGE_COLLECTION:
    set_number(r, FIELD, record_id(c->max_deleted_id));
    set_number(r, VALUE, record_unsigned(c->entries_added));
    break;
  case DW_CHANGE_STREAM_GROUP: set_number(r, VALUE, record_signed(c->entries_read)); break;
  case DW_CHANGE_STREAM_CONSUMER: set_number(r, VALUE, record_unsigned(c->seen_ms)); break;
  case DW_CHANGE_STREAM_PENDING:
    set_number(r, FIELD, record_unsigned(c->seen_ms));
    set_number(r, VALUE, record_unsigned(c->deliveries));
    break;
  default:
    if (c->type == DW_TYPE_ZSET) set_number(r, VALUE, record_score(c->score));
    if (c->field_deadline_ms) set_number(r, ID, record_unsigned(c->field_deadline_ms));
  }
}

static int write_csv(struct export_writer *w, const dw_change *c) {
  struct row r = {.cells = {[KEY] = c->key,
                            [TYPE] = text_cell(record_type_name(c)),
                            [FIELD] = c->field,
                            [VALUE] = c->value,
                            [GROUP] = c->group,
                            [CONSUMER] = c->consumer}};
  set_number(&r, DB, record_unsigned(c->database));
  if (c->deadline_ms) set_number(&r, EXPIRES_MS, record_unsigned(c->deadline_ms));
  if (c->type == DW_TYPE_STREAM && c->kind != DW_CHANGE_STREAM_CONSUMER) set_number(&r, ID, record_id(c->id));
  set_content(&r, c);
  if (!c->field_count) {
    w->records++;
    return write_row(w, r.cells);
  }
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->field_count; i++, w->records++) {
    r.cells[FIELD] = c->fields[i].name;
    r.cells[VALUE] = c->fields[i].value;
    rc = write_row(w, r.cells);
  }
  return rc;
}

static int begin_csv(struct export_writer *w, const dw_change *c) {
  struct line l = {&w->out, DW_OK};
  (void)c;
  for (unsigned column = 0; column < DATA_COLUMNS; column++) {
    line_text(&l, column_names[column]);
    line_text(&l, ",");
  }
  line_text(&l, "encoding\r\n");
  return l.rc;
}

static int end_csv(struct export_writer *w, const dw_change *c) {
  struct row r = {.cells = {[TYPE] = text_cell("end")}};
  (void)c;
  set_number(&r, VALUE, record_unsigned(w->records));
  return write_row(w, r.cells);
}

const struct export_format export_csv = {"csv", begin_csv, write_csv, NULL, end_csv, ""};
