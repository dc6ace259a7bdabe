/* ACL rules about single commands: -flushall, -config|set, -@dangerous, -@hash, and the + rules that undo them
 * (docs/operations/security/users.md).
 *
 * These rules only restrict: a command that no rule denies still needs its permissions and key patterns. A user's rules
 * are kept in order, and the last one that matches a command decides. Pure, and safe in any thread. */
#ifndef DW_USERS_COMMAND_RULES_H
#define DW_USERS_COMMAND_RULES_H

#include "replication/server/users/user_record.h"

/* The categories that are not permissions. Rules can deny them, and undo a denial. */
enum rule_category { IN_DANGEROUS, IN_HASH, IN_LIST, IN_SET, IN_SORTED_SET, IN_STREAM, IN_BITMAP, IN_BLOCKING };
const char *rule_category_name(size_t category); /* NULL after the last one */

#define ACL_COMMAND_NAME_BYTES 64u
#define ACL_COMMANDS_MAX 512u

/* What a command needs apart from these rules. */
enum command_needs {
  NEEDS_NOTHING,    /* it runs before authentication, so it cannot be denied */
  NEEDS_LOGIN,      /* every authenticated user may run it, at least with some arguments */
  NEEDS_SUBCOMMAND, /* its subcommands have their own entries */
  NEEDS_ANY_PERM,   /* any of `rights` */
  NEEDS_ALL_PERMS,  /* all of `rights` */
  NEEDS_ALL_KEYS    /* all of `rights`, on the pattern `*` */
};

struct acl_command {
  char name[ACL_COMMAND_NAME_BYTES]; /* "get", "config", "config|set" */
  enum command_needs needs;
  unsigned rights;     /* enum permission */
  unsigned categories; /* bit i: the command is in the rule_category i */
};
struct acl_catalog {
  size_t count;
  struct acl_command at[ACL_COMMANDS_MAX];
};

bool command_denied(const struct user_record *, const struct acl_command *);
/* Do the user's permissions allow the command? Ignores these rules, and the keys in its arguments. */
bool command_within_permissions(const struct user_record *, const struct acl_command *);

/* Adds the rule +name or -name, where name is a command, a subcommand or @category, in any letter case.
 * Returns DW_OK, or DW_INVALID with the user unchanged. */
int command_rule_add(struct user_record *, const struct acl_catalog *, bool allows, const void *name, size_t n);
/* Updates the rules for +@category or -@category of one permission. As in Redis, granting it undoes earlier denials of
 * its commands. Errors as above. */
int command_rules_follow_permission(struct user_record *, const struct acl_catalog *, bool granted,
                                    const char *category);

#endif
