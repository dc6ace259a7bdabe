/* See overlay.h. */
#include "replication/server/resp/exec/overlay.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/hash.h"
#include "wal/base/status.h"

/* Equal keys of two databases never have equal hashes. */
static uint64_t hash_of(unsigned db, const uint8_t *key, size_t klen) {
  return hash64(key, klen) + db;
}

/* The key's place, or the empty one where it would go. */
static struct overlay_entry *place(const struct overlay *o, uint64_t hash, const uint8_t *key, size_t klen) {
  for (size_t i = hash & (o->cap - 1);; i = (i + 1) & (o->cap - 1)) {
    struct overlay_entry *e = &o->entries[i];
    if (!e->key || (e->hash == hash && e->klen == klen && memcmp(e->key, key, klen) == 0)) return e;
  }
}

static int grow(struct overlay *o) {
  struct overlay wider = *o;
  wider.cap = o->cap ? 2 * o->cap : 16;
  wider.entries = calloc(wider.cap, sizeof *wider.entries);
  if (!wider.entries) return dw_fail_nomem(wider.cap * sizeof *wider.entries);
  for (size_t i = 0; i < o->cap; i++) {
    const struct overlay_entry *e = &o->entries[i];
    if (e->key) *place(&wider, e->hash, e->key, e->klen) = *e;
  }
  free(o->entries);
  *o = wider;
  return DW_OK;
}

const struct overlay_entry *overlay_find(const struct overlay *o, unsigned db, const uint8_t *key, size_t klen) {
  static const struct overlay_entry deleted;
  const struct overlay_entry *e = o->count ? place(o, hash_of(db, key, klen), key, klen) : NULL;
  if (e && e->key && e->flushes == o->flushes[db]) return e;
  return o->flushes[db] ? &deleted : NULL;
}

int overlay_set(struct overlay *o, const struct overlay_entry *to) {
  if (2 * (o->count + 1) > o->cap) {
    int rc = grow(o);
    if (rc) return rc;
  }
  const uint64_t hash = hash_of(to->db, to->key, to->klen);
  struct overlay_entry *e = place(o, hash, to->key, to->klen);
  o->count += !e->key;
  *e = *to;
  e->hash = hash;
  e->flushes = o->flushes[to->db];
  return DW_OK;
}

void overlay_flush(struct overlay *o, unsigned db) {
  o->flushes[db]++;
}

void overlay_free(struct overlay *o) {
  free(o->entries);
  *o = (struct overlay){0};
}
