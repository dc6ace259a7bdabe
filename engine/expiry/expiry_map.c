/* See expiry_map.h. */
#include "engine/expiry/expiry_map.h"

#include <string.h>

#include "engine/store/store.h"

#define KEY_BITS (8u * DUE_KEY_BYTES)

static bool before(const struct due_key *a, const struct due_key *b) {
  return memcmp(a->bytes, b->bytes, DUE_KEY_BYTES) < 0;
}

void due_key_make(struct due_key *k, uint8_t ns, const void *key, size_t klen) {
  *k = (struct due_key){{ns}};
  memcpy(k->bytes + 1, key, klen < DUE_KEY_BYTES ? klen : DUE_KEY_BYTES - 1);
}

static void join(struct due_span *into, const struct due_span *s) {
  if (before(&s->first, &into->first)) into->first = s->first;
  if (before(&into->last, &s->last)) into->last = s->last;
  if (s->due_ms < into->due_ms) into->due_ms = s->due_ms;
}

/* Returns the length in bits of the prefix that all keys of this span and the next one share. */
static unsigned in_common(const struct due_span *s) {
  for (unsigned i = 0; i < DUE_KEY_BYTES; i++) {
    const unsigned differ = s[0].first.bytes[i] ^ s[1].last.bytes[i];
    if (differ) return 8 * i + (unsigned)__builtin_clz(differ) - 24;
  }
  return KEY_BITS;
}

/* Merges the closest half of the neighbouring pairs, each span at most once. Pairs in different namespaces are never
 * merged: they are the furthest apart, and far fewer than half. */
static void make_room(struct due_map *m) {
  uint16_t pairs[KEY_BITS + 1] = {0};
  unsigned least = KEY_BITS;
  uint32_t n = 0;
  for (uint32_t i = 0; i + 1 < m->n; i++) pairs[in_common(&m->spans[i])]++;
  for (unsigned nearer = pairs[least]; nearer < m->n / 2;) nearer += pairs[--least];
  for (uint32_t i = 0; i < m->n; i++) {
    struct due_span s = m->spans[i];
    if (i + 1 < m->n && in_common(&m->spans[i]) >= least) join(&s, &m->spans[++i]);
    m->spans[n++] = s;
  }
  m->n = n;
}

/* The first span that does not end before the key. */
static uint32_t find(const struct due_map *m, const struct due_key *k) {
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

void due_map_note(struct due_map *m, const struct due_span *s) {
  if (m->n == DUE_SPANS) make_room(m);
  struct due_span *at = &m->spans[find(m, &s->first)], *end = m->spans + m->n;
  if (at == end || before(&s->last, &at->first)) {
    memmove(at + 1, at, (size_t)(end - at) * sizeof *at);
    *at = *s;
    m->n++;
    return;
  }
  join(at, s);
  struct due_span *next = at + 1;
  for (; next < end && !before(&at->last, &next->first); next++, m->n--) join(at, next);
  if (next > at + 1) memmove(at + 1, next, (size_t)(end - next) * sizeof *at);
}

const struct due_span *due_map_earliest(const struct due_map *m) {
  const struct due_span *first = NULL;
  for (uint32_t i = 0; i < m->n; i++)
    if (!first || m->spans[i].due_ms < first->due_ms) first = &m->spans[i];
  return first;
}

void due_map_remove(struct due_map *m, const struct due_span *s) {
  const size_t i = (size_t)(s - m->spans);
  m->n--;
  memmove(m->spans + i, s + 1, (m->n - i) * sizeof *s);
}

dw_range due_span_range(const struct due_span *s, struct due_key *end) {
  size_t from_n = DUE_KEY_BYTES - 1;
  while (from_n && !s->first.bytes[from_n]) from_n--;
  *end = s->last;
  const size_t to_n = prefix_end(end->bytes + 1, DUE_KEY_BYTES - 1);
  return (dw_range){s->first.bytes + 1, from_n, to_n ? end->bytes + 1 : NULL, to_n};
}
