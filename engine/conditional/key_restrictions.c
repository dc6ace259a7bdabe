/* See key_restrictions.h. */
#include "engine/conditional/key_restrictions.h"

#include "engine/commit/submit/probe_write.h"
#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/exclusive_writer.h"
#include "engine/conditional/key_guard.h"
#include "engine/role/withhold.h"

void key_restriction_set(dw_engine *e, enum key_restriction which, bool applies) {
  if (applies)
    e->key_restrictions |= which;
  else
    e->key_restrictions &= ~(unsigned)which;
}

void write_view_be_repair(struct write_view *v) {
  v->is_repair = true;
}

static bool is_suspended(const struct write_view *v) {
  return v->e->key_restrictions & RESTRICTION_SUSPENDED && !v->is_repair;
}

int key_restrictions_check_read(struct write_view *v, uint8_t ns, struct slice key) {
  const int rc = is_suspended(v) ? withhold_check_read(v->e, ns) : DW_OK;
  return rc || !key_guard_of(v->e) ? rc : write_view_check_guard(v, ns, key);
}

/* A new primary's probe changes nothing. */
static bool changes_key(const uint8_t *body, size_t at, size_t n) {
  for (struct wal_op op; body_next_op(body, n, &at, &op) == DW_OK;)
    if (ns_is_database(op.key[0]) && !(op.type == OP_DELETE && probe_write_is_key(op.key + 1, op.klen - 1)))
      return true;
  return false;
}

static int refuse_key_changes(struct write_view *v) {
  const uint8_t *own = NULL;
  size_t own_n = 0;
  const int rc = v->drop ? DW_OK : write_view_batch(v, &own, &own_n);
  if (rc || !(changes_key(own, 0, own_n) || changes_key(v->out->body.data, v->out->ext_bytes, v->out->body.len)))
    return rc;
  return is_suspended(v) && withhold_check(v->e) ? DW_STALE : write_view_check_exclusive(v);
}

int key_restrictions_check_write(struct write_view *v) {
  const bool is_reserved = has_exclusive_writer(v->e->conditional_writes);
  const int rc = is_suspended(v) || (is_reserved && !v->is_exclusive) ? refuse_key_changes(v) : DW_OK;
  return rc || is_reserved ? rc : key_guard_check_write(v);
}
