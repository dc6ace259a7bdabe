/* Support for write-once buckets, which refuse to overwrite or delete an object until its lock expires (a GCS retention
 * policy, an R2 bucket lock). See docs/operations/backup/s3-buckets.md.
 *
 * S3 Object Lock is not write-once in this sense: it accepts both requests and keeps the old version.
 *
 * These calls block, return the bucket's errors, and follow its rule of one thread per handle. */
#ifndef DW_ARCHIVE_BUCKET_WRITE_ONCE_H
#define DW_ARCHIVE_BUCKET_WRITE_ONCE_H

#include "replication/archive/bucket/bucket.h"

/* Sets bucket->write_once by overwriting BUCKET_MARK, up to twice. Directories are never write-once and are not probed.
 */
int write_once_probe(struct bucket *);

/* Call after a put returned DW_LOCKED. Returns DW_OK if the object already holds these bytes, as it does after a retry
 * whose first attempt arrived; otherwise DW_LOCKED with the original message. */
int write_once_accept_same(struct bucket *, const char *name, const void *data, size_t n);

/* Like bucket_delete, but a locked object is only counted in bucket->locked_deletes. `deleted` may be NULL. */
int write_once_try_delete(struct bucket *, const char *name, bool *deleted);

#endif
