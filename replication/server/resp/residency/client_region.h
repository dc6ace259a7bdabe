/* Applies the residency rules to the commands that copy data: feeds, links, backups, dumps and conflict logs. A
 * client's region is the one in its certificate. A client on the admin socket is on this node's machine, and is not
 * checked. */
#ifndef DW_RESP_RESIDENCY_CLIENT_REGION_H
#define DW_RESP_RESIDENCY_CLIENT_REGION_H

#include "engine/residency/residency_rules.h"

struct conn;

/* Returns DW_OK, or audits the refusal and returns DW_RESIDENCY. `keys` and `one_key` are as in struct recipient. Any
 * thread that holds a reference to the connection; `user` is the name for the audit log. */
int client_region_check(const struct conn *, const char *user, const char *command, dw_bytes keys, bool one_key);
/* The same on the connection's loop. If it returns false, it has sent the error. */
bool client_region_permits(struct conn *, const char *command, dw_bytes keys);
/* Audits the refusal in this thread's error message, and returns DW_RESIDENCY. Any thread, as above. */
int client_region_refused(const struct conn *, const char *user, const char *command);

#endif
