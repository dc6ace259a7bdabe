/* A file that a person gives us, as the clean file would read: unpacked, without a byte-order mark, in UTF-8.
 *
 * gzip, xz and zstd are unpacked, UTF-16 is converted, all by content, whatever the name; every other byte stays as it is. What
 * would need more (zip, bzip2, UTF-32) is refused with its name and the command that converts it. Lines are for line_reader.h.
 *
 * Memory is bounded whatever comes: two chunks, and what a decoder needs (zstd up to 128 MiB, xz up to INPUT_XZ_BYTES).
 */
#ifndef DW_CMD_INPUT_H
#define DW_CMD_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define INPUT_XZ_BYTES (256u << 20) /* xz -9 needs 65 MiB */

struct input;

/* The descriptor is the input's from here on, also after an error; the name is for messages and copied. DW_NO_MEMORY. */
int input_open(int fd, const char *name, struct input **);
void input_close(struct input *);

/* The next bytes, good until the next call: perhaps none yet. *end: there are no more. Reads the file at most once.
 * DW_IO, DW_CORRUPT (not what it began as), DW_UNSUPPORTED (see above), DW_NO_MEMORY; the message names the file. */
int input_next(struct input *, const uint8_t **bytes, size_t *n, bool *end);

/* What the next call will read from, and may be held up by; -1: nothing, it has more to unpack. */
int input_waits_for(const struct input *);

uint64_t input_read_bytes(const struct input *); /* of the file, so far */

#endif
