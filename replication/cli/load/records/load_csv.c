/* The `csv` input format: finds the header and the chosen columns, and passes the rows on. See records.h. */
#include <stdio.h>

#include "engine/collections/encoding.h"
#include "replication/cli/load/load_parse.h"
#include "wal/base/status.h"

static const struct slice *names_of(const struct load_parser *p) {
  return (const void *)p->records.csv.names.data;
}

/* A column without a name is called by its number. */
static int keep_names(struct load_parser *p, const struct csv_row *row) {
  struct load_records *r = &p->records;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->csv.layout.columns; i++) {
    char number[24];
    snprintf(number, sizeof number, "%zu", i + 1);
    struct slice name = cell_trim(row->cells[i]);
    if (!name.n || !r->csv.layout.has_header) name = cell_of(number);
    rc = buf_append(&r->csv.name_text, name.data, name.n);
    if (rc == DW_OK) rc = buf_append(&r->csv.names, &name, sizeof name);
  }
  struct slice *names = (void *)r->csv.names.data;
  for (size_t i = 0, at = 0; rc == DW_OK && i < r->csv.layout.columns; at += names[i++].n)
    names[i].data = r->csv.name_text.data + at;
  return rc;
}

struct listing {
  char text[200];
};

static struct listing list_cells(const struct slice *cells, size_t count) {
  struct listing out = {""};
  size_t n = 0, i = 0;
  for (; i < count && n + sizeof(struct shown) + 10 < sizeof out.text; i++)
    n += (size_t)snprintf(out.text + n, sizeof out.text - n, "%s'%s'", i ? ", " : "", cell_show(cells[i]).text);
  if (i < count) snprintf(out.text + n, sizeof out.text - n, ", ...");
  return out;
}

static int find_column(struct load_parser *p, const char *option, struct slice name, size_t *index) {
  const size_t columns = p->records.csv.layout.columns;
  uint64_t number;
  if (cell_number(name, &number) && number >= 1 && number <= columns) {
    *index = (size_t)number - 1;
    return DW_OK;
  }
  const size_t found = csv_find_name(names_of(p), columns, name, index);
  if (found > 1)
    return load_stop(p, "%zu columns are named '%s'; give %s the column's number", found, cell_show(name).text, option);
  if (found) return DW_OK;
  return load_stop(p, "there is no column '%s' for %s; the columns are %s", cell_show(name).text, option,
                   list_cells(names_of(p), columns).text);
}

static int choose_columns(struct load_parser *p, const struct csv_row *row) {
  const struct load_options *o = &p->options;
  struct load_records *r = &p->records;
  const size_t columns = r->csv.layout.columns;
  int rc = DW_OK;
  r->csv.key_count = o->key_count ? o->key_count : 1;
  for (size_t i = 0; rc == DW_OK && i < o->key_count; i++) rc = find_column(p, "--key", o->keys[i], &r->csv.keys[i]);
  if (rc || (o->value.n && (rc = find_column(p, "--value", o->value, &r->csv.value)))) return rc;
  if (!o->key_count && !csv_find_name(names_of(p), columns, cell_of("key"), &r->csv.keys[0]))
    r->csv.keys[0] = o->value.n && r->csv.value == 0;
  if (o->value.n) return DW_OK;
  if (o->hash) {
    const struct slice *duplicate;
    rc = load_find_duplicate(names_of(p), columns, sizeof(struct slice), &duplicate);
    return rc || !duplicate
               ? rc
               : load_stop(p, "two columns are named '%s', but the fields of a hash must differ; rename one",
                           cell_show(*duplicate).text);
  }
  if (columns != r->csv.key_count + 1)
    return load_stop(p, "there are %zu columns (%s); choose one with --value, or store each row as a hash with --hash",
                     columns, list_cells(row->cells, columns).text);
  for (size_t i = 0; i < r->csv.key_count;) /* find the column that is not part of the key */
    if (r->csv.keys[i++] == r->csv.value) r->csv.value++, i = 0;
  return DW_OK;
}

static int begin_table(struct load_parser *p, const struct csv_row *row) {
  struct load_records *r = &p->records;
  const struct csv_layout *layout = &r->csv.layout;
  r->csv.begun = true;
  if (row->count < 2)
    return load_stop(p, "the row has only one cell; name the delimiter with --delimiter, or skip a title with "
                        "--skip-lines");
  if (!layout->line || !csv_row_fits(layout, row->count, row->width))
    return load_stop(p, "cannot find where the table begins; use --delimiter and --skip-lines, or --no-header");
  int rc = keep_names(p, row);
  if (rc || (rc = choose_columns(p, row))) return rc;
  if (layout->dialect.trim) load_warn(p, NULL, "has a space after each delimiter, so spaces around cells are removed");
  const bool looks_like_data = cell_looks_like_key(row->cells[r->csv.keys[0]]);
  if (layout->guessed_header)
    load_warn(p, NULL, "is read as a header; if it is data, use --no-header");
  else if (p->options.header == HEADER_PRESENT && looks_like_data)
    load_warn(p, NULL, "is read as the header, although it looks like data");
  if (p->options.header || layout->has_header != looks_like_data) return DW_OK;
  return load_stop(p, "cannot tell whether this row (%s) is a header; use --header or --no-header",
                   list_cells(row->cells, layout->columns).text);
}

static bool repeats_header(const struct load_parser *p, const struct csv_row *row) {
  for (size_t i = 0; i < row->width; i++)
    if (!slice_equal(cell_trim(row->cells[i]), names_of(p)[i])) return false;
  return row->width == p->records.csv.layout.columns;
}

static bool looks_like_total(const struct csv_row *row) {
  static const char *const words[] = {"total", "total:", "totals", "grand total", "subtotal", "sum"};
  for (size_t i = 0; row->filled < row->count && i < sizeof words / sizeof *words; i++)
    if (cell_equal_nocase(row->cells[0], cell_of(words[i]))) return true;
  return false;
}

static int load_cells(struct load_parser *p, const struct csv_row *row) {
  struct load_records *r = &p->records;
  const struct csv_layout *layout = &r->csv.layout;
  if (!csv_row_fits(layout, row->count, row->width))
    return load_skip(p, "the row has %zu cell%s, but the table has %zu columns%s", row->count,
                     row->count == 1 ? "" : "s", layout->columns,
                     row->count > layout->columns ? "; a cell that contains the delimiter needs quotes" : "");
  if (layout->has_header && repeats_header(p, row)) {
    load_warn(p, NULL, "repeats the header and is skipped");
    return DW_OK;
  }
  if (looks_like_total(row))
    load_warn(p, &r->told_total, "looks like a row of totals, but is loaded like any other row");
  struct slice key[KEY_COLUMNS_MAX];
  for (size_t i = 0; i < r->csv.key_count; i++) key[i] = row->cells[r->csv.keys[i]];
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && p->options.hash && i < layout->columns; i++)
    rc = load_add_field(p, names_of(p)[i], row->cells[i]);
  return rc ? rc : load_row(p, key, r->csv.key_count, p->options.hash ? cell_of("") : row->cells[r->csv.value]);
}

static int on_row(void *arg, const struct csv_row *row) {
  struct load_parser *p = arg;
  struct load_records *r = &p->records;
  const struct csv_layout *layout = &r->csv.layout;
  if (r->is_export) return load_export_csv(p, row);
  r->line = row->line;
  if (row->line < layout->line && layout->has_header) {
    load_warn(p, NULL, "is above the header and is skipped: '%s'", cell_show(row->cells[0]).text);
    return DW_OK;
  }
  const char *why = load_check_encoding(p, row->encodings);
  if (why) return r->csv.begun ? load_skip(p, "%s", why) : load_stop(p, "%s", why);
  if (r->csv.begun) return load_cells(p, row);
  if (load_export_is_header(row)) return load_export_begin(p, true);
  if (row->line < layout->line && !csv_row_fits(layout, row->count, row->width))
    return load_stop(p,
                     "'%s' does not belong to the table below it; if it is a title, use --header or --skip-lines %llu",
                     cell_show(row->cells[0]).text, (unsigned long long)layout->line - 1);
  const int rc = begin_table(p, row);
  return rc || layout->has_header ? rc : load_cells(p, row);
}

/* Finds the layout, and parses the input that was buffered until now. */
static int start(struct load_parser *p, enum csv_sample end) {
  struct load_records *r = &p->records;
  const struct slice sample = {p->pending.data, end == SAMPLE_FULL ? CSV_SAMPLE_BYTES : p->pending.len};
  int rc = csv_find_layout(sample, end, &p->options, &r->csv.layout);
  if (rc || (end == SAMPLE_PAUSED && !r->csv.layout.line)) return rc;
  rc = csv_rows_open(r->csv.layout.dialect, on_row, p, &r->csv.rows);
  if (rc == DW_OK) rc = csv_rows_feed(r->csv.rows, buf_slice(&p->pending));
  buf_free(&p->pending);
  return rc;
}

int load_csv_feed(struct load_parser *p, struct slice in) {
  if (p->records.csv.rows) return csv_rows_feed(p->records.csv.rows, in);
  const int rc = buf_append(&p->pending, in.data, in.n);
  return rc || p->pending.len < CSV_SAMPLE_BYTES ? rc : start(p, SAMPLE_FULL);
}

int load_csv_pause(struct load_parser *p) {
  return start(p, SAMPLE_PAUSED);
}

int load_csv_end(struct load_parser *p) {
  const int rc = p->records.csv.rows ? DW_OK : start(p, SAMPLE_WHOLE);
  return rc ? rc : csv_rows_finish(p->records.csv.rows, false);
}
