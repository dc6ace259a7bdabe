/* Manages the WAL's disk space on copy-on-write file systems (btrfs, zfs, bcachefs).
 *
 * On other file systems a segment is preallocated, so writes into it cannot run out of space. With copy-on-write,
 * even an overwrite needs new space, so preallocating and zeroing would be wasted work. Segments therefore grow as
 * they are written and are never recycled, and a failed write is undone by truncating the file.
 *
 * DIR/reserve holds space for the work that must continue on a full disk: undoing writes, sync markers, epoch
 * records, deleting old segments, and the next open. Commits are refused before the reserve is used. After that they
 * are refused without a write attempt until space is free again:
 *
 *   accepting -> refusing    little space is left, or a commit runs out of space
 *   refusing -> accepting    a new reserve was written, and enough space is left */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/internal.h"

#define RESERVE_BYTES (1u << 20)
#define LEFT_BYTES (4u << 20) /* commits may not use this: the store must flush before segments can be deleted */
#define LOOK_NS 100000000u

static char *path_in(const char *dir, const char *name) {
  size_t n = strlen(dir) + strlen(name) + 2;
  char *path = malloc(n);
  if (path)
    snprintf(path, n, "%s/%s", dir, name);
  else
    dw_fail_nomem(n);
  return path;
}

void wal_free_reserve(struct env *env, const char *dir) {
  char *path = path_in(dir, WAL_RESERVE);
  if (path) (void)env->ops->unlink(env, path); /* usually there is none */
  free(path);
}

void look_at_disk(struct wal *w) {
  struct env_space disk = {0};
  if (w->env->ops->disk_space)
    (void)w->env->ops->disk_space(w->env, w->dir, &disk); /* a failed write can reveal it later */
  w->copies = disk.copies;
  w->room = true;
}

static bool little_left(struct wal *w, uint64_t *left) {
  struct env_space disk;
  if (!w->env->ops->disk_space || w->env->ops->disk_space(w->env, w->dir, &disk)) return false;
  *left = disk.free_bytes;
  return *left < LEFT_BYTES && *left < disk.total_bytes / 16; /* keeps small disks usable */
}

/* Writes random bytes, which the file system cannot compress. */
static int fill(struct wal *w, const char *path) {
  uint8_t *bytes = malloc(RESERVE_BYTES);
  struct env_file *f = NULL;
  int rc = bytes ? w->env->ops->random(w->env, bytes, RESERVE_BYTES) : dw_fail_nomem(RESERVE_BYTES);
  if (rc == DW_OK) rc = w->env->ops->open(w->env, path, ENV_CREATE, &f);
  if (rc == DW_OK) rc = env_pwrite(w->env, f, 0, bytes, RESERVE_BYTES);
  if (rc == DW_OK) rc = w->env->ops->fdatasync(f);
  if (f) w->env->ops->close(f);
  free(bytes);
  return rc;
}

/* Deletes the spare segments that were created before the file system was known to be copy-on-write. */
static void drop_spares(struct wal *w) {
  pthread_mutex_lock(&w->mu);
  while (w->spare_count) {
    (void)w->env->ops->unlink(w->env, w->spares[--w->spare_count]); /* the next open retries */
    free(w->spares[w->spare_count]);
  }
  pthread_mutex_unlock(&w->mu);
}

static int reserve_renew(struct wal *w) {
  drop_spares(w);
  char *path = path_in(w->dir, WAL_RESERVE), *tmp = path_in(w->dir, WAL_RESERVE_TMP);
  int rc = path && tmp ? fill(w, tmp) : DW_NO_MEMORY; /* keeps the old reserve, to prove that more space is free */
  if (rc == DW_OK) rc = w->env->ops->rename(w->env, tmp, path);
  if (rc && tmp) {
    const struct dw_message why = dw_error_keep();
    (void)w->env->ops->unlink(w->env, tmp);
    dw_fail_again(rc, &why);
  }
  uint64_t left;
  if (rc == DW_OK) w->reserved = true;
  if (rc == DW_OK && little_left(w, &left))
    rc =
        dw_fail(DW_NO_SPACE, "%s: the disk is almost full: only %llu bytes are left", w->dir, (unsigned long long)left);
  w->room = rc == DW_OK;
  free(path);
  free(tmp);
  return rc;
}

int prepare_room(struct wal *w) {
  int rc = w->room && w->reserved ? DW_OK : reserve_renew(w);
  if (rc) return rc;
  pthread_mutex_lock(&w->mu);
  const uint64_t next = w->segment_bytes, room = w->for_files;
  pthread_mutex_unlock(&w->mu);
  if (room >= next) return DW_OK;
  return dw_fail(DW_NO_SPACE, "%s: no space left for a new WAL file of %llu bytes", w->dir, (unsigned long long)next);
}

bool reserve_release(struct wal *w) {
  const struct dw_message why = dw_error_keep(); /* the caller reports the full disk, not a missing reserve */
  char *path = path_in(w->dir, WAL_RESERVE);
  bool there = path && w->env->ops->unlink(w->env, path) == DW_OK;
  free(path);
  dw_fail_again(DW_NO_SPACE, &why);
  w->room = w->reserved = false;
  return there;
}

int check_room(struct wal *w) {
  if (!w->copies) return DW_OK;
  uint64_t left, now = w->env->ops->mono_ns(w->env);
  if (w->room && now - w->looked_ns >= LOOK_NS) {
    w->looked_ns = now;
    if (little_left(w, &left)) w->room = false;
  }
  if (w->room) return DW_OK;
  return dw_fail(DW_NO_SPACE, "%s: the disk is full: the WAL refuses writes until space is freed", w->dir);
}

int cut_file(struct wal *w, struct env_file *file, uint64_t bytes) {
  int rc = w->env->ops->truncate(file, bytes);
  return rc == DW_NO_SPACE && reserve_release(w) ? w->env->ops->truncate(file, bytes) : rc;
}
