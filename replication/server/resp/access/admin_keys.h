/* Applies a user's key patterns to the administrative commands that read or change keys, or decide how keys are
 * treated. No I/O. replication/server/resp/access/README.md has the rules. */
#ifndef DW_RESP_ADMIN_KEYS_H
#define DW_RESP_ADMIN_KEYS_H

#include "replication/server/resp/access/acl_check.h"

/* For a command that needs PERM_ADMIN. Its arity need not be valid. */
enum denial admin_check_keys(const struct user_record *, const struct cmd *, const struct cmd_spec *);

#endif
