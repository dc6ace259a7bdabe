/* AWS Signature Version 4 for S3, with OpenSSL's digests, which are loaded at first use.
 *
 * Not by libcurl: that of Debian 12 (7.88) neither sends x-amz-content-sha256, which S3 demands, nor sorts a query before
 * it signs it. Here the path and the query that are signed are the very ones that are sent. Any thread.
 */
#ifndef DW_ARCHIVE_S3_SIGN_H
#define DW_ARCHIVE_S3_SIGN_H

#include "replication/archive/bucket/s3/s3_settings.h"
#include "wal/base/bytes.h"

#define S3_PAIRS_MAX 16

struct s3_pair {
  const char *name, *value; /* a pair whose value is NULL is left out */
};

struct s3_digests {
  char sha256[65]; /* hex */
  char md5[25];    /* base64, for Content-MD5, without which a bucket with Object Lock takes nothing. "": OpenSSL has none */
};
int s3_digests(const void *payload, size_t n, struct s3_digests *);

struct s3_unsigned {
  const char *method, *host, *path; /* path: as it is, not encoded */
  const struct s3_pair *query;      /* in any order; names that need no encoding; ends with a name of NULL. May be NULL */
  const struct s3_pair *headers;    /* likewise; names in lower case, values without blanks around them. At most 12 */
  const char *payload_sha256, *region;
  const struct s3_keys *keys;
  int64_t unix_s;
};

/* Appends "/PATH?QUERY" and a zero to `target`, and to `headers` each "name: value" and a zero: those given, host,
 * x-amz-* and authorization. DW_UNSUPPORTED, DW_NO_MEMORY. */
int s3_sign(const struct s3_unsigned *, struct buf *target, struct buf *headers);

#endif
