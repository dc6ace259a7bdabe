/* A lock on a key or a range, and its encoding. Pure. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_LOCK_H
#define DW_ENGINE_CONDITIONAL_KEY_LOCK_H

#include "engine/collections/encoding.h"
#include "wal/format.h"

enum {
  LOCK_WRITTEN = 1,
  LOCK_RANGE = 2,
  LOCK_LINKED = 4 /* the key had a trigger when it was locked (write_trigger.h) */
};
struct key_lock {
  uint8_t flags, ns;
  struct slice key, end; /* a range excludes `end`; an empty bound is open */
};
typedef bool (*key_lock_match_fn)(const void *arg, const struct key_lock *);
int key_lock_encode(const struct key_lock *, struct buf *out);
bool key_lock_next(struct slice *locks, struct key_lock *); /* takes the first one; false at the end or if it is bad */
struct key_lock key_lock_of_op(const struct wal_op *);
/* Appends the locks to `out` in sorted order, with one lock for each key or range. */
int key_locks_merge(struct slice locks, struct buf *out);

#endif
