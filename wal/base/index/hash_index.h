/* A hash table with chained buckets. It finds entries by their hash (key_hash.h), and the caller compares the keys:
 *
 *   for (struct entry *e = hash_index_first(index, hash); e; e = hash_index_next(&e->link))
 *     if (has_key(e, key)) return e;
 *
 * An entry's first member is a struct hash_link. Several entries may have the same key. An index is used in one of two
 * ways:
 *
 * - The caller allocates the entries. It calls hash_index_reserve before adding them, and may remove them.
 * - The index keeps the entries in an array, in the order in which they were added. The caller adds the entry that
 *   hash_index_new_entry returns, and never removes one.
 *
 * The buckets cannot be iterated, because their order differs between processes. Not thread-safe. */
#ifndef DW_WAL_BASE_INDEX_HASH_INDEX_H
#define DW_WAL_BASE_INDEX_HASH_INDEX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

struct hash_link {
  struct hash_link *next;
  uint64_t hash;
};

/* It starts zeroed. */
struct hash_index {
  struct hash_link **buckets;
  void *entries;          /* the array, which follows the buckets in one allocation */
  size_t count, capacity; /* there are `capacity` buckets: 0 or a power of two */
};

/* Makes room for `more` entries that the caller allocates. Returns false if memory runs out. */
bool hash_index_reserve(struct hash_index *, size_t more);
void hash_index_remove(struct hash_index *, struct hash_link *);

static inline void hash_index_free(struct hash_index *x) {
  free((void *)x->buckets);
  *x = (struct hash_index){0};
}

bool hash_index_grow_array(struct hash_index *, size_t entry_size); /* for hash_index_new_entry */

/* Returns the uninitialized entry at the end of the array, or NULL if memory runs out. The other entries may move. */
static inline void *hash_index_new_entry(struct hash_index *x, size_t entry_size) {
  if (x->count == x->capacity && !hash_index_grow_array(x, entry_size)) return NULL;
  return (char *)x->entries + x->count * entry_size;
}

static inline struct hash_link **hash_index_bucket(const struct hash_index *x, uint64_t hash) {
  return &x->buckets[hash & (x->capacity - 1)];
}

static inline void hash_index_add(struct hash_index *x, struct hash_link *link, uint64_t hash) {
  struct hash_link **bucket = hash_index_bucket(x, hash);
  *link = (struct hash_link){*bucket, hash};
  *bucket = link;
  x->count++;
}

static inline void *hash_link_find(struct hash_link *link, uint64_t hash) {
  while (link && link->hash != hash) link = link->next;
  return link;
}

/* These two return the first and the next entry that has the hash, or NULL. */
static inline void *hash_index_first(const struct hash_index *x, uint64_t hash) {
  return x->count ? hash_link_find(*hash_index_bucket(x, hash), hash) : NULL;
}
static inline void *hash_index_next(const struct hash_link *link) {
  return hash_link_find(link->next, link->hash);
}

#endif
