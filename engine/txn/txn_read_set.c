/* See txn_read_set.h. */
#include "engine/txn/txn_read_set.h"

#include <stdlib.h>
#include <string.h>

#include "engine/conditional/key_locks.h"
#include "engine/store/store.h"
#include "wal/base/index/hash_index.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

#define FIRST_RANGES 32u
#define OPEN UINT32_MAX

struct key_read {
  struct hash_link link;
  size_t end; /* in `bytes`. The key begins where the previous one ends */
};

struct range_read {
  size_t from, to;       /* in `bounds` */
  uint32_t from_n, to_n; /* to_n is OPEN if there is no upper bound */
};

struct txn_reads {
  atomic_uint refs;
  dw_point at;
  bool closed, everything;

  struct buf bytes;
  struct hash_index keys; /* an array of struct key_read */

  struct buf bounds;
  struct range_read *ranges; /* the first merged_n are sorted and disjoint */
  size_t ranges_n, ranges_cap, merged_n;
  struct range_scan *scans;
};

/* ---- creating and destroying --------------------------------------------------------------- */

struct txn_reads *read_set_create(const dw_point *at) {
  struct txn_reads *r = calloc(1, sizeof *r);
  if (!r) {
    dw_fail_nomem(sizeof *r);
    return NULL;
  }
  atomic_init(&r->refs, 1);
  r->at = *at;
  return r;
}

struct txn_reads *read_set_ref(struct txn_reads *r) {
  atomic_fetch_add_explicit(&r->refs, 1, memory_order_relaxed);
  return r;
}

void read_set_unref(struct txn_reads *r) {
  if (!r || atomic_fetch_sub_explicit(&r->refs, 1, memory_order_acq_rel) > 1) return;
  for (struct range_scan *s = r->scans, *next; s; s = next) {
    next = s->next;
    buf_free(&s->from);
    buf_free(&s->to);
    free(s);
  }
  buf_free(&r->bytes);
  buf_free(&r->bounds);
  hash_index_free(&r->keys);
  free(r->ranges);
  free(r);
}

bool read_set_closed(const struct txn_reads *r) {
  return r->closed;
}

void read_set_add_all(struct txn_reads *r) {
  r->everything = true;
}

size_t read_set_bytes(const struct txn_reads *r) {
  size_t n = r->bytes.cap + r->bounds.cap + r->ranges_cap * sizeof *r->ranges;
  n += r->keys.capacity * (sizeof(struct key_read) + sizeof(struct hash_link *));
  for (const struct range_scan *s = r->scans; s; s = s->next) n += sizeof *s + s->from.cap + s->to.cap;
  return n;
}

/* ---- keys ---------------------------------------------------------------------------------- */

static struct slice key_at(const struct txn_reads *r, size_t i) {
  const struct key_read *keys = r->keys.entries;
  const size_t at = i ? keys[i - 1].end : 0;
  return (struct slice){r->bytes.data + at, keys[i].end - at};
}

static bool has_key(const struct txn_reads *r, uint64_t hash, const uint8_t *key, size_t klen) {
  const struct key_read *keys = r->keys.entries;
  for (const struct key_read *k = hash_index_first(&r->keys, hash); k; k = hash_index_next(&k->link))
    if (slice_equal(key_at(r, (size_t)(k - keys)), (struct slice){key, klen})) return true;
  return false;
}

void read_set_add_key(struct txn_reads *r, const uint8_t *key, size_t klen) {
  const uint64_t hash = key_hash(key, klen);
  if (r->closed || r->everything || has_key(r, hash, key, klen)) return;
  struct key_read *k = hash_index_new_entry(&r->keys, sizeof *k);
  if (!k || buf_append(&r->bytes, key, klen)) {
    r->everything = true;
    return;
  }
  k->end = r->bytes.len;
  hash_index_add(&r->keys, &k->link, hash);
}

/* ---- ranges -------------------------------------------------------------------------------- */

static const uint8_t *bound(const struct txn_reads *r, size_t at) {
  return r->bounds.data ? r->bounds.data + at : (const uint8_t *)"";
}

/* Compares the range's end with a key. An open end is after every key. */
static int end_cmp(const struct txn_reads *r, const struct range_read *a, const uint8_t *key, size_t n) {
  return a->to_n == OPEN ? 1 : key_cmp(bound(r, a->to), a->to_n, key, n);
}

/* A bottom-up merge sort. qsort cannot pass the buffer of bounds to its comparison function. */
static void sort_ranges(const struct txn_reads *r, struct range_read *from, struct range_read *scratch, size_t n) {
  for (size_t width = 1; width < n; width *= 2) {
    for (size_t low = 0; low < n; low += 2 * width) {
      const size_t middle = low + width < n ? low + width : n, high = low + 2 * width < n ? low + 2 * width : n;
      size_t a = low, b = middle;
      for (size_t i = low; i < high; i++) {
        const bool first = b == high || (a < middle && key_cmp(bound(r, from[a].from), from[a].from_n,
                                                               bound(r, from[b].from), from[b].from_n) <= 0);
        scratch[i] = from[first ? a++ : b++];
      }
    }
    memcpy(from, scratch, n * sizeof *from);
  }
}

/* Sorts the ranges, merges those that touch, and compacts their bounds. */
static void merge_ranges(struct txn_reads *r) {
  struct buf bounds = {0};
  size_t n = 0;
  if (r->merged_n == r->ranges_n) return;
  struct range_read *scratch = malloc(r->ranges_n * sizeof *scratch);
  if (!scratch || buf_reserve(&bounds, r->bounds.len)) {
    free(scratch);
    r->everything = true;
    return;
  }
  sort_ranges(r, r->ranges, scratch, r->ranges_n);
  for (size_t i = 0; i < r->ranges_n; i++) {
    const struct range_read next = r->ranges[i];
    struct range_read *last = n ? &scratch[n - 1] : NULL;
    if (!last || end_cmp(r, last, bound(r, next.from), next.from_n) < 0)
      scratch[n++] = next;
    else if (last->to_n != OPEN && (next.to_n == OPEN || end_cmp(r, last, bound(r, next.to), next.to_n) < 0))
      last->to = next.to, last->to_n = next.to_n;
  }
  for (size_t i = 0; i < n; i++) { /* the space is reserved, so the appends cannot fail */
    struct range_read *a = &r->ranges[i];
    *a = (struct range_read){.from = bounds.len, .from_n = scratch[i].from_n, .to_n = scratch[i].to_n};
    (void)buf_append(&bounds, bound(r, scratch[i].from), a->from_n);
    a->to = bounds.len;
    if (a->to_n != OPEN) (void)buf_append(&bounds, bound(r, scratch[i].to), a->to_n);
  }
  free(scratch);
  buf_free(&r->bounds);
  r->bounds = bounds;
  r->ranges_n = r->merged_n = n;
}

static bool reserve_range(struct txn_reads *r) {
  if (r->ranges_n < r->ranges_cap) return true;
  merge_ranges(r);
  if (r->everything) return false;
  if (r->ranges_n < r->ranges_cap / 2) return true; /* otherwise grow, to avoid a sort for every new range */
  const size_t cap = r->ranges_cap ? 2 * r->ranges_cap : FIRST_RANGES;
  struct range_read *ranges = realloc(r->ranges, cap * sizeof *ranges);
  if (!ranges) return false;
  r->ranges = ranges;
  r->ranges_cap = cap;
  return true;
}

void read_set_add_range(struct txn_reads *r, const void *from, size_t from_n, const void *to, size_t to_n) {
  if (r->closed || r->everything || (to && key_cmp(from, from_n, to, to_n) >= 0)) return;
  if (!reserve_range(r) || buf_reserve(&r->bounds, from_n + (to ? to_n : 0))) {
    r->everything = true;
    return;
  }
  struct range_read *a = &r->ranges[r->ranges_n++];
  *a = (struct range_read){.from = r->bounds.len, .from_n = (uint32_t)from_n, .to_n = to ? (uint32_t)to_n : OPEN};
  (void)buf_append(&r->bounds, from, from_n);
  a->to = r->bounds.len;
  if (to) (void)buf_append(&r->bounds, to, to_n);
}

struct range_scan *read_set_new_scan(struct txn_reads *r) {
  struct range_scan *s = r->scans;
  while (s && !atomic_load_explicit(&s->left, memory_order_acquire)) s = s->next;
  if (s) {
    read_set_end_scan(r, s);
    atomic_store_explicit(&s->left, false, memory_order_relaxed);
    return s;
  }
  s = calloc(1, sizeof *s);
  if (!s) return NULL;
  s->next = r->scans;
  r->scans = s;
  return s;
}

void read_set_end_scan(struct txn_reads *r, struct range_scan *s) {
  const uint8_t *to = s->to.data ? s->to.data : (const uint8_t *)"";
  if (s->begun) read_set_add_range(r, s->from.data, s->from.len, s->open ? NULL : to, s->to.len);
  s->begun = false;
}

void read_set_close(struct txn_reads *r, bool closed) {
  if (closed) {
    for (struct range_scan *s = r->scans; s;
         s = s->next) { /* the iterator may continue if the commit is not submitted */
      const bool begun = s->begun;
      read_set_end_scan(r, s);
      s->begun = begun;
    }
    merge_ranges(r);
  }
  r->closed = closed;
}

/* ---- validating ---------------------------------------------------------------------------- */

/* Returns true if a range in the set overlaps [from, to), or contains `from` if `to` is NULL. */
static bool meets_range(const struct txn_reads *r, const uint8_t *from, size_t from_n, const uint8_t *to, size_t to_n) {
  size_t low = 0, high = r->ranges_n;
  while (low < high) { /* find the first range that ends after `from` */
    const size_t middle = low + (high - low) / 2;
    if (end_cmp(r, &r->ranges[middle], from, from_n) > 0)
      high = middle;
    else
      low = middle + 1;
  }
  if (low == r->ranges_n) return false;
  const int c = key_cmp(bound(r, r->ranges[low].from), r->ranges[low].from_n, to ? to : from, to ? to_n : from_n);
  return to ? c < 0 : c <= 0;
}

/* Returns true if a deleted range overlaps the set. Its end may be the start of the next namespace. */
static bool deletes_read(const struct txn_reads *r, const uint8_t *from, size_t from_n, const uint8_t *to,
                         size_t to_n) {
  for (size_t i = 0; i < r->keys.count; i++) {
    const struct slice key = key_at(r, i);
    if (key_cmp(from, from_n, key.data, key.n) <= 0 && key_cmp(key.data, key.n, to, to_n) < 0) return true;
  }
  if (*from != NS_USER || !r->ranges_n) return false;
  if (*to != NS_USER) return end_cmp(r, &r->ranges[r->ranges_n - 1], from + 1, from_n - 1) > 0;
  return meets_range(r, from + 1, from_n - 1, to + 1, to_n - 1);
}

static bool conflicts(void *arg, const struct logged_op *c) {
  const struct txn_reads *r = arg;
  if (c->to) return deletes_read(r, c->key, c->klen, c->to, c->to_n);
  if (r->keys.count && has_key(r, c->hash, c->key, c->klen)) return true;
  return r->ranges_n && *c->key == NS_USER && meets_range(r, c->key + 1, c->klen - 1, NULL, 0);
}

static bool any(void *arg, const struct logged_op *c) {
  (void)arg;
  return *c->key == NS_USER;
}

int read_set_lock(const struct txn_reads *r, struct write_view *v) {
  if (r->everything) return write_view_lock_read(v, &(struct key_lock){.flags = LOCK_RANGE, .ns = NS_USER});
  int rc = DW_OK;
  for (size_t i = 0; i < r->keys.count && rc == DW_OK; i++) {
    const struct slice key = key_at(r, i);
    rc = write_view_lock_read(v, &(struct key_lock){.ns = *key.data, .key = {key.data + 1, key.n - 1}});
  }
  for (size_t i = 0; i < r->ranges_n && rc == DW_OK; i++) {
    const struct range_read *a = &r->ranges[i];
    const struct slice from = {bound(r, a->from), a->from_n}, to = {bound(r, a->to), a->to_n == OPEN ? 0 : a->to_n};
    rc = write_view_lock_read(v, &(struct key_lock){LOCK_RANGE, NS_USER, from, to});
  }
  return rc;
}

int read_set_validate(const struct txn_reads *r, struct write_view *v) {
  size_t behind;
  int rc = write_view_count_since(v, &r->at, &behind);
  if (rc || !behind) return rc;
  if (r->everything) return write_view_check_since(v, &r->at, any, NULL);
  if (r->ranges_n || behind < r->keys.count) return write_view_check_since(v, &r->at, conflicts, (void *)(uintptr_t)r);
  for (size_t i = 0; i < r->keys.count && rc == DW_OK; i++) {
    const struct slice key = key_at(r, i);
    rc = write_view_check_unchanged(v, *key.data, key.data + 1, key.n - 1, &r->at);
  }
  return rc;
}
