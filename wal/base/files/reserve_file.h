/* Manages DIR/RESERVE, a preallocated file whose space can be returned to the file system when the disk is full. Its
 * content is irrelevant, and it may be missing. Any thread may call these functions. They return no error codes, but
 * a failure overwrites the calling thread's error message. */
#ifndef DW_WAL_BASE_FILES_RESERVE_FILE_H
#define DW_WAL_BASE_FILES_RESERVE_FILE_H

#include "wal/base/env.h"

#define RESERVE_FILE_SLACK_BYTES (64u << 10) /* extra space to release for a new file's metadata and rounding */

uint64_t reserve_file_size(struct env *, const char *dir); /* 0 if it is missing or cannot be read */
/* Creates or enlarges the file to `bytes`. If that fails, the file is no larger than before. */
void reserve_file_grow(struct env *, const char *dir, uint64_t bytes);
/* Shrinks the file by up to `bytes`. Returns false if no space was released. */
bool reserve_file_release(struct env *, const char *dir, uint64_t bytes);

#endif
