/* Removes deleted data from this node's files. One purge serves all erasures that were cleaned before it began.
 *
 * DIR/PURGED records the last complete purge. After a crash the steps begin again, which is always safe. A bootstrap
 * brings another node's files, so the record also names the directory's generation. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/access.h"
#include "engine/core/store_ref.h"
#include "engine/erasure/internal.h"
#include "engine/lifecycle/identity.h"
#include "engine/log_readers/log_readers.h"
#include "engine/lifecycle/store_copies.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/maintenance/log_purge.h"
#include "engine/role/diverged.h"
#include "engine/shard/shard.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define PURGED_FILE "PURGED" /* generation:u64 lsn:u64 checksum:u64 */
#define PURGED_BYTES 24u

/* Each step returns DW_OK when it is complete, or DW_WOULD_BLOCK with *reason. */
typedef int step_fn(dw_engine *, struct purge *, struct erasure_reason *reason);

static int waits(struct erasure_reason *reason, const char *text) {
  erasure_set_reason(reason, "%s", text);
  return DW_WOULD_BLOCK;
}

int erasure_flush_store(dw_engine *e) {
  struct store_ref *ref = store_ref_get(e);
  const int rc = ref->store->ops->flush(ref->store, true);
  store_ref_put(ref);
  return rc;
}

/* ---- the log --------------------------------------------------------------------------------------- */

/* The flush that follows must cover the old segments, or replay would still need them. */
static int begin_segment(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  enum wal_purge state;
  const int rc = log_purge_state(e, p->generation, &p->asked, &state, &p->end_lsn);
  if (rc || (state != WAL_PURGE_ROLLING && engine_applied_point(e).lsn > p->end_lsn)) return rc;
  return waits(reason, "the next commit, which begins a new log segment");
}

/* Later erasures must not extend the time that readers have, so this is the age of the oldest one. */
static int open_for(dw_engine *e, uint64_t now_ms, uint64_t *ms) {
  struct erasure_set open = {0};
  dw_snapshot *snapshot = NULL;
  uint64_t since_ms = least(now_ms, erasures_last_ms(e));
  int rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK) rc = erasure_load(snapshot, false, &open);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&open); i++)
    if (erasure_set_at(&open, i)->cleaned_lsn > erasures_purged_lsn(e))
      since_ms = least(since_ms, erasure_set_at(&open, i)->recorded_ms);
  *ms = now_ms - since_ms;
  dw_snapshot_destroy(snapshot);
  buf_free(&open.bytes);
  return rc;
}

/* A reader that loses the log gets DW_STALE at its next read, unless the archive has the commits. */
static int check_readers(dw_engine *e, const struct purge *p, struct erasure_reason *reason) {
  struct gathered_facts *g = NULL;
  struct log_readers readers = {.feed_lsn = log_readers_oldest_lsn(e),
                                .consumer_lsn = UINT64_MAX,
                                .waited_ms = (engine_mono_ns(e) - p->ready_ns) / 1000000u,
                                .retain_ms = engine_live_options(e)->retain_ms};
  size_t count = 0;
  dw_consumer *consumers = calloc(DW_MAX_CONSUMERS, sizeof *consumers);
  if (!consumers) return dw_fail_nomem(DW_MAX_CONSUMERS * sizeof *consumers);
  int rc = dw_consumer_list(e, NULL, consumers, DW_MAX_CONSUMERS, &count);
  for (const dw_consumer *c = consumers; rc == DW_OK && c < consumers + count; c++) {
    if (c->trimmed || !c->lag || c->position.lsn >= readers.consumer_lsn) continue;
    readers.consumer = c->name;
    readers.consumer_lsn = c->position.lsn;
  }
  if (rc == DW_OK) rc = erasure_gather_facts(e, NULL, &g);
  if (rc == DW_OK && (rc = open_for(e, g->facts.now_ms, &readers.open_ms)) == DW_OK) {
    readers.followers = g->nodes;
    readers.follower_count = g->facts.node_count;
    if (erasure_log_is_needed(&readers, p->target_lsn, p->end_lsn, reason)) rc = DW_WOULD_BLOCK;
  }
  free(g);
  free(consumers);
  return rc;
}

/* The maintenance job does the trimming. It still keeps what connected followers and the archive need. */
static int trim_log(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  enum wal_purge state;
  if (!p->ready_ns) p->ready_ns = engine_mono_ns(e);
  int rc = log_purge_state(e, p->generation, NULL, &state, &p->end_lsn);
  if (rc || state == WAL_PURGE_COMPLETE || (rc = check_readers(e, p, reason))) return rc;
  atomic_store(&erasures_of(e)->trim_lsn, p->end_lsn);
  const bool unarchived = engine_options(e)->archive && engine_archived_lsn(e) <= p->end_lsn;
  if ((rc = log_purge_trim(e, p->end_lsn))) return rc;
  return waits(reason, unarchived ? "the archive to store the old log"
                                  : "the old log to be trimmed; a connected follower may still be reading it");
}

/* ---- the store ------------------------------------------------------------------------------------- */

/* Before the rewrite, this leaves the readers' snapshots behind in the old store, so that the compaction need not keep
 * their data. After it, this replaces the MANIFEST, which names keys, and the caches. The flush shortens the replay. */
static int reopen_store(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  const int rc = p->asked ? DW_OK : erasure_flush_store(e);
  if (rc) return rc;
  const bool pending = reopen_on_request(e, !p->asked);
  p->asked = true;
  return pending ? waits(reason, "the store to be reopened") : DW_OK;
}

static int await_space(dw_engine *e, struct erasure_reason *reason) {
  struct store_ref *ref = store_ref_get(e);
  const int rc = ref->store->ops->check_rewrite ? ref->store->ops->check_rewrite(ref->store) : DW_OK;
  store_ref_put(ref);
  if (rc != DW_NO_SPACE) return rc;
  erasure_set_reason(reason, "free disk space: %s", dw_error_keep().text);
  return DW_WOULD_BLOCK;
}

static int rewrite_store(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  int rc = await_space(e, reason);
  p->asked &= rc == DW_OK;
  if (rc) return rc;
  if (!p->asked) { /* lets the job publish the reason first, because the rewrite takes long */
    p->asked = true;
    return waits(reason, "the store to be rewritten");
  }
  struct store_ref *ref = store_ref_get(e);
  rc = ref->store->ops->rewrite ? ref->store->ops->rewrite(ref->store, engine_cancel_flag(e)) : DW_OK;
  store_ref_put(ref);
  return rc;
}

/* The snapshot of a move would keep a replaced store, and the old log, until it is completely copied. */
static int restart_copies(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  (void)p, (void)reason;
  shard_end_export_snapshots(e);
  return DW_OK;
}

/* ---- other files ----------------------------------------------------------------------------------- */

static int erase_diverged(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  (void)p, (void)reason;
  return diverged_files_erase(e);
}

static int await_copies(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  const char *holder;
  (void)p;
  const int rc = store_copies_find(e, false, &holder);
  return rc || !holder ? rc : waits(reason, holder);
}

/* The primary awaits its own archive, but this node may have another one. */
static int await_archive(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  const bool is_missing = engine_options(e)->archive && engine_archived_records(e) < p->target_lsn;
  return is_missing && !engine_is_primary(e) ? waits(reason, "the archive to store the record of the erasure") : DW_OK;
}

/* Otherwise a power failure could bring back a deleted file. Writing the record syncs the data directory itself. */
static int sync_deletions(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  struct env *env = engine_env(e);
  char *dirs[] = {path_generation(engine_dir(e), "wal", p->generation), path_join(engine_dir(e), "checkpoints"),
                  path_join(engine_dir(e), "incoming"), path_join(engine_dir(e), DIVERGED_DIR)};
  int rc = DW_OK;
  (void)reason;
  for (size_t i = 0; i < sizeof dirs / sizeof *dirs; i++) {
    bool exists = false;
    if (rc == DW_OK) rc = dirs[i] ? env->ops->exists(env, dirs[i], &exists) : DW_NO_MEMORY;
    if (rc == DW_OK && exists) rc = env->ops->sync_dir(env, dirs[i]);
    free(dirs[i]);
  }
  return rc;
}

/* ---- the sequence ---------------------------------------------------------------------------------- */

static dw_lsn load_record(dw_engine *e, uint32_t generation) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  char *path = path_join(engine_dir(e), PURGED_FILE);
  const bool valid = path && env_read_file(engine_env(e), path, PURGED_BYTES, &bytes, &n) == DW_OK &&
                     n == PURGED_BYTES && get_u64(bytes) == generation && get_u64(bytes + 16) == hash64(bytes, 16);
  const dw_lsn lsn = valid ? get_u64(bytes + 8) : 0;
  free(bytes);
  free(path);
  return lsn;
}

static int save_record(dw_engine *e, struct purge *p, struct erasure_reason *reason) {
  uint8_t bytes[PURGED_BYTES];
  (void)reason;
  put_u64(bytes, p->generation);
  put_u64(bytes + 8, p->target_lsn);
  put_u64(bytes + 16, hash64(bytes, 16));
  return env_write_file_atomic(engine_env(e), engine_dir(e), PURGED_FILE, bytes, sizeof bytes);
}

static step_fn *const steps[] = {begin_segment,  reopen_store,   rewrite_store, reopen_store,
                                 restart_copies, erase_diverged, trim_log,      await_copies,
                                 await_archive,  sync_deletions, save_record};
#define STEPS (sizeof steps / sizeof *steps)

void purge_run(dw_engine *e, dw_lsn cleaned_lsn, struct erasure_reason *reason) {
  struct erasures *x = erasures_of(e);
  struct purge *p = &x->purge;
  const uint32_t generation = engine_generation(e);
  if (p->generation != generation) {
    *p = (struct purge){.generation = generation};
    atomic_store(&x->trim_lsn, 0);
    atomic_store(&x->purged_lsn, load_record(e, generation));
    atomic_store(&x->purged_generation, generation);
  }
  if (!p->target_lsn && cleaned_lsn > atomic_load(&x->purged_lsn)) p->target_lsn = cleaned_lsn;
  if (!p->target_lsn) return;
  for (; p->step < STEPS; p->step++, p->asked = false) {
    const int rc = steps[p->step](e, p, reason);
    if (rc && rc != DW_WOULD_BLOCK) erasure_set_reason(reason, "a retry after this error: %s", dw_error_keep().text);
    if (rc) return;
  }
  engine_log(e, DW_LOG_INFO, "erasure: this node has purged its files up to LSN %llu",
             (unsigned long long)p->target_lsn);
  atomic_store(&x->purged_lsn, p->target_lsn);
  if (cleaned_lsn > p->target_lsn) erasure_set_reason(reason, "another purge of its files");
  *p = (struct purge){.generation = generation};
}
