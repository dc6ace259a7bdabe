/* Reads the S3 endpoint, credentials and options from the variables and files that the AWS tools use.
 * docs/operations/backup/s3.md lists them.
 *
 * A variable overrides the credentials file, which overrides the config file. The key id, secret and token always
 * come from the
 * same place. This module contacts no server and runs no program (see aws_credentials.h). Messages never repeat a
 * value. */
#ifndef DW_ARCHIVE_BUCKET_S3_S3_SETTINGS_H
#define DW_ARCHIVE_BUCKET_S3_S3_SETTINGS_H

#include "replication/archive/bucket/s3/aws_endpoint.h"
#include "replication/archive/bucket/s3/aws_source.h"

#define S3_REGION_BYTES 64
#define S3_DEFAULT_ATTEMPTS 7
#define S3_DEFAULT_OUTAGE_WAIT_MS 900000u

enum s3_addressing { S3_ADDRESS_AUTO, S3_ADDRESS_PATH, S3_ADDRESS_VIRTUAL };

/* All values are safe to use in a header or a URL without escaping. */
struct s3_settings {
  struct aws_source source;
  struct s3_keys keys; /* empty if they have to be fetched from the source */
  char region[S3_REGION_BYTES];
  char host[256]; /* includes the port unless it is the scheme's default; "" means Amazon's endpoint for the region */
  char base[256]; /* the endpoint's path: "", or "/..." without a trailing slash */
  bool plain;     /* http */
  enum s3_addressing addressing;
  struct aws_variant variant; /* of Amazon's endpoint */
  char ca_bundle[1024];       /* "" uses the system's CA certificates */
  unsigned attempts;          /* per request, 1 to 100 */
  uint64_t outage_wait_ms;    /* for handles that wait out an outage (bucket.h); 0: they do not */
  char encryption[16], kms_key_id[2052], storage_class[32]; /* sent with each upload; "": the bucket's default */
};

/* Returns DW_INVALID with the name of a wrong or missing setting, or DW_IO if a file exists but cannot be read. */
int s3_settings_read(struct env *, s3_getenv *, struct s3_settings *);
bool s3_region_valid(const char *);

/* The address of a bucket. An object's URL is `host`, `path`, a slash and the key. */
struct s3_address {
  char host[600], path[600];
};
struct s3_address s3_address(const struct s3_settings *, const char *region, const char *bucket);

#endif
