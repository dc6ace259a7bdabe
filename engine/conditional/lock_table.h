/* The locks that are held, in memory. Pure, and not thread-safe. */
#ifndef DW_ENGINE_CONDITIONAL_LOCK_TABLE_H
#define DW_ENGINE_CONDITIONAL_LOCK_TABLE_H

#include <sys/queue.h>

#include "engine/conditional/key_lock.h"
#include "wal/base/index/hash_index.h"

/* It starts zeroed. */
struct lock_table {
  struct hash_index locks;
  LIST_HEAD(, lock_holder) holders;
  size_t key_count, range_count, holder_count, bytes;
};

/* Copies the encoded locks. Errors: DW_NO_MEMORY. */
int lock_table_add(struct lock_table *, const dw_token *id, uint32_t user, struct slice locks);
void lock_table_remove(struct lock_table *, const dw_token *id); /* accepts an id that it does not have */
void lock_table_clear(struct lock_table *);                      /* also frees its memory */
bool lock_table_has(const struct lock_table *, const dw_token *id);

struct lock_usage {
  size_t holders, ranges, bytes;
};
struct lock_usage lock_table_usage_of(const struct lock_table *, uint32_t user); /* visits every holder */

/* These two return the highest id among the holders of matching locks, or NULL. It is valid until the table changes. */
const dw_token *lock_table_conflict(const struct lock_table *, const struct key_lock *wanted);
const dw_token *lock_table_search(const struct lock_table *, key_lock_match_fn matches, const void *arg);

bool key_locks_overlap(const void *other_lock, const struct key_lock *);
/* Returns true if the lock covers a key that begins with the prefix. */
bool key_lock_meets_prefix(const struct key_lock *, struct slice prefix);

#endif
