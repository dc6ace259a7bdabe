/* See lock_table.h. Keys are in a hash table, and so is each holder's id, as a key of NS_PREPARED. Ranges are rare, and
 * all have the same hash. */
#include "engine/conditional/lock_table.h"

#include <stdlib.h>

#include "engine/store/store.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define RANGE_HASH 0u

struct held_lock {
  struct hash_link link;
  struct lock_holder *holder;
  struct key_lock lock;
};

struct lock_holder {
  LIST_ENTRY(lock_holder) link;
  dw_token id;
  uint32_t user;
  size_t count, ranges, bytes;
  struct held_lock locks[]; /* the first stands for the id; the encoded locks follow the last */
};

static uint64_t hash_of(const struct key_lock *l) {
  return l->flags & LOCK_RANGE ? RANGE_HASH : key_hash(l->key.data, l->key.n);
}

static size_t *counter_of(struct lock_table *t, const struct held_lock *h) {
  return h->lock.flags & LOCK_RANGE ? &t->range_count : &t->key_count;
}

int lock_table_add(struct lock_table *t, const dw_token *id, uint32_t user, struct slice locks) {
  size_t count = 1;
  struct key_lock l;
  for (struct slice rest = locks; key_lock_next(&rest, &l);) count++;
  const size_t bytes = sizeof(struct lock_holder) + count * sizeof(struct held_lock) + locks.n;
  struct lock_holder *holder = hash_index_reserve(&t->locks, count) ? malloc(bytes) : NULL;
  if (!holder) return dw_fail_nomem(bytes);
  *holder = (struct lock_holder){.id = *id, .user = user, .count = count, .bytes = bytes};
  if (locks.n) locks.data = memcpy(holder->locks + count, locks.data, locks.n);
  l = (struct key_lock){.ns = NS_PREPARED, .key = {holder->id.bytes, sizeof *id}};
  for (struct held_lock *h = holder->locks; h < holder->locks + count; h++, key_lock_next(&locks, &l)) {
    *h = (struct held_lock){.holder = holder, .lock = l};
    hash_index_add(&t->locks, &h->link, hash_of(&l));
    ++*counter_of(t, h);
    holder->ranges += (l.flags & LOCK_RANGE) != 0;
  }
  LIST_INSERT_HEAD(&t->holders, holder, link);
  t->holder_count++;
  t->bytes += bytes;
  return DW_OK;
}

static struct lock_holder *find(const struct lock_table *t, const dw_token *id) {
  const struct slice key = {id->bytes, sizeof *id};
  for (struct held_lock *h = hash_index_first(&t->locks, key_hash(key.data, key.n)); h; h = hash_index_next(&h->link))
    if (h->lock.ns == NS_PREPARED && slice_equal(h->lock.key, key)) return h->holder;
  return NULL;
}

bool lock_table_has(const struct lock_table *t, const dw_token *id) {
  return find(t, id) != NULL;
}

struct lock_usage lock_table_usage_of(const struct lock_table *t, uint32_t user) {
  struct lock_usage u = {0};
  for (const struct lock_holder *h = LIST_FIRST(&t->holders); h; h = LIST_NEXT(h, link))
    if (h->user == user) u = (struct lock_usage){u.holders + 1, u.ranges + h->ranges, u.bytes + h->bytes};
  return u;
}

void lock_table_remove(struct lock_table *t, const dw_token *id) {
  struct lock_holder *holder = find(t, id);
  if (!holder) return;
  for (struct held_lock *h = holder->locks; h < holder->locks + holder->count; h++) {
    hash_index_remove(&t->locks, &h->link);
    --*counter_of(t, h);
  }
  LIST_REMOVE(holder, link);
  t->bytes -= holder->bytes;
  free(holder);
  if (--t->holder_count == 0) lock_table_clear(t);
}

void lock_table_clear(struct lock_table *t) {
  for (struct lock_holder *holder = LIST_FIRST(&t->holders), *next; holder; holder = next) {
    next = LIST_NEXT(holder, link);
    free(holder);
  }
  hash_index_free(&t->locks);
  *t = (struct lock_table){0};
}

/* ---- conflicts ------------------------------------------------------------------------------------- */

static bool ends_after(const struct key_lock *l, struct slice key) {
  if (!(l->flags & LOCK_RANGE)) return key_cmp(l->key.data, l->key.n, key.data, key.n) >= 0;
  return !l->end.n || key_cmp(l->end.data, l->end.n, key.data, key.n) > 0;
}

bool key_lock_meets_prefix(const struct key_lock *l, struct slice prefix) {
  return ends_after(l, prefix) && key_cmp(l->key.data, least(l->key.n, prefix.n), prefix.data, prefix.n) <= 0;
}

bool key_locks_overlap(const void *other_lock, const struct key_lock *a) {
  const struct key_lock *b = other_lock;
  return a->ns == b->ns && ends_after(a, b->key) && ends_after(b, a->key);
}

static bool conflicts(const void *wanted, const struct key_lock *a) {
  return (a->flags | ((const struct key_lock *)wanted)->flags) & LOCK_WRITTEN && key_locks_overlap(wanted, a);
}

static const dw_token *higher(const dw_token *a, const dw_token *b) {
  return a && memcmp(a, b, sizeof *a) > 0 ? a : b;
}

const dw_token *lock_table_search(const struct lock_table *t, key_lock_match_fn matches, const void *arg) {
  const dw_token *id = NULL;
  for (const struct lock_holder *holder = LIST_FIRST(&t->holders); holder; holder = LIST_NEXT(holder, link))
    for (size_t i = 1; i < holder->count; i++)
      if (matches(arg, &holder->locks[i].lock)) id = higher(id, &holder->id);
  return id;
}

static const dw_token *conflict_in(const struct lock_table *t, uint64_t hash, const struct key_lock *wanted,
                                   const dw_token *id) {
  for (const struct held_lock *h = hash_index_first(&t->locks, hash); h; h = hash_index_next(&h->link))
    if (conflicts(wanted, &h->lock)) id = higher(id, &h->holder->id);
  return id;
}

const dw_token *lock_table_conflict(const struct lock_table *t, const struct key_lock *wanted) {
  if (!t->holder_count) return NULL;
  if (wanted->flags & LOCK_RANGE) return lock_table_search(t, conflicts, wanted);
  return conflict_in(t, RANGE_HASH, wanted, conflict_in(t, hash_of(wanted), wanted, NULL));
}
