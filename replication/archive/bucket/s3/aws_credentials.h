/* Fetches temporary credentials from the source that the settings name, and caches them until shortly before they
 * expire. Each bucket handle has its own cache, so there is no lock. Messages hold no key, token or command. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_CREDENTIALS_H
#define DW_ARCHIVE_BUCKET_S3_AWS_CREDENTIALS_H

#include "replication/archive/bucket/bucket.h"
#include "replication/archive/bucket/s3/s3_settings.h"

/* Start zeroed, and overwrite it before freeing it. Times are Unix times. */
struct aws_credentials {
  struct aws_source source;
  struct s3_keys keys; /* an empty id: this source has not delivered yet */
  int64_t refresh_s;   /* when to ask the source again */
  int64_t expires_s;   /* 0: the source has given no expiry time */
};

/* Fills settings->keys, unless the settings hold keys themselves. Blocks while it refreshes. If a refresh fails, the
 * cached keys are used even after their expiry time. `rejected` says that the store has refused them; the call then
 * refreshes them or fails. After an error, *transient says whether a later call may succeed. */
int aws_credentials_get(struct aws_credentials *, struct env *, const struct bucket *owner, int64_t now_s,
                        bool rejected, struct s3_settings *settings, bool *transient);

#endif
