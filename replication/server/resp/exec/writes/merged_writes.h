/* Merges pipelined commands that add to one key or pop from it, such as APPEND, RPUSH or LPOP, into one job.
 *
 * Each commit of an APPEND to a short string costs as much as a SET of the result, and each commit to a
 * collection logs its metadata. A job logs these once. Commands are merged if they have the same name and key, follow
 * each other directly, and have already been received. They therefore need the same permissions, and whatever fails the
 * commit would have failed each of them. Each command gets its own reply.
 *
 * All functions run on the connection's event loop. */
#ifndef DW_RESP_EXEC_MERGED_WRITES_H
#define DW_RESP_EXEC_MERGED_WRITES_H

#include "replication/server/resp/exec/key_command.h"
#include "wal/base/status.h"

/* Returns a job with copies of the current command and of those that can be merged with it, up to `most`. Returns NULL
 * if there are none, or if memory runs out. The input is not consumed. */
struct job *merged_job_create(const struct conn *, const struct cmd *, uint32_t most);
/* Consumes the input of the job's further commands and counts them as calls. Call it once, from the handler of the
 * first command, just before that returns HANDLED. */
void merged_job_consume(struct conn *, const struct job *);
/* Completes the replies after the first command's result has been handled. If rc is DW_OK, counts the errors among the
 * further replies in `replies`. Otherwise sends the error of the commit once for each further command. */
void merged_job_reply(struct conn *, const struct job *, const struct buf *replies, int rc,
                      const struct dw_message *why);

#endif
