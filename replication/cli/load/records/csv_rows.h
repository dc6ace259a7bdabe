/* Splits a stream of CSV into rows, using libcsv. Lines end in LF, CR LF or CR. Rows without any text are skipped. */
#ifndef DW_CLI_LOAD_RECORDS_CSV_ROWS_H
#define DW_CLI_LOAD_RECORDS_CSV_ROWS_H

#include "replication/cli/load/records/cell_text.h"

#define ROW_MAX_BYTES (256u << 20) /* also of a line of JSON */
#define CSV_MAX_CELLS 65536u

struct csv_row {
  uint64_t line; /* where the row begins */
  const struct slice *cells;
  size_t count;
  size_t width;       /* the count without the blank cells at the end */
  size_t filled;      /* the number of cells that are not blank */
  unsigned encodings; /* the enum cell_encoding of all cells before their conversion */
  bool ended;         /* the row has a line ending */
};

struct csv_dialect {
  uint8_t delimiter;
  bool trim;           /* remove spaces around cells */
  bool keep_bytes;     /* do not convert cells from Windows-1252 */
  uint64_t skip_lines; /* at the start of the input */
};

/* The row is valid during the call. A result other than DW_OK stops the reader. */
typedef int (*csv_row_fn)(void *arg, const struct csv_row *);

struct csv_rows;
/* Returns DW_OK, DW_NO_MEMORY, or DW_UNSUPPORTED in a build without libcsv. */
int csv_rows_open(struct csv_dialect, csv_row_fn, void *arg, struct csv_rows **);
/* These return the callback's error, DW_NO_MEMORY, or DW_CORRUPT if the end of a row cannot be found. */
int csv_rows_feed(struct csv_rows *, struct slice);
int csv_rows_finish(struct csv_rows *, bool allow_open_quote);
void csv_rows_close(struct csv_rows *); /* accepts NULL */

#endif
