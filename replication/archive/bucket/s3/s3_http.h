/* One HTTP request and its answer, by libcurl, which is loaded at first use. It keeps its connection for the next, follows
 * no redirect, and repeats nothing. For one thread at a time.
 */
#ifndef DW_ARCHIVE_S3_HTTP_H
#define DW_ARCHIVE_S3_HTTP_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/s3_settings.h"

struct s3_http;

struct s3_http_request {
  const char *method, *url;
  const struct buf *headers; /* each "name: value" with its zero */
  const void *body;          /* NULL: none */
  size_t body_bytes;
  const char *ca_bundle; /* "": the system's */
  /* Where the body of a 200 or 206 is appended, up to `keep` bytes; the rest is not fetched. Of a 200 the first `skip`
   * bytes are dropped: the server has ignored a range. Other bodies go to the answer's `text`. */
  struct buf *into;
  uint64_t skip;
  size_t keep;
  bool local; /* a credentials service on this machine or link: no proxy is used, and the request times out after 5 s */
};

struct s3_http_answer {
  long status;
  bool has_etag;
  char encryption[32];              /* x-amz-server-side-encryption, or "" */
  bool delete_marker;               /* x-amz-delete-marker: true */
  int64_t date_s;                   /* the server's clock; 0: not told */
  char region[S3_REGION_BYTES];     /* x-amz-bucket-region as it came, or "" */
  char range[80];                   /* Content-Range, likewise */
  struct buf text;                  /* at most 64 KiB; the handle's, until the next request */
  bool lasting;                     /* of a failure: to try again is of no use */
};

/* DW_OK: there is an answer, whatever its status. DW_IO, DW_TIMEOUT: there is none, or not all of it. DW_CLOSED: `owner`
 * was cancelled, which is seen within 50 ms. DW_UNSUPPORTED, DW_NO_MEMORY. *http is NULL before the first. */
int s3_http_exchange(struct s3_http **http, const struct bucket *owner, const struct s3_http_request *, struct s3_http_answer *);
void s3_http_close(struct s3_http *); /* NULL is allowed */

#endif
