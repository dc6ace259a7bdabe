/* Checks a command and its arguments against a user's permissions, as the command table specifies. These functions
 * do no I/O and may be called from any thread. */
#ifndef DW_RESP_ACL_CHECK_H
#define DW_RESP_ACL_CHECK_H

#include "replication/server/resp/command.h"
#include "replication/server/users/user_record.h"

enum denial { ACL_ALLOWED, ACL_DENIED_COMMAND, ACL_DENIED_KEY, ACL_DENIED_CHANNEL };

/* Returns the reason why the user may not run the command, or ACL_ALLOWED. The command's arity must be valid. For a
 * script, only the declared keys are checked; each command that the script calls is checked separately. */
enum denial acl_check_command(const struct user_record *, const struct cmd *, const struct cmd_spec *);
/* True if the user may subscribe to the channel or pattern with this command, whose name is in lower case. Every user
 * may subscribe to Sentinel's channels. */
bool acl_may_subscribe(const struct user_record *, const char *command, const uint8_t *channel, size_t n);
/* True if the user has the permission, or has been granted a command that needs it (command_rules.h). */
bool acl_has_or_is_granted(const struct user_record *, enum permission);

const struct subcommand *subcommand_of(const struct cmd *,
                                       const struct cmd_spec *); /* NULL: no known subcommand is named */
/* True for a command whose subcommands have keys, if it names no subcommand or has the wrong arity for it. */
bool bad_key_subcommand(const struct cmd *, const struct cmd_spec *);
#define COMMAND_NAME_BYTES 64u
void command_name(const struct cmd *, const struct cmd_spec *,
                  char out[COMMAND_NAME_BYTES]); /* such as "get", "config|set" */
const char *denial_text(enum denial);            /* the reason for the audit log; a static string */

#endif
