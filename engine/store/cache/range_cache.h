/* Stretches of consecutive records that the store's files have, in memory in front of them. What a scan goes over there it
 * reads like an array, where RocksDB asks several files for each record.
 *
 *   keys          b   d e    h   k      p  q
 *   stretches    [from------to)[from-to)        each has all records from one key up to another one, which it leaves out
 *
 * A stretch never changes. Who reads it counts himself in and out, so it stays as long as he does.
 *
 * An iterator shows one point in time, and never an old value. So the states of the files are numbered, and a stretch says
 * of which one it was read: it is true from then on until it is forgotten. Who changes the files begins a new state:
 *
 *   turn, then forget   behind the change, and before the part that hides it ceases to be looked at
 *   turn, then clear    before a change that nothing hides; range_cache_iter.h sees to it that nobody brings anything until it is over
 *
 * An iterator of an older state still finds what is true for it, and brings nothing any more.
 *
 * Room: the oldest goes first, unless it was found since it had its last turn.
 */
#ifndef DW_STORE_STRETCH_H
#define DW_STORE_STRETCH_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/run.h"
#include "wal/base/bytes.h"

#define STRETCH_BYTES 16384u /* of keys and values, at most */
#define STRETCH_RECORDS 512u
#define STRETCH_EDGE_BYTES 1024u /* a longer key begins none, and ends none */

struct stretch {
  atomic_uint refs;
  atomic_bool found; /* since its last turn */
  bool endless;      /* `to` is behind all keys */
  uint32_t count, from_n, to_n;
  uint64_t state;
  size_t size; /* of all this */
  /* range_cache.c's: a treap by `from`, and a list by age. */
  uint32_t priority;
  struct stretch *less, *greater, *older, *newer;
  uint32_t at[]; /* where each record begins, and where the last one ends. Behind them: from, to, records */
};

struct stretch_edge {
  bool there;
  size_t n;
  uint8_t key[STRETCH_EDGE_BYTES];
};

static inline const uint8_t *stretch_from(const struct stretch *s) {
  return (const uint8_t *)(s->at + s->count + 1);
}
static inline const uint8_t *stretch_to(const struct stretch *s) {
  return stretch_from(s) + s->from_n;
}
/* A record is klen:u16 key value. */
static inline const char *stretch_key(const struct stretch *s, uint32_t i, size_t *n) {
  const uint8_t *record = stretch_from(s) + s->at[i];
  *n = get_u16(record);
  return (const char *)record + 2;
}
static inline const char *stretch_value(const struct stretch *s, uint32_t i, size_t *n) {
  size_t klen;
  const char *key = stretch_key(s, i, &klen);
  *n = s->at[i + 1] - s->at[i] - 2 - klen;
  return key + klen;
}
uint32_t stretch_before(const struct stretch *, const void *key, size_t klen); /* how many keys are less? */
void stretch_unref(struct stretch *);                                          /* NULL is fine */

/* One that is being made. */
struct filling {
  uint32_t count, from_n, len;
  uint32_t at[STRETCH_RECORDS + 1];
  uint8_t bytes[STRETCH_EDGE_BYTES + STRETCH_BYTES]; /* from, records */
};
bool filling_begin(struct filling *, const void *from, size_t n); /* false: too long */
bool filling_add(struct filling *, const void *key, size_t klen, const void *val, size_t vlen); /* false: no room */
/* With all there is up to `to` (NULL: to the end), of that state. NULL: no memory, or too long. */
struct stretch *filling_end(const struct filling *, const void *to, size_t n, uint64_t state);

/* All of them; any thread. */
struct stretches;
struct stretches *stretches_new(void); /* NULL: no memory */
void stretches_free(struct stretches *);
size_t stretches_limit(struct stretches *, size_t bytes); /* from now on; 0 at first. Returns how many they have */
bool stretches_any(struct stretches *);

/* The one that has this key, if it is true for that state; to unref. */
struct stretch *stretches_find(struct stretches *, uint64_t state, const void *key, size_t klen);
/* Where does one begin, behind this key, that is worth going on with? */
void stretches_next(struct stretches *, uint64_t state, const void *key, size_t klen, struct stretch_edge *);
/* Takes it over, and keeps it if the files are still in its state. NULL is fine. True: as many more bytes would be of use, or
 * they have grown by a good deal since this was said last. */
bool stretches_add(struct stretches *, struct stretch *);

uint64_t stretches_state(struct stretches *); /* from 1 */
void stretches_turn(struct stretches *);
void stretches_forget(struct stretches *, uint8_t ns, struct run *const *, unsigned n); /* what they have keys of */
void stretches_clear(struct stretches *);

#endif
