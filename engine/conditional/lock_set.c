/* See lock_set.h. Keys are compared by their seeded 64-bit hash. */
#include "engine/conditional/lock_set.h"

#include "engine/conditional/lock_table.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

static uint32_t database_bit(const struct key_lock *l) {
  return 1u << l->ns % 32;
}

uint64_t key_lock_hash(const struct key_lock *l) {
  return key_hash(l->key.data, l->key.n) + l->ns;
}

int lock_set_add(struct lock_set *s, const struct key_lock *l) {
  if (l->flags & LOCK_RANGE) {
    s->databases |= database_bit(l);
    return key_lock_encode(&(struct key_lock){.flags = LOCK_RANGE, .ns = l->ns}, &s->locks);
  }
  struct hash_link *link = hash_index_new_entry(&s->hashes, sizeof *link);
  if (!link) return dw_fail_nomem(sizeof *link);
  hash_index_add(&s->hashes, link, key_lock_hash(l));
  if (!ns_is_database(l->ns)) return DW_OK; /* a module's lock is in no range or prefix */
  return key_lock_encode(&(struct key_lock){.ns = l->ns, .key = l->key}, &s->locks);
}

bool lock_set_has_hash(const struct lock_set *s, uint64_t hash) {
  return hash_index_first(&s->hashes, hash) != NULL;
}

bool lock_set_covers(const struct lock_set *s, const struct key_lock *l) {
  return s->databases & database_bit(l) || (!(l->flags & LOCK_RANGE) && lock_set_has_hash(s, key_lock_hash(l)));
}

bool lock_set_overlaps(const struct lock_set *s, const struct key_lock *l) {
  return lock_set_covers(s, l) || (l->flags & LOCK_RANGE && lock_set_search(s, key_locks_overlap, l));
}

bool lock_set_search(const struct lock_set *s, key_lock_match_fn matches, const void *arg) {
  struct key_lock l;
  for (struct slice rest = buf_slice(&s->locks); key_lock_next(&rest, &l);)
    if (matches(arg, &l)) return true;
  return false;
}

void lock_set_free(struct lock_set *s) {
  buf_free(&s->locks);
  hash_index_free(&s->hashes);
}
