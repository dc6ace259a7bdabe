/* Making the log shorter, at either end, and files ready for the next segment.
 *
 * Trim (old end): whole segments that nobody needs become spares or go. The directory is synced before a spare's bytes
 * may be overwritten, so that no old name can come back with new contents. Truncate (new end): a follower's tail that
 * is not in the primary's history. The kept part is copied into a new file that replaces the segment in one rename:
 * zeroing in place could, torn by a power cut, leave marks that claim as synced what was cut.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/internal.h"

size_t wal_segments(struct wal *w, struct wal_segment_info *out, size_t cap) {
  pthread_mutex_lock(&w->mu);
  size_t n = w->count;
  for (size_t i = 0; i < n && i < cap; i++) {
    const struct segment *s = w->segments[i];
    out[i] = (struct wal_segment_info){.seq = s->h.seq,
                                       .first_lsn = s->h.first_lsn,
                                       .last_lsn = s->end_pos.lsn,
                                       .bytes = s->file_bytes,
                                       .last_append_mono_ns = s->last_append_ns};
  }
  pthread_mutex_unlock(&w->mu);
  return n;
}

static char *spare_path(struct wal *w) { /* mu held */
  size_t n = strlen(w->dir) + 32;
  char *path = malloc(n);
  if (path) snprintf(path, n, "%s/spare-%08llx", w->dir, (unsigned long long)w->next_spare++);
  return path;
}

/* Takes the oldest segment out if it may go, so that no cursor enters it while its file goes. mu held. */
static struct segment *take_oldest(struct wal *w, dw_lsn lsn) {
  if (w->count < 2) return NULL;
  struct segment *s = w->segments[0];
  if (s->end_pos.lsn > lsn || s->cursors || s->file_users) return NULL;
  tail_drop_before(w, w->segments[1]->h.seq);
  memmove(w->segments, w->segments + 1, (w->count - 1) * sizeof *w->segments);
  w->count--;
  w->file_bytes -= s->file_bytes;
  return s;
}

/* Its file is still there: the log still begins with it. Were it forgotten, the next ones would go from behind it, and
 * files would stand there that nobody knows and that do not join the log. mu held. */
static void put_back_oldest(struct wal *w, struct segment *s) {
  if (segment_push(w, s)) { /* no memory: the next open removes it */
    segment_free(w, s);
    return;
  }
  memmove(w->segments + 1, w->segments, (w->count - 1) * sizeof *w->segments);
  w->segments[0] = s;
}

/* Its file becomes the spare, or goes if that is NULL. *gone: it has, perhaps not by us. */
static int remove_file(struct wal *w, const struct segment *s, const char *spare, bool *gone) {
  int rc = spare ? w->env->ops->rename(w->env, s->path, spare) : w->env->ops->unlink(w->env, s->path);
  if (rc == DW_NO_SPACE && !spare && w->copies && reserve_release(w)) rc = w->env->ops->unlink(w->env, s->path);
  bool there = rc != DW_OK;
  const struct dw_message why = dw_error_keep();
  if (rc && w->env->ops->exists(w->env, s->path, &there)) there = true;
  *gone = !there;
  return dw_fail_again(rc, &why);
}

int wal_overwrite_file(struct env *env, struct env_file *f) {
  uint64_t bytes = 0;
  int rc = env->ops->size(f, &bytes);
  for (uint64_t at = 0; rc == DW_OK && at < bytes; at += ZERO_CHUNK) { /* in pieces, for the reason in wal_prepare */
    rc = zero_range(env, f, at, at + ZERO_CHUNK < bytes ? at + ZERO_CHUNK : bytes);
    if (rc == DW_OK) rc = env->ops->fdatasync(f);
  }
  return rc == DW_NO_SPACE ? DW_OK : rc; /* the disk copies on write, so the old bytes cannot be reached */
}

/* The file has a spare's name, so after a crash it is not taken for a damaged segment. */
static int overwrite_and_remove(struct wal *w, const char *path) {
  struct env_file *f = NULL;
  int rc = w->env->ops->sync_dir(w->env, w->dir);
  if (rc == DW_OK) rc = w->env->ops->open(w->env, path, ENV_WRITE, &f);
  if (rc == DW_OK && !w->copies) rc = wal_overwrite_file(w->env, f);
  if (f) w->env->ops->close(f);
  const struct dw_message why = dw_error_keep();
  const int removed = w->env->ops->unlink(w->env, path);
  return rc ? dw_fail_again(rc, &why) : removed;
}

int wal_purge_begin(struct wal *w) {
  char *paths[SPARES_MAX];
  int rc = DW_OK;
  pthread_mutex_lock(&w->mu);
  const unsigned n = w->spare_count;
  memcpy(paths, w->spares, sizeof paths);
  w->spare_count = 0;
  w->overwrite_before = UINT64_MAX;
  w->roll_wanted = true;
  pthread_mutex_unlock(&w->mu);
  for (unsigned i = 0; i < n; i++) {
    const int failed = overwrite_and_remove(w, paths[i]);
    if (failed) rc = failed;
    free(paths[i]);
  }
  return rc;
}

enum wal_purge wal_purge_state(struct wal *w, dw_lsn *end_lsn) {
  size_t old = 0;
  pthread_mutex_lock(&w->mu);
  while (old < w->count && w->segments[old]->h.seq < w->overwrite_before) old++;
  const bool rolling = old == w->count;
  if (rolling) w->roll_wanted = true; /* a truncation may have removed the new segment */
  if (old) *end_lsn = w->segments[old - 1]->end_pos.lsn;
  const bool trimming = old || w->trimming;
  pthread_mutex_unlock(&w->mu);
  return rolling ? WAL_PURGE_ROLLING : trimming ? WAL_PURGE_TRIMMING : WAL_PURGE_COMPLETE;
}

int wal_trim(struct wal *w, dw_lsn lsn, dw_lsn *oldest) {
  int rc = DW_OK;
  bool changed = false;
  char *spares[SPARES_MAX];
  unsigned spare_count = 0;
  const uint64_t spare_bytes = w->segment_bytes, recycle_from = w->recycle_from;
  pthread_mutex_lock(&w->mu);
  const uint64_t overwrite_before = w->overwrite_before;
  pthread_mutex_unlock(&w->mu);
  for (;;) {
    pthread_mutex_lock(&w->mu);
    struct segment *s = rc == DW_OK ? take_oldest(w, lsn) : NULL;
    const bool overwrite = s && s->h.seq < w->overwrite_before;
    w->trimming = true;
    bool keep = s && !w->copies && s->file_bytes == spare_bytes && w->spare_count + spare_count < SPARES_MAX &&
                w->for_files >= spare_bytes && s->h.seq >= recycle_from;
    char *spare = keep || overwrite ? spare_path(w) : NULL;
    pthread_mutex_unlock(&w->mu);
    if (!s) break;
    bool gone;
    rc = remove_file(w, s, spare, &gone);
    if (spare && overwrite && rc == DW_OK) rc = overwrite_and_remove(w, spare);
    if (spare && !overwrite && rc == DW_OK)
      spares[spare_count++] = spare;
    else
      free(spare);
    changed |= gone;
    if (gone) {
      segment_free(w, s);
      continue;
    }
    pthread_mutex_lock(&w->mu);
    put_back_oldest(w, s);
    pthread_mutex_unlock(&w->mu);
  }
  if (changed && rc == DW_OK) rc = w->env->ops->sync_dir(w->env, w->dir);
  pthread_mutex_lock(&w->mu);
  for (unsigned i = 0; i < spare_count; i++) {
    if (rc == DW_OK && w->spare_count < SPARES_MAX && spare_bytes == w->segment_bytes &&
        recycle_from == w->recycle_from && overwrite_before == w->overwrite_before) {
      w->spare_zeroed[w->spare_count] = false;
      w->spares[w->spare_count++] = spares[i];
    } else {
      (void)w->env->ops->unlink(w->env, spares[i]);
      free(spares[i]);
    }
  }
  w->trimming = false;
  if (oldest) *oldest = w->segments[0]->h.first_lsn;
  pthread_mutex_unlock(&w->mu);
  return rc;
}

bool wal_wants_prepare(struct wal *w) {
  pthread_mutex_lock(&w->mu);
  const struct segment *s = last_segment(w);
  const bool next = s->end > s->file_bytes / 4; /* another one is due soon: there is a file for it, or room */
  bool wants =
      w->copies ? !w->room || !w->reserved || (next && w->for_files < w->segment_bytes) : next && w->spare_count == 0;
  wants &= !w->stop_rc;
  pthread_mutex_unlock(&w->mu);
  return wants;
}

/* What has come since the last spare was made? To a large block it makes no difference whether the file is zeroed, but
 * that writes all of it once more. mu held. */
#define LARGE_BLOCK_BYTES (128u << 10)

static bool large_blocks_come(struct wal *w) {
  const uint64_t blocks = w->appended_blocks - w->spare_blocks, bytes = w->stored_bytes - w->spare_bytes;
  w->spare_blocks = w->appended_blocks;
  w->spare_bytes = w->stored_bytes;
  return bytes > blocks * LARGE_BLOCK_BYTES;
}

int wal_prepare(struct wal *w) {
  if (w->copies) return prepare_room(w);
  pthread_mutex_lock(&w->mu);
  const uint64_t all = w->segment_bytes, zeroed = large_blocks_come(w) ? 0 : all;
  char *path = w->spare_count < SPARES_MAX ? spare_path(w) : NULL;
  pthread_mutex_unlock(&w->mu);
  if (!path) return DW_OK;
  struct env_file *f = NULL;
  int rc = take_room(w, all);
  if (rc) {
    free(path);
    return rc;
  }
  rc = w->env->ops->open(w->env, path, ENV_CREATE, &f);
  if (rc == DW_OK) rc = w->env->ops->allocate(f, all);
  /* A disk syncs what all have written to it: with tens of megabytes of ours on the way a commit would wait as long. */
  const uint64_t piece = all / 64 > ZERO_CHUNK ? all / 64 : ZERO_CHUNK;
  for (uint64_t at = 0; rc == DW_OK && at < zeroed; at += piece) {
    rc = zero_range(w->env, f, at, at + piece < all ? at + piece : all);
    if (rc == DW_OK) rc = w->env->ops->fdatasync(f);
  }
  if (f) w->env->ops->close(f);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    (void)w->env->ops->unlink(w->env, path);
    free(path);
    return dw_fail_again(rc, &why);
  }
  pthread_mutex_lock(&w->mu);
  if (w->spare_count < SPARES_MAX && all == w->segment_bytes) { /* segments may have grown meanwhile */
    w->spare_zeroed[w->spare_count] = true;
    w->spares[w->spare_count++] = path;
    path = NULL;
  }
  pthread_mutex_unlock(&w->mu);
  if (path) (void)w->env->ops->unlink(w->env, path);
  free(path);
  return DW_OK;
}

void wal_room(struct wal *w, uint64_t bytes) {
  pthread_mutex_lock(&w->mu);
  w->for_files = bytes;
  pthread_mutex_unlock(&w->mu);
}

/* resized: the size of new segments, if that changes, for which the spares are of no use then; else 0. */
static bool drop_spares(struct wal *w, uint64_t resized) {
  char *paths[SPARES_MAX];
  pthread_mutex_lock(&w->mu);
  const unsigned n = w->spare_count;
  memcpy(paths, w->spares, sizeof paths);
  w->spare_count = 0;
  if (resized) w->segment_bytes = resized;
  pthread_mutex_unlock(&w->mu);
  for (unsigned i = 0; i < n; i++) {
    (void)w->env->ops->unlink(w->env, paths[i]); /* else the next open does */
    free(paths[i]);
  }
  return n > 0;
}

bool wal_drop_spares(struct wal *w) {
  return drop_spares(w, 0);
}

void wal_set_encrypted(struct wal *w, bool encrypted) {
  if (encrypted == (w->recycle_from != 0)) return;
  w->recycle_from = encrypted ? w->newest->h.seq + 1 : 0;
  if (encrypted) (void)drop_spares(w, 0);
}

void wal_resize(struct wal *w, uint64_t bytes) {
  if (bytes != w->segment_bytes) (void)drop_spares(w, bytes);
}

/* ---- truncating ------------------------------------------------------------------------------ */

/* What rotted is not written anew as if it were sound: it stays where it is, to be repaired at the next open. */
static int verify_head(struct wal *w, const struct segment *s, uint64_t end, struct env_file *file, uint8_t *header) {
  struct segment_header h;
  int rc = env_pread_exact(w->env, file, s->path, 0, header, WAL_SEGMENT_HEADER_BYTES);
  if (rc == DW_OK && (rc = segment_header_decode(header, &h))) dw_fail_prefix(rc, "%s", s->path);
  struct frame_scan scan = {.env = w->env,
                            .file = file,
                            .path = s->path,
                            .off = WAL_SEGMENT_HEADER_BYTES,
                            .limit = end,
                            .pos = segment_start(&s->h),
                            .salt = s->h.salt};
  while (rc == DW_OK && scan.off < end) {
    enum frame_kind kind;
    rc = frame_next(&scan, &kind);
    if (rc == DW_OK && kind == FRAME_NONE)
      rc =
          dw_fail(DW_CORRUPT, "%s: offset %llu, LSN %llu: the WAL segment is damaged; reopen the database to repair it",
                  s->path, (unsigned long long)scan.off, (unsigned long long)scan.pos.lsn + 1);
  }
  frame_scan_free(&scan);
  return rc;
}

/* [0, end) of a segment as a new, durable file beside it, ready to be renamed over it. */
static int copy_head(struct wal *w, const struct segment *s, uint64_t end, const char *tmp, struct env_file **out) {
  struct env_file *from = NULL;
  uint8_t *chunk = malloc(ZERO_CHUNK);
  int rc = chunk ? w->env->ops->open(w->env, s->path, ENV_READ, &from) : dw_fail_nomem(ZERO_CHUNK);
  if (rc == DW_OK) rc = verify_head(w, s, end, from, chunk);
  if (rc == DW_OK) rc = w->env->ops->open(w->env, tmp, ENV_CREATE, out);
  if (rc == DW_OK) rc = w->env->ops->truncate(*out, 0);
  if (rc == DW_OK && !w->copies) rc = w->env->ops->allocate(*out, s->file_bytes);
  for (uint64_t at = 0; rc == DW_OK && at < end;) {
    size_t n = end - at < ZERO_CHUNK ? (size_t)(end - at) : ZERO_CHUNK;
    rc = env_pread_exact(w->env, from, s->path, at, chunk, n);
    if (rc == DW_OK) rc = env_pwrite(w->env, *out, at, chunk, n);
    at += n;
  }
  if (rc == DW_OK) rc = w->env->ops->fdatasync(*out);
  if (from) w->env->ops->close(from);
  free(chunk);
  return rc;
}

/* Removes the segments behind `keep`, newest first, so that a crash leaves a contiguous row. mu held. */
static int drop_newer(struct wal *w, const struct segment *keep) {
  int rc = DW_OK;
  while (rc == DW_OK && last_segment(w) != keep) {
    struct segment *s = last_segment(w);
    rc = w->env->ops->unlink(w->env, s->path);
    if (rc == DW_OK) rc = w->env->ops->sync_dir(w->env, w->dir);
    if (rc) break;
    w->count--;
    w->file_bytes -= s->file_bytes;
    tail_drop_from(w, s->h.seq, 0); /* also if this stops here: readers go on */
    if (w->durable_lsn > segment_start(&s->h).lsn)
      w->durable_lsn = segment_start(&s->h).lsn; /* also if this stops here */
    s->next_cut = w->cut;                        /* a cursor may stand in it: it learns at its next step */
    w->cut = s;
    s->synced = s->end; /* who waits to sync it has nothing to wait for, and must not call durable what is dropped */
    s->rolled = true;
    segment_close_unused(w, s);
  }
  return rc;
}

static int cut_behind(struct wal *w, struct segment *s, uint64_t off, const struct wal_pos *pos) {
  size_t n = strlen(w->dir) + 32;
  char *tmp = malloc(n);
  struct env_file *file = NULL;
  if (!tmp) return dw_fail_nomem(n);
  snprintf(tmp, n, "%s/segment.tmp", w->dir);
  pthread_mutex_lock(&w->mu);
  struct cut *cuts = realloc(w->cuts, (w->truncations + 1) * sizeof *cuts);
  if (cuts) w->cuts = cuts;
  pthread_mutex_unlock(&w->mu);
  if (!cuts) {
    free(tmp);
    return dw_fail_nomem((w->truncations + 1) * sizeof *cuts);
  }
  int rc = copy_head(w, s, off, tmp, &file);
  bool touched = rc == DW_OK; /* from here on a failure leaves the log in neither state: it stops */
  pthread_mutex_lock(&w->mu);
  /* A sync under way uses the file that is replaced, and would count as durable what is cut. */
  while (s->syncing || last_segment(w)->syncing) pthread_cond_wait(&w->synced_cond, &w->mu);
  if (rc == DW_OK) rc = drop_newer(w, s);
  if (rc == DW_OK) rc = w->env->ops->rename(w->env, tmp, s->path);
  if (rc == DW_OK) rc = w->env->ops->sync_dir(w->env, w->dir);
  if (rc == DW_OK) {
    if (s->file) w->env->ops->close(s->file);
    s->file = file;
    file = NULL;
    s->rolled = false;
    w->newest = s;
    s->end = s->synced = off;
    s->end_known = true;
    s->end_pos = *pos;
    if (s->marked > pos->lsn) s->marked = pos->lsn;
    while (s->index_count && s->index[s->index_count - 1].off >= off) s->index_count--;
    tail_drop_from(w, s->h.seq, off);
    w->durable_lsn = pos->lsn; /* also where it was less: the copy is synced, and so was all before it */
    w->cuts[w->truncations++] = (struct cut){s->h.seq, off};
  }
  pthread_mutex_unlock(&w->mu);
  if (file) w->env->ops->close(file);
  if (rc) {
    char why[300];
    dw_error_copy(why, sizeof why);
    (void)w->env->ops->unlink(w->env, tmp);
    if (touched) rc = DW_IO;
    dw_fail(rc, "cannot truncate the WAL after LSN %llu: %s", (unsigned long long)pos->lsn, why);
    if (touched || (rc != DW_NO_SPACE && rc != DW_NO_MEMORY)) wal_stop(w, rc);
  }
  free(tmp);
  return rc;
}

int wal_truncate(struct wal *w, const struct wal_pos *pos) {
  struct wal_cursor *c = NULL; /* keeps the segment from being trimmed meanwhile */
  int rc = wal_check_running(w);
  if (rc) return rc;
  rc = wal_cursor_open(w, pos, &c);
  if (rc)
    return rc == DW_DIVERGED
               ? dw_fail_prefix(DW_NOT_FOUND, "cannot truncate the WAL: it does not contain the requested position")
               : rc;
  struct segment *s;
  uint64_t off, epoch = wal_cursor_pos(c).epoch;
  cursor_place(c, &s, &off);
  /* The chain hash vouches for the place, not for what the caller says of its epoch. */
  if (epoch != pos->epoch)
    rc = dw_fail(DW_NOT_FOUND, "cannot truncate the WAL: LSN %llu belongs to epoch %llu in this log, not to epoch %llu",
                 (unsigned long long)pos->lsn, (unsigned long long)epoch, (unsigned long long)pos->epoch);
  else if (s != w->newest || off != s->end)
    rc = cut_behind(w, s, off, pos);
  wal_cursor_close(c);
  return rc;
}
