/* Runs the command of credential_process. */
#ifndef DW_ARCHIVE_BUCKET_S3_AWS_PROCESS_H
#define DW_ARCHIVE_BUCKET_S3_AWS_PROCESS_H

#include "replication/archive/bucket/bucket.h"

/* Runs `command` with /bin/sh and appends its standard output to `out`, within the capacity that `out` has. The command
 * inherits the environment, but no file descriptor. Its standard error is discarded, because it may hold secrets.
 * Blocks.
 *
 * DW_IO: it failed or wrote too much. DW_TIMEOUT: it ran for `timeout_ms`. DW_CLOSED: `owner` was cancelled. A command
 * that still runs then is killed with its process group. DW_INVALID: this program is setuid. Messages do not repeat the
 * command. */
int aws_process_run(struct env *, const struct bucket *owner, const char *command, uint32_t timeout_ms,
                    struct buf *out);

#endif
