/* Where an S3 store is and who we are there, from the variables and files that AWS's own tools read; docs/s3.md has the
 * table. A variable goes before the credentials file, and that before the config file. The three parts of a key come from
 * one of these places together. No server is asked, and no program is run. Messages repeat no value.
 */
#ifndef DW_ARCHIVE_S3_SETTINGS_H
#define DW_ARCHIVE_S3_SETTINGS_H

#include "wal/base/env.h"

#define S3_REGION_BYTES 64
#define S3_DEFAULT_ATTEMPTS 7

struct s3_keys {
  char id[256], secret[256], token[8192]; /* token: "" unless the key is temporary */
};

enum s3_addressing { S3_ADDRESS_AUTO, S3_ADDRESS_PATH, S3_ADDRESS_VIRTUAL };

/* All of it is fit for a header or a URL as it stands. */
struct s3_settings {
  struct s3_keys keys;
  char region[S3_REGION_BYTES];
  char host[256]; /* with its port, unless that is the scheme's. "": AWS's for the region */
  char base[256]; /* the endpoint's path: "", or "/..." without a slash at its end */
  bool plain;     /* http */
  enum s3_addressing addressing;
  char ca_bundle[1024]; /* "": the system's */
  unsigned attempts;    /* of one request, 1 to 100 */
};

typedef char *s3_getenv(const char *name);

/* DW_INVALID says which setting is wrong or missing; DW_IO: a file is there, and can't be read. */
int s3_settings_read(struct env *, s3_getenv *, struct s3_settings *);
bool s3_region_valid(const char *);

/* Where a bucket is reached: `host`, and the `path` that its keys follow after a slash. */
struct s3_address {
  char host[600], path[600];
};
struct s3_address s3_address(const struct s3_settings *, const char *region, const char *bucket);

#endif
