/* See reserve_file.h. */
#include "wal/base/files/reserve_file.h"

#include <limits.h>
#include <stdio.h>

#include "wal/base/status.h"

static struct env_file *open_reserve(struct env *env, const char *dir, enum env_open_mode mode, uint64_t *size) {
  char path[PATH_MAX];
  struct env_file *f = NULL;
  if (snprintf(path, sizeof path, "%s/RESERVE", dir) >= (int)sizeof path || env->ops->open(env, path, mode, &f))
    return NULL;
  if (env->ops->size(f, size) == DW_OK) return f;
  env->ops->close(f);
  return NULL;
}

uint64_t reserve_file_size(struct env *env, const char *dir) {
  uint64_t size;
  struct env_file *f = open_reserve(env, dir, ENV_READ, &size);
  if (!f) return 0;
  env->ops->close(f);
  return size;
}

void reserve_file_grow(struct env *env, const char *dir, uint64_t bytes) {
  uint64_t size;
  struct env_file *f = open_reserve(env, dir, ENV_CREATE, &size);
  if (!f) return;
  if (env->ops->allocate(f, bytes)) (void)env->ops->truncate(f, size); /* a failed allocation may keep a part */
  env->ops->close(f);
}

bool reserve_file_release(struct env *env, const char *dir, uint64_t bytes) {
  uint64_t size;
  struct env_file *f = open_reserve(env, dir, ENV_WRITE, &size);
  if (!f) return false;
  const bool released = size && env->ops->truncate(f, size > bytes ? size - bytes : 0) == DW_OK;
  if (released) (void)env->ops->fdatasync(f); /* journaling file systems reuse the blocks only after a commit */
  env->ops->close(f);
  return released;
}
