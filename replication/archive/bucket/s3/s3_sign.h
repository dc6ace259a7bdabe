/* AWS Signature Version 4 for S3. It uses OpenSSL, which is loaded at first use. Thread-safe.
 *
 * libcurl's signing is not used, because version 7.88 (Debian 12) neither sends x-amz-content-sha256, which S3
 * requires, nor
 * sorts the query before signing. This module signs exactly the path and query that are sent. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_SIGN_H
#define DW_ARCHIVE_BUCKET_S3_S3_SIGN_H

#include "replication/archive/bucket/s3/s3_settings.h"
#include "wal/base/bytes.h"

#define S3_PAIRS_MAX 16

struct s3_pair {
  const char *name, *value; /* a pair whose value is NULL is left out */
};

struct s3_digests {
  char sha256[65]; /* hex */
  char md5[25];    /* base64, for Content-MD5, which buckets with Object Lock require; "" if OpenSSL has no MD5 */
};
int s3_digests(const void *payload, size_t n, struct s3_digests *);

struct s3_unsigned {
  const char *method, *host, *path; /* the path is not URL-encoded */
  const struct s3_pair *query;      /* in any order, ended by a NULL name; names must need no encoding; may be NULL */
  const struct s3_pair *headers;    /* likewise, at most 12; lower-case names and trimmed values */
  const char *payload_sha256, *region;
  const struct s3_keys *keys;
  int64_t unix_s;
};

/* Appends the NUL-terminated "/PATH?QUERY" to `target`. Appends a NUL-terminated "name: value" to `headers` for each
 * given header, and for host, x-amz-* and authorization. May return DW_UNSUPPORTED or DW_NO_MEMORY. */
int s3_sign(const struct s3_unsigned *, struct buf *target, struct buf *headers);

#endif
