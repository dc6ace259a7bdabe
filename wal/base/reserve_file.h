/* A preallocated file, DIR/RESERVE, whose space can be given back to the file system when the disk is full. Its content
 * means nothing, and it may be missing. Any thread; errors only overwrite this thread's error message. */
#ifndef DW_RESERVE_FILE_H
#define DW_RESERVE_FILE_H

#include "wal/base/env.h"

#define RESERVE_FILE_SLACK_BYTES (64u << 10) /* to release in addition to a new file's size, for metadata and rounding */

uint64_t reserve_file_size(struct env *, const char *dir); /* 0 if it is missing or cannot be read */
/* Creates or enlarges the file to `bytes`. If that fails, the file keeps its size. */
void reserve_file_grow(struct env *, const char *dir, uint64_t bytes);
/* Shrinks the file by up to `bytes`. False: no space was released. */
bool reserve_file_release(struct env *, const char *dir, uint64_t bytes);

#endif
