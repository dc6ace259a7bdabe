/* See user_table.h. An unchanged user is shared with the previous table. A changed user keeps its cache of verified
 * passwords. */
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/users/internal.h"
#include "wal/base/status.h"

struct user *user_hold(struct user *u) {
  if (u && atomic_load_explicit(&u->refs, memory_order_relaxed))
    atomic_fetch_add_explicit(&u->refs, 1, memory_order_relaxed);
  return u;
}

void user_release(struct user *u) {
  if (!u || !atomic_load_explicit(&u->refs, memory_order_relaxed)) return;
  if (atomic_fetch_sub_explicit(&u->refs, 1, memory_order_acq_rel) != 1) return;
  explicit_bzero(u->proven, sizeof u->proven);
  free(u);
}

const struct user_record *user_is(const struct user *u) {
  return u ? &u->is : NULL;
}

void table_release(struct user_table *t) {
  if (!t || atomic_fetch_sub_explicit(&t->refs, 1, memory_order_acq_rel) != 1) return;
  for (size_t i = 0; i < t->count; i++) user_release(t->at[i]);
  free(t->at);
  free(t);
}

struct user *table_find(const struct user_table *t, const void *name, size_t n) {
  for (size_t low = 0, high = n ? t->count : 0; low < high;) {
    const size_t mid = (low + high) / 2;
    const int order = key_cmp(t->at[mid]->is.name, strlen(t->at[mid]->is.name), name, n);
    if (!order) return t->at[mid];
    if (order < 0)
      low = mid + 1;
    else
      high = mid;
  }
  return NULL;
}

/* ---- reading ----------------------------------------------------------------------------------------- */

/* Takes ownership of `fresh`. */
static struct user *with_memory(struct user *fresh, const struct user_table *before) {
  struct user *old = before ? table_find(before, fresh->is.name, strlen(fresh->is.name)) : NULL;
  if (!old) return fresh;
  if (memcmp((const uint8_t *)&old->is, (const uint8_t *)&fresh->is, sizeof old->is) ==
      0) { /* user_decode zeroes unused bytes */
    free(fresh);
    return user_hold(old);
  }
  for (unsigned i = 0; i < fresh->is.passwords; i++) {
    const int at = user_password_index(&old->is, fresh->is.hash[i]);
    if (at >= 0) memcpy(fresh->proven[i], old->proven[at], sizeof fresh->proven[i]);
  }
  return fresh;
}

static int read_user(struct user_table *t, const char *name, size_t name_n, const char *val, size_t n) {
  if (!t->at && !(t->at = calloc(USERS_MAX, sizeof(struct user *)))) return dw_fail_nomem(0);
  if (t->count == USERS_MAX) return dw_fail(DW_UNSUPPORTED, "the store has more than %u users", USERS_MAX);
  struct user *one = calloc(1, sizeof *one);
  if (!one) return dw_fail_nomem(sizeof *one);
  atomic_init(&one->refs, 1);
  const int rc = user_decode(name, name_n, val, n, &one->is);
  if (rc)
    free(one);
  else
    t->at[t->count++] = one;
  return rc;
}

/* These records sort after all users. One without a user remains from a delete by an older release. */
static int read_rules(struct user_table *t, const char *name, size_t name_n, const char *val, size_t n) {
  struct user *one = table_find(t, name, name_n);
  const int rc = one ? user_rules_decode(val, n, &one->is) : DW_OK;
  return rc == DW_STALE ? DW_OK : rc;
}

static int read_all(struct users *u, struct user_table *t) {
  static const uint8_t from[] = {KEY_STAMP}, to[] = {KEY_RULES + 1};
  dw_iter *it;
  int rc = engine_iter(u->e, NULL, NS_USERS, &(dw_range){from, 1, to, 1}, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    size_t klen, n;
    const char *key = dw_iter_key(it, &klen), *val = dw_iter_value(it, &n);
    t->open = false;
    if (klen == 1 && key[0] == KEY_STAMP) rc = stamp_decode(val, n, &t->stamp);
    if (key[0] == KEY_USER) rc = read_user(t, key + 1, klen - 1, val, n);
    if (key[0] == KEY_RULES) rc = read_rules(t, key + 1, klen - 1, val, n);
    if (rc != DW_UNSUPPORTED) continue;
    if (!t->partial) engine_log(u->e, DW_LOG_WARN, "%s; other users can still log in", dw_last_error());
    t->partial = true;
    rc = DW_OK;
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  for (size_t i = 0; i < t->count; i++) t->at[i] = with_memory(t->at[i], u->table);
  return rc;
}

/* A new follower does not know the users until it has a cluster id. The id arrives with a checkpoint that contains
 * the users, or from a node that has no users. */
static int check_knows(struct users *u) {
  struct engine_identity id;
  if (!u->opt.guarded && !u->opt.closed) return DW_OK;
  engine_identity(u->e, &id);
  return id.has_cluster ? DW_OK : dw_fail(DW_STALE, "this node has not received its cluster's data yet");
}

static bool is_closed(struct users *u) {
  struct engine_identity id;
  engine_identity(u->e, &id);
  if (u->opt.refused && *u->opt.refused) return true;
  return u->opt.closed || (u->opt.exposed && cluster_id_is_protected(&id.cluster_id));
}

struct user_table *table_now(struct users *u) {
  const uint64_t version = atomic_load_explicit(u->changes, memory_order_acquire);
  if (u->table && u->table->version == version && version % 2 == 0) return u->table;
  if (check_knows(u)) return NULL;
  struct user_table *t = calloc(1, sizeof *t);
  if (!t) {
    dw_fail_nomem(sizeof *t);
    return NULL;
  }
  atomic_init(&t->refs, 1);
  t->version = version;
  t->stamp.next_id = USER_ID_FIRST;
  t->open = !is_closed(u);
  if (read_all(u, t) != DW_OK) {
    if (u->complained != version)
      engine_log(u->e, DW_LOG_ERROR, "cannot read the stored users, so their logins and commands are refused: %s",
                 dw_last_error());
    u->complained = version;
    table_release(t);
    return NULL;
  }
  table_release(u->table);
  return u->table = t;
}

struct user_table *users_table(struct users *u) {
  pthread_mutex_lock(&u->mu);
  struct user_table *t = table_now(u);
  if (t) atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);
  pthread_mutex_unlock(&u->mu);
  return t;
}

const atomic_uint_fast64_t *users_version(const struct users *u) {
  return u->changes;
}
