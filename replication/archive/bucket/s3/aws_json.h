/* Reads the JSON in which credential_process, the container agent and the instance metadata service return credentials.
 * Uses cJSON, which is loaded at first use. Any thread. Messages repeat nothing of the document. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_JSON_H
#define DW_ARCHIVE_BUCKET_S3_AWS_JSON_H

#include "replication/archive/bucket/s3/aws_source.h"

/* `expiration` is an RFC 3339 time, or NULL. *expires_s: Unix time; 0 for NULL. DW_CORRUPT: a part is missing or
 * invalid. */
int aws_temporary_keys(const char *id, const char *secret, const char *token, const char *expiration, struct s3_keys *,
                       int64_t *expires_s);

/* DW_CORRUPT as above. DW_UNSUPPORTED: cJSON is missing. */
int aws_json_read(const void *json, size_t n, enum aws_source_kind, struct s3_keys *, int64_t *expires_s);

#endif
