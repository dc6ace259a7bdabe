/* ACL rules about single commands (docs/operations/security/users.md). Pure, and safe in any thread.
 *
 * Denials, such as -flushall, -config|set and -@hash, and the + rules that undo them, only restrict. They are kept in
 * order, and the last one that matches a command decides.
 *
 * A grant lets a user run one command or subcommand without its permissions. The key and channel patterns still apply.
 * Grants are stored after the other rules, as "+=get", and never match a denied command. A release without grants takes
 * one for a rule about an unknown command: it allows nothing more, and drops the grant when it changes the rules. */
#ifndef DW_USERS_COMMAND_RULES_H
#define DW_USERS_COMMAND_RULES_H

#include "replication/server/users/user_record.h"

/* The categories that are not permissions. Rules can deny them, and undo a denial. */
enum rule_category {
  IN_DANGEROUS,
  IN_HASH,
  IN_LIST,
  IN_SET,
  IN_SORTED_SET,
  IN_STREAM,
  IN_BITMAP,
  IN_BLOCKING,
  IN_GEO,
  IN_HYPERLOGLOG,
  IN_SCRIPTING /* the only one that rules can also grant */
};
const char *rule_category_name(size_t category); /* NULL after the last one */

#define ACL_COMMAND_NAME_BYTES 64u
#define ACL_COMMANDS_MAX 768u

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
bool command_granted(const struct user_record *, const char *name); /* the name is as in struct acl_command */
/* Finds the next grant from offset *at on, starting from 0. Returns the length of its name, which points into the user
 * and is not terminated, or 0 at the end. */
size_t command_grant_next(const struct user_record *, size_t *at, const char **name);
/* Appends a space and each rule, as ACL SETUSER takes it. Returns DW_OK or DW_NO_MEMORY. */
int command_rules_format(const struct user_record *, struct buf *);

/* Adds the rule +name or -name, where name is a command, a subcommand or @category, in any letter case.
 * A + rule is a grant only if each command that it names lacks a permission and is not denied. Releases without grants
 * accept the other + rules, so these must not give a user more than they do there.
 * Returns DW_OK, or DW_INVALID with the user unchanged. */
int command_rule_add(struct user_record *, const struct acl_catalog *, bool allows, const void *name, size_t n);
/* Updates the rules for +@category or -@category of one permission. As in Redis, granting it undoes earlier denials of
 * its commands, and revoking it removes their grants. Errors as above. */
int command_rules_follow_permission(struct user_record *, const struct acl_catalog *, bool granted,
                                    const char *category);

#endif
