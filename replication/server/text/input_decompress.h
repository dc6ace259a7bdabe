/* Streaming decompression of gzip, xz and zstd, including concatenated streams. Internal to input.h. */
#ifndef DW_TEXT_INPUT_DECOMPRESS_H
#define DW_TEXT_INPUT_DECOMPRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct decompressor;

/* Detects the compression from a file's first bytes. Sets *known to false if more bytes are needed. For a compressed
 * file, sets *out to a new decompressor, which the caller frees; otherwise leaves *out unchanged. Fails with
 * DW_UNSUPPORTED (the message names the format and how to convert it) or DW_NO_MEMORY. */
int decompressor_find(const uint8_t *head, size_t n, bool end, bool *known, struct decompressor **out);
void decompressor_free(struct decompressor *);

/* Decompresses one step. On entry, *used and *n are the sizes of `in` and `out`; on return, the bytes consumed and
 * produced. `file_end` says that no input follows `in`. Sets *end when all output has been produced. Fails with
 * DW_CORRUPT (damaged or truncated), DW_UNSUPPORTED (exceeds the memory limit) or DW_NO_MEMORY. */
int decompressor_run(struct decompressor *, const uint8_t *in, size_t *used, bool file_end, uint8_t *out, size_t *n,
                     bool *end);
/* Returns whether more output may be available without more input. Returns false for NULL. */
bool decompressor_has_more(const struct decompressor *);

#endif
