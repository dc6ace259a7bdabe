/* The rules of ACL SETUSER, and a user told in them (docs/operations/security/users.md). A rule that could not be kept to the letter is refused. Pure. */
#ifndef DW_USERS_RULES_H
#define DW_USERS_RULES_H

#include "replication/server/users/command_rules.h"

#define UNKNOWN_ACL_NAME "Unknown command or category name in ACL"

/* Both return DW_OK or an error to hand on. */
struct password_tools {
  int (*salt)(uint8_t out[SALT_BYTES]);
  int (*hash)(const struct user_record *, const void *password, size_t n, uint8_t out[PASSWORD_HASH_BYTES]);
};

/* Switched off, without a right. The name is valid. */
void user_begin(struct user_record *, const void *name, size_t n, uint32_t id);
/* DW_OK; DW_INVALID, with Redis' words where it has any and never with a password; or the tools' error. Then he is as before. */
int rule_apply(struct user_record *, const void *rule, size_t n, const struct password_tools *, const struct acl_catalog *);
/* The user for a release that does not know command rules: permissions are reduced until every denied command is refused there too. */
void user_fallback(const struct user_record *, const struct acl_catalog *, struct user_record *out);

/* Categories are rights, by their names: 0 is "read". NULL: there are no more. *right may be NULL. */
const char *category_at(size_t i, unsigned *right);

/* All append, and return DW_OK or DW_NO_MEMORY. */
int tell_keys(const struct user_record *, struct buf *);
int tell_channels(const struct user_record *, struct buf *);
int tell_rights(const struct user_record *, struct buf *);
int tell_password(const struct user_record *, unsigned i, struct buf *); /* enough to tell it from his others, too little to guess it by */
/* "user NAME on ...", as ACL LIST. marks: with tell_password of each; else with their number. */
int tell_user(const struct user_record *, bool marks, struct buf *);

#endif
