/* Text as it was saved, to UTF-8 without a byte-order mark. Part of input.h.
 *
 * UTF-16 is known by its mark, or where the first 8 characters, or all if there are fewer, are ASCII in it. What has neither mark
 * passes byte for byte. */
#ifndef DW_CMD_INPUT_ENCODING_H
#define DW_CMD_INPUT_ENCODING_H

#include <stdbool.h>

#include "wal/base/bytes.h"

enum encoding { ENCODING_UNKNOWN, ENCODING_BYTES, ENCODING_UTF16_LE, ENCODING_UTF16_BE, ENCODING_UTF32 };

struct decoder { /* zero-initialise */
  enum encoding encoding;
  uint64_t at; /* bytes converted */
  uint8_t odd; /* the first byte of a pair */
  bool has_odd;
  uint32_t high; /* the first half of a character; 0: none */
  struct buf held, out;
};

/* From *bytes to *bytes: good until the next call. DW_CORRUPT, DW_UNSUPPORTED (UTF-32), DW_NO_MEMORY. */
int decoder_run(struct decoder *, const uint8_t **bytes, size_t *n, bool end);
void decoder_free(struct decoder *);

#endif
