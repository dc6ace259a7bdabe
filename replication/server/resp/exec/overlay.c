/* See overlay.h. */
#include "replication/server/resp/exec/overlay.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/hash.h"
#include "wal/base/status.h"

/* Equal keys of two databases never have equal hashes. */
static uint32_t hash_of(unsigned db, const uint8_t *key, size_t klen) {
  return (uint32_t)hash64(key, klen) + db;
}

/* The key's place, or the empty one where it would go. */
static uint32_t *place(const struct overlay *o, uint32_t hash, const uint8_t *key, size_t klen) {
  for (size_t i = hash & (o->cap - 1);; i = (i + 1) & (o->cap - 1)) {
    if (!o->slots[i]) return &o->slots[i];
    const struct overlay_entry *e = &o->entries[o->slots[i] - 1];
    if (e->hash == hash && e->klen == klen && memcmp(e->key, key, klen) == 0) return &o->slots[i];
  }
}

/* The slots follow the entries in one allocation. */
static int grow(struct overlay *o) {
  const size_t cap = o->cap ? 2 * o->cap : 16, bytes = cap / 2 * sizeof *o->entries + cap * sizeof *o->slots;
  struct overlay_entry *entries = realloc(o->entries, bytes);
  if (!entries) return dw_fail_nomem(bytes);
  o->entries = entries;
  o->slots = memset(entries + cap / 2, 0, cap * sizeof *o->slots);
  o->cap = cap;
  for (uint32_t i = 0; i < o->count; i++) *place(o, entries[i].hash, entries[i].key, entries[i].klen) = i + 1;
  return DW_OK;
}

const struct overlay_entry *overlay_find(const struct overlay *o, unsigned db, const uint8_t *key, size_t klen) {
  static const struct overlay_entry deleted;
  const uint32_t slot = o->count ? *place(o, hash_of(db, key, klen), key, klen) : 0;
  if (slot && o->entries[slot - 1].flushes == o->flushes[db]) return &o->entries[slot - 1];
  return o->flushes[db] ? &deleted : NULL;
}

/* Copies the entry's key and value into a new allocation of `cap` bytes. */
static int make_copy(struct overlay_entry *e, size_t cap) {
  uint8_t *copy = malloc(cap);
  if (!copy) return dw_fail_nomem(cap);
  e->key = memcpy(copy, e->key, e->klen);
  if (e->val) e->val = memcpy(copy + e->klen, e->val, e->vlen);
  e->copy = copy;
  e->copy_cap = cap;
  return DW_OK;
}

int overlay_set(struct overlay *o, const struct overlay_entry *to, bool copy) {
  int rc = 2 * (o->count + 1) > o->cap ? grow(o) : DW_OK;
  if (rc) return rc;
  struct overlay_entry made = *to;
  made.hash = hash_of(to->db, to->key, to->klen);
  made.flushes = o->flushes[to->db];
  uint32_t *slot = place(o, made.hash, to->key, to->klen);
  const struct overlay_entry *old = *slot ? &o->entries[*slot - 1] : NULL;
  if (old && old->val == to->val && old->vlen == to->vlen) {
    made.key = old->key;
    made.copy = old->copy;
    made.copy_cap = old->copy_cap;
  } else {
    if (copy && (rc = make_copy(&made, to->klen + to->vlen))) return rc;
    if (old) free(old->copy);
  }
  o->bytes += old ? to->vlen - old->vlen : to->klen + to->vlen;
  if (!old) *slot = (uint32_t)++o->count;
  o->entries[*slot - 1] = made;
  return DW_OK;
}

uint8_t *overlay_extend(struct overlay *o, const struct overlay_entry *found, size_t vlen) {
  struct overlay_entry *e = &o->entries[found - o->entries];
  if (e->klen + vlen > e->copy_cap) {
    uint8_t *old = e->copy;
    if (make_copy(e, e->klen + vlen + e->vlen / 2)) return NULL;
    free(old);
  }
  o->bytes += vlen - e->vlen;
  e->vlen = vlen;
  e->is_increment = false;
  return e->copy + e->klen;
}

void overlay_flush(struct overlay *o, unsigned db) {
  o->flushes[db]++;
}

void overlay_free(struct overlay *o) {
  for (size_t i = 0; i < o->count; i++) free(o->entries[i].copy);
  free(o->entries);
  *o = (struct overlay){0};
}
