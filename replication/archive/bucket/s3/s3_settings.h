/* Where an S3 store is and who we are there, from the variables and files that AWS's own tools read; docs/operations/backup/s3.md has the
 * table. A variable goes before the credentials file, and that before the config file. The three parts of a key come from
 * one of these places together. No server is asked and no program is run here (see aws_credentials.h).
 * Messages repeat no value.
 */
#ifndef DW_ARCHIVE_S3_SETTINGS_H
#define DW_ARCHIVE_S3_SETTINGS_H

#include "replication/archive/bucket/s3/aws_endpoint.h"
#include "replication/archive/bucket/s3/aws_source.h"

#define S3_REGION_BYTES 64
#define S3_DEFAULT_ATTEMPTS 7
#define S3_DEFAULT_OUTAGE_WAIT_MS 900000u

enum s3_addressing { S3_ADDRESS_AUTO, S3_ADDRESS_PATH, S3_ADDRESS_VIRTUAL };

/* All of it is fit for a header or a URL as it stands. */
struct s3_settings {
  struct aws_source source;
  struct s3_keys keys; /* empty if they have to be fetched from the source */
  char region[S3_REGION_BYTES];
  char host[256]; /* with its port, unless that is the scheme's. "": AWS's for the region */
  char base[256]; /* the endpoint's path: "", or "/..." without a slash at its end */
  bool plain;     /* http */
  enum s3_addressing addressing;
  struct aws_variant variant; /* of Amazon's endpoint */
  char ca_bundle[1024]; /* "": the system's */
  unsigned attempts;    /* of one request, 1 to 100 */
  uint64_t outage_wait_ms; /* for handles that wait out an outage (bucket.h); 0: they do not */
  char encryption[16], kms_key_id[2052], storage_class[32]; /* sent with each upload; "": the bucket's default */
};

/* DW_INVALID says which setting is wrong or missing; DW_IO: a file is there, and can't be read. */
int s3_settings_read(struct env *, s3_getenv *, struct s3_settings *);
bool s3_region_valid(const char *);

/* Where a bucket is reached: `host`, and the `path` that its keys follow after a slash. */
struct s3_address {
  char host[600], path[600];
};
struct s3_address s3_address(const struct s3_settings *, const char *region, const char *bucket);

#endif
