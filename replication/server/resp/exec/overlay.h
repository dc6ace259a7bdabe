/* The keys that a job has written, each with its last value. They take precedence over the stored keys, so a
 * transaction reads its own writes. They are also the values that the job adds to its batch when it ends. */
#ifndef DW_RESP_OVERLAY_H
#define DW_RESP_OVERLAY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/index/hash_index.h"
#include "wal/format.h"

struct overlay_entry {
  struct hash_link link; /* overlay.c's */
  const uint8_t *key, *val; /* val NULL: deleted */
  size_t klen, vlen;
  uint64_t deadline_ms;
  uint64_t first_reserved;
  int64_t delta; /* with is_increment: the sum of the increments */
  unsigned db;
  bool is_increment; /* only increments have changed the value */
  bool only_ttl;     /* only its expiry time has changed; not kept in the overlay */
  bool follows_miss; /* its job has found some key missing; not kept either */
  bool splits;       /* it is to be stored in pieces (data_commands/long_strings.h) */
  /* overlay.c's */
  uint32_t flushes; /* of its database, before it */
  uint8_t *copy; /* the key followed by the value; NULL: both are borrowed */
  size_t copy_cap;
};

/* It starts zeroed. */
struct overlay {
  struct hash_index index; /* an array of the entries, in the order in which the keys were first written */
  size_t bytes; /* the total length of the keys and values of the entries */
  uint32_t flushes[DATABASES];
};

static inline struct overlay_entry *overlay_entries(const struct overlay *o) {
  return o->index.entries;
}
/* NULL: not written. Valid until the next overlay_set. */
const struct overlay_entry *overlay_find(const struct overlay *, unsigned db, const uint8_t *key, size_t klen);
/* DW_OK or DW_NO_MEMORY. Without `copy`, key and value are borrowed until overlay_free. With it, the value may be one
 * that the overlay holds; setting a key's own value again does not copy it. */
int overlay_set(struct overlay *, const struct overlay_entry *, bool copy);
/* Changes the length of an entry's value and returns its bytes for writing, or NULL if memory runs out. Added bytes are
 * not initialized. The entry must have a value and `vlen` must not be less than its length. Growing a value step by
 * step takes linear time. */
uint8_t *overlay_extend(struct overlay *, const struct overlay_entry *, size_t vlen);
/* True if an entry has a value, and its database has not been flushed since. */
static inline bool overlay_is_live(const struct overlay *o, const struct overlay_entry *e) {
  return e->val && e->flushes == o->flushes[e->db];
}
void overlay_flush(struct overlay *, unsigned db); /* all of its keys are deleted */
void overlay_free(struct overlay *);

#endif
