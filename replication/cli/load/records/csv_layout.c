/* See csv_layout.h. The sample is parsed once for each possible delimiter. The delimiter that leaves the fewest rows
 * outside of a regular table wins, and a tie is an error. */
#include "replication/cli/load/records/csv_layout.h"

#include <ctype.h>

#include "wal/base/status.h"

#define SAMPLE_ROWS 100u
#define ENOUGH (-1) /* stops the reader; not an error code */

typedef unsigned long long ull;

struct trial {
  const struct load_options *options;
  bool by_name; /* the table begins at the row that has the column names of the options */
  struct csv_layout layout;
  size_t titles, rows; /* above and in the table */
  struct {
    size_t count, width;
  } shapes[SAMPLE_ROWS];
  bool spaced;                       /* in the table's first row, a space follows each delimiter */
  bool keyless_first, keyless_later; /* the first cell of that row, or of any later row, does not look like a key */
  size_t fitting;                    /* rows of the table */
  size_t outliers;                   /* all other rows */
};

size_t csv_find_name(const struct slice *cells, size_t count, struct slice name, size_t *index) {
  size_t found = 0;
  for (int exact = 1; exact >= 0 && !found; exact--)
    for (size_t i = 0; i < count; i++)
      if ((exact ? slice_equal : cell_equal_nocase)(cell_trim(cells[i]), cell_trim(name)) && !found++) *index = i;
  return found;
}

bool csv_row_fits(const struct csv_layout *l, size_t count, size_t width) {
  return width <= l->columns && count >= l->columns &&
         (count == l->columns || count == l->counts[0] || count == l->counts[1]);
}

/* Returns how many column names of the options the row lacks. With no cells, that is the number of names. */
static size_t missing_names(const struct load_options *o, const struct slice *cells, size_t count) {
  size_t missing = 0, index;
  uint64_t number;
  for (size_t i = 0; i <= o->key_count; i++) {
    const struct slice name = i < o->key_count ? o->keys[i] : o->value;
    missing += name.n && !cell_number(name, &number) && !csv_find_name(cells, count, name, &index);
  }
  return missing;
}

static bool begins_table(const struct trial *t, const struct csv_row *row) {
  if (t->options->header == HEADER_ABSENT) return row->count > 1;
  const bool unnamed_index = row->count == 2 && !row->cells[0].n; /* as pandas writes it */
  if (row->filled < 2 && !unnamed_index) return false;
  if (t->by_name) return !missing_names(t->options, row->cells, row->count);
  return row->cells[0].n < 2 || memcmp(row->cells[0].data, "# ", 2) != 0;
}

static int on_row(void *arg, const struct csv_row *row) {
  struct trial *t = arg;
  if (!t->rows && !begins_table(t, row)) return ++t->titles < SAMPLE_ROWS ? DW_OK : ENOUGH;
  if (!t->rows) {
    t->layout.line = row->line;
    const bool key_second = cell_equal_nocase(row->cells[1], cell_of("key"));
    t->layout.has_header = cells_look_like_header(row->cells[key_second], row->cells[!key_second], true);
    t->spaced = t->layout.dialect.delimiter != '\t' && row->width > 1;
    for (size_t i = 1; i < row->width; i++) t->spaced &= row->cells[i].n && row->cells[i].data[0] == ' ';
  }
  *(t->rows ? &t->keyless_later : &t->keyless_first) |= !cell_looks_like_key(row->cells[0]);
  t->shapes[t->rows].count = row->count;
  t->shapes[t->rows].width = row->width;
  return ++t->rows + t->titles < SAMPLE_ROWS ? DW_OK : ENOUGH;
}

static void measure(struct trial *t) {
  struct csv_layout *l = &t->layout;
  l->columns = t->rows ? 2 : 0;
  l->counts[0] = t->shapes[0].count;
  l->counts[1] = t->shapes[1].count;
  for (size_t i = 0; i < t->rows; i++) {
    if (t->shapes[i].count == l->counts[0] && t->shapes[i].width > l->columns) l->columns = t->shapes[i].width;
    if (i && t->shapes[i].count != l->counts[1]) l->counts[1] = 0;
  }
  for (size_t i = 0; i < t->rows; i++) t->fitting += csv_row_fits(l, t->shapes[i].count, t->shapes[i].width);
  t->outliers += t->titles + t->rows - t->fitting;
}

static int run_trial(struct trial *t, struct slice sample, enum csv_sample end) {
  struct csv_rows *rows;
  int rc = csv_rows_open(t->layout.dialect, on_row, t, &rows);
  if (rc == DW_OK) rc = csv_rows_feed(rows, sample);
  if (rc == DW_OK && (end == SAMPLE_WHOLE || (end == SAMPLE_FULL && !t->rows))) rc = csv_rows_finish(rows, true);
  csv_rows_close(rows);
  t->outliers = rc == DW_CORRUPT; /* the error is reported when the rows are loaded */
  measure(t);
  return rc == ENOUGH || rc == DW_CORRUPT ? DW_OK : rc;
}

/* Handles Excel's "sep=;" line. */
static void read_separator_line(struct slice sample, struct csv_dialect *dialect) {
  const size_t at = sample.n && sample.data[0] == '"';
  if (sample.n < at + 6 || !cell_equal_nocase((struct slice){sample.data + at, 4}, cell_of("sep="))) return;
  const uint8_t delimiter = sample.data[at + 4], next = sample.data[at + 5];
  if (delimiter == '"' || (!ispunct(delimiter) && !isblank(delimiter))) return;
  if (next != '\r' && next != '\n' && next != '"' && next != delimiter) return;
  if (!dialect->delimiter) dialect->delimiter = delimiter;
  if (!dialect->skip_lines) dialect->skip_lines = 1;
}

static const char *delimiter_name(uint8_t delimiter) {
  return delimiter == ',' ? "','" : delimiter == ';' ? "';'" : delimiter == '|' ? "'|'" : "tab";
}

/* Leaves *best unchanged if no delimiter gives a table. */
static int choose_delimiter(struct trial *best, struct slice sample, enum csv_sample end) {
  const struct trial empty = *best;
  const char given[] = {(char)empty.layout.dialect.delimiter, 0};
  uint8_t rival = 0;
  for (const char *delimiter = *given ? given : ",;\t|"; *delimiter; delimiter++) {
    struct trial t = empty;
    t.layout.dialect.delimiter = (uint8_t)*delimiter;
    int rc = run_trial(&t, sample, end);
    if (rc == DW_OK && t.spaced) {
      const struct csv_dialect dialect = t.layout.dialect;
      t = empty;
      t.layout.dialect = dialect;
      t.layout.dialect.trim = true;
      rc = run_trial(&t, sample, end);
    }
    if (rc) return rc;
    if (!t.rows || (best->rows && t.outliers > best->outliers)) continue;
    rival = best->rows && t.outliers == best->outliers ? best->layout.dialect.delimiter : 0;
    *best = t;
  }
  if (!rival) return DW_OK;
  return dw_fail(DW_CORRUPT, "line %llu: the delimiter could be %s or %s; choose one with --delimiter",
                 (ull)best->layout.line, delimiter_name(rival), delimiter_name(best->layout.dialect.delimiter));
}

int csv_find_layout(struct slice sample, enum csv_sample end, const struct load_options *o, struct csv_layout *out) {
  const bool has_names = missing_names(o, NULL, 0) > 0;
  struct trial t = {.options = o, .by_name = has_names};
  t.layout.dialect =
      (struct csv_dialect){.delimiter = o->delimiter, .keep_bytes = o->has_encoding, .skip_lines = o->skip_lines};
  read_separator_line(sample, &t.layout.dialect);
  int rc = choose_delimiter(&t, sample, end);
  if (rc == DW_OK && !t.rows && has_names) { /* find the header anyway, so that the error can list its columns */
    t.by_name = false;
    rc = choose_delimiter(&t, sample, end);
  }
  if (rc) return rc;
  if (t.rows > 2 && t.fitting == 1 && t.layout.counts[1])
    return dw_fail(DW_CORRUPT,
                   "line %llu has %zu cells, but the rows below it have %zu; if it is a title, use --skip-lines %llu",
                   (ull)t.layout.line, t.layout.counts[0], t.layout.counts[1], (ull)t.layout.line);
  *out = t.layout;
  if (!out->dialect.delimiter) out->dialect.delimiter = ',';
  out->has_header = o->header ? o->header == HEADER_PRESENT : out->has_header || has_names || o->hash;
  out->guessed_header = !o->header && !out->has_header && t.rows > 1 && t.keyless_first && !t.keyless_later;
  out->has_header |= out->guessed_header;
  return DW_OK;
}
