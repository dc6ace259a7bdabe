/* Checkpoints on their way out: a consistent copy of the store and the boundary it stands at.
 *
 * The store flushes its memtable into the copy (our writes bypass its own log), so the copy is complete. Its
 * boundary is read from the copy itself: writes go on while it is made.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay_run.h"
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/core/store_ref.h"
#include "engine/encryption/encryption.h"
#include "engine/lifecycle/identity.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

static int checkpoint_path(dw_engine *e, const char *name, char *path, size_t cap) {
  if (!*name || strchr(name, '/') || *name == '.')
    return dw_fail(DW_INVALID, "invalid checkpoint name '%s': it must not be empty, contain '/' or start with '.'",
                   name);
  int n = snprintf(path, cap, "%s/checkpoints/%s", engine_dir(e), name);
  return n > 0 && (size_t)n < cap ? DW_OK : dw_fail(DW_INVALID, "checkpoint path too long");
}

int engine_checkpoint_create(dw_engine *e, const char *name, struct engine_checkpoint *out) {
  struct env *env = engine_env(e);
  const struct store_ops *ops = engine_store_ops(e);
  int rc = checkpoint_path(e, name, out->path, sizeof out->path);
  if (rc || (rc = withhold_check_checkpoint(e))) return rc;
  char *parent = path_join(engine_dir(e), "checkpoints");
  if (!parent) return DW_NO_MEMORY;
  rc = env->ops->mkdir(env, parent);
  free(parent);
  if (rc) return rc;
  rc = env_remove_tree(env, out->path);
  if (rc) return rc;

  struct store_ref *ref = store_ref_get(e);
  rc = ref->store->ops->checkpoint(ref->store, out->path);
  store_ref_put(ref);
  if (rc == DW_OK) rc = encryption_add_to_checkpoint(e, out->path); /* afterwards, so that it has every file's key */
  if (rc == DW_OK) {
    struct store *copy;
    struct store_options so = {
        .env = env, .block_cache_bytes = 1u << 20, .memtable_bytes = 1u << 20, .read_only = true, .must_exist = true};
    rc = ops->open(out->path, &so, &copy);
    if (rc == DW_OK) {
      rc = ops->marker(copy, true, &out->pos);
      if (rc == DW_OK) rc = delay_refuse_checkpoint(copy, &out->pos);
      ops->close(copy);
    }
  }
  struct engine_identity id;
  engine_identity(e, &id);
  if (rc == DW_OK) store_marker_at_genesis(&out->pos, &id.cluster_id);
  if (rc) {
    char why[400];
    dw_error_copy(why, sizeof why);
    (void)env_remove_tree(env, out->path);
    return dw_fail(rc, "cannot create checkpoint %s: %s", name, why);
  }
  return DW_OK;
}

void engine_checkpoint_drop(dw_engine *e, const char *name) {
  char path[4096];
  if (checkpoint_path(e, name, path, sizeof path) == DW_OK) (void)env_remove_tree(engine_env(e), path);
}
