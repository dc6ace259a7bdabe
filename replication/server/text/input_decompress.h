/* Streaming decompression of gzip, xz and zstd, including concatenated streams. Internal to input.h. */
#ifndef DW_CMD_INPUT_UNPACK_H
#define DW_CMD_INPUT_UNPACK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct unpacker;

/* Detects the compression from a file's first bytes. Sets *known to false if more bytes are needed. For a compressed
 * file, sets *out to a new decompressor, which the caller frees; otherwise leaves *out unchanged. Fails with
 * DW_UNSUPPORTED (the message names the format and how to convert it) or DW_NO_MEMORY. */
int unpacker_find(const uint8_t *head, size_t n, bool end, bool *known, struct unpacker **out);
void unpacker_free(struct unpacker *);

/* Decompresses one step. On entry, *used and *n are the sizes of `in` and `out`; on return, the bytes consumed and
 * produced. `file_end` says that no input follows `in`. Sets *end when all output has been produced. Fails with
 * DW_CORRUPT (damaged or truncated), DW_UNSUPPORTED (exceeds the memory limit) or DW_NO_MEMORY. */
int unpacker_run(struct unpacker *, const uint8_t *in, size_t *used, bool file_end, uint8_t *out, size_t *n, bool *end);
/* Returns whether more output may be available without more input. Returns false for NULL. */
bool unpacker_has_more(const struct unpacker *);

#endif
