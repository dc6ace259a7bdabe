/* See ../interface/parts.h. */
#include "engine/erasure/interface/parts.h"

#include <stdlib.h>

#include "engine/erasure/interface/inherited.h"
#include "engine/erasure/record.h"

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* The second half of an id can begin with one of these. The ids of older releases are random, so the mark that excuses
 * a part is the longer one. */
static const uint8_t tag_mark[] = {0xe7, 0xa9}, unsharded_mark[] = {0xe7, 0xaa, 0x51, 0x3c};

void part_set_tag(struct hash128 *id, const uint8_t tag[PART_TAG_BYTES]) {
  memcpy(id->b + 8, tag_mark, sizeof tag_mark);
  if (tag) memcpy(id->b + 8 + sizeof tag_mark, tag, PART_TAG_BYTES);
}

void part_set_unsharded(struct hash128 *id) {
  memcpy(id->b + 8, unsharded_mark, sizeof unsharded_mark);
}

bool part_id_concerns_shards(const struct hash128 *id) {
  return memcmp(id->b + 8, unsharded_mark, sizeof unsharded_mark) != 0 && !erasure_id_is_purge(id) &&
         !erasure_id_ends(id, REMOVAL_ID_SUFFIX);
}

bool erasure_is_part(const struct erasure *r) {
  const struct hash128 id = inherited_original_id(r);
  return !r->remote && part_id_concerns_shards(&id);
}

struct part_record part_of(const struct erasure *r) {
  return (struct part_record){.id = inherited_original_id(r),
                              .lsn = r->recorded_lsn,
                              .requested_ms = r->requested_ms,
                              .name = get_u64(r->digest),
                              .maker = (uint32_t)hash64(r->secret, sizeof r->secret),
                              .prefix_len = r->prefix_len};
}

/* ---- orders ---------------------------------------------------------------------------------------- */

bool part_is_tagged(const struct part_record *p) {
  return memcmp(p->id.b + 8, tag_mark, sizeof tag_mark) == 0;
}

/* Returns 0 if the two records may be parts of one erasure. Without tags, their times decide. */
static int compare_kinds(const struct part_record *a, const struct part_record *b) {
  if (part_is_tagged(a) != part_is_tagged(b)) return part_is_tagged(a) ? 1 : -1;
  return part_is_tagged(a) ? memcmp(a->id.b + 8, b->id.b + 8, 8) : COMPARE(a->prefix_len, b->prefix_len);
}

bool parts_share_tag(const struct part_record *a, const struct part_record *b) {
  return part_is_tagged(a) && compare_kinds(a, b) == 0;
}

/* The LSNs come first, because a restore can set the time back and freeze it. Copies have only their times. */
static int compare_positions(const struct part_record *a, const struct part_record *b) {
  return a->lsn != b->lsn ? COMPARE(a->lsn, b->lsn) : COMPARE(a->requested_ms, b->requested_ms);
}

static int by_name(const void *x, const void *y) {
  const struct part_record *a = x, *b = y;
  if (a->name != b->name) return COMPARE(a->name, b->name);
  return a->prefix_len != b->prefix_len ? COMPARE(a->prefix_len, b->prefix_len) : compare_positions(a, b);
}

static int by_kind_and_maker(const void *x, const void *y) {
  const struct part_record *a = x, *b = y;
  const int order = compare_kinds(a, b);
  if (order || a->maker != b->maker) return order ? order : COMPARE(a->maker, b->maker);
  return a->requested_ms != b->requested_ms ? COMPARE(a->requested_ms, b->requested_ms) : COMPARE(a->lsn, b->lsn);
}

static int by_kind(const void *x, const void *y) {
  return compare_kinds(x, y);
}

static void sort(struct buf *list, int (*compare)(const void *, const void *)) {
  if (list->len) qsort(list->data, parts_count(list), sizeof(struct part_record), compare);
}

/* ---- the rules ------------------------------------------------------------------------------------- */

void parts_drop_duplicates(struct buf *list) {
  size_t count = 0;
  sort(list, by_kind_and_maker);
  for (size_t i = 0; i < parts_count(list); i++) {
    const struct part_record *p = parts_at(list, i);
    struct part_record *kept = count ? parts_at(list, count - 1) : NULL;
    if (!kept || !parts_share_tag(p, kept))
      *parts_at(list, count++) = *p;
    else if (p->lsn > kept->lsn)
      *kept = *p;
  }
  list->len = count * sizeof(struct part_record);
}

const struct part_record *parts_find_tag(const struct buf *list, const struct part_record *p) {
  return list->len && part_is_tagged(p) ? bsearch(p, list->data, parts_count(list), sizeof *p, by_kind) : NULL;
}

static void mark_repeated(struct buf *list) {
  sort(list, by_name);
  for (size_t i = 0; i < parts_count(list); i++) {
    struct part_record *p = parts_at(list, i);
    p->is_repeated = i + 1 < parts_count(list) && p->name && p->name == p[1].name && p->prefix_len == p[1].prefix_len &&
                     (p->lsn ? compare_positions(p, p + 1) < 0 : p->requested_ms < p[1].requested_ms);
  }
}

/* Returns the end of the parts that have the kind and the maker of the first. */
static size_t group_end(const struct buf *list, size_t first) {
  const struct part_record *p = parts_at(list, first);
  size_t n = 1;
  while (first + n < parts_count(list) && p[n].maker == p->maker && compare_kinds(p, p + n) == 0) n++;
  return first + n;
}

/* An untagged part pairs with at most one part of each other maker. One command can erase a name twice on a shard, so
 * the first of those parts must not stand for another erasure. */
static void pair_groups(struct part_record *a, const struct part_record *a_end, const struct part_record *b,
                        const struct part_record *b_end) {
  const bool by_time = !part_is_tagged(a);
  while (a < a_end && b < b_end) {
    if (by_time && a->requested_ms + SAME_EVENT_MS < b->requested_ms) {
      a++;
    } else if (by_time && (b->requested_ms + SAME_EVENT_MS < a->requested_ms || (b->is_repeated && !a->is_repeated))) {
      b++;
    } else {
      a->is_covered = true;
      a++;
      b++;
    }
  }
}

static void pair_all(struct buf *theirs, struct buf *own) {
  sort(theirs, by_kind_and_maker);
  sort(own, by_kind_and_maker);
  for (size_t i = 0, end, first = 0; i < parts_count(theirs); i = end) {
    struct part_record *a = parts_at(theirs, i);
    end = group_end(theirs, i);
    while (first < parts_count(own) && compare_kinds(parts_at(own, first), a) < 0) first++;
    for (size_t k = first, next; k < parts_count(own) && compare_kinds(parts_at(own, k), a) == 0; k = next) {
      next = group_end(own, k);
      pair_groups(a, parts_at(theirs, end), parts_at(own, k), parts_at(own, next));
    }
  }
}

void parts_match(struct buf *theirs, struct buf *own) {
  parts_drop_duplicates(theirs);
  mark_repeated(theirs);
  mark_repeated(own);
  pair_all(theirs, own);
  sort(theirs, by_name);
  for (size_t i = parts_count(theirs); i--;) {
    struct part_record *p = parts_at(theirs, i);
    p->is_settled = p->is_covered || (p->is_repeated && p[1].is_settled);
    p->is_covered |= p->is_repeated;
  }
}

int parts_add_settled(const struct buf *theirs, struct buf *out) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < parts_count(theirs); i++) {
    const struct part_record *p = parts_at(theirs, i);
    if (p->is_settled && part_is_tagged(p)) rc = buf_append(out, p, sizeof *p);
  }
  parts_drop_duplicates(out);
  return rc;
}
