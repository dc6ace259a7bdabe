/* See deleted_ranges.h. */
#include "engine/store/rocksdb/deleted_ranges.h"

#include <stdlib.h>

#include "engine/store/store.h"

static struct garbage_key shorten(const void *key, size_t n, bool round_up) {
  struct garbage_key k = {.n = (uint8_t)(n < GARBAGE_KEY_BYTES ? n : GARBAGE_KEY_BYTES)};
  if (k.n) memcpy(k.bytes, key, k.n);
  if (round_up && n > k.n) k.bytes[k.n++] = '\xff';
  return k;
}

struct garbage_span garbage_span(const void *first, size_t first_n, const void *last, size_t last_n, uint64_t bytes) {
  return (struct garbage_span){shorten(first, first_n, false), shorten(last, last_n, true), bytes};
}

static int compare_keys(const struct garbage_key *a, const struct garbage_key *b) {
  return key_cmp(a->bytes, a->n, b->bytes, b->n);
}

static int compare_spans(const void *a, const void *b) {
  return compare_keys(&((const struct garbage_span *)a)->first, &((const struct garbage_span *)b)->first);
}

void garbage_sort(struct garbage *g) {
  qsort(g->spans, g->n, sizeof *g->spans, compare_spans);
}

/* `next` does not begin before `span`. */
static void extend(struct garbage_span *span, const struct garbage_span *next) {
  if (compare_keys(&next->last, &span->last) > 0) span->last = next->last;
  span->bytes += next->bytes;
}

/* Merges pairs that weigh at most twice the average pair, which at least half of them do. Heavy spans stay narrow, so a
 * large value remains cheap to reclaim. */
static void merge_light_spans(struct garbage *g) {
  const uint64_t light = 4 * (g->bytes / GARBAGE_SPANS + 1);
  size_t n = 0;
  garbage_sort(g);
  for (size_t i = 0; i < GARBAGE_SPANS; i += 2) {
    const struct garbage_span second = g->spans[i + 1];
    g->spans[n++] = g->spans[i];
    if (g->spans[n - 1].bytes + second.bytes <= light)
      extend(&g->spans[n - 1], &second);
    else
      g->spans[n++] = second;
  }
  g->n = n;
}

void garbage_add(struct garbage *g, const struct garbage_span *span) {
  if (g->n == GARBAGE_SPANS) merge_light_spans(g);
  g->spans[g->n++] = *span;
  g->bytes += span->bytes;
}

size_t garbage_select(const struct garbage *g, size_t from, const struct garbage_cost *cost, struct garbage_span *run) {
  struct garbage_span all = g->spans[from];
  uint64_t end = cost->begin[from];
  size_t n = 0;
  for (size_t i = from; i < g->n; i++) {
    if (i > from) extend(&all, &g->spans[i]);
    if (cost->end[i] > end) end = cost->end[i];
    const uint64_t rewritten = end - cost->begin[from] + cost->overhead;
    if (all.bytes < cost->min_bytes || all.bytes < rewritten / cost->ratio) continue;
    *run = all;
    n = i - from + 1;
  }
  return n;
}
