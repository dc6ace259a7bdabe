/* Reads that must not wait for the disk.
 *
 * A thread that serves many clients, such as an event loop or the log leader, lets other threads read the keys that are
 * not in memory. The results are kept in a prefetch set, because a cache may refuse or evict them:
 *
 *   prefetch_set_add -> store_ops.prefetch, in any thread -> lookups with `store_reads.prefetched` set
 *
 * A set never changes what a lookup returns. The store uses an entry only if the key's record is still the same, and
 * reads its files otherwise. One thread adds the keys. Then different threads may prefetch different entries. After
 * that, any number of threads may read the set. */
#ifndef DW_ENGINE_STORE_PREFETCH_SET_H
#define DW_ENGINE_STORE_PREFETCH_SET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct prefetch_entry {
  struct prefetch_entry *next; /* in the order in which the keys were added */
  struct prefetch_entry *next_in_bucket;
  uint64_t hash;
  bool loaded;      /* the next three fields are valid */
  uint64_t version; /* identifies the store and the state of its files at the time of the read */
  char *val;        /* NULL: the key does not exist */
  size_t vlen, klen;
  uint8_t key[]; /* includes the namespace */
};

struct prefetch_set {
  struct prefetch_entry *first, **tail;
  size_t count, mask;
  size_t max_bytes;
  atomic_size_t bytes; /* the memory in use */
  struct prefetch_entry *buckets[];
};

/* Creates a set for about `keys` keys that uses at most max_bytes. Returns NULL if memory runs out. */
struct prefetch_set *prefetch_set_create(size_t keys, size_t max_bytes);
void prefetch_set_free(struct prefetch_set *); /* accepts NULL */
/* Adds a copy of the key. Returns NULL if the set already has the key, if it is full, or if memory runs out. */
struct prefetch_entry *prefetch_set_add(struct prefetch_set *, const void *key, size_t klen);
const struct prefetch_entry *prefetch_set_find(const struct prefetch_set *, const void *key, size_t klen);
/* Copies a value into the entry. Returns false if the set is full or memory runs out. */
bool prefetch_set_keep(struct prefetch_set *, struct prefetch_entry *, const char *val, size_t vlen);

/* How the calling thread reads. It applies to all stores, so set it only around the reads that it is meant for. */
struct store_reads {
  /* Lookups and new iterators fail with DW_WOULD_BLOCK instead of reading a file. Lookups set no error message then.
   * They may also fail although the data is cached. */
  bool memory_only;
  const struct prefetch_set *prefetched; /* may be NULL */
  bool avoids_slow_disk; /* `look` reads only from memory while the average time of a file read is high */
};
extern _Thread_local struct store_reads store_reads;

/* Call these two around reads that must not wait for the disk. The set may be NULL. */
static inline void memory_reads_begin(const struct prefetch_set *prefetched) {
  store_reads = (struct store_reads){.memory_only = true, .prefetched = prefetched};
}
static inline void memory_reads_end(void) {
  store_reads = (struct store_reads){0};
}

#endif
