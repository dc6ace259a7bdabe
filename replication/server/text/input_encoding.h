/* Converts text to UTF-8 without a byte-order mark. Internal to input.h.
 *
 * UTF-16 is detected by its byte-order mark, or if the first 8 characters (all of them, if there are fewer) are
 * ASCII in UTF-16. It is converted with iconv(3). A UTF-8 byte-order mark is removed. Other input
 * is converted from `charset`, or passes through unchanged. */
#ifndef DW_TEXT_INPUT_ENCODING_H
#define DW_TEXT_INPUT_ENCODING_H

#include <iconv.h>
#include <stdbool.h>

#include "wal/base/bytes.h"

enum encoding {
  ENCODING_UNKNOWN,
  ENCODING_BYTES,
  ENCODING_UTF16_LE,
  ENCODING_UTF16_BE,
  ENCODING_UTF32,
  ENCODING_NAMED
};

/* Zero-initialize before use. */
struct decoder {
  const char *charset; /* may be NULL */
  enum encoding encoding;
  iconv_t converter;  /* NULL until text is converted */
  struct buf pending; /* input that is too short to detect its encoding, or an incomplete character */
  uint64_t offset;    /* of `pending` in the input, for error messages */
  struct buf out;
};

/* Converts the next chunk, which may end anywhere, and points *bytes and *n at the result. The result is valid until
 * the next call. `end` marks the last chunk. Fails with DW_IO, DW_CORRUPT, DW_UNSUPPORTED (UTF-32, or iconv lacks
 * UTF-16) or DW_NO_MEMORY. */
int decoder_run(struct decoder *, const uint8_t **bytes, size_t *n, bool end);
void decoder_free(struct decoder *);

#endif
