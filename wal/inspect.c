/* Looking at a log directory from outside, for `wal verify` and `wal dump`.
 *
 * Read-only and without the lock, so the directory may be in use. Then two things move under our eyes: the newest
 * segment grows (its last block may be half written: reported as torn bytes, not as a fault), and old segments are
 * trimmed or recycled (the listing is taken anew from where we stand; what is gone need not join). Rarely a third: a
 * follower cuts its tail, which takes a second look.
 *
 * The log is the row of segments that ends with the newest one, as recovery sees it: removals of a trim reach the disk
 * in any order, so a power cut may leave segments whose successor is gone.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/internal.h"
#include "wal/segment_list.h"

struct next_segment {
  uint64_t after; /* seq */
  bool found;
  dw_lsn first_lsn;
  uint64_t seq;
};

static int pick_next(void *arg, const char *name, bool is_dir) {
  struct next_segment *n = arg;
  dw_lsn lsn;
  uint64_t seq;
  if (is_dir || !segment_name_parse(name, &lsn, &seq) || seq <= n->after) return 0;
  if (!n->found || seq < n->seq) *n = (struct next_segment){n->after, true, lsn, seq};
  return 0;
}

static int find_next(struct env *env, const char *dir, struct next_segment *n) {
  n->found = false;
  return env->ops->list(env, dir, pick_next, n);
}

int wal_exists(struct env *env, const char *dir, bool *yes) {
  struct next_segment any = {0};
  int rc = find_next(env, dir, &any);
  *yes = any.found;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Where the row that ends with the newest segment begins; *before: segments that are not of it. Or, further on, the
 * last one that begins before a boundary of the LSN `from`. */
static int find_first(struct env *env, const char *dir, dw_lsn from, struct next_segment *first, uint64_t *before) {
  struct segment_list l = {0};
  int rc = segment_list_read(env, dir, &l);
  if (rc == DW_OK && l.count) {
    size_t i = segment_list_log_start(&l);
    *before = i;
    while (i + 1 < l.count && l.at[i + 1].first_lsn <= from) i++;
    *first = (struct next_segment){.found = true, .first_lsn = l.at[i].first_lsn, .seq = l.at[i].seq};
  }
  free(l.at);
  return rc;
}

struct inspection {
  struct env *env;
  const char *dir;
  const struct wal_inspect *how;
  struct wal_inspect_report *rep;
  bool stop;
  uint64_t joins; /* the segment that has to go on where we are; 0: none, the one before was trimmed as we read it */
};

static void problem(struct inspection *in, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void problem(struct inspection *in, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(in->rep->problem, sizeof in->rep->problem, fmt, ap);
  va_end(ap);
}

static int show_block(struct inspection *in, const struct frame_scan *s) {
  in->rep->blocks++;
  in->rep->commits += s->h.commit_count;
  in->rep->last = s->pos;
  if (!in->how->on_block || block_last_lsn(&s->h) < in->how->from) return DW_OK;
  struct wal_block *b;
  int rc = wal_block_parse(s->bytes, block_total_bytes(&s->h), &b);
  if (rc) return rc;
  in->stop = in->how->on_block(in->how->arg, s->path, s->frame_off, b) != 0;
  wal_block_unref(b);
  return DW_OK;
}

/* Anything but zeros and stale frames behind the end of the newest segment? */
static int look_at_end(struct inspection *in, struct frame_scan *s) {
  int rc;
  struct block_header h;
  const uint8_t *p = frame_peek(s, 0, WAL_BLOCK_HEADER_BYTES, &rc);
  if (rc || !p || get_u32(p) != WAL_BLOCK_MAGIC) return rc;
  if (block_header_decode(p, &h) == DW_OK) {
    if (h.first_lsn != s->pos.lsn + 1) return DW_OK; /* stale */
    uint64_t total = block_total_bytes(&h);
    in->rep->torn_bytes = total < s->limit - s->off ? total : s->limit - s->off;
  } else if (get_u64(p + 24) == s->pos.lsn + 1) {
    in->rep->torn_bytes = WAL_BLOCK_HEADER_BYTES;
  }
  return DW_OK;
}

/* Is there something behind the place where the walk of the newest segment ended that was written after it? */
static int look_for_rest(struct inspection *in, struct frame_scan *s, const char *why) {
  struct behind b;
  int rc = look_at_end(in, s);
  if (rc == DW_OK) rc = look_behind(s, &b);
  if (rc || !b.follows) return rc;
  /* Somebody may be writing: what was read as a hole before what follows it was seen may be whole by now. Then the log
   * ended here when we came; who read on could do so for as long as it grows. */
  enum frame_kind kind;
  struct frame_scan again = *s;
  again.window = (struct buf){0};
  rc = frame_next(&again, &kind);
  frame_scan_free(&again);
  if (rc == DW_OK && kind != FRAME_NONE) in->rep->torn_bytes = 0;
  if (rc || kind != FRAME_NONE) return rc;
  in->rep->power_cut = b.known_durable <= s->pos.lsn && !in->rep->same_boot;
  if (b.known_durable > s->pos.lsn)
    problem(in,
            "%s: offset %llu, LSN %llu: corrupt: the block is invalid, although a later sync marker shows that the WAL "
            "was synced up to LSN %llu",
            s->path, (unsigned long long)s->off, (unsigned long long)s->pos.lsn + 1,
            (unsigned long long)b.known_durable);
  else
    problem(in,
            "%s: offset %llu, LSN %llu: %s; %llu valid blocks follow. Either the WAL is corrupt, or a power failure "
            "left a gap in unsynced data, which the next open truncates",
            s->path, (unsigned long long)s->off, (unsigned long long)s->pos.lsn + 1, why,
            (unsigned long long)b.valid_blocks);
  return DW_OK;
}

/* What a file holds is wrong only if it is still there. Else it was trimmed since it was listed, and may be in use
 * anew. */
static int problem_if_there(struct inspection *in, const char *path, const char *why) {
  bool there;
  int rc = in->env->ops->exists(in->env, path, &there);
  if (rc == DW_OK && there) problem(in, "%s: %s", path, why);
  in->joins = 0;
  return rc;
}

static void note_boot(struct inspection *in, const uint8_t boot_id[16]) {
  static const uint8_t unknown[16];
  uint8_t now[16];
  in->rep->same_boot = in->env->ops->boot_id(in->env, now) && memcmp(now, unknown, 16) && !memcmp(now, boot_id, 16);
}

static int walk_frames(struct inspection *in, struct frame_scan *s, const struct next_segment *here) {
  enum frame_kind kind = FRAME_MARK;
  int rc = DW_OK;
  while (rc == DW_OK && !in->stop && (rc = frame_next(s, &kind)) == DW_OK && kind != FRAME_NONE)
    if (kind == FRAME_BLOCK)
      rc = show_block(in, s);
    else
      note_boot(in, s->mark.boot_id);
  if (rc || in->stop) return rc;
  char why[300];
  dw_error_copy(why, sizeof why);
  in->rep->bytes += s->off;
  struct next_segment after = {.after = here->seq};
  rc = find_next(in->env, in->dir, &after);
  if (rc) return rc;
  if (!after.found) return look_for_rest(in, s, why);
  /* While we walked, the newest segment may have been filled and rolled: read on if it has grown. */
  uint64_t end = s->off;
  s->window.len = 0;
  rc = frame_next(s, &kind);
  if (rc == DW_OK && kind != FRAME_NONE) {
    if (kind == FRAME_BLOCK) rc = show_block(in, s);
    return rc ? rc : walk_frames(in, s, here);
  }
  if (rc || after.first_lsn == s->pos.lsn + 1) return rc;
  char what[500];
  snprintf(what, sizeof what, "offset %llu, LSN %llu: corrupt: %s; the next segment starts at LSN %llu",
           (unsigned long long)end, (unsigned long long)s->pos.lsn + 1, why, (unsigned long long)after.first_lsn);
  return problem_if_there(in, s->path, what);
}

static int inspect_segment(struct inspection *in, const struct next_segment *here, bool first) {
  char name[WAL_SEGMENT_NAME_BYTES];
  segment_name(name, here->first_lsn, here->seq);
  size_t n = strlen(in->dir) + sizeof name + 1;
  char *path = malloc(n);
  uint8_t *bytes = malloc(WAL_SEGMENT_HEADER_BYTES);
  struct frame_scan s = {.env = in->env, .path = path, .off = WAL_SEGMENT_HEADER_BYTES};
  struct segment_header h;
  int rc = path && bytes ? DW_OK : dw_fail_nomem(n);
  if (rc) goto out;
  snprintf(path, n, "%s/%s", in->dir, name);
  rc = in->env->ops->open(in->env, path, ENV_READ, &s.file);
  if (rc == DW_NOT_FOUND) { /* trimmed since it was listed */
    rc = DW_OK;
    goto out;
  }
  if (rc == DW_OK) rc = in->env->ops->size(s.file, &s.limit);
  if (rc == DW_OK) rc = env_pread_exact(in->env, s.file, path, 0, bytes, WAL_SEGMENT_HEADER_BYTES);
  if (rc == DW_OK) rc = segment_header_decode(bytes, &h);
  if (rc == DW_OK && h.seq != here->seq)
    rc = dw_fail(DW_CORRUPT, "the file name does not match the segment header, which says segment %llu",
                 (unsigned long long)h.seq);
  if (rc == DW_CORRUPT || rc == DW_UNSUPPORTED) {
    char why[300];
    dw_error_copy(why, sizeof why);
    rc = problem_if_there(in, path, why);
    goto out;
  }
  if (rc) goto out;
  s.pos = segment_start(&h);
  s.salt = h.salt;
  note_boot(in, h.boot_id);
  if (first) in->rep->first = s.pos;
  if (here->seq != in->joins) /* in a log at rest only the first: the row has no gaps */
    in->rep->last = s.pos;
  else if (s.pos.lsn != in->rep->last.lsn || s.pos.epoch != in->rep->last.epoch ||
           !hash128_eq(&s.pos.chain, &in->rep->last.chain))
    problem(in,
            "%s: the segment does not continue the previous one: it starts after LSN %llu, epoch %llu, and the "
            "previous one ends at LSN %llu, epoch %llu (if these match, the chain hashes differ)",
            path, (unsigned long long)s.pos.lsn, (unsigned long long)s.pos.epoch, (unsigned long long)in->rep->last.lsn,
            (unsigned long long)in->rep->last.epoch);
  in->joins = here->seq + 1;
  in->rep->segments++;
  if (!in->rep->problem[0]) rc = walk_frames(in, &s, here);
out:
  if (s.file) in->env->ops->close(s.file);
  frame_scan_free(&s);
  free(bytes);
  free(path);
  return rc;
}

static int look(struct env *env, const char *dir, const struct wal_inspect *how, struct wal_inspect_report *rep) {
  memset(rep, 0, sizeof *rep);
  struct inspection in = {.env = env, .dir = dir, .how = how, .rep = rep};
  struct next_segment here = {0};
  int rc = find_first(env, dir, how->skip ? how->from : 0, &here, &rep->leftovers);
  if (rc == DW_OK && !here.found) return dw_fail(DW_NOT_FOUND, "%s: the directory contains no WAL segments", dir);
  bool first = true;
  while (rc == DW_OK && here.found && !in.stop && !rep->problem[0]) {
    uint64_t segments = rep->segments;
    rc = inspect_segment(&in, &here, first);
    if (rep->segments > segments) first = false;
    here.after = here.seq;
    if (rc == DW_OK) rc = find_next(env, dir, &here);
  }
  if (rc == DW_OK && rep->problem[0]) rc = dw_fail(DW_CORRUPT, "%s", rep->problem);
  return rc;
}

int wal_inspect(struct env *env, const char *dir, const struct wal_inspect *how, struct wal_inspect_report *rep) {
  int rc = look(env, dir, how, rep);
  if (rc != DW_CORRUPT) return rc;
  /* A follower may have cut its tail under our eyes and gone on: half the old one and half the new one do not join.
   * Damage is there for a second look, too; what has been shown is not shown again. */
  struct wal_inspect rest = *how;
  struct wal_inspect_report again;
  if (rest.from <= rep->last.lsn) rest.from = rep->last.lsn + 1;
  rc = look(env, dir, &rest, &again);
  if (rc != DW_CORRUPT) {
    *rep = again;
    return rc;
  }
  return dw_fail(DW_CORRUPT, "%s", rep->problem);
}
