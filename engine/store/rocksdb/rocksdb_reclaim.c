/* The job that frees the disk space of emptied namespaces and of deleted keys (rocksdb_deletes.c).
 *
 * A range delete only hides records. They leave the disk when RocksDB compacts their files, which never happens in a
 * store without writes. A thread pool job therefore compacts them as soon as no older snapshot needs them. The
 * pending work is written in the same batch as the range delete, so it survives a close or a crash. */
#include <stdlib.h>

#include "engine/store/rocksdb/bulk.h"
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "wal/crypto/key_ring.h"

#define EMPTIED_KEY "\0store.emptied" /* value: spaces:u32. Older releases ignore this key */
#define AGAIN_NS 250000000u
#define REWRITE_AGAIN_NS 1000000000u
#define LAST_LEVEL_TOO 3 /* rocksdb::BottommostLevelCompaction::kForceOptimized; the C API has no name for it */

bool reclaim_snapshot_before(struct rocks *r, uint64_t sequence) {
  return rocks_property(r->db, "rocksdb.num-snapshots") &&
         rocks_property(r->db, "rocksdb.oldest-snapshot-sequence") < sequence;
}

/* The C API does not report the result. A failed compaction counts as a background error, and the explicit flush finds
 * an earlier error that has stopped all background work. */
bool reclaim_range(struct rocks *r, const char *first, size_t first_n, const char *last, size_t last_n) {
  if (atomic_load(&r->reclaim.stop) || r->base.ops->flush(&r->base, true)) return false;
  const uint64_t errors = rocks_property(r->db, "rocksdb.background-errors");
  rocksdb_compactoptions_t *o = rocksdb_compactoptions_create();
  rocksdb_compactoptions_set_exclusive_manual_compaction(o, 0);
  rocksdb_compactoptions_set_bottommost_level_compaction(o, LAST_LEVEL_TOO);
  rocksdb_compact_range_opt(r->db, o, first, first_n, last, last_n);
  rocksdb_compactoptions_destroy(o);
  r->reclaim.has_replaced_files = true;
  return !atomic_load(&r->reclaim.stop) && rocks_property(r->db, "rocksdb.background-errors") == errors;
}

/* If it fails, the next run of the job or the next open tries again. */
static bool compact_namespaces(struct rocks *r, uint32_t spaces) {
  for (unsigned ns = 0; ns < 32; ns++) {
    const char from = (char)ns, to = (char)(ns + 1);
    if (spaces >> ns & 1 && !reclaim_range(r, &from, 1, &to, 1)) return false;
  }
  return true;
}

/* Clears the pending work, unless another namespace was emptied in the meantime; the job then runs again. */
static void note_done(struct rocks *r, uint64_t sequence) {
  char *err = NULL; /* after an error, the next open repeats the compaction */
  pthread_mutex_lock(&r->reclaim.mu);
  if (r->reclaim.sequence == sequence) {
    r->reclaim.spaces = 0;
    rocksdb_delete(r->db, r->write, EMPTIED_KEY, sizeof EMPTIED_KEY - 1, &err);
  }
  pthread_mutex_unlock(&r->reclaim.mu);
  rocksdb_free(err);
}

/* Returns false if a compaction failed. */
static bool free_emptied(struct rocks *r) {
  pthread_mutex_lock(&r->reclaim.mu);
  const uint32_t spaces = r->reclaim.spaces;
  const uint64_t sequence = r->reclaim.sequence;
  pthread_mutex_unlock(&r->reclaim.mu);
  if (!spaces) return true;
  if (reclaim_snapshot_before(r, sequence))
    thread_pool_schedule_at(&r->reclaim.job, env_posix(), env_posix()->ops->mono_ns(env_posix()) + AGAIN_NS);
  else if (compact_namespaces(r, spaces))
    note_done(r, sequence);
  else
    return false;
  return true;
}

bool reclaim_set_automatic(struct rocks *r, bool on) {
  const char *name = "disable_auto_compactions", *value = on ? "false" : "true";
  char *err = NULL;
  rocksdb_set_options(r->db, 1, &name, &value, &err);
  const bool ok = !err;
  rocksdb_free(err);
  return ok;
}

/* Files that are being written or that an iterator holds cannot be replaced yet, so the job checks again later. */
static void rewrite_old_files(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  const uint64_t wanted = k->wanted_key;
  if (k->rewriting_key != wanted) k->manifest_rewritten = false;
  k->rewriting_key = wanted;
  if (!wanted || k->rewritten_key == wanted || k->stop) return;
  if (rocks_encryption_rewrite_step(r))
    k->rewritten_key = wanted;
  else if (!k->stop)
    thread_pool_schedule_at(&k->job, env_posix(), env_posix()->ops->mono_ns(env_posix()) + REWRITE_AGAIN_NS);
}

/* RocksDB 9 has dropped the parameter `force`. */
static void enable_file_deletions(rocksdb_t *db, char **err) {
  typedef void (*old_fn)(rocksdb_t *, unsigned char force, char **);
  typedef void (*new_fn)(rocksdb_t *, char **);
  /* clang-format off */
  const old_fn older = _Generic(&rocksdb_enable_file_deletions, old_fn: rocksdb_enable_file_deletions, default: NULL);
  const new_fn newer = _Generic(&rocksdb_enable_file_deletions, new_fn: rocksdb_enable_file_deletions, default: NULL);
  /* clang-format on */
  if (older) older(db, 0, err);
  if (newer) newer(db, err);
}

/* If a point read is the last user of a replaced file, RocksDB keeps that file until its next flush or compaction.
 * Enabling file deletions makes it look for such files at once. */
static void remove_replaced_files(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  char *err = NULL; /* an error costs only disk space */
  if (!k->has_replaced_files || k->stop) return;
  if (rocks_property(r->db, "rocksdb.num-live-versions") > 1) {
    thread_pool_schedule_at(&k->job, env_posix(), env_posix()->ops->mono_ns(env_posix()) + AGAIN_NS);
    return;
  }
  k->has_replaced_files = false;
  rocksdb_disable_file_deletions(r->db, &err);
  if (!err) enable_file_deletions(r->db, &err);
  rocksdb_free(err);
}

static void run(void *arg) {
  struct rocks *r = arg;
  struct reclaim *k = &r->reclaim;
  if (!process_enter()) return;
  k->running = true;
  const uint64_t stops = r->space.stops;
  const unsigned asked = atomic_exchange(&k->asked, 0);
  const bool urgent = asked >> STORE_RECLAIM_URGENT & 1;
  const bool waits = k->paused ? !urgent : r->space.reclaim_stopped && !asked;
  bool done = waits || free_emptied(r);
  if (asked && done) done = deletes_compact(r, urgent);
  if (asked && done) r->space.reclaim_stopped = false;
  if (!done && r->space.stops != stops) {
    r->space.reclaim_stopped = true;
    (void)reclaim_schedule(r, &r->space.job);
  }
  if (urgent && done && k->paused && !k->stop)
    k->paused = !reclaim_set_automatic(r, true); /* or the engine asks again */
  if (done) remove_replaced_files(r);
  k->running = false;
  rewrite_old_files(r);
  process_leave();
}

/* A store in bulk-load mode is skipped, because it is reopened soon. */
bool reclaim_schedule(struct rocks *r, struct thread_pool_job *job) {
  struct reclaim *k = &r->reclaim;
  if (r->loading) return false;
  if (!k->joined) {
    if (thread_pool_acquire(store_thread_uncounted) != DW_OK) return false;
    if (atomic_exchange(&k->joined, true)) thread_pool_release(); /* another thread was faster */
  }
  thread_pool_schedule(job);
  return true;
}

static bool schedule_job(struct rocks *r) {
  return reclaim_schedule(r, &r->reclaim.job);
}

void reclaim_again(struct rocks *r) {
  if (atomic_exchange(&r->space.reclaim_stopped, false)) deletes_plan_again(r);
  (void)schedule_job(r);
}

static void notice_new_key(struct rocks *r) {
  if (!r->keys || r->read_only) return;
  const uint64_t key = key_ring_current(r->keys);
  if (atomic_exchange(&r->reclaim.wanted_key, key) != key && !schedule_job(r)) r->reclaim.wanted_key = 0;
}

void rocks_reclaim(struct store *s, enum store_reclaim how) {
  struct rocks *r = rocks_of(s);
  struct reclaim *k = &r->reclaim;
  if (r->read_only || !process_enter()) return;
  if (deletes_due(r, how) || (how == STORE_RECLAIM_URGENT && (k->spaces || k->paused))) {
    k->asked |= 1u << how;
    if (!schedule_job(r)) k->asked = 0;
  }
  process_leave();
}

void reclaim_health(struct rocks *r, struct store_health *h) {
  const struct reclaim *k = &r->reclaim;
  notice_new_key(r);
  h->reclaiming = k->asked != 0; /* read first: the job sets `running` before it clears `asked` */
  h->reclaiming |= k->running;
  h->rewritten_key = k->rewritten_key;
  h->plain_bytes = k->plain_bytes;
  h->old_key_bytes = k->old_key_bytes;
  space_health(r, h);
  h->compactions_paused = k->paused;
  deletes_health(r, h);
  h->has_garbage |= k->spaces != 0;
}

void reclaim_write(struct rocks *r, rocksdb_writebatch_t *wb, uint32_t spaces, char **err) {
  struct reclaim *k = &r->reclaim;
  uint8_t all[4];
  pthread_mutex_lock(&k->mu);
  put_u32(all, k->spaces | spaces);
  rocksdb_writebatch_put(wb, EMPTIED_KEY, sizeof EMPTIED_KEY - 1, (const char *)all, sizeof all);
  rocksdb_write(r->db, r->write, wb, err);
  if (!*err) {
    k->spaces |= spaces;
    k->sequence = rocksdb_get_latest_sequence_number(r->db);
    reclaim_again(r);
  }
  pthread_mutex_unlock(&k->mu);
}

static int see_spaces(void *arg, const char *val, size_t n) {
  if (n >= 4) ((struct reclaim *)arg)->spaces = get_u32((const uint8_t *)val);
  return DW_OK;
}

void reclaim_open(struct rocks *r, const struct store_options *opt) {
  struct reclaim *k = &r->reclaim;
  pthread_mutex_init(&k->mu, NULL);
  pthread_mutex_init(&r->deletes.mu, NULL);
  r->deletes.large = opt->large;
  k->paused = opt->pause_compactions;
  k->job = (struct thread_pool_job){.run = run, .arg = r};
  space_open(r, opt);
  if (r->read_only) return;
  pthread_mutex_lock(&k->mu);
  (void)rocks_look_with(r, r->read, EMPTIED_KEY, sizeof EMPTIED_KEY - 1, see_spaces,
                        k); /* an error costs only disk space */
  if (k->spaces) (void)schedule_job(r);
  notice_new_key(r);
  pthread_mutex_unlock(&k->mu);
}

void reclaim_close(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  space_close(r);
  if (k->joined) {
    atomic_store(&k->stop, true);
    if (process_enter()) {
      rocksdb_disable_manual_compaction(r->db);
      process_leave();
    }
    thread_pool_cancel(&k->job);
    thread_pool_cancel(&r->space.job);
    thread_pool_release();
  }
  pthread_mutex_destroy(&k->mu);
  pthread_mutex_destroy(&r->deletes.mu);
  free(r->deletes.garbage);
}
