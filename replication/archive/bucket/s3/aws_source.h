/* Chooses where the S3 credentials come from; docs/operations/backup/s3.md has the order. Pure: aws_credentials.h does
 * the fetching. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_SOURCE_H
#define DW_ARCHIVE_BUCKET_S3_AWS_SOURCE_H

#include "replication/archive/bucket/s3/aws_profile.h"

/* AWS promises no maximum size for a session token; most are below 4 KiB. Keep these structs off the stack. */
#define AWS_TOKEN_BYTES 65536

struct s3_keys {
  char id[256], secret[256], token[AWS_TOKEN_BYTES]; /* token: "" unless the key is temporary */
};
/* DW_INVALID: a part is too long, or does not fit into an HTTP header. */
int s3_keys_set(struct s3_keys *, struct aws_span id, struct aws_span secret, struct aws_span token);

enum aws_source_kind {
  AWS_SOURCE_VARIABLES, /* these two give the keys themselves */
  AWS_SOURCE_PROFILE,
  AWS_SOURCE_WEB_IDENTITY,
  AWS_SOURCE_PROCESS,
  AWS_SOURCE_CONTAINER,
  AWS_SOURCE_INSTANCE
};

/* Unused bytes are zero, so memcmp tells whether the settings have changed. */
struct aws_source {
  enum aws_source_kind kind;
  char command[2048];
  char url[1024];        /* of STS, the container agent or the instance metadata service */
  char token_file[1024]; /* holds the web identity token, or the container's authorization token */
  char role_arn[2052], session_name[68];
  char authorization[AWS_TOKEN_BYTES]; /* the container's token, if no file is named */
};

/* Both results are zeroed by the caller. Fills `keys` if the variables or the profile hold them. `default_sts_host` is
 * used if no STS endpoint is set; "": one must be set. DW_INVALID says what is missing or wrong. */
int aws_source_choose(const struct aws_profile *, const char *default_sts_host, struct aws_source *,
                      struct s3_keys *keys);

#endif
