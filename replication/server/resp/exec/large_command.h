/* Runs a command or a transaction on a worker thread if it involves large values or is a read-only script. Call these
 * functions on the connection's loop. */
#ifndef DW_RESP_EXEC_LARGE_COMMAND_H
#define DW_RESP_EXEC_LARGE_COMMAND_H

#include "replication/server/resp/command.h"

struct job;

/* True if the command needs a worker or has come back from one. The handler must then return the result of
 * large_command_run or large_job_run. */
bool large_command_needed(const struct conn *, const struct cmd *);
bool large_job_needed(const struct conn *, const struct job *, size_t bytes);
enum handled large_command_run(struct conn *, const struct cmd *);
enum handled large_job_run(struct conn *, struct job *, size_t keys, bool writes); /* takes ownership of the job */
void large_command_free(struct conn *);                                            /* call when the command has ended */

#endif
