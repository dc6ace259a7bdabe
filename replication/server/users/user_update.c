/* See user_update.h. A change is computed from the applied table, and is written only if the stamp is still that
 * table's; otherwise it is retried. So two administrators cannot remove each other, and no id is assigned twice. */
#include "replication/server/users/user_update.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/conditional_write.h"
#include "replication/server/users/internal.h"
#include "wal/base/status.h"

#define TRIES 4
#define NOT_RESTRICTED                                                                                                 \
  ". At least one administrator must have no denied commands other than read and write commands. Nothing was changed"
#define PASSWORD_RULES_MAX (2 * PASSWORDS_MAX) /* each costs a scrypt */

struct draft {
  struct user_change *c;
  const struct user_table *t;
  struct users_stamp stamp; /* after the change */
  dw_batch *batch;
};

static bool administers(const struct draft *d, const struct user_record *user) {
  struct user_record fallback;
  const struct user_record *u = &fallback;
  user_fallback(user, d->c->commands, &fallback);
  const bool needs_none = d->c->by == LOGIN_CERTIFICATE || d->c->by == LOGIN_LOCAL;
  return u->flags & USER_ON && u->rights & PERM_ADMIN && (u->passwords || u->flags & USER_NOPASS || needs_none);
}

/* Ignores the users named by the first `names` arguments. */
static bool another_administers(const struct draft *d, size_t names) {
  for (size_t i = 0; i < d->t->count; i++) {
    bool counts = administers(d, &d->t->at[i]->is);
    for (size_t k = 0; counts && k < names; k++)
      counts = table_find(d->t, d->c->word[k], d->c->bytes[k]) != d->t->at[i];
    if (counts) return true;
  }
  return false;
}

static int refuse_lock_out(const struct draft *d) {
  if (!d->t->count)
    return dw_fail(DW_INVALID, "the first user turns on authentication, so it must be an enabled administrator with a "
                               "password. Use the rules 'on >password +@admin'" NOT_RESTRICTED);
  return dw_fail(DW_INVALID, "this change would leave no enabled administrator with a password" NOT_RESTRICTED);
}

/* A NULL value deletes the record. */
static int write_record(dw_batch *b, uint8_t kind, const char *name, const struct buf *val) {
  uint8_t key[1 + USER_NAME_BYTES] = {kind};
  const size_t n = strlen(name);
  memcpy(key + 1, name, n + 1);
  return val ? batch_put_in(b, NS_USERS, key, 1 + n, val->data, val->len) : batch_delete_in(b, NS_USERS, key, 1 + n);
}

static int put_user(const struct draft *d, const struct user_record *u) {
  struct user_record fallback;
  struct buf val = {0};
  user_fallback(u, d->c->commands, &fallback);
  int rc = user_encode(&fallback, &val);
  if (rc == DW_OK) rc = write_record(d->batch, KEY_USER, u->name, &val);
  val.len = 0;
  if (rc == DW_OK && u->command_rules_n) rc = user_rules_encode(u, &fallback, &val);
  if (rc == DW_OK) rc = write_record(d->batch, KEY_RULES, u->name, u->command_rules_n ? &val : NULL);
  buf_free(&val);
  return rc;
}

static int delete_user(dw_batch *b, const struct user_record *u) {
  int rc = write_record(b, KEY_USER, u->name, NULL);
  if (rc == DW_OK) rc = write_record(b, KEY_RULES, u->name, NULL);
  return rc ? rc : write_record(b, KEY_READS_CHANGED, u->name, NULL); /* the name may return with other patterns */
}

/* ---- setting ----------------------------------------------------------------------------------------- */

static int refuse_rule(const uint8_t *rule, size_t n) {
  const bool secret = n && (rule[0] == '>' || rule[0] == '<');
  return dw_fail_prefix(DW_INVALID, "Error in ACL SETUSER modifier '%.*s%s'", secret ? 1 : (int)(n < 128 ? n : 128),
                        (const char *)rule, secret ? "..." : "");
}

static int apply_rules(const struct user_change *c, struct user_record *u) {
  unsigned passwords = 0;
  for (size_t i = 1; i < c->count; i++) {
    passwords += c->bytes[i] && (c->word[i][0] == '>' || c->word[i][0] == '<');
    if (passwords > PASSWORD_RULES_MAX)
      return dw_fail(DW_INVALID, "one ACL SETUSER command can add or remove at most %u passwords", PASSWORD_RULES_MAX);
    const int rc = rule_apply(u, c->word[i], c->bytes[i], &scrypt_tools, c->commands);
    if (rc) return rc == DW_INVALID ? refuse_rule(c->word[i], c->bytes[i]) : rc;
  }
  return DW_OK;
}

/* While no login is required, `default` implicitly exists with all permissions, as in Redis. */
static int begin_user(struct draft *d, struct user_record *u) {
  static const char *const everything[] = {"on", "nopass", "~*", "&*", "+@all"};
  uint8_t key[NAME_KEY_BYTES];
  if (d->t->count == USERS_MAX) return dw_fail(DW_INVALID, "a cluster can have at most %u users", USERS_MAX);
  if (d->stamp.next_id == UINT32_MAX) return dw_fail(DW_INVALID, "cannot create the user: all user ids have been used");
  user_begin(u, d->c->word[0], d->c->bytes[0], d->stamp.next_id++);
  for (size_t i = 0; d->t->open && strcmp(u->name, USER_DEFAULT) == 0 && i < sizeof everything / sizeof *everything;
       i++)
    (void)rule_apply(u, everything[i], strlen(everything[i]), NULL, d->c->commands);
  name_key(u->id, key);
  return batch_put_in(d->batch, NS_USERS, key, sizeof key, u->name, strlen(u->name));
}

static int draft_set(struct draft *d) {
  const uint8_t *name = d->c->word[0];
  const size_t n = d->c->bytes[0];
  if (memchr(name, ' ', n) || memchr(name, 0, n))
    return dw_fail(DW_INVALID, "Usernames can't contain spaces or null characters");
  if (!user_name_valid(name, n))
    return dw_fail(DW_INVALID, "a user name must be 1 to %u visible ASCII characters, and must not begin with '('",
                   USER_NAME_BYTES - 1);
  const struct user *before = table_find(d->t, name, n);
  struct user_record u = {0};
  if (before) u = before->is;
  int rc = before ? DW_OK : begin_user(d, &u);
  const struct user_record old = u; /* a new user has no patterns, except for the implicit `default` */
  if (rc == DW_OK) rc = apply_rules(d->c, &u);
  if (rc) return rc;
  const bool matters = !d->t->count || (before && before->is.flags & USER_ON && before->is.rights & PERM_ADMIN);
  if (matters && !administers(d, &u) && !another_administers(d, 1)) return refuse_lock_out(d);
  rc = acl_format_user(&u, false, &d->c->told);
  if (rc == DW_OK) rc = put_user(d, &u);
  if (rc || (!before && !old.patterns_n) || user_same_read_patterns(&old, &u)) return rc;
  return write_record(d->batch, KEY_READS_CHANGED, u.name, NULL);
}

/* ---- deleting ---------------------------------------------------------------------------------------- */

static int draft_delete(struct draft *d) {
  bool named[USERS_MAX] = {false}, matters = false;
  int rc = DW_OK;
  for (size_t k = 0; k < d->c->count; k++) {
    const struct user *one = table_find(d->t, d->c->word[k], d->c->bytes[k]);
    if (d->c->bytes[k] == strlen(USER_DEFAULT) && memcmp(d->c->word[k], USER_DEFAULT, d->c->bytes[k]) == 0 &&
        d->t->open)
      return dw_fail(DW_INVALID, "The 'default' user cannot be removed");
    for (size_t i = 0; one && i < d->t->count; i++) named[i] |= d->t->at[i] == one;
  }
  for (size_t i = 0; rc == DW_OK && i < d->t->count; i++) {
    const struct user_record *u = &d->t->at[i]->is;
    if (!named[i]) continue;
    matters |= u->flags & USER_ON && u->rights & PERM_ADMIN;
    if (d->c->deleted++) rc = buf_append(&d->c->told, " ", 1);
    if (rc == DW_OK) rc = buf_append(&d->c->told, u->name, strlen(u->name));
    if (rc == DW_OK) rc = delete_user(d->batch, u);
  }
  return rc == DW_OK && matters && !another_administers(d, d->c->count) ? refuse_lock_out(d) : rc;
}

/* ---- writing ----------------------------------------------------------------------------------------- */

static const uint8_t stamp_key[] = {KEY_STAMP};

static int see_stamp(void *stamp, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return stamp_decode(val, n, stamp);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct draft *d = arg;
  struct users_stamp logged = {0};
  (void)out;
  const int rc = write_view_get(v, NS_USERS, stamp_key, sizeof stamp_key, see_stamp, &logged);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (logged.changes == d->t->stamp.changes) return DW_OK;
  return dw_fail(DW_CONFLICT, "another change to the users is in progress. Nothing was changed; try again");
}

/* A change without effect is also checked against the WAL, because "no such user" must hold for commits that are
 * logged but not yet applied. */
static int write_draft(struct users *u, struct draft *d) {
  uint8_t stamp[STAMP_BYTES];
  const struct conditional_write write = {decide, d};
  if (!dw_batch_count(d->batch)) return conditional_write(u->e, NULL, NULL, &write, &d->c->lsn);
  d->stamp.changes++;
  stamp_encode(&d->stamp, stamp);
  int rc = batch_put_in(d->batch, NS_USERS, stamp_key, sizeof stamp_key, stamp, sizeof stamp);
  if (rc == DW_OK) rc = engine_upgrade_before_write(u->e);
  return rc ? rc : conditional_write(u->e, NULL, d->batch, &write, &d->c->lsn);
}

static int try_once(struct users *u, struct user_change *c, int (*make)(struct draft *)) {
  struct user_table *t = users_table(u);
  if (!t) return dw_fail_prefix(DW_STALE, "cannot read the users, so nothing was changed");
  struct draft d = {c, t, t->stamp, dw_batch_create()};
  c->told.len = c->deleted = 0;
  int rc = d.batch ? DW_OK : dw_fail_nomem(0);
  if (rc == DW_OK && t->partial)
    rc = dw_fail(DW_UNSUPPORTED,
                 "this release cannot change users, because a newer release has modified them. Nothing was changed");
  if (rc == DW_OK) rc = make(&d);
  if (rc == DW_OK) rc = write_draft(u, &d);
  dw_batch_destroy(d.batch);
  table_release(t);
  return rc;
}

static int change(struct users *u, struct user_change *c, int (*make)(struct draft *)) {
  if (c->count > CHANGE_WORDS_MAX)
    return dw_fail(DW_INVALID, "a command that changes users can have at most %u arguments", CHANGE_WORDS_MAX);
  int rc = DW_CONFLICT;
  pthread_mutex_lock(&u->change_mu);
  for (int i = 0; rc == DW_CONFLICT && i < TRIES; i++) rc = try_once(u, c, make);
  pthread_mutex_unlock(&u->change_mu);
  return rc;
}

int users_set(struct users *u, struct user_change *c) {
  return change(u, c, draft_set);
}

int users_delete(struct users *u, struct user_change *c) {
  return change(u, c, draft_delete);
}
