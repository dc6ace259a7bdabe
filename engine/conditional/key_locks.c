/* See key_locks.h. */
#include "engine/conditional/key_locks.h"

#include "engine/conditional/key_guard.h"
#include "engine/conditional/long_write_internal.h"
#include "wal/base/status.h"

struct key_locks *engine_key_locks(const dw_engine *e) {
  return &e->conditional_writes->locks;
}

void key_locks_invalidate(dw_engine *e) {
  struct key_locks *l = engine_key_locks(e);
  l->loaded = false;
  l->released = true;
  l->in_use = l->epoch || log_may_have_locks(e);
}

bool key_locks_are_held(const dw_engine *e, const dw_token *holder) {
  const struct key_locks *l = engine_key_locks(e);
  return long_wait_of(holder) ? long_wait_goes_on(e, holder) : l->loaded && lock_table_has(&l->table, holder);
}

struct locking_write *write_view_locking(struct write_view *v) {
  return &v->locking;
}

int write_view_lock_read(struct write_view *v, const struct key_lock *l) {
  return v->protection.is_running ? long_write_lock_ahead(v, l) : engine_key_locks(v->e)->owner->note_read(v, l);
}

static const struct lock_table *table_of(const struct write_view *v) {
  return &engine_key_locks(v->e)->table;
}

int write_view_await_holder(struct write_view *v, const dw_token *holder) {
  if (!holder) return DW_OK;
  v->locking.waits = true;
  engine_key_locks(v->e)->awaited = *holder;
  return dw_fail(DW_WOULD_BLOCK, "this write must wait for a lock");
}

/* Returns NULL if the lock is free. The result may point to `room`. */
static const dw_token *holder_of_lock(struct write_view *v, const struct key_lock *l, dw_token *room) {
  return long_writes_overlap(v, l, room) ? room : lock_table_conflict(table_of(v), l);
}

int write_view_await_long_write(struct write_view *v, const struct key_lock *l) {
  dw_token holder;
  return long_writes_overlap(v, l, &holder) ? write_view_await_holder(v, &holder) : DW_OK;
}

int write_view_await_operations(struct write_view *v, struct slice operations) {
  const dw_token *holder = NULL;
  struct wal_op op;
  dw_token room;
  for (size_t at = 0; !holder && at < operations.n && body_next_op(operations.data, operations.n, &at, &op) == DW_OK;) {
    if (!ns_is_database(op.key[0])) continue;
    const struct key_lock wanted = key_lock_of_op(&op);
    holder = holder_of_lock(v, &wanted, &room);
  }
  return write_view_await_holder(v, holder);
}

int write_view_await_matching(struct write_view *v, key_lock_match_fn matches, const void *arg) {
  dw_token room;
  return write_view_await_holder(
      v, long_writes_search(v, matches, arg, &room) ? &room : lock_table_search(table_of(v), matches, arg));
}

static const dw_token *holder_of(struct write_view *v, uint8_t ns, struct slice key, dw_token *room) {
  return holder_of_lock(v, &(struct key_lock){.flags = LOCK_WRITTEN, .ns = ns, .key = key}, room);
}

bool write_view_is_locked(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  const struct key_guard *guard = ns == NS_USER && !v->skips_guard ? key_guard_of(v->e) : NULL;
  if (guard && !guard->may_change(v, (struct slice){key, klen})) return true;
  return holder_of(v, ns, (struct slice){key, klen}, &(dw_token){{0}}) != NULL;
}

static bool meets_prefix(const void *prefix, const struct key_lock *l) {
  return key_lock_meets_prefix(l, *(const struct slice *)prefix);
}

int write_view_await_key(struct write_view *v, const void *key, size_t klen, bool prefix) {
  const struct slice name = {key, klen};
  const dw_token *holder = NULL;
  dw_token room;
  if (prefix) return write_view_await_matching(v, meets_prefix, &name);
  for (unsigned db = 0; !holder && db < DATABASES; db++) holder = holder_of(v, database_ns(db), name, &room);
  return write_view_await_holder(v, holder);
}
