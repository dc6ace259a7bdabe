/* See diverged_rewrite.h. */
#include "engine/role/diverged_rewrite.h"

#include <pthread.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/lifecycle/identity.h"
#include "engine/maintenance/disk_space.h"
#include "engine/role/diverged.h"
#include "engine/store/rewrite_space.h"

/* Without it, encrypting a file could bring back what an erasure has just removed from it. */
static pthread_mutex_t one_at_a_time = PTHREAD_MUTEX_INITIALIZER;

struct file_rewrite {
  struct env *env;
  const char *dir, *path;
  diverged_block_fn *fn;
  void *arg;
  struct diverged_header header; /* of the new file */
  bool changed;
};

/* Without `to`, it only sets w->changed and the new size. */
static int copy_blocks(struct file_rewrite *w, struct env_file *to) {
  struct diverged_header *h = &w->header;
  struct diverged_file *from = NULL;
  struct wal_block *block;
  uint8_t head[DIVERGED_HEADER_BYTES];
  int rc = diverged_open(w->env, w->path, h, &from);
  if (rc) return rc;
  h->bytes = 0;
  h->end.chain = diverged_start(h)->chain;
  while (rc == DW_OK && (rc = diverged_next(from, &block)) == DW_OK) {
    if ((rc = w->fn(w->arg, &block, &w->changed)) == DW_OK && to) {
      block_header_seal(&block->h, &h->end.chain, block->bytes);
      rc = env_pwrite(w->env, to, DIVERGED_HEADER_BYTES + h->bytes, block->bytes, block_total_bytes(&block->h));
      h->end.chain = block->h.chain;
    }
    h->bytes += block_total_bytes(&block->h);
    wal_block_unref(block);
  }
  diverged_close(from);
  if (rc != DW_NOT_FOUND) return rc;
  diverged_header_encode(h, head);
  return to ? env_pwrite(w->env, to, 0, head, sizeof head) : DW_OK;
}

static int check_space(dw_engine *e, const struct file_rewrite *w) {
  const struct env_space disk = rewrite_space_measure(w->env, w->dir);
  const struct rewrite_size size = {
      .input_bytes = w->header.bytes, .memtable_bytes = engine_options(e)->memtable_bytes, .input_stays = true};
  const uint64_t needed = rewrite_space_needed(&size, disk.total_bytes);
  const int rc = rewrite_space_check(needed, disk.free_bytes);
  disk_space_note_file_rewrite(e, rc ? needed : 0);
  return rc;
}

static int replace_file(struct file_rewrite *w) {
  struct env *env = w->env;
  struct env_file *old = NULL, *made = NULL;
  char *temporary = path_join(w->dir, "erasure.tmp");
  int rc = temporary ? env->ops->open(env, temporary, ENV_CREATE, &made) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = env->ops->truncate(made, 0);
  if (rc == DW_OK) rc = copy_blocks(w, made);
  if (rc == DW_OK) rc = env->ops->fdatasync(made);
  if (rc == DW_OK) rc = env->ops->open(env, w->path, ENV_WRITE, &old);
  if (rc == DW_OK) rc = env->ops->rename(env, temporary, w->path);
  if (rc == DW_OK) rc = env->ops->sync_dir(env, w->dir);
  if (rc == DW_OK) rc = wal_overwrite_file(env, old);
  if (old) env->ops->close(old);
  if (made) env->ops->close(made);
  free(temporary);
  return rc;
}

int diverged_rewrite(dw_engine *e, const char *name, diverged_block_fn *fn, void *arg, bool *changed) {
  char *dir = path_join(engine_dir(e), DIVERGED_DIR), *path = dir ? path_join(dir, name) : NULL;
  struct file_rewrite w = {.env = engine_env(e), .dir = dir, .path = path, .fn = fn, .arg = arg};
  pthread_mutex_lock(&one_at_a_time);
  int rc = path ? copy_blocks(&w, NULL) : DW_NO_MEMORY;
  if (rc == DW_OK && w.changed && (rc = check_space(e, &w)) == DW_OK) rc = replace_file(&w);
  pthread_mutex_unlock(&one_at_a_time);
  *changed = w.changed;
  free(path);
  free(dir);
  return rc;
}
