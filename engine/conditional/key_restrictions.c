/* See key_restrictions.h. */
#include "engine/conditional/key_restrictions.h"

#include "engine/commit/submit/probe_write.h"
#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/key_guard.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

void key_restriction_set(dw_engine *e, unsigned restrictions, bool applies) {
  if (applies)
    e->key_restrictions |= restrictions;
  else
    e->key_restrictions &= ~restrictions;
}

void exclusive_writer_set(dw_engine *e, const char *refusal) {
  atomic_store(&e->conditional_writes->exclusive_refusal, refusal);
  key_restriction_set(e, RESTRICTION_EXCLUSIVE, refusal != NULL);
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

void write_view_be_repair(struct write_view *v) {
  v->is_repair = true;
}

static bool is_suspended(const struct write_view *v) {
  const unsigned restriction = v->locking.releases ? RESTRICTION_SUSPENDED_COMMITS : RESTRICTION_SUSPENDED;
  return v->e->key_restrictions & restriction && !v->is_repair;
}

/* For a coordinator, DW_STALE would mean that this cluster has forgotten the transaction. */
static int check_suspension(const struct write_view *v) {
  const int rc = is_suspended(v) ? withhold_check(v->e) : DW_OK;
  return rc && v->locking.releases ? dw_fail_prefix(DW_TIMEOUT, "nothing was written") : rc;
}

int key_restrictions_check_read(struct write_view *v, uint8_t ns, struct slice key) {
  const int rc = ns_is_database(ns) ? check_suspension(v) : DW_OK;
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
  int rc = v->drop ? DW_OK : write_view_batch(v, &own, &own_n);
  if (rc || !(changes_key(own, 0, own_n) || changes_key(v->out->body.data, v->out->ext_bytes, v->out->body.len)))
    return rc;
  rc = check_suspension(v);
  return rc ? rc : write_view_check_exclusive(v);
}

int key_restrictions_check_write(struct write_view *v) {
  const bool is_reserved = has_exclusive_writer(v->e->conditional_writes);
  const int rc = is_suspended(v) || (is_reserved && !v->is_exclusive) ? refuse_key_changes(v) : DW_OK;
  return rc || is_reserved ? rc : key_guard_check_write(v);
}
