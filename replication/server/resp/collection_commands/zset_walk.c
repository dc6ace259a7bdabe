/* See zset_walk.h. */
#include "replication/server/resp/collection_commands/zset_walk.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/store/store.h"

#define CLEAR_ABOVE 64u /* removing this many members costs less than leaving them to the background cleanup */

/* ---- parsing --------------------------------------------------------------------------------------- */

bool parse_loose_score(struct slice text, double *score, bool *out_of_range) {
  char copy[5 * 1024], *end;
  long long whole;
  *out_of_range = false;
  if (whole_number(text.data, text.n, &whole)) { /* much faster than strtod */
    *score = (double)whole;
    return true;
  }
  const size_t n = text.n ? strnlen((const char *)text.data, text.n) : 0;
  if (n >= sizeof copy) return false;
  if (n) memcpy(copy, text.data, n);
  copy[n] = 0;
  errno = 0;
  *score = strtod(copy, &end);
  *out_of_range = errno == ERANGE;
  return !*end && !isnan(*score);
}

bool parse_score(struct slice text, double *score) {
  bool out_of_range;
  if (!text.n || isspace(text.data[0]) || memchr(text.data, 0, text.n)) return false;
  return parse_loose_score(text, score, &out_of_range) && !(out_of_range && (*score == 0 || isinf(*score)));
}

static bool parse_bound(struct slice text, enum range_kind kind, struct zset_bound *b) {
  const uint8_t mark = text.n ? text.data[0] : 0;
  const struct slice rest = {text.data + (text.n > 0), text.n - (text.n > 0)};
  bool out_of_range;
  *b = (struct zset_bound){.exclusive = mark == '('};
  if (kind == BY_SCORE) return parse_loose_score(b->exclusive ? rest : text, &b->score, &out_of_range);
  b->member = rest;
  b->score = (mark == '+') - (mark == '-');
  return b->score != 0 ? !rest.n || !rest.data[0] : mark == '(' || mark == '[';
}

const char *zset_parse_range(const struct cmd *cmd, size_t at, struct zset_range *r) {
  if (r->kind == BY_RANK) return cmd_int(cmd, at, &r->start) && cmd_int(cmd, at + 1, &r->stop) ? NULL : NOT_AN_INTEGER;
  if (parse_bound(cmd_arg(cmd, at + r->reverse), r->kind, &r->min) &&
      parse_bound(cmd_arg(cmd, at + !r->reverse), r->kind, &r->max))
    return NULL;
  return r->kind == BY_SCORE ? "ERR min or max is not a float" : "ERR min or max not valid string range item";
}

/* ---- walking --------------------------------------------------------------------------------------- */

/* A cursor, and the member that it has read last. */
struct walker {
  struct tree_cursor cursor;
  struct slice member;
  double score;
};

static int step(struct walker *w) {
  return zset_next(&w->cursor, &w->member, &w->score);
}

static int step_from_end(struct walker *w, struct collection *c, bool reverse) {
  const int rc = tree_seek(&w->cursor, c, (struct slice){0}, reverse);
  return rc ? rc : step(w);
}

/* True if the walker's member is above the maximum or, with `upper` false, below the minimum. */
static bool is_outside(const struct walker *w, const struct zset_range *r, bool upper) {
  const struct zset_bound *b = upper ? &r->max : &r->min;
  const double score = r->kind == BY_SCORE ? w->score : 0;
  int order = (score > b->score) - (score < b->score);
  if (!order && r->kind == BY_LEX) order = key_cmp(w->member.data, w->member.n, b->member.data, b->member.n);
  return order ? (order > 0) == upper : b->exclusive;
}

/* Returns the number of members in a range of ranks, and sets *first to the rank of the first one. */
static uint64_t resolve_ranks(const struct collection *c, const struct zset_range *r, uint64_t *first) {
  const long long size = (long long)c->count;
  const long long start = r->start >= 0 ? r->start : r->start < -size ? 0 : size + r->start;
  const long long stop = r->stop < 0 ? size + r->stop : r->stop < size ? r->stop : size - 1;
  *first = (uint64_t)start;
  return start > stop ? 0 : (uint64_t)(stop - start + 1);
}

static int go_to_rank(struct walker *w, struct collection *c, uint64_t rank, bool reverse) {
  const int rc = tree_seek_rank(&w->cursor, c, rank, reverse);
  return rc ? rc : step(w);
}

static int seek_bound(struct walker *w, struct collection *c, const struct zset_range *r) {
  const struct zset_bound *b = r->reverse ? &r->max : &r->min;
  int rc = r->kind == BY_LEX ? step_from_end(w, c, r->reverse) : DW_OK;
  if (rc || (r->kind == BY_LEX && !is_outside(w, r, r->reverse))) return rc;
  if (r->kind == BY_LEX && b->score != 0) return DW_NOT_FOUND; /* the range begins after all members */
  rc = zset_seek(&w->cursor, c, r->kind == BY_LEX ? w->score : b->score, b->member, b->exclusive != r->reverse,
                 r->reverse);
  return rc ? rc : step(w);
}

static int go_to_offset(struct walker *w, struct collection *c, const struct zset_range *r) {
  if ((uint64_t)r->offset >= c->count) return DW_NOT_FOUND; /* also if it is negative */
  int rc = seek_bound(w, c, r);
  while (rc == DW_OK && is_outside(w, r, r->reverse)) rc = step(w); /* BY_LEX, if the scores differ */
  for (long long left = r->offset; rc == DW_OK && left; left--)
    rc = is_outside(w, r, !r->reverse) ? DW_NOT_FOUND : step(w);
  return rc;
}

int zset_walk(struct collection *c, const struct zset_range *r, zset_visit_fn visit, void *arg, uint64_t *count) {
  struct walker w = {0};
  uint64_t first = 0;
  const uint64_t limit = r->kind == BY_RANK ? resolve_ranks(c, r, &first) : (uint64_t)r->limit;
  *count = 0;
  if (!limit) return DW_OK;
  int rc = r->kind == BY_RANK ? go_to_rank(&w, c, first, r->reverse) : go_to_offset(&w, c, r);
  while (rc == DW_OK && (r->kind == BY_RANK || !is_outside(&w, r, !r->reverse))) {
    if (visit) rc = visit(arg, w.member, w.score);
    if (++*count == limit) break;
    if (rc == DW_OK) rc = step(&w);
  }
  tree_cursor_free(&w.cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- counting -------------------------------------------------------------------------------------- */

/* A range of members is contiguous only if all have the same score. */
static int find_common_score(struct collection *c, double *score, bool *is_common) {
  struct walker w = {0};
  int rc = step_from_end(&w, c, false);
  *score = w.score;
  if (rc == DW_OK) rc = step_from_end(&w, c, true);
  *is_common = rc == DW_OK && w.score == *score;
  tree_cursor_free(&w.cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Counts the members below a minimum, or those up to a maximum. */
static int rank_of_bound(struct collection *c, const struct zset_range *r, bool upper, double common, uint64_t *rank) {
  const struct zset_bound *b = upper ? &r->max : &r->min;
  *rank = b->score > 0 ? c->count : 0;
  if (r->kind == BY_LEX && b->score != 0) return DW_OK;
  return zset_rank(c, r->kind == BY_LEX ? common : b->score, b->member, b->exclusive != upper, rank);
}

int zset_count(struct collection *c, const struct zset_range *r, uint64_t *count) {
  uint64_t first = 0, end = 0;
  double common = 0;
  bool contiguous = true;
  if (r->kind == BY_RANK) {
    *count = resolve_ranks(c, r, &first);
    return DW_OK;
  }
  const bool is_bounded = r->kind == BY_LEX && !(r->min.score < 0 && r->max.score > 0);
  int rc = is_bounded ? find_common_score(c, &common, &contiguous) : DW_OK;
  if (rc == DW_OK && !contiguous) return zset_walk(c, r, NULL, NULL, count);
  if (rc == DW_OK) rc = rank_of_bound(c, r, false, common, &first);
  if (rc == DW_OK) rc = rank_of_bound(c, r, true, common, &end);
  *count = end > first ? end - first : 0;
  return rc;
}

/* ---- removing and replying ------------------------------------------------------------------------- */

struct removal {
  struct collection *c;
  zset_visit_fn visit;
  void *arg;
  struct zset_run run;
};

static int remove_member(void *arg, struct slice member, double score) {
  struct removal *r = arg;
  const int rc = r->visit ? r->visit(r->arg, member, score) : DW_OK;
  return rc ? rc : zset_erase_in_run(r->c, &r->run, member, score);
}

int zset_remove_range(struct collection *c, const struct zset_range *r, zset_visit_fn visit, void *arg,
                      uint64_t *count) {
  *count = 0;
  if (c->count > CLEAR_ABOVE) {
    int rc = zset_count(c, r, count);
    if (rc || !*count) return rc;
    if (*count == c->count) {
      if (visit) rc = zset_walk(c, r, visit, arg, count);
      collection_clear(c);
      return rc;
    }
    if ((rc = collection_expect_changes(c, *count, 0))) return rc;
  }
  struct removal removal = {c, visit, arg, {.reverse = r->reverse, .scans = map_erases_by_scan(c, *count)}};
  return zset_end_run(c, &removal.run, zset_walk(c, r, remove_member, &removal, count));
}

int zset_reply_member(void *member_reply, struct slice member, double score) {
  const struct member_reply *r = member_reply;
  struct key_command *e = r->e;
  bool fits;
  int rc = key_reply_reserve(e, member.n + (r->layout == NO_SCORES ? 0 : SCORE_TEXT_BYTES), &fits);
  if (rc || !fits) return rc;
  if (r->layout == NESTED_SCORES) rc = resp_array(e->reply, 2);
  if (rc == DW_OK) rc = resp_bulk(e->reply, member.data, member.n);
  return rc || r->layout == NO_SCORES ? rc : resp_double(e->reply, e->proto, score);
}
