/* The keys that one long write has locked (long_write.h). Unlike lock_table.h, it grows one key at a time, and is
 * released in constant time. Its locks exclude all others. Pure, and not thread-safe. */
#ifndef DW_ENGINE_CONDITIONAL_LOCK_SET_H
#define DW_ENGINE_CONDITIONAL_LOCK_SET_H

#include "engine/conditional/key_lock.h"
#include "wal/base/index/hash_index.h"

/* It starts zeroed. */
struct lock_set {
  struct buf locks;         /* for key_lock_next */
  struct hash_index hashes; /* of the single keys */
  uint32_t databases;       /* a bit for each database that is locked as a whole */
};

uint64_t key_lock_hash(const struct key_lock *);
/* A range locks its whole database. Errors: DW_NO_MEMORY. */
int lock_set_add(struct lock_set *, const struct key_lock *);
bool lock_set_has_hash(const struct lock_set *, uint64_t hash);
bool lock_set_covers(const struct lock_set *, const struct key_lock *);
bool lock_set_overlaps(const struct lock_set *, const struct key_lock *);
bool lock_set_search(const struct lock_set *, key_lock_match_fn, const void *arg); /* true if any lock matches */
void lock_set_free(struct lock_set *);

#endif
