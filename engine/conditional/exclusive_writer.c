/* See exclusive_writer.h. */
#include "engine/conditional/exclusive_writer.h"

#include "engine/commit/submit/probe_write.h"
#include "engine/conditional/conditional_write_state.h"
#include "wal/base/status.h"

void exclusive_writer_set(dw_engine *e, const char *refusal) {
  atomic_store(&e->conditional_writes->exclusive_refusal, refusal);
}

bool exclusive_writer_exists(const dw_engine *e) {
  return has_exclusive_writer(e->conditional_writes);
}

void write_view_be_exclusive(struct write_view *v) {
  v->is_exclusive = true;
}

int write_view_check_exclusive(const struct write_view *v) {
  const char *refusal = atomic_load(&v->e->conditional_writes->exclusive_refusal);
  return refusal && !v->is_exclusive ? dw_fail(DW_INVALID, "%s", refusal) : DW_OK;
}

/* A new primary's probe changes nothing. */
static bool changes_key(const uint8_t *body, size_t at, size_t n) {
  for (struct wal_op op; body_next_op(body, n, &at, &op) == DW_OK;)
    if (ns_is_database(op.key[0]) && !(op.type == OP_DELETE && probe_write_is_key(op.key + 1, op.klen - 1)))
      return true;
  return false;
}

int exclusive_writer_check(struct write_view *v) {
  const uint8_t *own = NULL;
  size_t own_n = 0;
  if (v->is_exclusive) return DW_OK;
  const int rc = v->drop ? DW_OK : write_view_batch(v, &own, &own_n);
  if (rc) return rc;
  return changes_key(own, 0, own_n) || changes_key(v->out->body.data, v->out->ext_bytes, v->out->body.len)
             ? write_view_check_exclusive(v)
             : DW_OK;
}
