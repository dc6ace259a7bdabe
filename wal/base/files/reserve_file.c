/* See reserve_file.h. */
#include "wal/base/files/reserve_file.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>

#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* Held from reading a file's size until truncating it. With an outdated size, a truncation would add a hole, and the
 * file would appear to hold space that it does not have. Files shrink rarely, so all engines share the mutex,
 * although a truncation that hangs then also blocks the other engines' releases. */
static pthread_mutex_t shrink_mu = PTHREAD_MUTEX_INITIALIZER;

static void reset_in_child(void) {
  pthread_mutex_init(&shrink_mu, NULL);
}

static void watch_forks(void) {
  pthread_atfork(NULL, NULL, reset_in_child);
}

/* Removes up to `bytes` from the file's end, and all that lies beyond `max_size`. Returns whether the size fell. */
static bool shrink(struct env *env, struct env_file *f, uint64_t bytes, uint64_t max_size) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  uint64_t size = 0;
  pthread_once(&once, watch_forks);
  pthread_mutex_lock(&shrink_mu);
  int rc = env->ops->size(f, &size);
  const uint64_t new_size = least(size - least(size, bytes), max_size);
  if (rc == DW_OK) rc = env->ops->truncate(f, new_size);
  pthread_mutex_unlock(&shrink_mu);
  return rc == DW_OK && new_size < size;
}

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
  if (env->ops->allocate(f, bytes)) (void)shrink(env, f, 0, size); /* a failed allocation may keep a part */
  env->ops->close(f);
}

bool reserve_file_release(struct env *env, const char *dir, uint64_t bytes) {
  uint64_t size;
  struct env_file *f = open_reserve(env, dir, ENV_WRITE, &size);
  if (!f) return false;
  const bool released = size && shrink(env, f, bytes, UINT64_MAX);
  if (released) (void)env->ops->fdatasync(f); /* journaling file systems reuse the blocks only after a commit */
  env->ops->close(f);
  return released;
}
