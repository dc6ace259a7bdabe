/* Applies ACL SETUSER rules to a user, and formats a user as rules (replication/server/users/README.md). A rule that
 * cannot be enforced exactly is refused. No I/O. */
#ifndef DW_USERS_ACL_RULES_H
#define DW_USERS_ACL_RULES_H

#include "replication/server/users/command_rules.h"

#define UNKNOWN_ACL_NAME "Unknown command or category name in ACL"

/* Both functions return DW_OK, or an error that rule_apply passes on. */
struct password_tools {
  int (*salt)(uint8_t out[SALT_BYTES]);
  int (*hash)(const struct user_record *, const void *password, size_t n, uint8_t out[PASSWORD_HASH_BYTES]);
};

/* Initializes a disabled user without permissions. The name must be valid. */
void user_begin(struct user_record *, const void *name, size_t n, uint32_t id);
/* Applies one rule. Returns DW_OK, an error from password_tools, or DW_INVALID. The message uses Redis's wording
 * where Redis has one, and never contains a password. After an error the user is unchanged. */
int rule_apply(struct user_record *, const void *rule, size_t n, const struct password_tools *,
               const struct acl_catalog *);
/* The user for a release that does not know command rules: permissions are reduced until every denied command is
 * refused there too. */
void user_fallback(const struct user_record *, const struct acl_catalog *, struct user_record *out);

/* Returns the name of the i-th category (0 is "read"), or NULL after the last. Stores its permission in *right
 * unless that is NULL. */
const char *category_at(size_t i, unsigned *right);

/* These functions append to the buffer, and return DW_OK or DW_NO_MEMORY. */
int acl_format_keys(const struct user_record *, struct buf *);
int acl_format_channels(const struct user_record *, struct buf *);
int acl_format_permissions(const struct user_record *, struct buf *);
/* a hash prefix: identifies the password, but is too short to crack it */
int acl_format_password(const struct user_record *, unsigned i, struct buf *);
/* Formats "user NAME on ..." like ACL LIST. With `marks` it lists each password's hash prefix, otherwise only their
 * count. */
int acl_format_user(const struct user_record *, bool marks, struct buf *);

#endif
