/* See exclusive_writer.h. */
#include "engine/conditional/exclusive_writer.h"

#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/key_restrictions.h"
#include "wal/base/status.h"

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
