#include "engine/role/removed.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

void removed_open(dw_engine *e) {
  atomic_store(&e->quorum.removed, e->node.removed);
  if (e->node.removed) engine_log(e, DW_LOG_WARN, "opening as a follower of no primary: " REMOVED_TEXT);
}

bool engine_removed(const dw_engine *e) {
  return atomic_load(&e->quorum.removed);
}

int engine_refuse_removed(const dw_engine *e) {
  return engine_removed(e) ? dw_fail(DW_INVALID, REMOVED_TEXT) : DW_OK;
}

int engine_mark_removed(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  atomic_store(&e->quorum.removed, true);
  role_cease_if_removed(e, &done);
  const bool stored = e->node.removed;
  engine_unlock(e);
  pipeline_wake(&done);
  if (stored) return DW_OK;

  pthread_mutex_lock(&e->node_mu);
  engine_lock(e);
  struct node_file node = e->node;
  engine_unlock(e);
  node.removed = node.follows = true;
  const int rc = role_save_node(e, &node);
  pthread_mutex_unlock(&e->node_mu);
  return rc;
}
