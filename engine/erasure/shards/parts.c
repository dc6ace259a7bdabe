/* See ../interface/parts.h. */
#include "engine/erasure/interface/parts.h"

#include <stdlib.h>

#include "wal/base/minmax.h"

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static const uint8_t tag_mark[] = {0xe7, 0xa9}; /* precedes the tag in the second half of an id */

void part_set_tag(struct hash128 *id, const uint8_t tag[PART_TAG_BYTES]) {
  memcpy(id->b + 8, tag_mark, sizeof tag_mark);
  memcpy(id->b + 8 + sizeof tag_mark, tag, PART_TAG_BYTES);
}

static bool is_tagged(const struct part_record *p) {
  return memcmp(p->id.b + 8, tag_mark, sizeof tag_mark) == 0;
}

/* Returns 0 if the two records may be parts of one erasure. Without tags, their times decide. */
static int compare_kinds(const struct part_record *a, const struct part_record *b) {
  if (is_tagged(a) != is_tagged(b)) return is_tagged(a) ? 1 : -1;
  return is_tagged(a) ? memcmp(a->id.b + 8, b->id.b + 8, 8) : COMPARE(a->prefix_len, b->prefix_len);
}

static int by_kind_and_time(const void *x, const void *y) {
  const struct part_record *a = x, *b = y;
  const int order = compare_kinds(a, b);
  return order ? order : COMPARE(a->requested_ms, b->requested_ms);
}

static int newest_first(const void *x, const void *y) {
  const struct part_record *a = x, *b = y;
  return a->lsn != b->lsn ? COMPARE(b->lsn, a->lsn) : COMPARE(a->requested_ms, b->requested_ms);
}

static void sort(struct buf *list, int (*compare)(const void *, const void *)) {
  if (list->len) qsort(list->data, parts_count(list), sizeof(struct part_record), compare);
}

static bool is_pair(const struct part_record *a, const struct part_record *b) {
  const uint64_t apart_ms = greatest(a->requested_ms, b->requested_ms) - least(a->requested_ms, b->requested_ms);
  return compare_kinds(a, b) == 0 && (is_tagged(a) || apart_ms <= SAME_EVENT_MS);
}

/* A shard that has had a later erasure was confirmed then, so an earlier one is from before it was added, or from a
 * command that failed. Two commands at once can reach the shards in different orders, which the margin allows for. The
 * times alone do not give the order, because a restore can freeze them. */
static void cover_earlier(struct buf *theirs) {
  uint64_t latest_ms = 0;
  sort(theirs, newest_first);
  for (size_t i = 0; i < parts_count(theirs); i++) {
    struct part_record *p = parts_at(theirs, i);
    if (p->is_covered) latest_ms = greatest(latest_ms, p->requested_ms);
    p->is_covered |= p->requested_ms + SAME_EVENT_MS < latest_ms;
  }
}

void parts_match(struct buf *theirs, struct buf *own) {
  sort(theirs, by_kind_and_time);
  sort(own, by_kind_and_time);
  for (size_t i = 0, k = 0; i < parts_count(theirs) && k < parts_count(own);) {
    struct part_record *a = parts_at(theirs, i);
    if (is_pair(a, parts_at(own, k))) {
      a->is_covered = true;
      i++;
      k += !is_tagged(a); /* a restored shard can have several parts with one tag */
    } else if (by_kind_and_time(a, parts_at(own, k)) < 0) {
      i++;
    } else {
      k++;
    }
  }
  cover_earlier(theirs);
}
