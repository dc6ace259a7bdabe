/* Runs a command or a transaction on a worker thread if it involves large values or is a read-only script. Call these
 * functions on the connection's loop. */
#ifndef DW_RESP_EXEC_LARGE_COMMAND_H
#define DW_RESP_EXEC_LARGE_COMMAND_H

#include "replication/server/resp/command.h"

struct job;

/* True if the command needs a worker or has come back from one. The handler must then return the result of
 * large_command_run or large_job_run. */
bool prepares_edit(const struct conn *, const struct cmd *);
bool prepares_job(const struct conn *, const struct job *, size_t bytes);
enum handled prepare_edit(struct conn *, const struct cmd *);
enum handled prepare_job(struct conn *, struct job *, size_t keys, bool writes); /* takes ownership of the job */
void prepare_forget(struct conn *);                                              /* call when the command has ended */

#endif
