/* What was written last, in memory in front of RocksDB, in place of its memtable.
 *
 * An insertion into RocksDB's memtable walks through a skip list far larger than the processor's caches, and all that
 * has been inserted is written to a table file later. What is written here is copied into one of two parts, as it came,
 * indexed by hash, and visible; a part that is full is sorted and goes into the store as a table file (bulk.h),
 * with one marker, by a thread of the front. That takes less than half of the processor's time.
 *
 *   write ->  active part  --full-->  full part  --a table file-->  RocksDB
 *   get   ->  first                   then                          then (row_cache.h first)
 *
 * A get looks in the order in which records move, and a record has arrived at the next place before it leaves the last
 * one: so none slips through. Gets take no lock. A write becomes visible as a whole, when `visible` moves past its
 * operations. A part is emptied when nobody is left who may be looking at it (readers.h).
 *
 * An iterator waits for nobody: what is in front is laid over one of the store's files (run.h, over.c;
 * range_cache_iter.h). For that it has to be in key order. The thread sees to it while a part fills, a few ten thousand
 * operations at a time, so that whoever wants an iterator sorts only what came since. Iterators keep the bytes of a
 * part: if there are any when it is emptied, they get them, and the part new ones.
 *
 * Checkpoints and flushes have everything put into the store first. Many operations that are larger than a part
 * (catching up, replay), system operations and what empties a namespace go straight through, behind what is in front.
 * One large commit does not: its file takes tenths of a second, in which all others would wait. An empty part gets room
 * for it, until it is emptied.
 *
 * After a crash nothing is different: what no file holds yet, memtable or not, is replayed from the log, from the
 * marker on that the files have.
 *
 * Once the store has refused a write, each one goes straight through, in its writer's thread, until one succeeds: so
 * errors reach who writes.
 *
 * This file takes writes and moves them on; front_read.c reads.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/store/delegate.h"
#include "engine/store/write_buffer/front_internal.h"
#include "wal/base/env.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

/* The parts are two halves of what the settings give the memtable. Smaller ones make more files for RocksDB to merge.
 */
#define MEMTABLE_BYTES (64u << 20)   /* if they say nothing */
#define FILE_BYTES ((size_t)1 << 20) /* and more become a table file of their own */

static const struct store_ops front_ops;

/* They are valid already; but one that is not would do worse here than to be refused by the store. */
static bool bodies_valid(const struct store_body *bodies, size_t n) {
  for (size_t i = 0; i < n; i++) {
    size_t off = 0;
    uint32_t ops = 0;
    struct wal_op op;
    while (body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK) ops++;
    if (off != bodies[i].n || ops != bodies[i].op_count) return false;
  }
  return true;
}

/* ---- large values -------------------------------------------------------------------------- */

#define LARGE_KEY "\0store.large" /* beside the marker; releases that do not know it leave it alone */

/* What is in no part: larger writes, and files. */
static void note_bodies(struct front *f, const struct store_body *bodies, size_t n) {
  for (size_t i = 0; f->large && i < n; i++) {
    size_t off = 0;
    struct wal_op op;
    while (body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK)
      large_values_note_key(f->large, op.key, op.klen, op.type == OP_PUT ? op.vlen : 0);
  }
}

/* If there is something new, the operation that keeps it; its bytes are in `kept`. 1 or 0 operations. */
static size_t large_op(struct front *f, struct buf *kept, struct wal_op *op) {
  const uint64_t changes = large_values_changes(f->large);
  if (changes == f->large_saved || large_values_save(f->large, kept)) return 0;
  f->large_saved = changes;
  *op = (struct wal_op){OP_PUT, (const uint8_t *)LARGE_KEY, sizeof LARGE_KEY - 1, kept->data, (uint32_t)kept->len};
  return 1;
}

/* The store below writes the marker. */
static struct store *under_with_tag(struct front *f) {
  atomic_store_explicit(&f->under->value_tag, store_value_tag(&f->base), memory_order_relaxed);
  return f->under;
}

/* Busy's. What is new about large values goes along, where no other system operation does. */
static int write_under(struct front *f, const struct store_body *bodies, size_t n, const struct wal_op *system,
                       size_t n_system, const struct wal_pos *marker) {
  struct buf kept = {0};
  struct wal_op large;
  if (!n_system && (n_system = large_op(f, &kept, &large))) system = &large;
  int rc = f->under->ops->write(under_with_tag(f), bodies, n, system, n_system, marker);
  buf_free(&kept);
  return rc;
}

static int see_large(void *large, const char *val, size_t n) {
  large_values_load(large, val, n);
  return DW_OK;
}

/* ---- on to the store ----------------------------------------------------------------------- */

/* Publishes the rate at which bulk writers may continue. Requires mu. */
static void set_pace(struct front *f) {
  if (!f->pacing) return;
  const struct memtable *p = f->active;
  const uint64_t by_count = (uint64_t)p->count * p->cap / p->max_count; /* small records use up the entries first */
  f->load.buffer_size = p->cap;
  f->load.buffer_used = !f->full ? 0 : p->len > by_count ? p->len : by_count;
  const uint64_t rate = f->rc ? 0 : pacing_rate(&f->load); /* a failed store refuses writes instead */
  atomic_store_explicit(&f->pacing->rate, rate, memory_order_relaxed);
}

/* Is there anything for front_run? mu held, as below. */
static bool has_work(const struct front *f) {
  return !f->busy && !f->rc && !f->closing &&
         (f->full || f->asked > f->settled || f->active->count >= f->sort_from || f->many_runs ||
          (f->cache && row_cache_needs_eviction(f->cache)));
}

void front_moved(struct front *f) {
  pthread_cond_broadcast(&f->moved);
  if (f->there || !has_work(f)) return;
  f->there = true;
  thread_pool_schedule(&f->job);
}

static int turn(struct front *f) {
  struct memtable *p = f->active, *next = p == &f->memtables[0] ? &f->memtables[1] : &f->memtables[0];
  if (memtable_ready(next)) return f->rc = DW_NO_MEMORY;
  f->full_end = f->end;
  f->full_written = f->written;
  atomic_store(&f->full, p); /* before it ceases to be the active one */
  atomic_store(&f->active, next);
  f->sort_from = SORT_OPS;
  front_moved(f);
  return DW_OK;
}

/* What the part has is in the store, or may be. */
static void scans_forget(struct front *f, struct memtable *p) {
  struct run *runs[RUNS_MAX];
  unsigned n = 0;
  if (!f->range_iters) return;
  if (range_iters_any_cached(f->range_iters)) {
    pthread_mutex_lock(&f->runs_mu);
    if (memtable_sort(p, p->len, p->count, &f->scratch) == DW_OK)
      for (; n < p->runs.count; n++) runs[n] = run_ref(p->runs.run[n]);
    pthread_mutex_unlock(&f->runs_mu);
  }
  range_iters_changed(f->range_iters, runs, n);
  while (n) run_unref(runs[--n]);
}

/* Puts the full part into the store. Drops mu and retakes it. */
static int drain(struct front *f) {
  struct memtable *p = f->full;
  struct store_body body = {p->in->data, p->len, p->count};
  struct wal_pos end = f->full_end;
  f->busy = true;
  atomic_fetch_add(&f->sent, 2);
  pthread_mutex_unlock(&f->mu);
  int rc = write_under(f, &body, 1, NULL, 0, &end);
  /* Both caches must be current before readers stop searching this memtable. The range cache comes first, because
   * point reads copy its records into the row cache. */
  scans_forget(f, p);
  if (rc == DW_OK && f->cache) row_cache_update(f->cache, &body, &f->readers, front_row_cache_grew, f);
  pthread_mutex_lock(&f->mu);
  f->rc = rc;
  if (rc == DW_OK) {
    f->settled = f->full_written;
    atomic_store(&f->full, NULL);
    front_moved(f);
    pthread_mutex_unlock(&f->mu);
    readers_await(&f->readers);
    pthread_mutex_lock(&f->runs_mu);
    memtable_clear_runs(p);
    pthread_mutex_unlock(&f->runs_mu);
    memtable_clear(p);
    pthread_mutex_lock(&f->mu);
  }
  f->busy = false;
  set_pace(f);
  front_moved(f);
  return rc;
}

/* So that no iterator has much to sort. mu held; dropped and retaken. */
static void sort_ahead(struct front *f) {
  pthread_mutex_unlock(&f->mu);
  pthread_mutex_lock(&f->runs_mu); /* no part that we see is emptied before we let go of it */
  pthread_mutex_lock(&f->mu);
  struct memtable *p = f->active;
  const size_t len = p->len;
  const uint32_t count = p->count;
  f->sort_from = count + SORT_OPS;
  pthread_mutex_unlock(&f->mu);
  (void)memtable_sort(p, len, count, &f->scratch); /* without memory the next one will */
  pthread_mutex_unlock(&f->runs_mu);
  pthread_mutex_lock(&f->mu);
}

/* So that iterators have few runs to look into. mu held; dropped and retaken. */
static void join_runs(struct front *f) {
  struct memtable *p = f->active;
  struct run_pair pair;
  struct run *both;
  f->many_runs = false;
  pthread_mutex_unlock(&f->mu);
  for (;;) {
    pthread_mutex_lock(&f->runs_mu);
    const bool some = runs_alike(&p->runs, &pair);
    pthread_mutex_unlock(&f->runs_mu);
    if (!some) break;
    const int rc = run_merge(&pair, &both);
    pthread_mutex_lock(&f->runs_mu);
    if (rc == DW_OK) runs_replace(&p->runs, &pair, both);
    pthread_mutex_unlock(&f->runs_mu);
    run_unref(pair.older);
    run_unref(pair.newer);
    if (rc) break; /* they stay more */
  }
  pthread_mutex_lock(&f->mu);
}

/* mu held; dropped and retaken. */
static void clear_cache(struct front *f) {
  f->busy = true; /* one at a time waits for readers */
  pthread_mutex_unlock(&f->mu);
  row_cache_evict(f->cache, &f->readers);
  pthread_mutex_lock(&f->mu);
  f->busy = false;
  pthread_cond_broadcast(&f->moved);
}

/* The crew's job. Who fills parts quickly has it stay from one to the next. */
static void front_run(void *arg) {
  struct front *f = arg;
  pthread_mutex_lock(&f->mu);
  while (has_work(f)) {
    if (f->full || f->asked > f->settled)
      (void)(f->full || turn(f) == DW_OK ? drain(f) : DW_OK); /* the next writer hears of it */
    else if (f->active->count >= f->sort_from)
      sort_ahead(f);
    else if (f->many_runs)
      join_runs(f);
    else
      clear_cache(f);
  }
  f->there = false;
  pthread_mutex_unlock(&f->mu);
}

/* Everything that is written now, in this thread unless another one is at it. Returns also while somebody is busy with
 * what came later. mu held; dropped and retaken. */
static int settle(struct front *f) {
  uint64_t want = f->written;
  int rc = DW_OK;
  while (f->settled < want && rc == DW_OK) {
    if (f->busy) {
      pthread_cond_wait(&f->moved, &f->mu);
    } else {
      if (!f->full) rc = turn(f);
      if (rc == DW_OK) rc = drain(f);
    }
  }
  return rc;
}

/* ---- store_ops ----------------------------------------------------------------------------- */

/* What goes straight through: the file, if there is one, else the rest. */
struct through {
  const struct store_body *bodies;
  size_t n;
  const struct wal_op *system;
  size_t n_system;
  bool empties;
  struct store_file *file;
};

static int send_through(struct front *f, const struct through *t, const struct wal_pos *marker) {
  if (t->file) return f->under->ops->take(f->under, t->file, marker);
  if (t->empties)
    return f->under->ops->write_emptying(under_with_tag(f), t->bodies, t->n, t->system, t->n_system, marker);
  return write_under(f, t->bodies, t->n, t->system, t->n_system, marker);
}

/* mu held; dropped and retaken. */
static int write_through(struct front *f, const struct through *t, const struct wal_pos *marker) {
  int rc = settle(f);
  if (rc) {
    if (t->file) f->under->ops->drop(t->file);
    return rc;
  }
  while (f->busy) pthread_cond_wait(&f->moved, &f->mu); /* the part is being emptied; we write, so no other fills */
  f->busy = true;
  atomic_fetch_add(&f->sent, 1);
  pthread_mutex_unlock(&f->mu);
  const bool stale = f->cache && (t->file || t->n); /* nothing hides what is cached: it has to go first */
  if (stale) row_cache_suspend(f->cache, t->file || t->empties ? NULL : t->bodies, t->n);
  if (f->range_iters) range_iters_suspend(f->range_iters);
  rc = send_through(f, t, marker);
  if (stale) row_cache_resume(f->cache);
  if (f->range_iters) range_iters_resume(f->range_iters);
  pthread_mutex_lock(&f->mu);
  atomic_fetch_add(&f->sent, 1);
  f->rc = rc;
  if (rc == DW_OK) {
    f->end = *marker;
    f->settled = ++f->written;
  }
  f->busy = false;
  front_moved(f);
  return rc;
}

static int front_write(struct store *s, const struct store_body *bodies, size_t n, const struct wal_op *system,
                       size_t n_system, const struct wal_pos *marker) {
  struct front *f = front_of(s);
  size_t bytes = 0, largest = 0;
  uint64_t ops = 0, most_ops = 0;
  for (size_t i = 0; i < n; i++) {
    bytes += bodies[i].n;
    ops += bodies[i].op_count;
    if (bodies[i].n > largest) largest = bodies[i].n;
    if (bodies[i].op_count > most_ops) most_ops = bodies[i].op_count;
  }
  const bool fits = bytes - largest <= f->size.bytes / 2 && bytes <= MEMTABLE_MAX_BYTES / 2;
  bool small = ops && !n_system && !f->read_only && (bytes <= f->size.bytes || fits) &&
               (ops <= f->size.ops || (fits && ops - most_ops <= f->size.ops / 2)) && bodies_valid(bodies, n);
  pthread_mutex_lock(&f->mu);
  while (small && !f->rc && !memtable_fits(f->active, bytes, ops)) {
    if (!f->active->count)
      small = memtable_grow(f->active, bytes, (uint32_t)ops) == DW_OK;
    else if (f->busy)
      pthread_cond_wait(&f->moved, &f->mu);
    else if (f->full) /* nobody has come for it, and another one is full already */
      (void)drain(f);
    else
      (void)turn(f);
  }
  int rc = DW_OK;
  if (!small || f->rc) {
    note_bodies(f, bodies, n);
    rc = write_through(f, &(struct through){bodies, n, system, n_system, .empties = false}, marker);
  } else {
    struct memtable *p = f->active;
    const bool sorted = p->count >= f->sort_from; /* or about to be */
    memtable_add(p, bodies, n, f->large);
    if (!sorted && p->count >= f->sort_from) front_moved(f);
    if (f->full) set_pace(f);
    f->end = *marker;
    f->written++;
  }
  pthread_mutex_unlock(&f->mu);
  return rc;
}

static int front_write_emptying(struct store *s, const struct store_body *bodies, size_t n, const struct wal_op *system,
                                size_t n_system, const struct wal_pos *marker) {
  struct front *f = front_of(s);
  note_bodies(f, bodies, n);
  pthread_mutex_lock(&f->mu);
  int rc = write_through(f, &(struct through){bodies, n, system, n_system, .empties = true}, marker);
  pthread_mutex_unlock(&f->mu);
  return rc;
}

static bool front_takes_now(struct store *s, size_t bytes) {
  struct front *f = front_of(s);
  if (pthread_mutex_trylock(&f->mu) != 0) return false; /* a large one is being copied, perhaps */
  const bool now = f->rc || !f->active->count || memtable_fits(f->active, bytes, 0) || (!f->full && !f->busy);
  pthread_mutex_unlock(&f->mu);
  return now;
}

static struct store_file *front_make(struct store *s, const struct store_body *bodies, size_t n,
                                     const struct wal_op *system, size_t n_system, const struct wal_pos *marker) {
  struct store *under = under_with_tag(front_of(s));
  note_bodies(front_of(s), bodies, n);
  return under->ops->make(under, bodies, n, system, n_system, marker);
}

static int front_take(struct store *s, struct store_file *file, const struct wal_pos *marker) {
  struct front *f = front_of(s);
  pthread_mutex_lock(&f->mu);
  int rc = write_through(f, &(struct through){.file = file}, marker);
  pthread_mutex_unlock(&f->mu);
  return rc;
}

static void front_drop(struct store_file *file) {
  store_rocksdb()->drop(file);
}

static int front_marker(struct store *s, bool persisted, struct wal_pos *pos) {
  struct front *f = front_of(s);
  if (persisted || f->read_only) return f->under->ops->marker(f->under, persisted, pos);
  pthread_mutex_lock(&f->mu);
  *pos = f->end;
  pthread_mutex_unlock(&f->mu);
  return DW_OK;
}

/* mu held; dropped and retaken. */
static int flush_under(struct front *f, bool wait) {
  pthread_mutex_unlock(&f->mu);
  int rc = f->under->ops->flush(f->under, wait);
  char why[sizeof f->flush_why] = "";
  if (rc) dw_error_copy(why, sizeof why);
  pthread_mutex_lock(&f->mu);
  f->rc = f->flush_rc = rc; /* the next write finds out whether it takes any, and so does one that waits for room */
  memcpy(f->flush_why, why, sizeof why);
  front_moved(f);
  return rc;
}

static void flusher_run(void *arg) {
  struct front *f = arg;
  pthread_mutex_lock(&f->mu);
  (void)settle(f); /* or the flush says what is wrong */
  (void)flush_under(f, false);
  f->flushing = false;
  pthread_mutex_unlock(&f->mu);
}

/* RocksDB, too, waits before it begins a flush that would make it stall writes, whatever it is told: so that is left to
 * a thread of its own, and an error is heard by who asks the next time. mu held; dropped and retaken. */
static int flush_later(struct front *f) {
  if (f->flushing) return DW_OK;
  const int before = f->flush_rc;
  f->flushing = true;
  thread_pool_schedule(&f->flusher);
  return before ? dw_fail(before, "%s", f->flush_why) : DW_OK;
}

static int front_flush(struct store *s, bool wait) {
  struct front *f = front_of(s);
  if (f->read_only) return f->under->ops->flush(f->under, wait);
  pthread_mutex_lock(&f->mu);
  f->asked = f->written;
  front_moved(f);
  int rc = wait ? settle(f) : flush_later(f);
  if (rc == DW_OK && wait) rc = flush_under(f, true);
  pthread_mutex_unlock(&f->mu);
  return rc;
}

static void reclaimer_run(void *arg) {
  struct front *f = arg;
  pthread_mutex_lock(&f->mu);
  (void)settle(f); /* the next writer gets the error */
  f->under->ops->reclaim(f->under, f->reclaim_how);
  f->reclaiming = false;
  pthread_mutex_unlock(&f->mu);
}

/* The store below must have the deletes before it can compact them. */
static void front_reclaim(struct store *s, enum store_reclaim how) {
  struct front *f = front_of(s);
  pthread_mutex_lock(&f->mu);
  const bool settled = f->settled == f->written && !f->reclaiming;
  if (!settled) {
    if (!f->reclaiming || how > f->reclaim_how) f->reclaim_how = how;
    if (!f->reclaiming) thread_pool_schedule(&f->reclaimer);
    f->reclaiming = true;
  }
  pthread_mutex_unlock(&f->mu);
  if (settled) f->under->ops->reclaim(f->under, how);
}

static int front_rewrite(struct store *s, const atomic_bool *stop) {
  const int rc = front_flush(s, true);
  return rc ? rc : front_of(s)->under->ops->rewrite(front_of(s)->under, stop);
}

static int front_check_rewrite(struct store *s) {
  return front_of(s)->under->ops->check_rewrite(front_of(s)->under);
}

static int front_checkpoint(struct store *s, const char *dir) {
  struct front *f = front_of(s);
  pthread_mutex_lock(&f->mu);
  int rc = settle(f);
  pthread_mutex_unlock(&f->mu);
  return rc ? rc : f->under->ops->checkpoint(f->under, dir);
}

static int front_copy(struct store *s, const char *dir) {
  struct front *f = front_of(s);
  return f->under->ops->copy(f->under, dir);
}

static void front_health(struct store *s, struct store_health *h) {
  struct front *f = front_of(s);
  pthread_mutex_lock(&f->mu);
  const bool reclaiming = f->reclaiming && f->reclaim_how != STORE_RECLAIM_COUNT; /* first: the request moves down */
  pthread_mutex_unlock(&f->mu);
  f->under->ops->health(f->under, h);
  h->reclaiming |= reclaiming;
  pthread_mutex_lock(&f->runs_mu);
  for (int i = 0; i < 2; i++) h->memtable_bytes += runs_memory(&f->memtables[i].runs);
  pthread_mutex_unlock(&f->runs_mu);
  pthread_mutex_lock(&f->mu);
  const struct memtable *memtables[] = {f->active, f->full};
  for (int i = 0; i < 2; i++) {
    if (!memtables[i]) continue;
    h->memtable_bytes += memtables[i]->len;
    h->approximate_keys += memtables[i]->count;
  }
  /* Waiting helps only if compactions run. */
  const bool compacts = !h->compactions_paused && !h->compactions_held && !h->background_errors;
  f->load.level0_files = compacts ? h->unmerged_files : 0;
  f->load.compaction_backlog_bytes = compacts ? h->merge_backlog_bytes : 0;
  set_pace(f);
  pthread_mutex_unlock(&f->mu);
}

static void front_cached(struct store *s, struct store_cache_state *state) {
  *state = (struct store_cache_state){0};
  if (front_of(s)->cache) row_cache_stats(front_of(s)->cache, state);
  if (front_of(s)->range_iters) state->range_bytes = range_iters_cached_bytes(front_of(s)->range_iters);
}

/* ---- open and close ------------------------------------------------------------------------ */

static void front_free(struct front *f) {
  range_iters_free(f->range_iters);
  if (f->under) f->under->ops->close(f->under);
  row_cache_free(f->cache);
  for (int i = 0; i < 2; i++) memtable_free(&f->memtables[i]);
  pthread_cond_destroy(&f->moved);
  pthread_mutex_destroy(&f->mu);
  pthread_mutex_destroy(&f->runs_mu);
  buf_free(&f->scratch);
  free(f);
}

/* What the store refuses is in the log. */
static void front_close(struct store *s) {
  if (!s) return;
  struct front *f = front_of(s);
  if (!f->read_only) {
    pthread_mutex_lock(&f->mu);
    f->closing = true;
    pthread_mutex_unlock(&f->mu);
    thread_pool_cancel(&f->job);
    thread_pool_cancel(&f->flusher);
    thread_pool_cancel(&f->reclaimer);
    thread_pool_release();
    pthread_mutex_lock(&f->mu);
    if (settle(f) == DW_OK && large_values_changes(f->large) != f->large_saved)
      (void)write_through(f, &(struct through){0}, &f->end);
    pthread_mutex_unlock(&f->mu);
  }
  front_free(f);
}

static uint64_t cache_bytes(const struct store_options *opt) {
  const uint64_t all = opt->block_cache_bytes, wanted = opt->record_cache_bytes ? opt->record_cache_bytes : all / 2;
  return wanted < all ? wanted : all;
}

static int front_open(const char *dir, const struct store_options *opt, struct store **out) {
  static atomic_uint_fast64_t opened;
  struct front *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->base.ops = &front_ops;
  f->sent = atomic_fetch_add(&opened, 1) << 40;
  f->read_only = opt->read_only;
  f->large = opt->large;
  f->pacing = opt->read_only || opt->loading ? NULL : opt->pacing;
  f->active = &f->memtables[0];
  f->size = memtable_size_for((opt->memtable_bytes ? opt->memtable_bytes : MEMTABLE_BYTES) / 2);
  f->sort_from = SORT_OPS;
  pthread_mutex_init(&f->mu, NULL);
  pthread_mutex_init(&f->runs_mu, NULL);
  pthread_cond_init(&f->moved, NULL);
  struct store_options under = *opt;
  /* Also of a part that was wanted in the store before it was full: a flush follows, and would make one. */
  under.file_bytes = f->size.bytes / 4 < FILE_BYTES ? f->size.bytes / 4 : FILE_BYTES;
  int rc = store_rocksdb()->open(dir, &under, &f->under);
  if (rc == DW_OK && f->large) {
    (void)f->under->ops->look(f->under, LARGE_KEY, sizeof LARGE_KEY - 1, see_large, f->large); /* it can do without */
    f->large_saved = large_values_changes(f->large);
  }
  if (rc == DW_OK && !f->read_only) {
    rc = f->under->ops->marker(f->under, false, &f->end);
    for (int i = 0; rc == DW_OK && i < 2; i++) rc = memtable_init(&f->memtables[i], &f->size);
    if (!opt->loading) { /* it can do without */
      f->cache = row_cache_new(cache_bytes(opt));
      f->range_iters = range_iters_new(f->under, opt->block_cache_bytes);
    }
    f->job = (struct thread_pool_job){.run = front_run, .arg = f};
    f->flusher = (struct thread_pool_job){.run = flusher_run, .arg = f};
    f->reclaimer = (struct thread_pool_job){.run = reclaimer_run, .arg = f};
    if (rc == DW_OK) rc = thread_pool_acquire(store_thread_uncounted);
  }
  if (rc) {
    const struct dw_message why = dw_error_keep();
    front_free(f);
    return dw_fail_again(rc, &why);
  }
  *out = &f->base;
  return DW_OK;
}

static const struct store_ops front_ops = {
    .name = "rocksdb",
    .open = front_open,
    .close = front_close,
    .write = front_write,
    .write_emptying = front_write_emptying,
    .takes_now = front_takes_now,
    .make = front_make,
    .take = front_take,
    .drop = front_drop,
    .look = front_look,
    .ahead = front_ahead,
    .in_memory = front_in_memory,
    .prefetch = front_prefetch,
    .marker = front_marker,
    .flush = front_flush,
    .checkpoint = front_checkpoint,
    .copy = front_copy,
    .health = front_health,
    .reclaim = front_reclaim,
    .rewrite = front_rewrite,
    .check_rewrite = front_check_rewrite,
    .cached = front_cached,
    .iter_create = front_iter_create,
    .iter_range = front_iter_range,
    .iter_destroy = delegate_iter_destroy,
    .iter_seek = delegate_iter_seek,
    .iter_first = delegate_iter_first,
    .iter_last = delegate_iter_last,
    .iter_next = delegate_iter_next,
    .iter_prev = delegate_iter_prev,
    .iter_valid = delegate_iter_valid,
    .iter_key = delegate_iter_key,
    .iter_value = delegate_iter_value,
    .iter_status = delegate_iter_status,
    .point_begin = front_point_begin,
    .point_look = front_point_look,
    .point_end = front_point_end,
    .snap_create = front_snap_create,
    .snap_destroy = delegate_snap_destroy,
    .snap_marker = delegate_snap_marker,
    .snap_look = delegate_snap_look,
    .snap_iter = delegate_snap_iter,
    .iter_settled = delegate_iter_settled,
    .iter_space = delegate_iter_space,
};

const struct store_ops *store_front(void) {
  return &front_ops;
}
