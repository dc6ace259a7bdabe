/* Sends a request to an S3 store, with retries. All requests made here are idempotent.
 *
 * These failures are retried after a pause that doubles from 100 ms to 5 s, half of it random: a missing or
 * incomplete response,
 * status 5xx, 408 or 429, S3's retryable error codes, an error in the body of a 200, and a response that `accept`
 * rejects.
 *
 * A request is retried at once if the store's clock differs from ours by minutes, or if the store names another
 * region. The
 * handle uses that clock or region from then on. Any other error is final.
 *
 * The settings and credentials are read for each attempt, so new keys need no restart. If the store rejects the
 * credentials,
 * they are refreshed and the request is repeated once. A handle with an outage callback (bucket.h) continues past
 * max_attempts
 * until outage_wait has passed. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_REQUEST_H
#define DW_ARCHIVE_BUCKET_S3_S3_REQUEST_H

#include "replication/archive/bucket/s3/aws_credentials.h"
#include "replication/archive/bucket/s3/s3_http.h"
#include "replication/archive/bucket/s3/s3_sign.h"

#define S3_BUCKET_NAME_MAX 63

struct s3_store {
  struct bucket bucket;
  struct env *env;
  char name[S3_BUCKET_NAME_MAX + 1];
  char prefix[BUCKET_URL_MAX + 1]; /* empty, or ends with '/' */
  struct s3_http *http;
  struct aws_credentials credentials;
  char region[S3_REGION_BYTES]; /* the region that the store named; "" uses the settings */
  int64_t ahead_s;              /* how far the store's clock is ahead of ours */
};

struct s3_request {
  const char *method;
  const char *object; /* relative to the prefix; NULL for a request on the bucket itself */
  const struct s3_pair *query;
  const char *range; /* the header's value, or NULL */
  const void *body;
  size_t body_bytes;
  struct buf *into; /* these three fields are as in s3_http_request, but the contents of `into` are replaced */
  uint64_t skip;
  size_t keep;
  /* Validates a 2xx response, or a 416 for a range. Returns DW_CORRUPT with a message if S3 would not respond that
   * way. May be NULL. */
  int (*accept)(const struct s3_request *, const struct s3_http_answer *);
  void *arg;
};

/* Blocks. Errors are as in bucket.h. Returns DW_NOT_FOUND only if the store reports NoSuchKey for an object. */
int s3_request(struct s3_store *, const struct s3_request *);

#endif
