/* The host names of Amazon's services, by region. Pure. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_ENDPOINT_H
#define DW_ARCHIVE_BUCKET_S3_AWS_ENDPOINT_H

#include <stdbool.h>

struct aws_variant {
  bool fips, dual_stack;
};

struct aws_host {
  char name[256];
};

/* `region` is a valid name of at most 63 characters. */
struct aws_host aws_s3_host(const char *region, struct aws_variant);
struct aws_host aws_sts_host(const char *region, struct aws_variant); /* "": the name of that variant is not known */

#endif
