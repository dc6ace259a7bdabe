/* Reads through the write buffer, the caches and the store: point reads, consistent multi-key reads, iterators and
 * snapshots. Readers search these places in the order in which records move through them; front.c describes that
 * order. */
#include "engine/store/over.h"
#include "engine/store/prefetch_set.h"
#include "engine/store/run.h"
#include "engine/store/write_buffer/front_internal.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

/* The key is not in memory, so the store's files must be read. */
#define ASK_FILES (-1)
#define SLOW_READ_NS 400000ull /* for faster reads, the hand-over to another thread would cost more than it saves */

static bool is_for_cache(const struct front *f, const void *key, size_t klen) {
  return f->cache && klen && row_cache_is_for(*(const uint8_t *)key);
}

/* Searches the memtables and then the row cache. Returns the result of `see`, DW_NOT_FOUND, or ASK_FILES. The order
 * matters: a record leaves the memtable only after it is in the files and the cache is up to date. */
static int look_in_memory(struct front *f, const struct store_point *p, uint64_t hash, const void *key, size_t klen,
                          store_see_fn see, void *arg) {
  struct wal_op op;
  if (memtable_find_in(p->active, p->visible, hash, key, klen, &op) ||
      (p->full && memtable_find(p->full, hash, key, klen, &op)))
    return op.type == OP_PUT ? see(arg, (const char *)op.val, op.vlen) : DW_NOT_FOUND;
  const char *val;
  size_t vlen;
  if (is_for_cache(f, key, klen) && row_cache_find(f->cache, p->ticket / 2, hash, key, klen, &val, &vlen))
    return val ? see(arg, val, vlen) : DW_NOT_FOUND;
  return ASK_FILES;
}

/* If the memtables are switched between the loads, `active` and `full` can be the same one. Only its first `visible`
 * entries count then. */
static void look_begins(struct front *f, struct store_point *p) {
  p->ticket = readers_enter(&f->readers);
  p->sent = atomic_load(&f->sent);
  p->active = f->active;
  p->visible = atomic_load(&p->active->visible);
  p->full = f->full;
  if (p->full == p->active) p->full = NULL;
}

/* Checks in the order in which records move, as look_in_memory does. */
static bool front_empty(struct front *f) {
  return !f->cache && !atomic_load(&f->active->visible) && !f->full;
}

/* Passes a value from the files to both the row cache and the caller. */
struct seen {
  store_see_fn see;
  void *arg;
  bool there;
  size_t n;
  struct front *front; /* NULL if the key is not cached */
  uint64_t ticket, hash;
  const void *key;
  size_t klen;
};

static void keep(const struct seen *seen, const char *val) {
  if (seen->front &&
      row_cache_insert(seen->front->cache, seen->ticket, seen->hash, seen->key, seen->klen, val, seen->n))
    atomic_store(&seen->front->chunk_full, true); /* handled later: a registered reader must not block */
}

static int see_file(void *arg, const char *val, size_t n) {
  struct seen *seen = arg;
  seen->there = true;
  seen->n = n;
  keep(seen, n ? val : "");
  return seen->see(seen->arg, val, n);
}

void front_row_cache_grew(void *front) {
  struct front *f = front;
  struct store_cache_state state;
  row_cache_stats(f->cache, &state);
  if (f->range_iters)
    range_iters_set_row_cache_bytes(f->range_iters, state.bytes);
  else
    f->under->ops->cached_in_front(f->under, state.bytes);
}

/* After a chunk has become full, the row cache may have grown, or may need eviction. */
static void chunk_full(struct front *f) {
  if (!atomic_exchange(&f->chunk_full, false)) return;
  front_row_cache_grew(f);
  pthread_mutex_lock(&f->mu);
  front_moved(f);
  pthread_mutex_unlock(&f->mu);
}

/* A thread may be preempted in a read, so it takes several slow reads to raise the average. Updates may get lost. */
static int look_in_files(struct front *f, const void *key, size_t klen, struct seen *seen) {
  const uint64_t average_ns = atomic_load_explicit(&f->file_read_ns, memory_order_relaxed);
  const bool was_memory_only = store_reads.memory_only;
  store_reads.memory_only |= store_reads.avoids_slow_disk && average_ns > SLOW_READ_NS;
  const uint64_t began_ns = store_reads.memory_only ? 0 : monotonic_ns();
  const int rc = f->under->ops->look(f->under, key, klen, see_file, seen);
  store_reads.memory_only = was_memory_only;
  if (!began_ns) return rc;
  const uint64_t took_ns = least(monotonic_ns() - began_ns, 4 * SLOW_READ_NS);
  atomic_store_explicit(&f->file_read_ns, average_ns - average_ns / 16 + took_ns / 16, memory_order_relaxed);
  return rc;
}

/* Clients often scan for keys and then get their values. */
static bool look_in_ranges(struct front *f, const uint8_t *key, size_t klen, struct seen *seen, int *rc) {
  return f->range_iters && klen && *key == NS_USER &&
         range_iters_look(f->range_iters, key + 1, klen - 1, see_file, seen, rc);
}

/* Reads a key from the range cache or the underlying store. */
static int look_under(struct front *f, uint64_t hash, const void *key, size_t klen, store_see_fn see, void *arg) {
  struct seen seen = {.see = see, .arg = arg, .hash = hash, .key = key, .klen = klen};
  if (is_for_cache(f, key, klen)) {
    seen.front = f;
    seen.ticket = row_cache_ticket(f->cache, hash);
  }
  int rc;
  if (!look_in_ranges(f, key, klen, &seen, &rc)) rc = look_in_files(f, key, klen, &seen);
  if (rc == DW_WOULD_BLOCK) return rc;
  if (rc == DW_NOT_FOUND && !seen.there) keep(&seen, NULL);
  large_values_note_key(f->large, key, klen, seen.n); /* the value may predate the hints, or come from a checkpoint */
  return rc;
}

/* Reads a key that look_in_memory did not find. A prefetched record is current if `sent` is unchanged: the key was in
 * no memtable when it was read, and a later write of it can leave the memtables only after `sent` has changed. */
static int look_beyond_memory(struct front *f, unsigned seat, uint64_t hash, const void *key, size_t klen,
                              store_see_fn see, void *arg) {
  const struct store_reads reads = store_reads;
  const struct prefetch_entry *e = reads.prefetched ? prefetch_set_find(reads.prefetched, key, klen) : NULL;
  int rc;
  if (e && e->loaded && e->version == atomic_load(&f->sent))
    rc = e->val ? see(arg, e->val, e->vlen) : DW_NOT_FOUND;
  else
    rc = look_under(f, hash, key, klen, see, arg);
  if (reads.memory_only && rc != DW_WOULD_BLOCK && is_for_cache(f, key, klen)) row_cache_count_miss(f->cache, seat);
  return rc;
}

int front_look(struct store *s, const void *key, size_t klen, store_see_fn see, void *arg) {
  struct front *f = front_of(s);
  if (front_empty(f)) return look_beyond_memory(f, 0, 0, key, klen, see, arg);
  const uint64_t hash = key_hash(key, klen);
  struct store_point p;
  look_begins(f, &p);
  int rc = look_in_memory(f, &p, hash, key, klen, see, arg);
  readers_leave(&f->readers, p.ticket);
  if (rc != ASK_FILES) return rc;
  rc = look_beyond_memory(f, p.ticket / 2, hash, key, klen, see, arg);
  if (atomic_load_explicit(&f->chunk_full, memory_order_relaxed)) chunk_full(f);
  return rc;
}

/* Prefetches one step for all keys before the next step, so that the CPU cache misses overlap and take about as long
 * as those of one lookup. */
void front_ahead(struct store *s, const uint64_t *hashes, size_t n) {
  struct front *f = front_of(s);
  struct store_point p;
  if (front_empty(f)) return;
  look_begins(f, &p);
  for (unsigned step = 0; step < 3; step++) {
    memtable_prefetch(p.active, step, hashes, n);
    if (p.full) memtable_prefetch(p.full, step, hashes, n);
    if (f->cache) row_cache_prefetch(f->cache, step, hashes, n);
  }
  readers_leave(&f->readers, p.ticket);
}

/* ---- prefetching from the files ------------------------------------------------------------- */

/* Sets *sent to the value that `sent` had before the search. */
static inline bool is_in_memory(struct front *f, uint64_t hash, const void *key, size_t klen, uint64_t *sent) {
  struct store_point p;
  struct wal_op op;
  look_begins(f, &p);
  const bool found = memtable_find_in(p.active, p.visible, hash, key, klen, &op) ||
                     (p.full && memtable_find(p.full, hash, key, klen, &op)) ||
                     (is_for_cache(f, key, klen) && row_cache_has(f->cache, hash, key, klen));
  readers_leave(&f->readers, p.ticket);
  *sent = p.sent;
  return found;
}

bool front_in_memory(struct store *s, const void *key, size_t klen) {
  uint64_t sent;
  return is_in_memory(front_of(s), key_hash(key, klen), key, klen, &sent);
}

struct prefetching {
  struct prefetch_set *set;
  struct prefetch_entry *entry;
};

static int see_prefetched(void *arg, const char *val, size_t n) {
  const struct prefetching *p = arg;
  return prefetch_set_keep(p->set, p->entry, val, n) ? DW_OK : DW_NO_MEMORY;
}

int front_prefetch(struct store *s, struct prefetch_set *set, struct prefetch_entry *e) {
  struct front *f = front_of(s);
  if (is_in_memory(f, e->hash, e->key, e->klen, &e->version)) return DW_OK;
  const int rc = look_under(f, e->hash, e->key, e->klen, see_prefetched, &(struct prefetching){set, e});
  e->loaded = (rc == DW_OK || rc == DW_NOT_FOUND) && e->version % 2 == 0;
  if (atomic_load_explicit(&f->chunk_full, memory_order_relaxed)) chunk_full(f);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- consistent multi-key reads -------------------------------------------------------------
 *
 * Visible memtable entries stay in place until the reader leaves, and later entries are appended after them. The
 * underlying store is unchanged unless `sent` has changed, which happens once per filled memtable and for each write
 * that bypasses the buffer. The row cache is consistent too: it changes a key only while a memtable shadows that key
 * for every reader. */

bool front_point_begin(struct store *s, struct store_point *p) {
  struct front *f = front_of(s);
  look_begins(f, p);
  if (p->sent % 2 == 0) return true;
  readers_leave(&f->readers, p->ticket);
  return false;
}

int front_point_look(struct store *s, const struct store_point *p, const void *key, size_t klen, store_see_fn see,
                     void *arg) {
  struct front *f = front_of(s);
  const uint64_t hash = p->visible || p->full || f->cache ? key_hash(key, klen) : 0;
  int rc = look_in_memory(f, p, hash, key, klen, see, arg);
  return rc == ASK_FILES ? look_beyond_memory(f, p->ticket / 2, hash, key, klen, see, arg) : rc;
}

bool front_point_end(struct store *s, const struct store_point *p) {
  struct front *f = front_of(s);
  const bool still = atomic_load(&f->sent) == p->sent;
  readers_leave(&f->readers, p->ticket);
  if (atomic_load_explicit(&f->chunk_full, memory_order_relaxed)) chunk_full(f);
  return still;
}

/* ---- iterators: the write buffer overlaid on the store ------------------------------------- */

/* An iterator or a snapshot that is being created. */
struct made {
  uint8_t ns;
  const dw_range *range;
  struct store_iter *it;
  struct store_snap *snap; /* used if `it` is NULL */
};

static int make_under(struct front *f, bool snap, struct made *m) {
  if (snap) return f->under->ops->snap_create(f->under, &m->snap);
  if (f->range_iters && m->ns == NS_USER && !store_thread_is_uncounted())
    return range_iters_create_iter(f->range_iters, m->range, &m->it);
  return f->under->ops->iter_range(f->under, m->ns, m->range, &m->it);
}

static void drop_under(const struct front *f, struct made *m) {
  if (m->it)
    f->under->ops->iter_destroy(m->it);
  else
    f->under->ops->snap_destroy(m->snap);
}

/* Creates the iterator or snapshot, and overlays the write buffer's current content on it. */
static int make_over(struct front *f, bool snap, struct made *m) {
  struct run *all[2 * RUNS_MAX];
  unsigned n = 0;
  pthread_mutex_lock(&f->runs_mu); /* prevents the memtables from being cleared */
  pthread_mutex_lock(&f->mu);
  /* Entries that reach the store before the iterator is created are identical in both layers. No later write can
   * reach the store, because it would need mu to switch memtables or to start. This matters because RocksDB reads
   * its file set and its last sequence number in two steps: if a file ingestion and another write came between them,
   * it would see only the second. */
  struct memtable *full = f->full, *active = f->active;
  const size_t len = active->len;
  const uint32_t count = active->count;
  const struct wal_pos end = f->end;
  const bool asked = f->many_runs;
  int rc = make_under(f, snap, m);
  pthread_mutex_unlock(&f->mu);
  if (rc == DW_OK && (full || count)) {
    if (full) rc = memtable_sort(full, full->len, full->count, &f->scratch);
    if (rc == DW_OK) rc = memtable_sort(active, len, count, &f->scratch);
    for (unsigned i = 0; full && i < full->runs.count; i++) all[n++] = full->runs.run[i];
    for (unsigned i = 0; i < active->runs.count; i++) all[n++] = active->runs.run[i];
    if (rc)
      drop_under(f, m);
    else
      rc = snap ? store_over_snap(m->snap, &end, all, n, &m->snap)
                : store_over_create(m->it, m->ns, m->range, all, n, &m->it);
  }
  if (!asked && runs_alike(&active->runs, NULL)) {
    pthread_mutex_lock(&f->mu);
    f->many_runs = true;
    front_moved(f);
    pthread_mutex_unlock(&f->mu);
  }
  pthread_mutex_unlock(&f->runs_mu);
  return rc;
}

int front_iter_range(struct store *s, uint8_t ns, const dw_range *range, struct store_iter **out) {
  struct made m = {.ns = ns, .range = range};
  int rc = make_over(front_of(s), false, &m);
  if (rc == DW_OK) *out = m.it;
  return rc;
}

int front_iter_create(struct store *s, uint8_t ns, struct store_iter **out) {
  return front_iter_range(s, ns, NULL, out);
}

int front_snap_create(struct store *s, struct store_snap **out) {
  struct made m = {0};
  int rc = make_over(front_of(s), true, &m);
  if (rc == DW_OK) *out = m.snap;
  return rc;
}
