/* Room in the log on a disk that copies on write (btrfs, zfs, bcachefs).
 *
 * Elsewhere a segment's blocks are reserved when it is made, and whatever is written into it has room. Here even the
 * overwriting of a zero takes new space, so reserving and zeroing ahead would only cost: segments grow as they are
 * written, none is recycled, and a write that failed is taken back by cutting the file.
 *
 * DIR/reserve keeps space for what must go on when the disk is full: taking back, marks, epoch records, trimming, the
 * next opening. Commits are refused before it is touched, and from then on without another try, until there is space
 * again:
 *
 *   room ---little is left, or a commit finds no space---> no room ---a new reserve, and some is left---> room
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/internal.h"

#define RESERVE_BYTES (1u << 20)
#define LEFT_BYTES (4u << 20) /* of no use to commits: the store needs some to make room in the log */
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
  if (path) (void)env->ops->unlink(env, path); /* mostly there is none */
  free(path);
}

void look_at_disk(struct wal *w) {
  struct env_space disk = {0};
  if (w->env->ops->disk_space) (void)w->env->ops->disk_space(w->env, w->dir, &disk); /* else it may turn out */
  w->copies = disk.copies;
  w->room = true;
}

static bool little_left(struct wal *w, uint64_t *left) {
  struct env_space disk;
  if (!w->env->ops->disk_space || w->env->ops->disk_space(w->env, w->dir, &disk)) return false;
  *left = disk.free_bytes;
  return *left < LEFT_BYTES && *left < disk.total_bytes / 16; /* a small disk is used as well */
}

/* Random bytes: others are compressed to nothing. */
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

/* Of the time before this disk was known to copy. */
static void drop_spares(struct wal *w) {
  pthread_mutex_lock(&w->mu);
  while (w->spare_count) {
    (void)w->env->ops->unlink(w->env, w->spares[--w->spare_count]); /* or at the next open */
    free(w->spares[w->spare_count]);
  }
  pthread_mutex_unlock(&w->mu);
}

static int reserve_renew(struct wal *w) {
  drop_spares(w);
  char *path = path_in(w->dir, WAL_RESERVE), *tmp = path_in(w->dir, WAL_RESERVE_TMP);
  int rc = path && tmp ? fill(w, tmp) : DW_NO_MEMORY; /* beside the old one: that there is more than it */
  if (rc == DW_OK) rc = w->env->ops->rename(w->env, tmp, path);
  if (rc && tmp) {
    const struct dw_message why = dw_error_keep();
    (void)w->env->ops->unlink(w->env, tmp);
    dw_fail_again(rc, &why);
  }
  uint64_t left;
  if (rc == DW_OK) w->reserved = true;
  if (rc == DW_OK && little_left(w, &left))
    rc = dw_fail(DW_NO_SPACE, "%s: the disk has %llu bytes left", w->dir, (unsigned long long)left);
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
  return dw_fail(DW_NO_SPACE, "%s: no space left for a file of %llu bytes", w->dir, (unsigned long long)next);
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
  return dw_fail(DW_NO_SPACE, "%s: the disk is full: nothing is logged until there is space again", w->dir);
}

int cut_file(struct wal *w, struct env_file *file, uint64_t bytes) {
  int rc = w->env->ops->truncate(file, bytes);
  return rc == DW_NO_SPACE && reserve_release(w) ? w->env->ops->truncate(file, bytes) : rc;
}
