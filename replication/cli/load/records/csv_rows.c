/* See csv_rows.h. libcsv is given one line at a time, because it neither counts lines nor lets a callback stop it. */
#include "replication/cli/load/records/csv_rows.h"

#include <stdlib.h>

#include "wal/base/status.h"

#ifdef DW_HAVE_LIBCSV
#include <csv.h>

#define STRICT (CSV_STRICT | CSV_STRICT_FINI | CSV_REPALL_NL)

typedef unsigned long long ull;

struct csv_rows {
  struct csv_dialect dialect;
  csv_row_fn fn;
  void *arg;
  struct csv_parser parser;
  uint64_t line;
  bool after_cr;
  struct csv_row row;
  size_t row_bytes;
  struct buf text, cells; /* of the row; the cells get their addresses when it is complete */
  int rc;
};

static int is_never_space(unsigned char c) {
  (void)c;
  return 0;
}

static void on_cell(void *bytes, size_t n, void *arg) {
  struct csv_rows *r = arg;
  const struct slice cell = {bytes, n};
  const size_t before = r->text.len;
  if (!r->rc && r->row.count == CSV_MAX_CELLS)
    r->rc = dw_fail(DW_CORRUPT, "line %llu: the row has more than %u cells", (ull)r->row.line, CSV_MAX_CELLS);
  if (r->rc) return;
  const enum cell_encoding encoding = r->dialect.keep_bytes ? CELL_ASCII : cell_encoding(cell);
  r->rc = encoding == CELL_WINDOWS_1252 ? cell_append_windows_1252(&r->text, cell) : buf_append(&r->text, bytes, n);
  if (!r->rc) r->rc = buf_append(&r->cells, &(struct slice){NULL, r->text.len - before}, sizeof cell);
  r->row.encodings |= encoding;
  r->row.count++;
  if (cell_trim(cell).n) r->row.width = r->row.count, r->row.filled++;
}

static void on_row(int ending, void *arg) {
  struct csv_rows *r = arg;
  if (!r->rc && r->row.filled) {
    struct slice *cells = (void *)r->cells.data;
    for (size_t i = 0, at = 0; i < r->row.count; at += cells[i++].n) cells[i].data = r->text.data + at;
    r->row.cells = cells;
    r->row.ended = ending != -1;
    r->rc = r->fn(r->arg, &r->row);
  }
  r->row = (struct csv_row){0};
  r->row_bytes = r->text.len = r->cells.len = 0;
}

int csv_rows_open(struct csv_dialect dialect, csv_row_fn fn, void *arg, struct csv_rows **out) {
  struct csv_rows *r = *out = malloc(sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  *r = (struct csv_rows){.dialect = dialect, .fn = fn, .arg = arg, .line = 1};
  csv_init(&r->parser, STRICT);
  csv_set_delim(&r->parser, dialect.delimiter);
  if (!dialect.trim) csv_set_space_func(&r->parser, is_never_space);
  return DW_OK;
}

/* Strict mode rejects a quote in an unquoted cell, as in 5" disk. That quote has only one meaning, so it is let
 * through. After a stray quote in a quoted cell, the ends of all later cells would be a guess. */
static int parse(struct csv_rows *r, const uint8_t *s, size_t n) {
  if (!r->row.line) r->row.line = r->line;
  if (n > ROW_MAX_BYTES - r->row_bytes)
    return dw_fail(DW_CORRUPT, "line %llu: the row is longer than 256 MiB; a closing quote may be missing",
                   (ull)r->row.line);
  r->row_bytes += n;
  csv_set_blk_size(&r->parser, csv_get_buffer_size(&r->parser) + 256); /* the default growth is linear */
  for (size_t at = 0; (at += csv_parse(&r->parser, s + at, n - at, on_cell, on_row, r)) < n && !r->rc; at++) {
    if (csv_error(&r->parser) != CSV_EPARSE) return dw_fail_nomem(r->row_bytes);
    if (r->parser.quoted)
      return dw_fail(DW_CORRUPT,
                     "line %llu: cell %zu has text after its closing quote, in line %llu; write a quote inside a "
                     "quoted cell as \"\", or check --delimiter",
                     (ull)r->row.line, r->row.count + 1, (ull)r->line);
    csv_set_opts(&r->parser, CSV_REPALL_NL);
    if (!csv_parse(&r->parser, s + at, 1, on_cell, on_row, r)) return dw_fail_nomem(r->row_bytes);
    csv_set_opts(&r->parser, STRICT);
  }
  return r->rc;
}

int csv_rows_feed(struct csv_rows *r, struct slice in) {
  int rc = DW_OK;
  for (size_t at = 0, end; rc == DW_OK && at < in.n; at = end) {
    for (end = at + 1; end < in.n && in.data[end - 1] != '\n' && in.data[end - 1] != '\r';) end++;
    if (r->line > r->dialect.skip_lines) rc = parse(r, in.data + at, end - at);
    const uint8_t last = in.data[end - 1];
    r->line += last == '\r' || (last == '\n' && !(r->after_cr && end - at == 1));
    r->after_cr = last == '\r';
  }
  return rc;
}

int csv_rows_finish(struct csv_rows *r, bool allow_open_quote) {
  if (allow_open_quote) csv_set_opts(&r->parser, 0);
  if (csv_fini(&r->parser, on_cell, on_row, r) == 0) return r->rc;
  return dw_fail(DW_CORRUPT, "line %llu: cell %zu has no closing quote; the input may be truncated", (ull)r->row.line,
                 r->row.count + 1);
}

void csv_rows_close(struct csv_rows *r) {
  if (!r) return;
  csv_free(&r->parser);
  buf_free(&r->text);
  buf_free(&r->cells);
  free(r);
}

#else

static int unavailable(void) {
  return dw_fail(DW_UNSUPPORTED, "this build cannot read CSV; install libcsv and build dabbawal again");
}

int csv_rows_open(struct csv_dialect dialect, csv_row_fn fn, void *arg, struct csv_rows **out) {
  (void)dialect, (void)fn, (void)arg;
  *out = NULL;
  return unavailable();
}

int csv_rows_feed(struct csv_rows *r, struct slice in) {
  (void)r, (void)in;
  return unavailable();
}

int csv_rows_finish(struct csv_rows *r, bool allow_open_quote) {
  (void)r, (void)allow_open_quote;
  return unavailable();
}

void csv_rows_close(struct csv_rows *r) {
  (void)r;
}

#endif
