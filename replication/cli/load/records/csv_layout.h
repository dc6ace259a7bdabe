/* Finds the delimiter of a CSV file, and where its table begins, from the start of the file. */
#ifndef DW_CLI_LOAD_RECORDS_CSV_LAYOUT_H
#define DW_CLI_LOAD_RECORDS_CSV_LAYOUT_H

#include "replication/cli/load/records/csv_rows.h"
#include "replication/cli/load/records/options.h"

#define CSV_SAMPLE_BYTES (1u << 20)

struct csv_layout {
  struct csv_dialect dialect;
  uint64_t line;    /* of the first row that is not a title; 0 if the sample has none */
  size_t columns;   /* without the columns at the end that are blank throughout the sample */
  size_t counts[2]; /* other valid numbers of cells: that of the first row, and that of all later rows if they agree */
  bool has_header;
  bool guessed_header; /* neither the options nor typical column names show the header, but the rows below it do */
};

/* Why the sample ends. */
enum csv_sample { SAMPLE_WHOLE, SAMPLE_FULL, SAMPLE_PAUSED };

/* Returns DW_CORRUPT, with a message that names an option, if the sample is ambiguous. May return the errors of
 * csv_rows_open. */
int csv_find_layout(struct slice sample, enum csv_sample, const struct load_options *, struct csv_layout *);
bool csv_row_fits(const struct csv_layout *, size_t count, size_t width);

/* Returns how many cells have this name, and sets *index to the first. Case is ignored if there is no exact match. */
size_t csv_find_name(const struct slice *cells, size_t count, struct slice name, size_t *index);

#endif
