/* See salvage.h. */
#include "wal/salvage.h"

#include <stdio.h>
#include <stdlib.h>

#include "wal/base/minmax.h"
#include "wal/internal.h"
#include "wal/segment_list.h"

struct salvage {
  const struct wal_inspect *how;
  dw_lsn missing;
  bool stop;
};

static int show_block(struct salvage *v, const struct frame_scan *s, uint64_t offset, const uint8_t *bytes, size_t n) {
  struct wal_block *b;
  const int rc = wal_block_parse(bytes, n, &b);
  if (rc) return rc;
  if (block_last_lsn(&b->h) >= v->how->from) v->stop = v->how->on_block(v->how->arg, s->path, offset, b) != 0;
  wal_block_unref(b);
  return DW_OK;
}

/* Returns DW_NOT_FOUND if no frame follows in this segment. */
static int skip_gap(struct salvage *v, struct frame_scan *s, bool may_be_torn) {
  struct survivor next;
  int rc = hole_survivor(s, &(struct wal_damage){.newest = may_be_torn}, &next);
  if (rc || !next.found) return rc ? rc : DW_NOT_FOUND;
  if (next.upto > s->pos.lsn) v->missing = greatest(v->missing, next.upto);
  const uint8_t *bytes = next.mark ? NULL : frame_peek(s, next.off - s->off, next.bytes, &rc);
  if (bytes) rc = show_block(v, s, next.off, bytes, next.bytes);
  s->off = next.off + next.bytes;
  s->pos = next.pos;
  return rc;
}

/* Returns false if the header is damaged. The scan then stands just before the first frame, as at a gap. */
static bool read_header(struct frame_scan *s, const struct listed_segment *segment) {
  struct segment_header h;
  int rc;
  const uint8_t *bytes = frame_peek(s, 0, WAL_SEGMENT_HEADER_BYTES, &rc);
  const bool valid = bytes && segment_header_decode(bytes, &h) == DW_OK && h.seq == segment->seq;
  s->off = WAL_SEGMENT_HEADER_BYTES - (valid ? 0 : 8);
  if (valid) s->pos = segment_start(&h), s->salt = h.salt;
  return valid;
}

/* `end` is the LSN before the next segment, or UINT64_MAX for the newest one. */
static int walk(struct salvage *v, struct frame_scan *s, const struct listed_segment *segment, dw_lsn end) {
  const bool valid = read_header(s, segment), may_be_torn = valid && end == UINT64_MAX;
  int rc = DW_OK;
  while (rc == DW_OK && !v->stop && s->pos.lsn < end) {
    enum frame_kind kind;
    if ((rc = frame_next(s, &kind))) break;
    if (kind == FRAME_BLOCK) rc = show_block(v, s, s->frame_off, s->bytes, block_total_bytes(&s->h));
    if (kind == FRAME_NONE) rc = skip_gap(v, s, may_be_torn);
  }
  if (rc == DW_NOT_FOUND && !may_be_torn) v->missing = greatest(v->missing, end);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int read_segment(struct salvage *v, struct env *env, const char *dir, const struct listed_segment *segment,
                        dw_lsn end) {
  char name[WAL_SEGMENT_NAME_BYTES];
  segment_name(name, segment->first_lsn, segment->seq);
  const size_t n = strlen(dir) + sizeof name + 1;
  char *path = malloc(n);
  if (!path) return dw_fail_nomem(n);
  snprintf(path, n, "%s/%s", dir, name);
  struct frame_scan s = {.env = env, .path = path, .lenient = true, .pos = {.lsn = segment->first_lsn - 1}};
  int rc = env->ops->open(env, path, ENV_READ, &s.file);
  if (rc == DW_OK) rc = env->ops->size(s.file, &s.limit);
  if (rc == DW_OK) rc = walk(v, &s, segment, end);
  if (rc == DW_NOT_FOUND) v->missing = greatest(v->missing, end); /* it was trimmed after the listing */
  if (s.file) env->ops->close(s.file);
  frame_scan_free(&s);
  free(path);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int wal_salvage(struct env *env, const char *dir, const struct wal_inspect *how, dw_lsn *missing) {
  struct salvage v = {.how = how};
  struct segment_list list = {0};
  int rc = segment_list_read(env, dir, &list);
  for (size_t i = 0; rc == DW_OK && !v.stop && i < list.count; i++) {
    const dw_lsn end = i + 1 < list.count ? list.at[i + 1].first_lsn - 1 : UINT64_MAX;
    if (end >= how->from) rc = read_segment(&v, env, dir, &list.at[i], end);
  }
  free(list.at);
  *missing = v.missing;
  return rc;
}
