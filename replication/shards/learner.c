/* The thread that commits what the poller has found, and that describes this node's stored state for its own report.
 * See peers_state.h. */
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/shard/shard.h"
#include "replication/shards/mover.h"
#include "replication/shards/peers_state.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define DESCRIBE_MS 1000u
#define APPLY_WAIT_MS 50u /* after a change of the map, before it is read from the store */

struct learner {
  struct shard_peers *shared;
  struct shard_map *own, *other, *trial;
  struct shard_digests digests;
  uint64_t known_changes; /* shard_changes after the last change that the maps of the others were compared with */
  uint64_t describe_at_ms;
  uint64_t moves, work; /* of the mover, when it was last asked */
  uint64_t complaint;   /* the hash of the last error that was logged */
};

static void complain(struct learner *l, const char *what) {
  const uint64_t complaint = hash64(dw_last_error(), strlen(dw_last_error()));
  if (complaint != l->complaint && engine_is_primary(l->shared->e) && !atomic_load(&l->shared->stopping))
    engine_log(l->shared->e, DW_LOG_WARN, "cannot %s: %s", what, dw_last_error());
  l->complaint = complaint;
}

/* Tries the step on a copy first, so that an idle deployment writes nothing. */
static int commit_if_new(struct learner *l, const struct shard_step *step) {
  dw_engine *e = l->shared->e;
  shard_map_copy(e, l->own);
  if (!l->own->count || !engine_is_primary(e)) return DW_OK;
  memcpy(l->trial, l->own, sizeof *l->own);
  const int rc = shard_map_step(l->trial, step, shard_own_history(e), engine_commit_lsn(e) + 1);
  if (rc || memcmp((const uint8_t *)l->trial, (const uint8_t *)l->own, sizeof *l->own) == 0) return rc;
  if (shard_change(e, step, NULL) == DW_OK) {
    if (shard_changes(e) == l->known_changes + 1) l->known_changes++;
    return DW_OK;
  }
  atomic_store(&l->shared->refetch, true);
  return DW_IO;
}

static void learn(struct learner *l) {
  struct shard_peers *shared = l->shared;
  const struct shard_step step = {.kind = SHARD_LEARN, .others = (const struct shard_map *[]){l->other}, .others_n = 1};
  for (bool failed = false;;) {
    pthread_mutex_lock(&shared->mu);
    struct buf map = shared->inbox_n ? shared->inbox[--shared->inbox_n] : (struct buf){0};
    pthread_mutex_unlock(&shared->mu);
    if (!map.data) return;
    /* After a commit has failed, the poller fetches all maps again. */
    int rc = failed ? DW_OK : shard_map_decode(map.data, map.len, l->other);
    if (rc == DW_OK && !failed) rc = commit_if_new(l, &step);
    if (rc) complain(l, "learn from another shard's map");
    failed |= rc == DW_IO;
    buf_free(&map);
  }
}

static void announce(struct learner *l) {
  char addresses[DW_LINK_REMOTES_BYTES];
  pthread_mutex_lock(&l->shared->mu);
  memcpy(addresses, l->shared->addresses, sizeof addresses);
  pthread_mutex_unlock(&l->shared->mu);
  if (addresses[0] && commit_if_new(l, &(struct shard_step){.kind = SHARD_ANNOUNCE, .addresses = addresses}))
    complain(l, "announce the addresses of this shard");
}

/* Copying does not count while the mover has an error, because an attempt that fails again and again copies too. */
static bool is_stalled(struct learner *l) {
  struct move_progress m;
  bool has_plan = false;
  for (unsigned i = 0; i < SLOT_COUNT; i++) has_plan |= l->own->slots[i].is_wanted;
  shard_mover_progress(l->shared->e, &m);
  const uint64_t work = m.total_bytes + m.source_keys + m.deleted_keys;
  const bool has_progressed = m.moves != l->moves || (work != l->work && !m.error[0]);
  l->moves = m.moves;
  l->work = work;
  return has_plan && !has_progressed && engine_is_primary(l->shared->e);
}

static void describe(struct learner *l) {
  struct shard_peers *shared = l->shared;
  struct poll_reply r = {0};
  const struct shard_map *m = l->own;
  if (shard_map_read(shared->e, l->own)) return;
  shard_digests_fn *update = atomic_load(&shared->digests);
  if (m->count) {
    if (update) update(shared->e, &l->digests);
    r = (struct poll_reply){.deployment = m->deployment,
                            .hashes = {map_entries_hash(m), map_slots_hash(m)},
                            .served_slots = m->is_confirmed ? shard_map_slots(m, SLOT_OWNED, NULL) : 0,
                            .is_confirmed = m->is_confirmed,
                            .is_archived = m->is_archived};
    memcpy(r.shard, m->shards[m->self].name, sizeof r.shard);
    memcpy(r.digests, l->digests.of, sizeof r.digests);
  }
  const bool stalled = m->count && is_stalled(l);
  pthread_mutex_lock(&shared->mu);
  shared->stored = r;
  if (!stalled || !shared->stalled_since) shared->stalled_since = stalled ? monotonic_ms() : 0;
  pthread_mutex_unlock(&shared->mu);
}

/* Returns the milliseconds until its next work. */
static uint64_t work(struct learner *l) {
  if (monotonic_ms() >= l->describe_at_ms) {
    describe(l);
    l->describe_at_ms = monotonic_ms() + DESCRIBE_MS;
  }
  const uint64_t before = l->known_changes;
  learn(l);
  announce(l);
  const uint64_t changes = shard_changes(l->shared->e), now_ms = monotonic_ms();
  if (changes != l->known_changes) atomic_store(&l->shared->refetch, true); /* an old map may now have an effect */
  if (changes != before) l->describe_at_ms = least(l->describe_at_ms, now_ms + APPLY_WAIT_MS);
  l->known_changes = changes;
  return l->describe_at_ms - least(l->describe_at_ms, now_ms);
}

void shard_learner_run(void *peers) {
  struct learner l = {.shared = peers};
  uint64_t wait_ms;
  do {
    if (!l.own) l.own = shard_map_create();
    if (!l.other) l.other = shard_map_create();
    if (!l.trial) l.trial = shard_map_create();
    wait_ms = l.own && l.other && l.trial ? work(&l) : DESCRIBE_MS;
  } while (service_sleep(&l.shared->learner, wait_ms * NS_PER_MS));
  free(l.own);
  free(l.other);
  free(l.trial);
}
