/* The variables and files that AWS's own tools read, and look-ups in the selected profile. Messages repeat no value. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_PROFILE_H
#define DW_ARCHIVE_BUCKET_S3_AWS_PROFILE_H

#include "replication/archive/bucket/s3/aws_file.h"
#include "wal/base/env.h"

typedef char *s3_getenv(const char *name);

struct aws_profile {
  s3_getenv *variable;
  char name[128];
  struct aws_span credentials, config; /* the text of the files; owned */
  bool has_config;                     /* the config file exists */
  bool ignores_endpoints;              /* ignore_configured_endpoint_urls: S3 and STS use Amazon's endpoints */
};

/* DW_INVALID; DW_IO: a file exists or is named by a variable, and cannot be read. Free the profile in any case. */
int aws_profile_load(struct env *, s3_getenv *, struct aws_profile *);
void aws_profile_free(struct aws_profile *); /* overwrites the text, which holds secrets */

/* These return an empty span if the setting is absent. A span is valid until aws_profile_free. */
struct aws_span aws_variable(const struct aws_profile *, const char *name);
struct aws_span aws_in_credentials(const struct aws_profile *, const char *key);
struct aws_span aws_in_config(const struct aws_profile *, const char *key);
struct aws_span aws_in_profile(const struct aws_profile *, const char *key); /* the credentials file first */
struct aws_span aws_setting(const struct aws_profile *, const char *variable, const char *key); /* the variable first */

static inline struct aws_span aws_either(struct aws_span a, struct aws_span b) {
  return a.n ? a : b;
}

/* These return DW_INVALID with the `name` of the setting if the value does not fit. */
int aws_copy(char *to, size_t cap, struct aws_span value, const char *name);      /* UTF-8 without control characters */
int aws_copy_word(char *to, size_t cap, struct aws_span value, const char *name); /* printable ASCII without spaces */
int aws_boolean(struct aws_span value, const char *name, bool *out);              /* empty is false */

/* An http or https URL without user name, query or fragment. */
struct aws_url {
  bool plain;           /* http */
  struct aws_span host; /* with its port, unless that is the default of the scheme */
  struct aws_span path; /* without slashes at its end */
};
bool aws_url_split(const char *url, struct aws_url *); /* the spans point into `url` */

#endif
