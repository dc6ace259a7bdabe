/* Iterators and snapshots of the RocksDB store. An iterator stays within one namespace. It prepends the namespace
 * byte to the keys that it receives, and strips it from the keys that it returns. */
#include <assert.h>
#include <stdlib.h>

#include "engine/store/prefetch_set.h"
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "wal/base/status.h"

struct rocks_iter {
  struct store_iter base;
  struct rocks *db;
  rocksdb_iterator_t *it;
  rocksdb_readoptions_t *read;
  bool valid;              /* cached after each move, because it is read several times */
  int failed;              /* the error of a seek that ran out of memory; cleared by the next seek */
  struct buf seek;         /* namespace byte + key */
  struct rocks_iter *next; /* links the iterators that are abandoned at process exit */
  char ns;
  char bounds[]; /* RocksDB keeps pointers to them */
};

struct rocks_snap {
  struct store_snap base;
  struct rocks *db;
  const rocksdb_snapshot_t *at;
  rocksdb_readoptions_t *read;
};

static struct rocks_iter *iter_of(struct store_iter *it) {
  return (struct rocks_iter *)it;
}
static const struct rocks_iter *iter_of_const(const struct store_iter *it) {
  return (const struct rocks_iter *)it;
}

/* ---- iterators ----------------------------------------------------------------------------- */

/* Passes the bounds to RocksDB, so that it does not walk through tombstones outside them. */
static void set_bounds(struct rocks_iter *it, const dw_range *r) {
  const size_t lower_n = 1 + (r && r->from ? r->from_len : 0);
  char *lower = it->bounds, *upper = it->bounds + lower_n;
  *lower = it->ns;
  if (lower_n > 1) memcpy(lower + 1, r->from, lower_n - 1);
  rocksdb_readoptions_set_iterate_lower_bound(it->read, lower, lower_n);
  if (r && r->to) {
    *upper = it->ns;
    if (r->to_len) memcpy(upper + 1, r->to, r->to_len);
    rocksdb_readoptions_set_iterate_upper_bound(it->read, upper, 1 + r->to_len);
  } else if ((uint8_t)it->ns < UINT8_MAX) {
    *upper = (char)((uint8_t)it->ns + 1);
    rocksdb_readoptions_set_iterate_upper_bound(it->read, upper, 1);
  }
}

static int iter_at(struct rocks *r, const rocksdb_snapshot_t *at, uint8_t ns, const dw_range *range,
                   struct store_iter **out) {
  const size_t n = sizeof(struct rocks_iter) + 2 + (range && range->from ? range->from_len : 0) +
                   (range && range->to ? range->to_len : 0);
  struct rocks_iter *it = calloc(1, n);
  if (!it) return dw_fail_nomem(n);
  if (!process_enter()) {
    free(it);
    return DW_CLOSED;
  }
  it->base.ops = store_rocksdb();
  it->db = r;
  it->ns = (char)ns;
  it->read = rocksdb_readoptions_create();
  if (store_thread_is_uncounted())
    rocksdb_readoptions_set_fill_cache(it->read, 0); /* keep the cache for the application's reads */
  if (store_reads.memory_only) rocks_forbid_io(it->read);
  set_bounds(it, range);
  if (at) rocksdb_readoptions_set_snapshot(it->read, at);
  it->it = rocksdb_create_iterator(it->db->db, it->read); /* never NULL: an error shows in its status */
  process_leave();
  *out = &it->base;
  return DW_OK;
}

int rocks_iter_create(struct store *s, uint8_t ns, struct store_iter **out) {
  return iter_at(rocks_of(s), NULL, ns, NULL, out);
}

int rocks_iter_range(struct store *s, uint8_t ns, const dw_range *range, struct store_iter **out) {
  return iter_at(rocks_of(s), NULL, ns, range, out);
}

void rocks_iter_destroy(struct store_iter *base) {
  if (!base) return;
  struct rocks_iter *it = iter_of(base);
  if (!process_enter()) {
    static _Atomic(struct rocks_iter *) left; /* keeps them reachable for leak checkers */
    it->next = atomic_exchange(&left, it);
    return;
  }
  rocksdb_iter_destroy(it->it);
  rocksdb_readoptions_destroy(it->read);
  process_leave();
  buf_free(&it->seek);
  free(it);
}

static bool iter_enter(struct rocks_iter *it) {
  if (process_enter()) return true;
  it->valid = false;
  it->failed = DW_CLOSED;
  return false;
}

static void iter_leave(struct rocks_iter *it) {
  it->valid = rocksdb_iter_valid(it->it);
  process_leave();
}

void rocks_iter_seek(struct store_iter *base, const void *key, size_t klen) {
  struct rocks_iter *it = iter_of(base);
  it->seek.len = 0;
  it->failed = buf_append(&it->seek, &it->ns, 1);
  if (!it->failed && klen) it->failed = buf_append(&it->seek, key, klen);
  it->valid = false;
  if (it->failed || !iter_enter(it)) return;
  rocksdb_iter_seek(it->it, (const char *)it->seek.data, it->seek.len);
  iter_leave(it);
}

void rocks_iter_first(struct store_iter *base) {
  iter_of(base)->failed = DW_OK;
  if (!iter_enter(iter_of(base))) return;
  rocksdb_iter_seek_to_first(iter_of(base)->it);
  iter_leave(iter_of(base));
}

void rocks_iter_last(struct store_iter *base) {
  iter_of(base)->failed = DW_OK;
  if (!iter_enter(iter_of(base))) return;
  rocksdb_iter_seek_to_last(iter_of(base)->it);
  iter_leave(iter_of(base));
}

bool rocks_iter_valid(const struct store_iter *base) {
  return iter_of_const(base)->valid;
}

void rocks_iter_next(struct store_iter *base) {
  if (!rocks_iter_valid(base) || !iter_enter(iter_of(base))) return;
  rocksdb_iter_next(iter_of(base)->it);
  iter_leave(iter_of(base));
}

void rocks_iter_prev(struct store_iter *base) {
  if (!rocks_iter_valid(base) || !iter_enter(iter_of(base))) return;
  rocksdb_iter_prev(iter_of(base)->it);
  iter_leave(iter_of(base));
}

const char *rocks_iter_key(const struct store_iter *base, size_t *n) {
  assert(rocks_iter_valid(base));
  size_t klen;
  const char *key = rocksdb_iter_key(iter_of_const(base)->it, &klen);
  assert(klen >= 1); /* guaranteed by the lower bound */
  *n = klen - 1;
  return key + 1;
}

const char *rocks_iter_value(const struct store_iter *base, size_t *n) {
  assert(rocks_iter_valid(base));
  return rocksdb_iter_value(iter_of_const(base)->it, n);
}

int rocks_iter_status(const struct store_iter *base) {
  const struct rocks_iter *it = iter_of_const(base);
  if (it->failed == DW_CLOSED) return dw_fail(DW_CLOSED, "cannot read from the store: the process is exiting");
  if (it->failed) return dw_fail(it->failed, "%s: out of memory for a seek", it->db->dir);
  char *err = NULL;
  rocksdb_iter_get_error(it->it, &err);
  return rocks_fail_read(it->db, err);
}

struct store_iter *rocks_iter_settled(struct store_iter *it, int64_t *added) {
  *added = 0;
  return it;
}

uint64_t rocks_iter_space(const struct store_iter *base, const void *from, size_t from_n, const void *to, size_t to_n) {
  const struct rocks_iter *it = iter_of_const(base);
  struct buf keys = {0}; /* both keys, each prefixed with the namespace */
  uint64_t space = 0;
  if (buf_append(&keys, &it->ns, 1) == DW_OK && buf_append(&keys, from, from_n) == DW_OK &&
      buf_append(&keys, &it->ns, 1) == DW_OK && buf_append(&keys, to, to_n) == DW_OK) {
    const char *start = (const char *)keys.data, *limit = start + 1 + from_n;
    const size_t start_n = 1 + from_n, limit_n = 1 + to_n;
    char *err = NULL;
    if (process_enter()) {
      rocksdb_approximate_sizes(it->db->db, 1, &start, &start_n, &limit, &limit_n, &space, &err);
      process_leave();
    }
    if (err) space = 0;
    rocksdb_free(err);
  }
  buf_free(&keys);
  return space;
}

/* ---- snapshots ----------------------------------------------------------------------------- */

static struct rocks_snap *snap_of(struct store_snap *s) {
  return (struct rocks_snap *)s;
}

int rocks_snap_create(struct store *s, struct store_snap **out) {
  struct rocks_snap *snap = malloc(sizeof *snap);
  if (!snap) return dw_fail_nomem(sizeof *snap);
  if (!process_enter()) {
    free(snap);
    return DW_CLOSED;
  }
  *snap = (struct rocks_snap){.base.ops = store_rocksdb(), .db = rocks_of(s)};
  snap->at = rocksdb_create_snapshot(snap->db->db);
  snap->read = rocksdb_readoptions_create();
  rocksdb_readoptions_set_snapshot(snap->read, snap->at);
  process_leave();
  *out = &snap->base;
  return DW_OK;
}

void rocks_snap_destroy(struct store_snap *base) {
  if (!base) return;
  struct rocks_snap *snap = snap_of(base);
  if (process_enter()) { /* otherwise process exit releases them */
    rocksdb_readoptions_destroy(snap->read);
    rocksdb_release_snapshot(snap->db->db, snap->at);
    process_leave();
  }
  free(snap);
}

int rocks_snap_marker(struct store_snap *base, struct wal_pos *pos) {
  return rocks_read_marker(snap_of(base)->db, snap_of(base)->read, pos);
}

int rocks_snap_look(struct store_snap *base, const void *key, size_t klen, store_see_fn see, void *arg) {
  const struct rocks_snap *snap = snap_of(base);
  if (!store_reads.memory_only) return rocks_look_counted(snap->db, snap->read, key, klen, see, arg);
  rocksdb_readoptions_t *cached = rocksdb_readoptions_create(); /* other threads may be using snap->read */
  rocksdb_readoptions_set_snapshot(cached, snap->at);
  rocks_forbid_io(cached);
  const int rc = rocks_look_counted(snap->db, cached, key, klen, see, arg);
  rocksdb_readoptions_destroy(cached);
  return rc;
}

/* The iterator pins its own view, so the snapshot may be destroyed first. */
int rocks_snap_iter(struct store_snap *base, uint8_t ns, const dw_range *range, struct store_iter **out) {
  return iter_at(snap_of(base)->db, snap_of(base)->at, ns, range, out);
}
