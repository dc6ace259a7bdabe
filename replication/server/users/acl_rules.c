/* See acl_rules.h. */
#include "replication/server/users/acl_rules.h"

#include <stdio.h>
#include <strings.h>

#include "wal/base/status.h"

struct word {
  const uint8_t *p;
  size_t n;
};

static bool is(struct word w, const char *text) {
  return w.n == strlen(text) && strncasecmp((const char *)w.p, text, w.n) == 0;
}

static struct word behind(struct word w, size_t n) {
  return (struct word){w.p + n, w.n - n};
}

static int syntax_error(void) {
  return dw_fail(DW_INVALID, "Syntax error");
}

void user_begin(struct user_record *u, const void *name, size_t n, uint32_t id) {
  memset(u, 0, sizeof *u);
  memcpy(u->name, name, n);
  u->id = id;
  u->cost = SCRYPT_COST;
}

/* ---- passwords --------------------------------------------------------------------------------------- */

/* A user keeps the first salt, also through `reset`. So the same password gives the same hash again, and the
 * connections that logged in with it stay valid. */
static bool has_salt(const struct user_record *u) {
  static const uint8_t none[SALT_BYTES];
  return u->passwords || memcmp(u->salt, none, SALT_BYTES) != 0;
}

static int add_password(struct user_record *u, struct word w, const struct password_tools *tools) {
  uint8_t hash[PASSWORD_HASH_BYTES];
  if (!w.n || w.n > USER_PASSWORD_MAX)
    return dw_fail(DW_INVALID, "A password must be 1 to %u bytes long", USER_PASSWORD_MAX);
  int rc = has_salt(u) ? DW_OK : tools->salt(u->salt);
  if (rc == DW_OK) rc = tools->hash(u, w.p, w.n, hash);
  if (rc || user_password_index(u, hash) >= 0) return rc;
  if (u->passwords == PASSWORDS_MAX) return dw_fail(DW_INVALID, "A user can have at most %u passwords", PASSWORDS_MAX);
  memcpy(u->hash[u->passwords++], hash, sizeof hash);
  u->flags &= (uint8_t)~USER_NOPASS;
  return DW_OK;
}

static int remove_password(struct user_record *u, struct word w, const struct password_tools *tools) {
  uint8_t hash[PASSWORD_HASH_BYTES];
  int rc = tools->hash(u, w.p, w.n, hash);
  if (rc) return rc;
  const int at = user_password_index(u, hash);
  if (at < 0) return dw_fail(DW_INVALID, "The password you are trying to remove from the user does not exist");
  u->passwords--;
  memmove(u->hash[at], u->hash[u->passwords], sizeof hash);
  return DW_OK;
}

static void without_passwords(struct user_record *u, bool takes_any) {
  u->passwords = 0;
  u->flags = (uint8_t)((u->flags & USER_ON) | (takes_any ? USER_NOPASS : 0));
}

/* ---- patterns ---------------------------------------------------------------------------------------- */

static bool has_text(const struct pattern *p, struct word w) {
  return p->n == w.n && memcmp(p->text, w.p, w.n) == 0;
}

/* Returns the offset of the pattern with this text and any of these kinds, or -1. */
static int find_pattern(const struct user_record *u, unsigned kinds, struct word w) {
  struct pattern p;
  for (size_t from = 0, at = 0; pattern_next(u, &at, &p); from = at)
    if (p.kind & kinds && has_text(&p, w)) return (int)from;
  return -1;
}

/* Removes `kinds` from the pattern with this text, or from all patterns if `text` is NULL. A pattern with no kind
 * left is deleted. */
static void take_kinds(struct user_record *u, unsigned kinds, const struct word *text) {
  struct pattern p;
  size_t kept = 0;
  for (size_t from = 0, at = 0; pattern_next(u, &at, &p); from = at) {
    if (!text || has_text(&p, *text)) u->patterns[from] &= (uint8_t)~kinds;
    if (!u->patterns[from]) continue;
    memmove(u->patterns + kept, u->patterns + from, at - from);
    kept += at - from;
  }
  u->patterns_n = kept;
}

static int add_pattern(struct user_record *u, unsigned kind, struct word w) {
  static const struct word star = {(const uint8_t *)"*", 1};
  const bool channel = kind == PATTERN_CHANNEL;
  const unsigned family = channel ? PATTERN_CHANNEL : READ_AND_WRITE;
  const char *what = channel ? "channels" : "keys";
  const int all = find_pattern(u, family, star);
  if (w.n > PATTERN_MAX) return dw_fail(DW_INVALID, "A pattern can be at most %u bytes long", PATTERN_MAX);
  if (!pattern_valid(w.p, w.n)) return syntax_error();
  if (all >= 0 && u->patterns[all] == family && !is(w, "*"))
    return dw_fail(DW_INVALID,
                   "Adding a pattern after the * pattern (or the 'all%s' flag) is not valid and does not have any "
                   "effect. Try 'reset%s' to start with an empty list of %s",
                   what, what, channel ? "channels" : "patterns");
  if (kind == family && is(w, "*")) take_kinds(u, family, NULL);
  const int at = find_pattern(u, family, w);
  if (at >= 0) {
    u->patterns[at] |= (uint8_t)kind;
    return DW_OK;
  }
  if (u->patterns_n + 2 + w.n > PATTERNS_BYTES)
    return dw_fail(DW_INVALID, "A user's patterns are limited to %u bytes in total, counting 2 extra bytes per pattern",
                   PATTERNS_BYTES);
  u->patterns[u->patterns_n++] = (uint8_t)kind;
  u->patterns[u->patterns_n++] = (uint8_t)w.n;
  memcpy(u->patterns + u->patterns_n, w.p, w.n);
  u->patterns_n += w.n;
  return DW_OK;
}

static int remove_pattern(struct user_record *u, unsigned kind, struct word w) {
  if (find_pattern(u, kind, w) < 0)
    return dw_fail(DW_INVALID,
                   "The user has no such pattern. Only a whole pattern can be removed, exactly as it was added");
  take_kinds(u, kind, &w);
  return DW_OK;
}

/* Parses the prefix of ~key, %R~key, %W~key, %RW~key or &channel and strips it from *w. Returns 0 for anything else. */
static unsigned pattern_kind(struct word *w) {
  unsigned kind = w->p[0] == '&' ? PATTERN_CHANNEL : w->p[0] == '~' ? READ_AND_WRITE : 0;
  size_t i = 0;
  if (w->p[0] == '%') {
    for (i = 1; i < w->n && ((w->p[i] | 32) == 'r' || (w->p[i] | 32) == 'w'); i++)
      kind |= (w->p[i] | 32) == 'r' ? PERM_READ : PERM_WRITE;
    if (i == w->n || w->p[i] != '~') return 0;
  }
  *w = behind(*w, i + 1);
  return kind;
}

/* ---- permissions ------------------------------------------------------------------------------------- */

const char *category_at(size_t i, unsigned *right) {
  static const char *const names[] = {"read", "write", "admin", "monitor", "replicate", "link"};
  if (i >= sizeof names / sizeof *names) return NULL;
  if (right) *right = 1u << i;
  return names[i];
}

static int change_permissions(struct user_record *u, bool adds, struct word w, const struct acl_catalog *commands) {
  unsigned rights = 0;
  size_t i = 0;
  if (is(w, "@all")) {
    rights = adds ? PERMS_OF_COMMANDS : PERMS_ALL;
    u->command_rules_n = 0;
  } else {
    while (category_at(i, &rights) && !(w.n && w.p[0] == '@' && is(behind(w, 1), category_at(i, NULL)))) i++;
    if (!category_at(i, NULL)) return command_rule_add(u, commands, adds, w.p, w.n);
    if (!adds && rights == PERM_MONITOR && u->rights & PERM_ADMIN)
      return dw_fail(DW_INVALID,
                     "Cannot remove @monitor while the user has @admin, which includes it: remove @admin first");
    const int rc = command_rules_follow_permission(u, commands, adds, category_at(i, NULL));
    if (rc) return rc;
  }
  u->rights = (uint8_t)(adds ? u->rights | rights : u->rights & ~rights);
  return DW_OK;
}

/* ---- the fallback for older releases ----------------------------------------------------------------- */

/* The pattern `**` matches every key too, but FLUSHALL and DBSIZE accept only `*`. Returns false if it does not fit. */
static bool replace_star(struct user_record *u, unsigned rights) {
  static const struct word star = {(const uint8_t *)"*", 1}, two_stars = {(const uint8_t *)"**", 2};
  if (!user_may_every_key(u, rights)) return true;
  take_kinds(u, rights, &star);
  return add_pattern(u, rights, two_stars) == DW_OK;
}

static void make_unavailable(struct user_record *u, const struct acl_command *c) {
  unsigned removed = c->rights;
  if (c->needs == NEEDS_LOGIN) u->flags &= (uint8_t)~USER_ON;
  if (c->needs == NEEDS_LOGIN || !command_within_permissions(u, c)) return;
  if (c->needs == NEEDS_ALL_KEYS && replace_star(u, c->rights & READ_AND_WRITE)) return;
  if (c->needs == NEEDS_ALL_PERMS && removed == READ_AND_WRITE) removed = PERM_WRITE;
  if (removed & PERM_MONITOR) removed |= PERM_ADMIN; /* admin includes monitor */
  u->rights &= (uint8_t)~removed;
}

void user_fallback(const struct user_record *u, const struct acl_catalog *commands, struct user_record *out) {
  *out = *u;
  out->command_rules_n = 0;
  for (size_t i = 0; u->command_rules_n && i < commands->count; i++) {
    struct acl_command c = commands->at[i];
    /* -@dangerous must not cost the write permission for RESTORE and SORT, which those releases do not have. */
    if (c.needs == NEEDS_ALL_PERMS && (c.rights | PERM_READ) == READ_AND_WRITE && c.rights & PERM_WRITE)
      c.categories &= ~(1u << IN_DANGEROUS);
    if (command_denied(u, &c)) make_unavailable(out, &c);
  }
}

/* ---- a rule ------------------------------------------------------------------------------------------ */

static int apply_word(struct user_record *u, struct word w) {
  static const struct word star = {(const uint8_t *)"*", 1}, all = {(const uint8_t *)"@all", 4};
  if (is(w, "allkeys")) return add_pattern(u, READ_AND_WRITE, star);
  if (is(w, "allchannels")) return add_pattern(u, PATTERN_CHANNEL, star);
  if (is(w, "allcommands") || is(w, "nocommands")) return change_permissions(u, is(w, "allcommands"), all, NULL);
  if (is(w, "on")) {
    u->flags |= USER_ON;
  } else if (is(w, "off")) {
    u->flags &= (uint8_t)~USER_ON;
  } else if (is(w, "nopass") || is(w, "resetpass")) {
    without_passwords(u, is(w, "nopass"));
  } else if (is(w, "resetkeys")) {
    take_kinds(u, READ_AND_WRITE, NULL);
  } else if (is(w, "resetreadkeys") || is(w, "resetwritekeys")) {
    take_kinds(u, is(w, "resetreadkeys") ? PERM_READ : PERM_WRITE, NULL);
  } else if (is(w, "resetchannels")) {
    take_kinds(u, PATTERN_CHANNEL, NULL);
  } else if (is(w, "reset")) {
    u->flags = u->rights = u->passwords = 0;
    u->patterns_n = u->command_rules_n = 0;
  } else if (!is(w, "clearselectors") && !is(w, "sanitize-payload") && !is(w, "skip-sanitize-payload")) {
    return syntax_error(); /* those three are no-ops: there are no selectors, and RESTORE always validates */
  }
  return DW_OK;
}

static bool begins_pattern(struct word w) {
  return w.n && (w.p[0] == '~' || w.p[0] == '%' || w.p[0] == '&');
}

int rule_apply(struct user_record *u, const void *rule, size_t n, const struct password_tools *tools,
               const struct acl_catalog *commands) {
  struct word w = {rule, n};
  if (!n) return DW_OK;
  const bool removes = w.p[0] == '-' && begins_pattern(behind(w, 1));
  if (removes || begins_pattern(w)) {
    w = behind(w, removes);
    const unsigned kind = pattern_kind(&w);
    return !kind ? syntax_error() : removes ? remove_pattern(u, kind, w) : add_pattern(u, kind, w);
  }
  switch (w.p[0]) {
  case '>': return add_password(u, behind(w, 1), tools);
  case '<': return remove_password(u, behind(w, 1), tools);
  case '#':
  case '!':
    return dw_fail(DW_INVALID, "SHA-256 password hashes are not supported, because passwords are stored with scrypt. "
                               "Use >password or <password");
  case '(': return dw_fail(DW_INVALID, "ACL selectors are not supported");
  case '+':
  case '-': return change_permissions(u, w.p[0] == '+', behind(w, 1), commands);
  default: return apply_word(u, w);
  }
}

/* ---- formatting -------------------------------------------------------------------------------------- */

static int say(struct buf *out, const char *text) {
  return buf_append(out, text, strlen(text));
}

/* `first` is written before the first pattern. */
static int format_patterns(const struct user_record *u, unsigned kinds, const char *first, struct buf *out) {
  static const char *const signs[] = {"", "%R~", "%W~", "~", "&"};
  struct pattern p;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && pattern_next(u, &at, &p);) {
    if (!(p.kind & kinds)) continue;
    rc = say(out, first);
    if (rc == DW_OK) rc = say(out, signs[p.kind]);
    if (rc == DW_OK) rc = buf_append(out, p.text, p.n);
    first = " ";
  }
  return rc;
}

int acl_format_keys(const struct user_record *u, struct buf *out) {
  return format_patterns(u, READ_AND_WRITE, "", out);
}

int acl_format_channels(const struct user_record *u, struct buf *out) {
  return format_patterns(u, PATTERN_CHANNEL, "", out);
}

int acl_format_permissions(const struct user_record *u, struct buf *out) {
  const bool all = user_has(u, PERMS_OF_COMMANDS);
  unsigned right;
  int rc = say(out, all ? "+@all" : "-@all");
  for (size_t i = 0; rc == DW_OK && category_at(i, &right); i++) {
    if (!(u->rights & right) || (all && right & PERMS_OF_COMMANDS)) continue;
    rc = say(out, " +@");
    if (rc == DW_OK) rc = say(out, category_at(i, NULL));
  }
  return rc ? rc : command_rules_format(u, out);
}

int acl_format_password(const struct user_record *u, unsigned i, struct buf *out) {
  char text[24];
  snprintf(text, sizeof text, "scrypt:%08x", get_u32(u->hash[i]));
  return say(out, text);
}

int acl_format_user(const struct user_record *u, bool marks, struct buf *out) {
  char text[USER_NAME_BYTES + 32];
  snprintf(text, sizeof text, "user %s %s%s", u->name, u->flags & USER_ON ? "on" : "off",
           u->flags & USER_NOPASS ? " nopass" : "");
  int rc = say(out, text);
  for (unsigned i = 0; rc == DW_OK && marks && i < u->passwords; i++) {
    rc = say(out, " #");
    if (rc == DW_OK) rc = acl_format_password(u, i, out);
  }
  snprintf(text, sizeof text, " passwords=%u", u->passwords);
  if (rc == DW_OK && !marks) rc = say(out, text);
  if (rc == DW_OK) rc = format_patterns(u, READ_AND_WRITE, " ", out);
  if (rc == DW_OK && !user_may_channel(u, "*", 1, true)) rc = say(out, " resetchannels");
  if (rc == DW_OK) rc = format_patterns(u, PATTERN_CHANNEL, " ", out);
  if (rc == DW_OK) rc = say(out, " ");
  return rc ? rc : acl_format_permissions(u, out);
}
