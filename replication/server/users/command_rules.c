/* See command_rules.h. */
#include "replication/server/users/command_rules.h"

#include <ctype.h>
#include <stdio.h>

#include "replication/server/users/acl_rules.h"
#include "wal/base/status.h"

#define GRANT_MARK '='

struct rule {
  bool allows, grants;
  const char *name; /* lower case, not terminated */
  size_t n;
};

const char *rule_category_name(size_t category) {
  static const char *const names[] = {"dangerous", "hash",     "list", "set",         "sortedset", "stream",
                                      "bitmap",    "blocking", "geo",  "hyperloglog", "scripting"};
  return category < sizeof names / sizeof *names ? names[category] : NULL;
}

/* Reads the rule at *at, starting from 0, and advances. Returns false at the end. */
static bool next_rule(const struct user_record *u, size_t *at, struct rule *r) {
  if (*at >= u->command_rules_n) return false;
  const char *text = u->command_rules + *at, *end = memchr(text, ' ', u->command_rules_n - *at);
  const bool grants = text[0] == '+' && text[1] == GRANT_MARK;
  const char *name = text + 1 + grants;
  *r = (struct rule){*text == '+', grants, name, (size_t)(end - name)};
  *at += (size_t)(end - text) + 1;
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
    if (r.allows == denied && !r.grants && matches(&r, c)) denied = !r.allows;
  return denied;
}

bool command_within_permissions(const struct user_record *u, const struct acl_command *c) {
  if (c->needs == NEEDS_SUBCOMMAND) return false;
  return c->needs == NEEDS_ANY_PERM ? (u->rights & c->rights) != 0 : user_has(u, c->rights);
}

size_t command_grant_next(const struct user_record *u, size_t *at, const char **name) {
  for (struct rule r; next_rule(u, at, &r);) {
    *name = r.name;
    if (r.grants) return r.n;
  }
  return 0;
}

bool command_granted(const struct user_record *u, const char *name) {
  const size_t wanted = strlen(name);
  const char *granted;
  for (size_t at = 0, n; (n = command_grant_next(u, &at, &granted));)
    if (n == wanted && memcmp(granted, name, n) == 0) return true;
  return false;
}

int command_rules_format(const struct user_record *u, struct buf *out) {
  int rc = DW_OK;
  struct rule r;
  for (size_t at = 0; rc == DW_OK && next_rule(u, &at, &r);) {
    rc = buf_append(out, r.allows ? " +" : " -", 2);
    if (rc == DW_OK) rc = buf_append(out, r.name, r.n);
  }
  return rc;
}

/* ---- changing the rules ------------------------------------------------------------------------------ */

struct rule_list {
  size_t n;
  char text[COMMAND_RULES_BYTES];
  bool denied[ACL_COMMANDS_MAX]; /* by the rules so far */
};

static bool put(struct rule_list *list, const struct rule *r) {
  if (list->n + r->grants + r->n + 2 > sizeof list->text) return false;
  list->text[list->n++] = r->allows ? '+' : '-';
  if (r->grants) list->text[list->n++] = GRANT_MARK;
  memcpy(list->text + list->n, r->name, r->n);
  list->n += r->n;
  list->text[list->n++] = ' ';
  return true;
}

static int store(struct user_record *u, const struct rule_list *list, bool fits) {
  if (!fits)
    return dw_fail(DW_INVALID,
                   "A user's command rules would exceed the limit of %u bytes: use whole categories (such as +@read or "
                   "-@dangerous) instead of single commands",
                   COMMAND_RULES_BYTES);
  memcpy(u->command_rules, list->text, sizeof list->text);
  u->command_rules_n = list->n;
  return DW_OK;
}

/* Leaves out a + rule that undoes nothing. Returns false if the list is full. */
static bool append(struct rule_list *list, const struct acl_catalog *all, const struct rule *r) {
  bool needed = !r->allows;
  for (size_t i = 0; i < all->count; i++) {
    if (list->denied[i] != r->allows || !matches(r, &all->at[i])) continue;
    list->denied[i] = !r->allows;
    needed = true;
  }
  return !needed || put(list, r);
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

/* The grant of a newer release's command is dropped, because the removed rule might match it there. -@admin also
 * removes a command that needs both `write` and `admin`. */
static bool keeps_grant(const struct acl_catalog *all, const struct rule *removed, const struct rule *grant) {
  for (const struct acl_command *c = all->at; c < all->at + all->count; c++)
    if (matches(grant, c)) return !matches(removed, c) && !(c->rights & PERM_ADMIN && names_category(removed, "admin"));
  return false;
}

/* Appends `added` and drops the rules that it overrides, so that repeating a rule never grows the list. Also drops the
 * grants that `removed` matches, and the rules that name `dropped_category`. Each of the three may be NULL. */
static int rewrite(struct user_record *u, const struct acl_catalog *all, const struct rule *added,
                   const struct rule *removed, const char *dropped_category) {
  struct rule_list list = {0};
  struct rule r;
  for (size_t at = 0; next_rule(u, &at, &r);)
    if (!r.grants && !(added && overrides(all, added, &r)) &&
        !(dropped_category && names_category(&r, dropped_category)))
      (void)append(&list, all, &r); /* these rules fitted before */
  bool fits = !added || append(&list, all, added);
  for (size_t at = 0; fits && next_rule(u, &at, &r);)
    if (r.grants && (!removed || keeps_grant(all, removed, &r))) fits = put(&list, &r);
  return store(u, &list, fits);
}

/* Grants each subcommand by its own name, so that the user does not get those of a later release. */
static int grant(struct user_record *u, const struct acl_catalog *all, const struct rule *r) {
  struct rule_list list = {.n = u->command_rules_n};
  bool fits = true;
  memcpy(list.text, u->command_rules, list.n);
  for (const struct acl_command *c = all->at; fits && c < all->at + all->count; c++)
    if (matches(r, c) && c->needs != NEEDS_SUBCOMMAND && !command_granted(u, c->name))
      fits = put(&list, &(struct rule){true, true, c->name, strlen(c->name)});
  return store(u, &list, fits);
}

/* What the user has among the commands that a rule matches. */
struct matched {
  bool known, before_login;
  bool permitted, denied;
  bool lacks_grant;
  bool lacks_permission; /* one of them is neither permitted nor denied */
};

static struct matched match_all(const struct user_record *u, const struct acl_catalog *all, const struct rule *r) {
  struct matched m = {0};
  for (const struct acl_command *c = all->at; c < all->at + all->count; c++) {
    if (!matches(r, c)) continue;
    const bool permitted = command_within_permissions(u, c), denied = command_denied(u, c);
    m.known = true;
    m.before_login |= c->needs == NEEDS_NOTHING;
    m.permitted |= permitted;
    m.denied |= denied;
    m.lacks_grant |= !command_granted(u, c->name) && c->needs != NEEDS_SUBCOMMAND;
    m.lacks_permission |= !permitted && !denied && c->needs != NEEDS_SUBCOMMAND;
  }
  return m;
}

static int deny(struct user_record *u, const struct acl_catalog *all, const struct rule *r, struct matched m) {
  if (m.before_login) return dw_fail(DW_INVALID, "This command runs before authentication, so it cannot be denied");
  /* A rule that only removes grants leaves no denial, because the next + rule would then only undo that denial. */
  return rewrite(u, all, m.lacks_grant || m.permitted ? r : NULL, r, NULL);
}

static bool undoes_denial(const struct user_record *u, const struct rule *wanted) {
  struct rule r;
  for (size_t at = 0; next_rule(u, &at, &r);)
    if (r.allows && !r.grants && r.n == wanted->n && memcmp(r.name, wanted->name, r.n) == 0) return true;
  return false;
}

static int allow(struct user_record *u, const struct acl_catalog *all, const struct rule *r, struct matched m) {
  if (names_category(r, rule_category_name(IN_SCRIPTING))) {
    const int rc = rewrite(u, all, r, NULL, NULL);
    return rc ? rc : grant(u, all, r);
  }
  const bool is_category = r->name[0] == '@';
  /* In Redis, +@read +@hash also grants HSET. Accepting it here would silently grant less. */
  const bool grants_less = is_category && m.lacks_permission && !names_category(r, rule_category_name(IN_DANGEROUS));
  if ((m.permitted || m.denied) && !grants_less) return rewrite(u, all, r, NULL, NULL);
  if (is_category)
    return dw_fail(DW_INVALID, "A rule for this category can only allow a command that was denied. Grant its "
                               "permissions first, or allow single commands (see ACL CAT)");
  if (undoes_denial(u, r)) return DW_OK; /* `-@dangerous +flushall +flushall` must not become a grant */
  /* Their handlers check permissions again, and some keep doing so after the command has ended. */
  if (strncmp(r->name, "dw.", 3) == 0)
    return dw_fail(DW_INVALID, "A DW command cannot be allowed by itself. Grant its permission (see ACL CAT)");
  return grant(u, all, r);
}

int command_rule_add(struct user_record *u, const struct acl_catalog *all, bool allows, const void *name, size_t n) {
  char lower[ACL_COMMAND_NAME_BYTES];
  if (!n || n >= sizeof lower || memchr(name, 0, n)) return dw_fail(DW_INVALID, UNKNOWN_ACL_NAME);
  for (size_t i = 0; i < n; i++) lower[i] = (char)tolower(((const uint8_t *)name)[i]);
  lower[n] = 0;
  const struct rule r = {allows, false, lower, n};
  const struct matched m = match_all(u, all, &r);
  return m.known ? (allows ? allow : deny)(u, all, &r, m) : dw_fail(DW_INVALID, UNKNOWN_ACL_NAME);
}

int command_rules_follow_permission(struct user_record *u, const struct acl_catalog *all, bool granted,
                                    const char *category) {
  char name[ACL_COMMAND_NAME_BYTES];
  if (!u->command_rules_n) return DW_OK;
  const struct rule r = {true, false, name, (size_t)snprintf(name, sizeof name, "@%s", category)};
  return granted ? rewrite(u, all, &r, NULL, NULL) : rewrite(u, all, NULL, &r, category);
}
