/* Reads a user-supplied file as a stream of uncompressed UTF-8 without a byte-order mark.
 *
 * gzip, xz and zstd are decompressed and UTF-16 is converted. Detection uses the contents, not the file name. All
 * other bytes pass through unchanged. Unsupported formats (zip, bzip2, UTF-32) are rejected with a message that
 * names the format and how to convert it. Use line_reader.h to split the result into lines.
 *
 * Memory use is bounded for any input: two chunks, plus what the decompressor needs (up to 128 MiB for zstd and
 * INPUT_XZ_BYTES for xz). Not thread-safe. */
#ifndef DW_TEXT_INPUT_H
#define DW_TEXT_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define INPUT_XZ_BYTES (256u << 20) /* xz -9 needs 65 MiB */

struct input;

/* Takes ownership of `fd`, even on failure. `name` is copied and used in error messages. Fails with DW_NO_MEMORY. */
int input_open(int fd, const char *name, struct input **);
void input_close(struct input *);
/* Names the encoding, as for iconv(3), unless the input shows its own. Call this before input_next. The name must
 * outlive the input, and may be NULL. */
void input_set_encoding(struct input *, const char *charset);

/* Returns the next bytes, which are valid until the next call. *n may be 0 before the end; *end is set at the end of
 * the input. Calls read() at most once. Fails with DW_IO, DW_CORRUPT (invalid in the detected format),
 * DW_UNSUPPORTED or DW_NO_MEMORY; the message names the file. */
int input_next(struct input *, const uint8_t **bytes, size_t *n, bool *end);

/* Returns the descriptor that the next input_next may block on, or -1 if it will not read. */
int input_waits_for(const struct input *);

uint64_t input_read_bytes(const struct input *); /* bytes read from the file so far */

#endif
