/* What was packed with gzip, xz or zstd, one or several after another, as a stream. Part of input.h. */
#ifndef DW_CMD_INPUT_UNPACK_H
#define DW_CMD_INPUT_UNPACK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct unpacker;

/* Looks at a file's first bytes. *known stays false while they may still become a mark; else *out is NULL for a file that is not
 * packed. DW_UNSUPPORTED (packed otherwise: the message says how, and what unpacks it), DW_NO_MEMORY. */
int unpacker_find(const uint8_t *head, size_t n, bool end, bool *known, struct unpacker **out);
void unpacker_free(struct unpacker *);

/* *used and *n: what there is to read and room to write, then what was read and written. file_end: nothing comes behind `in`.
 * *end: that was all. DW_CORRUPT (damaged, or cut), DW_UNSUPPORTED (needs more memory than it gets), DW_NO_MEMORY. */
int unpacker_run(struct unpacker *, const uint8_t *in, size_t *used, bool file_end, uint8_t *out, size_t *n, bool *end);
/* Is there perhaps more to write without more to read? False for NULL. */
bool unpacker_has_more(const struct unpacker *);

#endif
