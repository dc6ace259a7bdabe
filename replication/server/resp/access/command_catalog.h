/* The command table as one flat list of commands and subcommands, with their ACL categories. The list is built once and
 * never freed. Safe in any thread. */
#ifndef DW_RESP_COMMAND_CATALOG_H
#define DW_RESP_COMMAND_CATALOG_H

#include "replication/server/resp/command.h"
#include "replication/server/users/command_rules.h"

const struct acl_catalog *catalog(void);
const struct acl_command *catalog_entry(const struct cmd_spec *,
                                        const struct subcommand *); /* the subcommand may be NULL */
/* The index of that entry. The subcommand is given by its number from 1 on; any other number means the command itself.
 */
size_t catalog_position(const struct cmd_spec *, unsigned subcommand);
unsigned subcommand_number(const struct cmd_spec *, const struct subcommand *); /* 0 for NULL */

/* The names of the ACL categories, from 0 on. Returns NULL after the last one. */
const char *catalog_category(size_t i);
bool catalog_in_category(const struct acl_command *, size_t category);

/* True if `name` is in a list such as " get set ", where each name has a space on both sides. */
bool name_is_among(const char *name, const char *names);

#endif
