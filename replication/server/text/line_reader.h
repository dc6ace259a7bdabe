/* Lines of text put together from pieces, as people save them: ended by LF or CR LF, the last one perhaps by nothing.
 *
 * In text a CR before the LF belongs to the line's end. Where a line may be any bytes (`binary`) a value may end in a CR of its own:
 * there the first line tells which ends the file has, and a line that ends otherwise is pointed out. */
#ifndef DW_CMD_LINES_H
#define DW_CMD_LINES_H

#include <stdbool.h>

#include "wal/base/bytes.h"

struct lines { /* zero-initialise; set the first two */
  size_t max;  /* bytes of a line, its CR included */
  bool binary;
  /* of the line that is given */
  uint64_t number; /* from 1 */
  bool cut;        /* it was longer than max */
  const char *wrong; /* NULL, or why it can't be taken: ends that are not known here */
  const char *odd;   /* NULL, or what is to be said of its end, once in a file */
  /* line_reader.c only */
  struct buf part;
  bool decided, crlf, told; /* crlf: as the first line with anything in it ends */
};

/* A line without its end. Non-zero stops with that code. */
typedef int (*line_fn)(void *arg, const uint8_t *, size_t);

/* DW_OK, DW_NO_MEMORY, or the function's. */
int lines_feed(struct lines *, const uint8_t *, size_t, line_fn, void *arg);
int lines_finish(struct lines *, line_fn, void *arg); /* there is no more */
void lines_free(struct lines *);

#endif
