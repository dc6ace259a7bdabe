/* Segment files: how they come to be, and the spares they are made from.
 *
 * A file gets its final name only after its header is durable, so a `.wal` file with a bad header is corruption and
 * never the leftover of a crash. A log's very first one may wait for its name until the caller syncs what is in it: one
 * sync for both. Writing into blocks that are zeroed or were used before costs a third less per
 * fdatasync than writing into unwritten extents, hence the spares: trimmed segments as they are, or files zeroed in the
 * background. Where the disk copies on write there are none, and files grow (cow_reserve.c).
 */
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/internal.h"

struct segment *segment_alloc(const char *dir, const struct segment_header *h) {
  struct segment *s = calloc(1, sizeof *s);
  char name[WAL_SEGMENT_NAME_BYTES];
  segment_name(name, h->first_lsn, h->seq);
  size_t n = strlen(dir) + sizeof name + 1;
  if (s && !(s->path = malloc(n))) {
    free(s);
    s = NULL;
  }
  if (!s) {
    dw_fail_nomem(sizeof *s + n);
    return NULL;
  }
  snprintf(s->path, n, "%s/%s", dir, name);
  s->h = *h;
  s->end = s->synced = WAL_SEGMENT_HEADER_BYTES;
  s->end_pos = segment_start(h);
  s->end_known = true;
  s->marked = h->first_lsn - 1; /* its existence says that much */
  return s;
}

void segment_free(struct wal *w, struct segment *s) {
  if (!s) return;
  if (s->file) w->env->ops->close(s->file);
  free(s->index);
  free(s->tmp);
  free(s->path);
  free(s);
}

int segment_index_add(struct segment *s, uint64_t off, const struct wal_pos *pos) {
  uint64_t last = s->index_count ? s->index[s->index_count - 1].off : WAL_SEGMENT_HEADER_BYTES;
  if (off < last + INDEX_STEP) return DW_OK;
  if (s->index_count == s->index_cap) {
    size_t cap = s->index_cap ? 2 * s->index_cap : 64;
    struct index_entry *grown = realloc(s->index, cap * sizeof *grown);
    if (!grown) return dw_fail_nomem(cap * sizeof *grown);
    s->index = grown;
    s->index_cap = cap;
  }
  s->index[s->index_count++] = (struct index_entry){off, *pos};
  return DW_OK;
}

int segment_push(struct wal *w, struct segment *s) {
  if (w->count == w->cap) {
    size_t cap = w->cap ? 2 * w->cap : 16;
    struct segment **grown = realloc(w->segments, cap * sizeof *grown);
    if (!grown) return dw_fail_nomem(cap * sizeof *grown);
    w->segments = grown;
    w->cap = cap;
  }
  w->segments[w->count++] = s;
  w->file_bytes += s->file_bytes;
  return DW_OK;
}

int zero_range(struct env *env, struct env_file *f, uint64_t from, uint64_t to) {
  /* The kernel keeps what one call writes in pages as large, and a commit that is written into such a page later walks
   * through all its blocks: with a megabyte at a time that takes as long as the write itself. */
  static const uint8_t zeros[65536];
  int rc = DW_OK;
  for (size_t n; rc == DW_OK && from < to; from += n) {
    n = to - from < sizeof zeros ? (size_t)(to - from) : sizeof zeros;
    rc = env_pwrite(env, f, from, zeros, n);
  }
  return rc;
}

bool spare_name_parse(const char *name, uint64_t *n) {
  unsigned long long v;
  int end = 0;
  if (sscanf(name, "spare-%16llx%n", &v, &end) != 1 || name[end]) return false;
  *n = v;
  return true;
}

static char *take_spare(struct wal *w, uint64_t bytes, bool *zeroed) {
  pthread_mutex_lock(&w->mu);
  char *path = w->spare_count && bytes == w->segment_bytes ? w->spares[--w->spare_count] : NULL;
  *zeroed = path && w->spare_zeroed[w->spare_count];
  pthread_mutex_unlock(&w->mu);
  return path;
}

int take_room(struct wal *w, uint64_t bytes) {
  pthread_mutex_lock(&w->mu);
  const uint64_t room = w->for_files;
  if (room >= bytes && room != UINT64_MAX) w->for_files -= bytes;
  pthread_mutex_unlock(&w->mu);
  if (room >= bytes) return DW_OK;
  return dw_fail(DW_NO_SPACE, "%s: no space left for a new WAL file of %llu bytes", w->dir, (unsigned long long)bytes);
}

/* A file to make a segment of: a spare, or a new one with its blocks reserved. *tmp is its present path; *zeroed:
 * nothing of an older use can be in it. */
static int open_raw_file(struct wal *w, uint64_t bytes, bool first, char **tmp, bool *zeroed, struct env_file **file) {
  int rc;
  if (!w->copies && (*tmp = take_spare(w, bytes, zeroed))) {
    rc = w->env->ops->open(w->env, *tmp, ENV_WRITE, file);
    if (rc != DW_NOT_FOUND) return rc;
    free(*tmp); /* somebody has made room on the disk */
  }
  *zeroed = true;
  size_t n = strlen(w->dir) + 32;
  if (!(*tmp = malloc(n))) return dw_fail_nomem(n);
  snprintf(*tmp, n, "%s/segment.tmp", w->dir);
  if (!w->urgent && (rc = take_room(w, bytes))) return rc;
  rc = w->env->ops->open(w->env, *tmp, ENV_CREATE, file);
  if (rc) return rc;
  rc = w->env->ops->truncate(*file, 0);
  if (rc || w->copies) return rc;
  rc = w->env->ops->allocate(*file, bytes);
  /* The very first segment: opening must stay fast, so only its beginning is zeroed. */
  if (rc == DW_OK && first) rc = zero_range(w->env, *file, 0, bytes < ZERO_CHUNK ? bytes : ZERO_CHUNK);
  return rc;
}

/* Another thread may have taken the descriptor that was kept for this: then there is none for a moment. */
static int sync_name(struct wal *w) {
  int rc = w->env->ops->sync_dir(w->env, w->dir);
  for (int i = 0; i < 1000 && rc == DW_NO_MEMORY; i++) {
    sched_yield();
    rc = w->env->ops->sync_dir(w->env, w->dir);
  }
  return rc;
}

int segment_take_name(struct wal *w, struct segment *s) {
  int rc = w->env->ops->rename(w->env, s->tmp, s->path);
  if (rc == DW_OK) rc = sync_name(w);
  if (rc) return dw_fail_prefix(rc, "cannot create the first WAL segment");
  free(s->tmp);
  s->tmp = NULL;
  return DW_OK;
}

/* What is urgent takes little of the room that is the store's: no more than itself, and the next commit needs another
 * file. *first: there is no other segment. */
static uint64_t size_for(struct wal *w, size_t need, bool *first) {
  pthread_mutex_lock(&w->mu);
  *first = w->count == 0;
  const bool small = w->urgent && !w->spare_count && w->for_files < w->segment_bytes;
  const uint64_t usual = w->forced ? WAL_SMALL_SEGMENT_BYTES
                         : small   ? 0
                                   : w->segment_bytes,
                 least = WAL_SEGMENT_HEADER_BYTES + need;
  pthread_mutex_unlock(&w->mu);
  return usual < least ? (least + 4095) & ~4095ull : usual;
}

int segment_create(struct wal *w, const struct wal_pos *pos, uint64_t seq, size_t need, struct segment **out) {
  bool first;
  const uint64_t bytes = size_for(w, need, &first);
  const bool later = w->opt.sync_later && first;
  struct segment_header h = {.cluster_id = w->opt.cluster_id,
                             .epoch = pos->epoch,
                             .first_lsn = pos->lsn + 1,
                             .prev_chain = pos->chain,
                             .seq = seq,
                             .segment_bytes = bytes,
                             .created_wall_ns = w->env->ops->wall_ns(w->env),
                             .node_id = w->opt.node_id};
  memcpy(h.boot_id, w->boot_id, 16);
  uint8_t *header = malloc(WAL_SEGMENT_HEADER_BYTES);
  struct segment *s = NULL;
  struct env_file *place = NULL; /* keeps a file descriptor for the directory, which must be synced after the rename */
  char *tmp = NULL;
  bool zeroed = false, named = false;
  int rc = header ? w->env->ops->random(w->env, &h.salt, sizeof h.salt) : dw_fail_nomem(WAL_SEGMENT_HEADER_BYTES);
  if (rc == DW_OK && !(s = segment_alloc(w->dir, &h))) rc = DW_NO_MEMORY;
  if (rc == DW_OK) rc = open_raw_file(w, bytes, seq == 1, &tmp, &zeroed, &s->file);
  if (rc == DW_OK && !later) rc = w->env->ops->open(w->env, tmp, ENV_READ, &place);
  if (rc == DW_OK) {
    s->h.salt = h.salt = zeroed ? h.salt & ~1ull : h.salt | 1;
    segment_header_encode(&h, header);
    rc = env_pwrite(w->env, s->file, 0, header, WAL_SEGMENT_HEADER_BYTES);
  }
  if (rc == DW_OK && !later) rc = w->env->ops->fdatasync(s->file);
  if (rc == DW_OK && !later) rc = w->env->ops->rename(w->env, tmp, s->path);
  named = rc == DW_OK && !later;
  if (place) w->env->ops->close(place);
  if (named) rc = sync_name(w);
  if (rc) {
    char why[400];
    dw_error_copy(why, sizeof why);
    segment_free(w, s);
    if (tmp && !named) (void)w->env->ops->unlink(w->env, tmp); /* else it is reused or removed at the next open */
    /* The name may be durable or not. Were the log to go on in the old segment, a crash could show a later one that
     * starts in the old one's middle: so this is never an error that the log survives. */
    if (named) rc = DW_IO;
    dw_fail(rc, "cannot create a new WAL segment at LSN %llu: %s", (unsigned long long)pos->lsn + 1, why);
  } else {
    s->file_bytes = bytes;
    s->last_append_ns = w->env->ops->mono_ns(w->env);
    if (later) s->tmp = tmp, tmp = NULL;
    *out = s;
  }
  free(tmp);
  free(header);
  return rc;
}
