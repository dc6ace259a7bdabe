/* A request to an S3 store, made until there is an answer that counts.
 *
 * Tried again after a pause that doubles from 100 ms to 5 s, half of it random: no answer or half of one, 5xx, 408, 429, the
 * codes by which S3 asks for that, an error in the body of a 200, and an answer that the caller's `accept` finds wrong.
 * Tried again at once: a refusal from a store whose clock is minutes from ours, signed by its clock from then on; and one
 * that names another region, which is kept, too. Every other refusal is final. All requests here can be repeated.
 *
 * The settings and credentials are read for each attempt, so new keys need no restart. If the store rejects the credentials,
 * they are refreshed and the request is repeated once. A handle with an outage callback (bucket.h)
 * continues past max_attempts until outage_wait has passed.
 */
#ifndef DW_ARCHIVE_S3_REQUEST_H
#define DW_ARCHIVE_S3_REQUEST_H

#include "replication/archive/bucket/s3/aws_credentials.h"
#include "replication/archive/bucket/s3/s3_http.h"
#include "replication/archive/bucket/s3/s3_sign.h"

#define S3_BUCKET_NAME_MAX 63

struct s3_store {
  struct bucket bucket;
  struct env *env;
  char name[S3_BUCKET_NAME_MAX + 1];
  char prefix[BUCKET_URL_MAX + 1]; /* "", or it ends with '/' */
  struct s3_http *http;
  struct aws_credentials credentials;
  char region[S3_REGION_BYTES]; /* as the store has said; "": as the settings do */
  int64_t ahead_s;              /* its clock, of ours */
};

struct s3_request {
  const char *method;
  const char *object; /* below the prefix. NULL: it is about the bucket */
  const struct s3_pair *query;
  const char *range; /* the header's value, or NULL */
  const void *body;
  size_t body_bytes;
  struct buf *into; /* these three as in s3_http_request; what `into` holds is replaced */
  uint64_t skip;
  size_t keep;
  /* Of a 2xx, and of a 416 to a range. DW_CORRUPT with a message: that is not what S3 answers. May be NULL. */
  int (*accept)(const struct s3_request *, const struct s3_http_answer *);
  void *arg;
};

/* Errors as in bucket.h. DW_NOT_FOUND only where the store says NoSuchKey of an object. */
int s3_request(struct s3_store *, const struct s3_request *);

#endif
