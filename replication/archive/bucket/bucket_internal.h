/* Between bucket.c and the kinds of store that a URL can name. */
#ifndef DW_ARCHIVE_BUCKET_KINDS_H
#define DW_ARCHIVE_BUCKET_KINDS_H

#include "replication/archive/bucket/bucket.h"

#define BUCKET_MARK_TEXT "This is an archive of dabbawal. Without this file it is taken for a disk that is not mounted.\n"

/* `place` is what follows the scheme, checked, without a slash at its end. They fill in `ops`, and zero the rest. */
int bucket_file_open(struct env *, const char *place, struct bucket **out);
int bucket_s3_open(struct env *, const char *place, struct bucket **out);

int bucket_s3_check(const char *place); /* DW_INVALID */

#endif
