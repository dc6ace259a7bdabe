/* The space of namespaces that were emptied.
 *
 * A range only hides records. They leave the disk when RocksDB merges their files with it, which in a store that
 * nobody writes to is never. So a job of the crew has them merged, as soon as no snapshot from before would keep them.
 * What is still to be done is written together with the range, so it outlasts a close or a crash. */
#include "engine/store/bulk.h"
#include "engine/store/process.h"
#include "engine/store/rocksdb_inside.h"

#define EMPTIED_KEY "\0store.emptied" /* -> spaces:u32. Releases that do not know it leave it alone */
#define AGAIN_NS 250000000u
#define LAST_LEVEL_TOO 3 /* rocksdb::BottommostLevelCompaction::kForceOptimized; the C API has no name for it */

static bool snapshot_before(struct rocks *r, uint64_t sequence) {
  return rocks_property(r->db, "rocksdb.num-snapshots") &&
         rocks_property(r->db, "rocksdb.oldest-snapshot-sequence") < sequence;
}

/* RocksDB does not say whether it has: false where it may not have. Then it is left for the next open. */
static bool merge(struct rocks *r, uint32_t spaces) {
  const uint64_t errors = rocks_property(r->db, "rocksdb.background-errors");
  rocksdb_compactoptions_t *o = rocksdb_compactoptions_create();
  rocksdb_compactoptions_set_exclusive_manual_compaction(o, 0);
  rocksdb_compactoptions_set_bottommost_level_compaction(o, LAST_LEVEL_TOO);
  for (unsigned ns = 0; ns < 32; ns++) {
    const char from = (char)ns, to = (char)(ns + 1);
    if (spaces >> ns & 1 && !atomic_load(&r->reclaim.stop)) rocksdb_compact_range_opt(r->db, o, &from, 1, &to, 1);
  }
  rocksdb_compactoptions_destroy(o);
  return !atomic_load(&r->reclaim.stop) && rocks_property(r->db, "rocksdb.background-errors") == errors;
}

/* Unless another one was emptied meanwhile, and the job runs again. */
static void note_done(struct rocks *r, uint64_t sequence) {
  char *err = NULL; /* it is done once more after the next open, then */
  pthread_mutex_lock(&r->reclaim.mu);
  if (r->reclaim.sequence == sequence) {
    r->reclaim.spaces = 0;
    rocksdb_delete(r->db, r->write, EMPTIED_KEY, sizeof EMPTIED_KEY - 1, &err);
  }
  pthread_mutex_unlock(&r->reclaim.mu);
  rocksdb_free(err);
}

static void run(void *arg) {
  struct rocks *r = arg;
  pthread_mutex_lock(&r->reclaim.mu);
  const uint32_t spaces = r->reclaim.spaces;
  const uint64_t sequence = r->reclaim.sequence;
  pthread_mutex_unlock(&r->reclaim.mu);
  if (!spaces || !process_enter()) return;
  if (snapshot_before(r, sequence))
    crew_call_at(&r->reclaim.job, env_posix(), env_posix()->ops->mono_ns(env_posix()) + AGAIN_NS);
  else if (merge(r, spaces))
    note_done(r, sequence);
  process_leave();
}

/* mu held. A store that is being loaded is opened anew soon. */
static void call(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  if (!k->spaces || r->loading) return;
  if (!k->joined) k->joined = crew_join() == DW_OK;
  if (k->joined) crew_call(&k->job);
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
    call(r);
  }
  pthread_mutex_unlock(&k->mu);
}

static int see_spaces(void *arg, const char *val, size_t n) {
  if (n >= 4) ((struct reclaim *)arg)->spaces = get_u32((const uint8_t *)val);
  return DW_OK;
}

void reclaim_open(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  pthread_mutex_init(&k->mu, NULL);
  k->job = (struct crew_job){.run = run, .arg = r};
  if (r->read_only) return;
  pthread_mutex_lock(&k->mu);
  (void)rocks_look_with(r, r->read, EMPTIED_KEY, sizeof EMPTIED_KEY - 1, see_spaces, k); /* only space depends on it */
  call(r);
  pthread_mutex_unlock(&k->mu);
}

void reclaim_close(struct rocks *r) {
  struct reclaim *k = &r->reclaim;
  if (k->joined) {
    atomic_store(&k->stop, true);
    if (process_enter()) {
      rocksdb_disable_manual_compaction(r->db);
      process_leave();
    }
    crew_dismiss(&k->job);
    crew_leave();
  }
  pthread_mutex_destroy(&k->mu);
}
