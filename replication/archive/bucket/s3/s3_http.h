/* Sends one HTTP request with libcurl, which is loaded at first use. The connection is kept for the next request. It
 * follows no redirects and does not retry. Use a handle from one thread at a time. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_HTTP_H
#define DW_ARCHIVE_BUCKET_S3_S3_HTTP_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/s3_settings.h"

struct s3_http;

struct s3_http_request {
  const char *method, *url;
  const struct buf *headers; /* a sequence of NUL-terminated "name: value" strings */
  const void *body;          /* NULL if there is no body */
  size_t body_bytes;
  const char *ca_bundle; /* "" uses the system's CA certificates */
  /* The body of a 200 or 206 is appended to `into`, up to `keep` bytes; the rest is not downloaded. For a 200, which
   * means that the server ignored the range, the first `skip` bytes are dropped. Other bodies go to the answer's
   * `text`. */
  struct buf *into;
  uint64_t skip;
  size_t keep;
  bool local; /* a credentials service on this machine or link: no proxy is used, and the request times out after 5 s */
};

struct s3_http_answer {
  long status;
  bool has_etag;
  char encryption[32];          /* x-amz-server-side-encryption, or "" */
  bool delete_marker;           /* x-amz-delete-marker: true */
  int64_t date_s;               /* the Date header as a Unix time, or 0 */
  char region[S3_REGION_BYTES]; /* x-amz-bucket-region, unchecked, or "" */
  char range[80];               /* Content-Range, unchecked, or "" */
  struct buf text;              /* at most 64 KiB; owned by the handle, and valid until the next request */
  bool lasting;                 /* the failure is permanent, so a retry is useless */
};

/* Set *http to NULL before the first call. Returns DW_OK for any complete response, whatever its status, and DW_IO
 * or DW_TIMEOUT if there is none. Returns DW_CLOSED within 50 ms after `owner` is cancelled. May also return
 * DW_UNSUPPORTED or DW_NO_MEMORY. */
int s3_http_exchange(struct s3_http **http, const struct bucket *owner, const struct s3_http_request *,
                     struct s3_http_answer *);
void s3_http_close(struct s3_http *); /* NULL is allowed */

#endif
