/* See key_guard.h. */
#include "engine/conditional/key_guard.h"

#include "engine/collections/encoding.h"
#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/key_restrictions.h"

void key_guard_set(dw_engine *e, const struct key_guard *guard) {
  e->key_guard = guard;
  key_restriction_set(e, RESTRICTION_GUARD, guard != NULL);
}

const struct key_guard *key_guard_of(const dw_engine *e) {
  return atomic_load_explicit(&e->key_guard, memory_order_acquire);
}

int key_guard_check_read(dw_engine *e, uint8_t ns, struct slice key, struct read_position at) {
  const struct key_guard *guard = key_guard_of(e);
  return guard && ns_is_database(ns) ? guard->check_read(e, ns, key, at) : DW_OK;
}

void write_view_skip_guard(struct write_view *v) {
  v->skips_guard = true;
}

int write_view_check_guard(struct write_view *v, uint8_t ns, struct slice key) {
  if (v->skips_guard) return DW_OK;
  const int rc = key_guard_check_read(v->e, ns, key, (struct read_position){.lsn = UINT64_MAX});
  if (v->worker) return rc;
  if (rc) v->unsettled = true; /* the refusal depends on a record that may not be committed */
  if (rc || !v->locking.takes || ns != NS_USER) return rc;
  return key_guard_of(v->e)->may_change(v, key) ? DW_OK : write_trigger_wait(v); /* the write would lock the key */
}

int key_guard_check_write(struct write_view *v) {
  const struct key_guard *guard = key_guard_of(v->e);
  const dw_batch *out = v->out;
  struct slice own = {0};
  if (!guard || v->skips_guard) return DW_OK;
  int rc = v->drop ? DW_OK : write_view_batch(v, &own.data, &own.n);
  if (rc == DW_OK && own.n) rc = guard->check_write(v, own);
  if (rc || !out->ops) return rc;
  return guard->check_write(v, (struct slice){out->body.data + out->ext_bytes, out->body.len - out->ext_bytes});
}
