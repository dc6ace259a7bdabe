/* The functions of dabbawal_operations.h that only read. */
#include "engine/collections/execute/execute.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/engine.h"
#include "wal/base/status.h"

static int check(const char *call, const dw_operation *op, const dw_result *result) {
  const int rc = result ? operation_check(call, op) : dw_fail_null(call, "the output pointer");
  if (rc || !(operation_spec_of(op)->traits & OPERATION_WRITES)) return rc;
  return dw_fail(DW_INVALID, "%s: the operation writes; use dw_operate or dw_txn_operate", call);
}

static int execute_at(struct engine_point *p, void *execution) {
  return execute_in(execution, &(struct keyspace){.point = p});
}

int dw_query(dw_engine *e, const dw_read_options *ro, const dw_operation *op, dw_result *result) {
  CANCEL_GUARD;
  struct execution x = {.op = op};
  int rc = e ? check("dw_query", op, result) : dw_fail_null("dw_query", "the engine");
  if (rc == DW_OK) rc = engine_at_point(e, ro, op->element_count + 2, execute_at, &x);
  execution_finish(&x, rc == DW_OK, result);
  return rc;
}

int dw_snapshot_query(dw_snapshot *s, const dw_operation *op, dw_result *result) {
  CANCEL_GUARD;
  struct execution x = {.op = op};
  int rc = s ? check("dw_snapshot_query", op, result) : dw_fail_null("dw_snapshot_query", "the snapshot");
  if (rc == DW_OK) rc = execute_in(&x, &(struct keyspace){.snapshot = s});
  execution_finish(&x, rc == DW_OK, result);
  return rc;
}
