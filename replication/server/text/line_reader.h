/* Splits a stream of chunks into lines. Lines end in LF or CR LF, and the last line may have no ending.
 *
 * In text mode, a CR before the LF is always part of the line ending. In `binary` mode a value may itself end in CR,
 * so the first non-empty line decides which ending the file uses, and a line with the other ending causes a warning. */
#ifndef DW_TEXT_LINE_READER_H
#define DW_TEXT_LINE_READER_H

#include <stdbool.h>

#include "wal/base/bytes.h"

struct lines { /* zero-initialize, then set max and binary */
  size_t max;  /* maximum bytes per line, including a CR */
  bool binary;
  /* These describe the line that is passed to the callback. */
  uint64_t number;   /* from 1 */
  bool cut;          /* the line was truncated to max */
  const char *wrong; /* NULL, or an error: the line ending is not supported */
  const char *odd;   /* NULL, or a warning about the line ending; at most once per file */
  /* Private to line_reader.c. */
  struct buf part;
  bool decided, crlf, told; /* crlf: the first non-empty line ends in CR LF */
};

/* Receives a line without its ending. A non-zero return stops the reader with that code. */
typedef int (*line_fn)(void *arg, const uint8_t *, size_t);

/* Calls the callback for each complete line. Returns DW_OK, DW_NO_MEMORY or the callback's error. */
int lines_feed(struct lines *, const uint8_t *, size_t, line_fn, void *arg);
int lines_finish(struct lines *, line_fn, void *arg); /* call at the end of the input */
void lines_free(struct lines *);

#endif
