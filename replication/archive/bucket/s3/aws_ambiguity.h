/* Detects AWS files that leave doubt about the S3 endpoint. Without this check, a mistake in the files would select the
 * default endpoint, and data that is meant for a private store would go to Amazon. Pure. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_AMBIGUITY_H
#define DW_ARCHIVE_BUCKET_S3_AWS_AMBIGUITY_H

#include "replication/archive/bucket/s3/aws_file.h"

struct aws_selection {
  struct aws_span credentials, config; /* the text of the files */
  const char *profile;
  struct aws_span services; /* the profile's `services` setting; may be empty */
  bool has_endpoint;        /* the profile or its services section gives an endpoint */
};

/* DW_INVALID with the file, the line and what to do. The message repeats no value. */
int aws_check_unambiguous(const struct aws_selection *);

#endif
