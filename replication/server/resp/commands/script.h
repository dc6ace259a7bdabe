/* Runs Lua code as a part of a job, for EVAL, FCALL and FUNCTION. */
#ifndef DW_RESP_COMMANDS_SCRIPT_H
#define DW_RESP_COMMANDS_SCRIPT_H

#include "replication/server/resp/exec/scripts.h"

#define NOT_BUSY "NOTBUSY No scripts in execution right now."

/* Lends the task the command's arguments from index 3 on, of which the first `keys` are keys. Returns NULL, or the
 * error to send. */
const char *script_set_arguments(struct vm_task *, const struct cmd *, long long keys);
/* Has the results of a key_command_fn. The caller says in the run which code it is, and zeroes the other members. */
int script_run_in_job(struct key_command *, struct script_run *);

#endif
