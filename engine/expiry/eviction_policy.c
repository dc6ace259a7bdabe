/* See eviction_policy.h. */
#include "engine/expiry/eviction_policy.h"

#include <stdlib.h>

#include "engine/format/value_header.h"

#define HURRY_PART 16u /* measure at once after 1/16 of the limit has been put */
#define REST_TIMES 20u /* otherwise pause for this multiple of the last scan's duration */
#define REST_NS 100000000u

uint64_t eviction_rank(dw_evict order, uint64_t deadline_ms, uint64_t now_ms, uint32_t used, uint64_t hash) {
  const uint64_t far = 1ull << 47;
  if (deadline_passed(deadline_ms, now_ms)) return 0;
  const bool by_deadline = order == DW_EVICT_DEADLINE && deadline_ms && deadline_ms < far;
  return (by_deadline ? deadline_ms : far + used) << 16 | hash >> 48;
}

uint64_t eviction_next(const struct eviction *l, uint64_t put) {
  if (l->phase != EVICTION_IDLE || !l->known) return 0;
  if (l->bytes + (put - l->put) <= l->max_bytes) return UINT64_MAX;
  return put - l->put > l->max_bytes / HURRY_PART ? 0 : l->again_ns;
}

/* Puts may replace existing values, so they count only after a measurement has exceeded the limit. Writers are not
 * throttled merely because the limit was lowered. */
bool eviction_behind(const struct eviction *l, uint64_t put) {
  return l->over && put > l->max_bytes / 2 && l->bytes + (put - l->put) > l->max_bytes + l->max_bytes / 4;
}

static uint64_t low_mark(const struct eviction *l) {
  return l->max_bytes - l->max_bytes / 10;
}

void eviction_begin(struct eviction *l, uint64_t put, uint64_t now_ns) {
  l->phase = EVICTION_MEASURING;
  l->bytes += put - l->put;
  l->put = put;
  l->began_ns = now_ns;
  l->seen = l->n = 0;
  l->stride = 1;
}

/* Takes one sample per `stride` bytes. When the array is full, keeps one sample of each pair, chosen by the hash in
 * the rank. Always keeping the first would be biased if kinds of keys alternate. */
static void sample(struct eviction *l, uint64_t rank, uint64_t bytes) {
  l->seen += bytes;
  l->over |= l->seen > l->max_bytes;
  while (l->n * l->stride < l->seen) {
    l->samples[l->n++] = rank;
    if (l->n < EVICTION_SAMPLES) continue;
    l->n /= 2;
    l->stride *= 2;
    for (size_t i = 0; i < l->n; i++) l->samples[i] = l->samples[2 * i + ((l->samples[2 * i] ^ i) & 1)];
  }
}

bool eviction_visit(struct eviction *l, uint64_t rank, uint64_t bytes) {
  if (bytes > low_mark(l)) rank = 0; /* evict an oversized value first, not after all other keys */
  if (l->phase == EVICTION_MEASURING) sample(l, rank, bytes);
  if (l->phase != EVICTION_EVICTING || !l->excess || rank > l->rank) return false;
  l->excess -= bytes < l->excess ? bytes : l->excess;
  return true;
}

void eviction_evicted(struct eviction *l, uint64_t bytes) {
  l->bytes -= bytes < l->bytes ? bytes : l->bytes;
}

static int ascending(const void *a, const void *b) {
  const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
  return (x > y) - (x < y);
}

void eviction_scan_done(struct eviction *l, uint64_t now_ns) {
  const bool measured = l->phase == EVICTION_MEASURING;
  l->phase = EVICTION_IDLE;
  l->again_ns = now_ns + REST_NS + REST_TIMES * (now_ns - l->began_ns);
  if (!measured) return;
  l->known = true;
  l->bytes = l->seen;
  l->over = l->bytes > l->max_bytes;
  if (!l->over) return;
  l->phase = EVICTION_EVICTING;
  l->excess = l->bytes - low_mark(l);
  qsort(l->samples, l->n, sizeof *l->samples, ascending);
  l->rank = l->samples[(l->excess - 1) / l->stride];
}
