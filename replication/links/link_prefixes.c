/* See link_prefixes.h. */
#include "replication/links/link_prefixes.h"

#include <stdlib.h>

#include "engine/store/store.h"
#include "wal/base/status.h"

static bool begins_with(dw_bytes key, dw_bytes prefix) {
  return key.size >= prefix.size && (!prefix.size || memcmp(key.data, prefix.data, prefix.size) == 0);
}

static int compare(const void *left, const void *right) {
  const dw_bytes *a = left, *b = right;
  return key_cmp(a->data, a->size, b->data, b->size);
}

int link_prefixes_encode(const dw_bytes *given, size_t count, uint8_t out[LINK_PREFIXES_BYTES], size_t *n) {
  dw_bytes sorted[DW_MAX_LINK_PREFIXES] = {{0}};
  if (count > DW_MAX_LINK_PREFIXES)
    return dw_fail(DW_INVALID, "a link can have at most %u prefixes", DW_MAX_LINK_PREFIXES);
  for (size_t i = 0; i < count; i++) {
    if (!given || (given[i].size && !given[i].data)) return dw_fail(DW_INVALID, "a prefix must not be NULL");
    if (given[i].size > DW_MAX_PREFIX_BYTES)
      return dw_fail(DW_INVALID, "a prefix can have at most %u bytes", DW_MAX_PREFIX_BYTES);
    sorted[i] = given[i];
  }
  if (!count) count = 1;
  qsort(sorted, count, sizeof *sorted, compare);
  *n = 0;
  for (size_t i = 0, last = 0; i < count; i++) {
    if (i && begins_with(sorted[i], sorted[last])) continue;
    last = i;
    out[(*n)++] = (uint8_t)sorted[i].size;
    if (sorted[i].size) memcpy(out + *n, sorted[i].data, sorted[i].size);
    *n += sorted[i].size;
  }
  return DW_OK;
}

bool link_prefixes_decode(dw_bytes encoded, struct link_prefixes *p) {
  const uint8_t *bytes = encoded.data;
  p->count = 0;
  for (size_t at = 0; at < encoded.size; at += 1u + bytes[at]) {
    const dw_bytes prefix = {bytes + at + 1, bytes[at]};
    if (p->count == DW_MAX_LINK_PREFIXES || prefix.size >= encoded.size - at) return false;
    if (p->count && (compare(&p->at[p->count - 1], &prefix) > 0 || begins_with(prefix, p->at[p->count - 1])))
      return false;
    p->at[p->count++] = prefix;
  }
  return p->count > 0;
}

bool link_prefixes_match(const struct link_prefixes *p, const void *key, size_t n) {
  for (size_t i = 0; i < p->count; i++)
    if (begins_with((dw_bytes){key, n}, p->at[i])) return true;
  return false;
}
