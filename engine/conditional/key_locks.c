/* See key_locks.h. */
#include "engine/conditional/key_locks.h"

#include "engine/conditional/conditional_write_state.h"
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

struct locking_write *write_view_locking(struct write_view *v) {
  return &v->locking;
}

int write_view_lock_read(struct write_view *v, const struct key_lock *l) {
  return engine_key_locks(v->e)->owner->note_read(v, l);
}

static const struct lock_table *table_of(const struct write_view *v) {
  return &engine_key_locks(v->e)->table;
}

int write_view_await_holder(struct write_view *v, const dw_token *holder) {
  if (!holder) return DW_OK;
  v->locking.waits = true;
  engine_key_locks(v->e)->awaited = *holder;
  return dw_fail(DW_WOULD_BLOCK, "this write must wait for a prepared transaction");
}

int write_view_await_operations(struct write_view *v, struct slice operations) {
  const dw_token *holder = NULL;
  struct wal_op op;
  for (size_t at = 0; !holder && at < operations.n && body_next_op(operations.data, operations.n, &at, &op) == DW_OK;) {
    if (!ns_is_database(op.key[0])) continue;
    const struct key_lock wanted = key_lock_of_op(&op);
    holder = lock_table_conflict(table_of(v), &wanted);
  }
  return write_view_await_holder(v, holder);
}

int write_view_await_matching(struct write_view *v, bool (*matches)(const void *arg, const struct key_lock *),
                              const void *arg) {
  return write_view_await_holder(v, lock_table_search(table_of(v), matches, arg));
}

static const dw_token *holder_of(struct write_view *v, uint8_t ns, struct slice key) {
  return lock_table_conflict(table_of(v), &(struct key_lock){.flags = LOCK_WRITTEN, .ns = ns, .key = key});
}

bool write_view_is_locked(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  return holder_of(v, ns, (struct slice){key, klen}) != NULL;
}

static bool meets_prefix(const void *prefix, const struct key_lock *l) {
  return key_lock_meets_prefix(l, *(const struct slice *)prefix);
}

int write_view_await_key(struct write_view *v, const void *key, size_t klen, bool prefix) {
  const struct slice name = {key, klen};
  const dw_token *holder = NULL;
  if (prefix) return write_view_await_matching(v, meets_prefix, &name);
  for (unsigned db = 0; !holder && db < DATABASES; db++) holder = holder_of(v, database_ns(db), name);
  return write_view_await_holder(v, holder);
}
