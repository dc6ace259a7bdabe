/* See overlay.h. */
#include "replication/server/resp/exec/overlay.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

/* Equal keys of two databases never have equal hashes. */
static uint64_t hash_of(unsigned db, const uint8_t *key, size_t klen) {
  return key_hash(key, klen) + db;
}

static struct overlay_entry *find(const struct overlay *o, uint64_t hash, const uint8_t *key, size_t klen) {
  struct overlay_entry *e = hash_index_first(&o->index, hash);
  while (e && (e->klen != klen || memcmp(e->key, key, klen) != 0)) e = hash_index_next(&e->link);
  return e;
}

const struct overlay_entry *overlay_find(const struct overlay *o, unsigned db, const uint8_t *key, size_t klen) {
  static const struct overlay_entry deleted;
  const struct overlay_entry *e = o->index.count ? find(o, hash_of(db, key, klen), key, klen) : NULL;
  if (e && e->flushes == o->flushes[db]) return e;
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

static int replace(struct overlay *o, struct overlay_entry *old, const struct overlay_entry *to, bool copy) {
  struct overlay_entry made = *to;
  made.link = old->link;
  made.flushes = o->flushes[to->db];
  if (old->val == to->val && old->vlen == to->vlen) {
    made.key = old->key;
    made.copy = old->copy;
    made.copy_cap = old->copy_cap;
  } else {
    if (copy && make_copy(&made, to->klen + to->vlen)) return DW_NO_MEMORY;
    free(old->copy);
  }
  o->bytes += to->vlen - old->vlen;
  *old = made;
  return DW_OK;
}

int overlay_set(struct overlay *o, const struct overlay_entry *to, bool copy) {
  const uint64_t hash = hash_of(to->db, to->key, to->klen);
  struct overlay_entry *e = find(o, hash, to->key, to->klen);
  if (e) return replace(o, e, to, copy);
  if (!(e = hash_index_new_entry(&o->index, sizeof *e))) return dw_fail_nomem(sizeof *e);
  *e = *to;
  e->flushes = o->flushes[to->db];
  if (copy && make_copy(e, to->klen + to->vlen)) return DW_NO_MEMORY;
  o->bytes += to->klen + to->vlen;
  hash_index_add(&o->index, &e->link, hash);
  return DW_OK;
}

uint8_t *overlay_extend(struct overlay *o, const struct overlay_entry *found, size_t vlen) {
  struct overlay_entry *e = &overlay_entries(o)[found - overlay_entries(o)];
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
  for (size_t i = 0; i < o->index.count; i++) free(overlay_entries(o)[i].copy);
  hash_index_free(&o->index);
  *o = (struct overlay){0};
}
