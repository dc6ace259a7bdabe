/* See command_rules.h. */
#include "replication/server/users/command_rules.h"

#include <ctype.h>
#include <stdio.h>

#include "replication/server/users/acl_rules.h"
#include "wal/base/status.h"

struct rule {
  bool allows;
  const char *name; /* lower case, not terminated */
  size_t n;
};

const char *rule_category_name(size_t category) {
  static const char *const names[] = {"dangerous", "hash", "list", "set", "sortedset", "stream", "bitmap", "blocking"};
  return category < sizeof names / sizeof *names ? names[category] : NULL;
}

/* Reads the rule at *at, starting from 0, and advances. Returns false at the end. */
static bool next_rule(const struct user_record *u, size_t *at, struct rule *r) {
  if (*at >= u->command_rules_n) return false;
  const char *text = u->command_rules + *at, *end = memchr(text, ' ', u->command_rules_n - *at);
  *r = (struct rule){*text == '+', text + 1, (size_t)(end - text) - 1};
  *at += r->n + 2;
  return true;
}

static bool names_category(const struct rule *r, const char *category) {
  return r->name[0] == '@' && r->n == strlen(category) + 1 && memcmp(r->name + 1, category, r->n - 1) == 0;
}

static bool matches(const struct rule *r, const struct acl_command *c) {
  if (r->name[0] != '@')
    return r->n < sizeof c->name && strncmp(c->name, r->name, r->n) == 0 && (!c->name[r->n] || c->name[r->n] == '|');
  for (size_t i = 0; c->categories >> i; i++)
    if (c->categories >> i & 1 && names_category(r, rule_category_name(i))) return true;
  /* INCR also needs `read`, but +@read must not undo -incr. */
  const unsigned rights = c->rights & PERM_WRITE ? PERM_WRITE : c->rights;
  unsigned right;
  for (size_t i = 0; category_at(i, &right); i++)
    if (rights & right && names_category(r, category_at(i, NULL))) return true;
  return false;
}

bool command_denied(const struct user_record *u, const struct acl_command *c) {
  bool denied = false;
  struct rule r;
  for (size_t at = 0; next_rule(u, &at, &r);)
    if (r.allows == denied && matches(&r, c)) denied = !r.allows;
  return denied;
}

bool command_within_permissions(const struct user_record *u, const struct acl_command *c) {
  if (c->needs == NEEDS_SUBCOMMAND) return false;
  return c->needs == NEEDS_ANY_PERM ? (u->rights & c->rights) != 0 : user_has(u, c->rights);
}

/* ---- changing the rules ------------------------------------------------------------------------------ */

struct rule_list {
  size_t n;
  char text[COMMAND_RULES_BYTES];
  bool denied[ACL_COMMANDS_MAX]; /* by the rules so far */
};

/* Leaves out a + rule that undoes nothing. Returns false if the list is full. */
static bool append(struct rule_list *list, const struct acl_catalog *all, const struct rule *r) {
  bool needed = !r->allows;
  for (size_t i = 0; i < all->count; i++) {
    if (list->denied[i] != r->allows || !matches(r, &all->at[i])) continue;
    list->denied[i] = !r->allows;
    needed = true;
  }
  if (!needed) return true;
  if (list->n + r->n + 2 > sizeof list->text) return false;
  list->text[list->n] = r->allows ? '+' : '-';
  memcpy(list->text + list->n + 1, r->name, r->n);
  list->n += r->n + 2;
  list->text[list->n - 1] = ' ';
  return true;
}

/* A rule that matches no command was written by a newer release, and must be kept. */
static bool overrides(const struct acl_catalog *all, const struct rule *later, const struct rule *earlier) {
  bool known = false;
  for (size_t i = 0; i < all->count; i++) {
    if (!matches(earlier, &all->at[i])) continue;
    if (!matches(later, &all->at[i])) return false;
    known = true;
  }
  return known;
}

/* Appends `added` and drops the rules that it overrides, so that repeating a rule never grows the list. Both `added`
 * and `dropped_category` may be NULL. */
static int rewrite(struct user_record *u, const struct acl_catalog *all, const struct rule *added,
                   const char *dropped_category) {
  struct rule_list list = {0};
  struct rule r;
  for (size_t at = 0; next_rule(u, &at, &r);)
    if (!(added && overrides(all, added, &r)) && !(dropped_category && names_category(&r, dropped_category)))
      (void)append(&list, all, &r); /* these rules fitted before */
  if (added && !append(&list, all, added))
    return dw_fail(DW_INVALID,
                   "A user's command rules would exceed the limit of %u bytes: deny whole categories (such as "
                   "-@dangerous) instead of single commands",
                   COMMAND_RULES_BYTES);
  memcpy(u->command_rules, list.text, sizeof list.text);
  u->command_rules_n = list.n;
  return DW_OK;
}

static int check_rule(const struct user_record *u, const struct acl_catalog *all, const struct rule *r) {
  bool known = false, has_effect = false, lacks_permission = false;
  for (size_t i = 0; i < all->count; i++) {
    const struct acl_command *c = &all->at[i];
    if (!matches(r, c)) continue;
    if (!r->allows && c->needs == NEEDS_NOTHING)
      return dw_fail(DW_INVALID, "This command runs before authentication, so it cannot be denied");
    known = true;
    const bool can_allow = command_within_permissions(u, c) || command_denied(u, c);
    has_effect |= can_allow;
    lacks_permission |= !can_allow && c->needs != NEEDS_SUBCOMMAND;
  }
  if (!known) return dw_fail(DW_INVALID, UNKNOWN_ACL_NAME);
  /* In Redis, +@read +@hash also grants HSET. Accepting it here would silently grant less. */
  if (lacks_permission && r->name[0] == '@' && !names_category(r, rule_category_name(IN_DANGEROUS))) has_effect = false;
  if (r->allows && !has_effect)
    return dw_fail(
        DW_INVALID,
        "A +command rule can only allow a command that was denied. Grant the command's category first (see ACL CAT)");
  return DW_OK;
}

int command_rule_add(struct user_record *u, const struct acl_catalog *all, bool allows, const void *name, size_t n) {
  char lower[ACL_COMMAND_NAME_BYTES];
  if (!n || n >= sizeof lower || memchr(name, 0, n)) return dw_fail(DW_INVALID, UNKNOWN_ACL_NAME);
  for (size_t i = 0; i < n; i++) lower[i] = (char)tolower(((const uint8_t *)name)[i]);
  const struct rule r = {allows, lower, n};
  const int rc = check_rule(u, all, &r);
  return rc ? rc : rewrite(u, all, &r, NULL);
}

int command_rules_follow_permission(struct user_record *u, const struct acl_catalog *all, bool granted,
                                    const char *category) {
  char name[ACL_COMMAND_NAME_BYTES];
  if (!u->command_rules_n) return DW_OK;
  const struct rule r = {true, name, (size_t)snprintf(name, sizeof name, "@%s", category)};
  return granted ? rewrite(u, all, &r, NULL) : rewrite(u, all, NULL, category);
}
