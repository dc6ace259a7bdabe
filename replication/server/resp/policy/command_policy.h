/* Finds the policies of a command's keys and of its user. Call these functions on the connection's event loop. */
#ifndef DW_RESP_POLICY_COMMAND_POLICY_H
#define DW_RESP_POLICY_COMMAND_POLICY_H

#include "engine/admission/admission.h"
#include "engine/policy/policies.h"
#include "replication/server/resp/command.h"

struct job;

/* Sets the connection's read options for this command, unless the client has chosen its own with DW.READ. Returns false
 * if the policies cannot be read; the error has then been sent. */
bool command_policy_read(struct conn *, const struct cmd *, const struct cmd_spec *);

/* Returns the priority that the policies give this write command, or this EXEC. The default is PRIORITY_NORMAL. */
enum write_priority command_policy_priority(struct conn *, const struct cmd *);

/* Looks up the keys that a job declares, for policy_hint_of_thread. Errors: those of policy_lookup_begin. */
int command_policy_of_job(struct conn *, const struct job *, struct policy_lookup *);

#endif
