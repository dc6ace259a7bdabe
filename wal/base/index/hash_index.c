/* See hash_index.h. */
#include "wal/base/index/hash_index.h"

#include <stdlib.h>
#include <string.h>

#define MIN_BUCKETS 64u
#define MIN_ARRAY_ENTRIES 8u /* most arrays serve one command, so their allocation should be small */

bool hash_index_reserve(struct hash_index *x, size_t more) {
  if (x->count + more <= x->capacity) return true;
  struct hash_index larger = {.capacity = MIN_BUCKETS};
  while (larger.capacity < x->count + more) larger.capacity *= 2;
  larger.buckets = (struct hash_link **)calloc(larger.capacity, sizeof(struct hash_link *));
  if (!larger.buckets) return false;
  for (size_t i = 0; i < x->capacity; i++) {
    for (struct hash_link *link = x->buckets[i], *next; link; link = next) {
      next = link->next;
      hash_index_add(&larger, link, link->hash);
    }
  }
  hash_index_free(x);
  *x = larger;
  return true;
}

bool hash_index_grow_array(struct hash_index *x, size_t entry_size) {
  struct hash_index larger = {.capacity = x->capacity ? 2 * x->capacity : MIN_ARRAY_ENTRIES};
  larger.buckets = (struct hash_link **)malloc(larger.capacity * (sizeof(struct hash_link *) + entry_size));
  if (!larger.buckets) return false;
  memset((void *)larger.buckets, 0, larger.capacity * sizeof(struct hash_link *));
  larger.entries = (void *)(larger.buckets + larger.capacity);
  if (x->count) memcpy(larger.entries, x->entries, x->count * entry_size);
  for (size_t i = 0; i < x->count; i++) {
    struct hash_link *link = (void *)((char *)larger.entries + i * entry_size);
    hash_index_add(&larger, link, link->hash);
  }
  hash_index_free(x);
  *x = larger;
  return true;
}

void hash_index_remove(struct hash_index *x, struct hash_link *link) {
  struct hash_link **at = hash_index_bucket(x, link->hash);
  while (*at != link) at = &(*at)->next;
  *at = link->next;
  x->count--;
}
