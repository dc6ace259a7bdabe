/* Logins, and how changes to users affect them. See users.h. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/users/internal.h"
#include "wal/base/status.h"

#define EVERYTHING                                                                                                     \
  .flags = USER_ON, .rights = PERMS_ALL, .patterns_n = 6, .patterns = {READ_AND_WRITE, 1, '*', PATTERN_CHANNEL, 1, '*'}

static struct user local = {.is = {.name = "(local socket)", .id = USER_ID_LOCAL, EVERYTHING}};
static struct user first_admin = {.is = {.name = "(admin certificate)", .id = USER_ID_FIRST_ADMIN, EVERYTHING}};
static struct user node = {.is = {.name = "(node certificate)", .id = USER_ID_NODE, .flags = USER_ON}};

int users_open(dw_engine *e, const struct users_options *opt, struct users **out) {
  struct users *u = calloc(1, sizeof *u);
  if (!u) return dw_fail_nomem(sizeof *u);
  u->e = e;
  u->opt = *opt;
  u->changes = engine_users_changes(e);
  u->complained = UINT64_MAX;
  pthread_mutex_init(&u->mu, NULL);
  pthread_mutex_init(&u->change_mu, NULL);
  table_release(users_table(u)); /* read now, while memory is available: a node without users never reads again */
  *out = u;
  return DW_OK;
}

void users_close(struct users *u) {
  if (!u) return;
  password_workers_free(u);
  table_release(u->table);
  pthread_mutex_destroy(&u->mu);
  pthread_mutex_destroy(&u->change_mu);
  free(u);
}

static struct user *user_without_login(const struct user_table *t) {
  struct user *one = table_find(t, USER_DEFAULT, strlen(USER_DEFAULT));
  return one && one->is.flags == (USER_ON | USER_NOPASS) ? one : NULL;
}

bool users_login_required(struct users *u) {
  struct user_table *t = u ? users_table(u) : NULL;
  const bool required = u && (!t || (!t->open && !user_without_login(t)));
  table_release(t);
  return required;
}

bool users_any(struct users *u) {
  struct user_table *t = u ? users_table(u) : NULL;
  const bool any = t && (t->count || t->partial);
  table_release(t);
  return any;
}

/* ---- logins ------------------------------------------------------------------------------------------ */

void login_end(struct login *l) {
  user_release(l->user);
  *l = (struct login){0};
}

void login_set(struct login *l, enum login_by by, struct user *one, const uint8_t hash[PASSWORD_HASH_BYTES]) {
  struct login made = {.by = by, .id = one->is.id, .user = user_hold(one)};
  if (hash) memcpy(made.hash, hash, sizeof made.hash);
  login_end(l);
  *l = made;
}

const char *login_name(const struct login *l) {
  return l->user ? l->user->is.name : "";
}

void users_login_local(struct login *l) {
  login_set(l, LOGIN_LOCAL, &local, NULL);
}

void users_login_node(struct login *l) {
  login_set(l, LOGIN_NODE, &node, NULL);
}

/* `t` is NULL if this node cannot read its users. */
static struct user *user_of_certificate(const struct user_table *t, const char *name) {
  if (!t || !(t->count || t->partial)) return strcmp(name, USER_FIRST_ADMIN) == 0 ? &first_admin : NULL;
  struct user *one = table_find(t, name, strlen(name));
  return one && one->is.flags & USER_ON ? one : NULL;
}

bool users_login_certificate(struct users *u, const char *name, struct login *l) {
  if (!u) return false;
  struct user_table *t = users_table(u);
  struct user *one = user_of_certificate(t, name);
  if (one) login_set(l, LOGIN_CERTIFICATE, one, NULL);
  table_release(t);
  return one != NULL;
}

bool users_may_replicate(struct users *u, const char *name) {
  struct user_table *t = u ? users_table(u) : NULL;
  const struct user *one = t ? user_of_certificate(t, name) : NULL;
  const bool may = one && user_has(&one->is, PERM_REPLICATE);
  table_release(t);
  return may;
}

/* Returns the current version of the login's user, or NULL if its credentials are no longer valid. */
static struct user *user_now(const struct user_table *t, const struct login *l) {
  if (l->user == &first_admin) return user_of_certificate(t, USER_FIRST_ADMIN);
  struct user *one = table_find(t, l->user->is.name, strlen(l->user->is.name));
  if (!one || one->is.id != l->id || !(one->is.flags & USER_ON)) return NULL;
  const bool holds =
      l->by == LOGIN_CERTIFICATE || one->is.flags & USER_NOPASS || user_password_index(&one->is, l->hash) >= 0;
  return holds ? one : NULL;
}

static enum access_state stands(const struct user_table *t, struct login *l) {
  if (!t) return l->user == &first_admin ? ACCESS_GRANTED : ACCESS_UNKNOWN;
  struct user *one = l->user ? user_now(t, l) : user_without_login(t);
  const bool ends = !one && l->user && l->by != LOGIN_DEFAULT;
  if (!one)
    login_end(l);
  else if (one != l->user)
    login_set(l, l->user ? l->by : LOGIN_DEFAULT, one, l->hash);
  return one || t->open ? ACCESS_GRANTED : ends ? ACCESS_REVOKED : ACCESS_NEEDS_LOGIN;
}

enum access_state users_refresh_login(struct users *u, struct login *l) {
  if (!u) return ACCESS_GRANTED;
  uint64_t version = atomic_load_explicit(u->changes, memory_order_acquire);
  if (l->served && l->seen == version) return ACCESS_GRANTED;
  enum access_state s = ACCESS_GRANTED;
  bool lasts = true;
  if (l->by != LOGIN_LOCAL && l->by != LOGIN_NODE) {
    struct user_table *t = users_table(u);
    s = stands(t, l);
    lasts = t && version % 2 == 0;
    table_release(t);
  }
  l->served = s == ACCESS_GRANTED && lasts;
  l->seen = version;
  return s;
}

bool users_allow(struct users *u, struct login *l, unsigned rights) {
  return users_refresh_login(u, l) == ACCESS_GRANTED && (!l->user || user_has(&l->user->is, rights));
}

/* ---- names ------------------------------------------------------------------------------------------- */

const char *table_name_of(const struct user_table *t, uint32_t id) {
  const struct user *const built_in[] = {&local, &first_admin, &node};
  for (size_t i = 0; i < sizeof built_in / sizeof built_in[0]; i++)
    if (built_in[i]->is.id == id) return built_in[i]->is.name;
  for (size_t i = 0; t && i < t->count; i++)
    if (t->at[i]->is.id == id) return t->at[i]->is.name;
  return NULL;
}

static int see_name(void *out, const char *val, size_t n) {
  if (!user_name_valid(val, n)) return dw_fail(DW_UNSUPPORTED, "only a newer release can read this user's name");
  snprintf(out, USER_NAME_BYTES, "%.*s", (int)n, val);
  return DW_OK;
}

int users_name_of(dw_engine *e, uint32_t id, char name[USER_NAME_BYTES]) {
  uint8_t key[NAME_KEY_BYTES];
  const char *built_in = table_name_of(NULL, id);
  name_key(id, key);
  snprintf(name, USER_NAME_BYTES, "%s", built_in ? built_in : "");
  return built_in ? DW_OK : engine_look(e, NULL, NS_USERS, key, sizeof key, see_name, name);
}
