/* See expiry_map.h. */
#include "engine/expiry/expiry_map.h"

#include <string.h>

#include "engine/store/store.h"

#define KEY_BITS (8u * EXPIRY_KEY_BYTES)

static bool before(const struct expiry_key *a, const struct expiry_key *b) {
  return memcmp(a->bytes, b->bytes, EXPIRY_KEY_BYTES) < 0;
}

void expiry_key_make(struct expiry_key *k, uint8_t ns, const void *key, size_t klen) {
  *k = (struct expiry_key){{ns}};
  memcpy(k->bytes + 1, key, klen < EXPIRY_KEY_BYTES ? klen : EXPIRY_KEY_BYTES - 1);
}

static void join(struct expiry_span *into, const struct expiry_span *s) {
  if (before(&s->first, &into->first)) into->first = s->first;
  if (before(&into->last, &s->last)) into->last = s->last;
  if (s->due_ms < into->due_ms) into->due_ms = s->due_ms;
}

/* Returns the length in bits of the prefix that all keys of this span and the next one share. */
static unsigned common_bits(const struct expiry_span *s) {
  for (unsigned i = 0; i < EXPIRY_KEY_BYTES; i++) {
    const unsigned differ = s[0].first.bytes[i] ^ s[1].last.bytes[i];
    if (differ) return 8 * i + (unsigned)__builtin_clz(differ) - 24;
  }
  return KEY_BITS;
}

/* Merges the closest half of the neighbouring pairs, each span at most once. Pairs in different namespaces are never
 * merged: they are the furthest apart, and far fewer than half. */
static void merge_neighbours(struct expiry_map *m) {
  uint16_t pairs[KEY_BITS + 1] = {0};
  unsigned least = KEY_BITS;
  uint32_t n = 0;
  for (uint32_t i = 0; i + 1 < m->n; i++) pairs[common_bits(&m->spans[i])]++;
  for (unsigned nearer = pairs[least]; nearer < m->n / 2;) nearer += pairs[--least];
  for (uint32_t i = 0; i < m->n; i++) {
    struct expiry_span s = m->spans[i];
    if (i + 1 < m->n && common_bits(&m->spans[i]) >= least) join(&s, &m->spans[++i]);
    m->spans[n++] = s;
  }
  m->n = n;
}

/* The first span that does not end before the key. */
static uint32_t find(const struct expiry_map *m, const struct expiry_key *k) {
  uint32_t lo = 0, hi = m->n;
  while (lo < hi) {
    const uint32_t mid = (lo + hi) / 2;
    if (before(&m->spans[mid].last, k))
      lo = mid + 1;
    else
      hi = mid;
  }
  return lo;
}

void expiry_map_add(struct expiry_map *m, const struct expiry_span *s) {
  if (m->n == EXPIRY_SPANS) merge_neighbours(m);
  struct expiry_span *at = &m->spans[find(m, &s->first)], *end = m->spans + m->n;
  if (at == end || before(&s->last, &at->first)) {
    memmove(at + 1, at, (size_t)(end - at) * sizeof *at);
    *at = *s;
    m->n++;
    return;
  }
  join(at, s);
  struct expiry_span *next = at + 1;
  for (; next < end && !before(&at->last, &next->first); next++, m->n--) join(at, next);
  if (next > at + 1) memmove(at + 1, next, (size_t)(end - next) * sizeof *at);
}

const struct expiry_span *expiry_map_earliest(const struct expiry_map *m) {
  const struct expiry_span *first = NULL;
  for (uint32_t i = 0; i < m->n; i++)
    if (!first || m->spans[i].due_ms < first->due_ms) first = &m->spans[i];
  return first;
}

void expiry_map_remove(struct expiry_map *m, const struct expiry_span *s) {
  const size_t i = (size_t)(s - m->spans);
  m->n--;
  memmove(m->spans + i, s + 1, (m->n - i) * sizeof *s);
}

dw_range expiry_span_range(const struct expiry_span *s, struct expiry_key *end) {
  size_t from_n = EXPIRY_KEY_BYTES - 1;
  while (from_n && !s->first.bytes[from_n]) from_n--;
  *end = s->last;
  const size_t to_n = prefix_end(end->bytes + 1, EXPIRY_KEY_BYTES - 1);
  return (dw_range){s->first.bytes + 1, from_n, to_n ? end->bytes + 1 : NULL, to_n};
}
