/* Syncs that run in parallel with opening the store.
 *
 * RocksDB syncs five to ten files and directories in sequence before it is open. Meanwhile a second thread syncs
 * what does not depend on the store. An engine without threads does this first.
 *
 *   data directory without a log   its entry in its parent, the entries of the store and the log, and KNOWN
 *   data directory with a log      the entries of the log's directory
 *   a primary with a log, also     NODE, with the number of the next epoch reserved
 *
 * A step that fails here is repeated where its result is needed, and the error is reported there. */
#include "engine/lifecycle/open_parallel_sync.h"

#include <stdlib.h>

#include "engine/core/internal.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

/* Returns the epoch to reserve, or 0. A node with peers reserves none, because it may turn out to be a follower. */
static uint64_t next_epoch(dw_engine *e) {
  const struct node_file *n = &e->node;
  uint32_t draw = 0;
  if (!is_primary(e) || !engine_alone(e) || n->follows || !n->own_epoch || n->promised_epoch > n->own_epoch) return 0;
  if (e->env->ops->random(e->env, &draw, sizeof draw)) return 0;
  return epoch_next_opening(n->own_epoch, draw);
}

static void *work(void *arg) {
  struct parallel_sync *b = arg;
  dw_engine *e = b->e;
  if (b->has_log) {
    b->log_named = e->env->ops->sync_dir(e->env, b->log) == DW_OK;
    if (b->node.own_epoch) b->noted = node_file_save(e->env, e->dir, &b->node) == DW_OK;
  } else {
    b->named = env_sync_parent(e->env, e->name) == DW_OK;
    if (b->made) b->log_named = known_save_new(e);
  }
  return NULL;
}

static bool make_folders(dw_engine *e, const char *log) {
  char *store = path_generation(e->dir, "store", e->node.generation);
  bool made = store && e->env->ops->mkdir(e->env, store) == DW_OK && e->env->ops->mkdir(e->env, log) == DW_OK;
  free(store);
  return made;
}

int parallel_sync_begin(dw_engine *e, struct parallel_sync *b) {
  *b = (struct parallel_sync){.e = e, .log = path_generation(e->dir, "wal", e->node.generation), .node = e->node};
  int rc = b->log ? wal_exists(e->env, b->log, &b->has_log) : DW_NO_MEMORY;
  if (rc) {
    free(b->log);
    return rc;
  }
  b->node.own_epoch = b->has_log ? next_epoch(e) : 0;
  /* A follower's log is made when it meets its primary. */
  b->made = !b->has_log && known_first_save_pending(e) && !hash128_zero(&e->node.cluster_id) && make_folders(e, b->log);
  b->threaded = e->threads && thread_start(&b->thread, work, b, "dw-open") == DW_OK;
  if (!b->threaded) work(b);
  return DW_OK;
}

int parallel_sync_end(struct parallel_sync *b, bool there, int rc) {
  dw_engine *e = b->e;
  if (b->threaded) pthread_join(b->thread, NULL);
  free(b->log);
  e->log_named = b->log_named;
  if (b->node.own_epoch) e->node.own_epoch = b->node.own_epoch; /* NODE may hold it even if the save failed */
  if (b->noted) e->noted_epoch = b->node.own_epoch;
  if (rc || b->has_log || b->named) return rc;
  /* If the directory already existed, we may lack permission to open its parent. Its creator must sync it. */
  rc = env_sync_parent(e->env, e->name);
  return there ? DW_OK : rc;
}
