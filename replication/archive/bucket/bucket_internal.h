/* The interface between bucket.c and the store types. */
#ifndef DW_ARCHIVE_BUCKET_BUCKET_INTERNAL_H
#define DW_ARCHIVE_BUCKET_BUCKET_INTERNAL_H

#include "replication/archive/bucket/bucket.h"

#define BUCKET_MARK_TEXT                                                                                               \
  "This is a dabbawal archive. If this file is missing, nodes assume that the disk is not mounted.\n"

/* `place` is the checked URL without its scheme and trailing slash. Both set `ops` and zero the other fields. */
int bucket_file_open(struct env *, const char *place, struct bucket **out);
int bucket_s3_open(struct env *, const char *place, struct bucket **out);

int bucket_s3_check(const char *place); /* returns DW_INVALID for bad syntax */

#endif
