/* See lost.h. */
#include "engine/erasure/lost.h"

#include <inttypes.h>
#include <stdio.h>

#include "dabbawal_admin.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "engine/log_readers/log_readers.h"
#include "engine/role/withhold.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/wal.h"

#define OPEN_ERASURES_READ 256u /* by the thread that serves replication */

size_t shared_epoch_count(const struct epoch_record *epochs, size_t count, const struct epoch_hashes *other) {
  for (size_t i = count; other->count && i; i--) {
    const uint64_t hash = epoch_record_hash(&epochs[i - 1]);
    for (size_t k = 0; k < other->count; k++)
      if (other->at[k] == hash) return i;
  }
  return 0;
}

uint64_t erasure_age_ms(dw_engine *e, uint64_t recorded_ms) {
  const uint64_t now_ms = env_wall_ms(engine_env(e));
  return now_ms < recorded_ms ? UINT64_MAX : now_ms - recorded_ms;
}

uint64_t erasures_opened_epoch(dw_engine *e) {
  return erasures_of(e)->opened_epoch;
}

struct erasure_evidence erasure_evidence_of(dw_engine *e, dw_point reached, uint64_t recorded_ms, uint64_t age_ms) {
  const struct erasures *x = erasures_of(e);
  const bool precedes_start = age_ms >= env_mono_ms(engine_env(e)) - x->opened_ms;
  return (struct erasure_evidence){
      .reached = reached, .recorded_ms = recorded_ms, .later_epoch = precedes_start ? x->opened_epoch : 0};
}

/* Returns the index of the first epoch after the erasure, or `count` if there is none. */
static size_t first_later_epoch(const struct epoch_record *epochs, size_t count, struct erasure_evidence seen) {
  size_t i = count;
  while (i && epochs[i - 1].wall_ns / 1000000u >= seen.recorded_ms) i--;
  if (!seen.later_epoch || (i < count && epochs[i].epoch <= seen.later_epoch)) return i;
  /* The clock was behind at the start, so the times of the epochs say nothing. */
  for (i = 1; i < count; i++)
    if (epochs[i - 1].epoch == seen.reached.epoch || epochs[i].epoch == seen.later_epoch) break;
  return i;
}

const struct epoch_record *erasure_lost_by(const struct epoch_record *epochs, size_t count,
                                           struct erasure_evidence seen) {
  const size_t i = first_later_epoch(epochs, count, seen);
  if (!i || i >= count || epochs[i].start.lsn >= seen.reached.lsn) return NULL;
  if (seen.reached.epoch && epoch_term(seen.reached.epoch) < epoch_term(epochs[i - 1].epoch)) return NULL;
  for (size_t k = i; k < count; k++)
    if (epochs[k].gap == DW_GAP_COPY) return &epochs[i];
  return epoch_is_in_last_term(epochs, count, &epochs[i]) ? &epochs[i] : NULL;
}

/* ---- evidence from followers ----------------------------------------------------------------------- */

/* A record that has just arrived over a link may not be synced. A power failure can lose it, and the link then brings
 * it again. */
static bool may_be_unsynced(dw_engine *e) {
  struct erasure_set open = {0};
  dw_snapshot *snapshot = NULL;
  if (!(engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY)) return false;
  bool may = dw_snapshot_create(e, NULL, &snapshot) || erasure_load_some_open(snapshot, OPEN_ERASURES_READ, &open) ||
             erasure_set_count(&open) == OPEN_ERASURES_READ;
  for (size_t i = 0; i < erasure_set_count(&open); i++) may |= erasure_set_at(&open, i)->stage == ERASURE_RECEIVED;
  dw_snapshot_destroy(snapshot);
  buf_free(&open.bytes);
  return may;
}

uint64_t erasures_evidence_ms(dw_engine *e, struct hash128 *id) {
  struct erasure_summary s;
  const bool usable = erasure_summary_applied(e, &s) == DW_OK && !(s.open && may_be_unsynced(e));
  *id = usable ? s.last_id : (struct hash128){{0}};
  return usable ? s.last_ms : 0;
}

/* For a follower that sends no id. An erasure that was applied again from the archive is recorded at a new time, but it
 * usually keeps the time of its request. */
static bool lacks_erasure_of_time(dw_engine *e, uint64_t recorded_ms) {
  struct erasure_set own = {0};
  bool lacks = erasures_changed(e, NULL, &(dw_lsn){0}, &own) == DW_OK;
  for (size_t i = 0; lacks && i < erasure_set_count(&own); i++)
    lacks = erasure_set_at(&own, i)->recorded_ms != recorded_ms && erasure_set_at(&own, i)->requested_ms != recorded_ms;
  buf_free(&own.bytes);
  return lacks;
}

static bool lacks_erasure(dw_engine *e, const struct erasure_evidence *seen) {
  struct keyspace k = {0};
  struct erasure r;
  bool closed;
  if (hash128_eq(&seen->id, &(struct hash128){{0}})) return lacks_erasure_of_time(e, seen->recorded_ms);
  const bool lacks =
      dw_snapshot_create(e, NULL, &k.snapshot) == DW_OK && erasure_get(&k, &seen->id, &r, &closed) == DW_NOT_FOUND;
  dw_snapshot_destroy(k.snapshot);
  return lacks;
}

/* The follower may be one of a copy that has run beside this node. The erasure's time and its age both tell whether it
 * came before the start. If they disagree, a clock is wrong, and this node must have another sign that it is behind. */
static bool is_confirmed(const struct epoch_record *start, struct erasure_evidence seen) {
  const bool clocks_agree = seen.later_epoch && start->wall_ns / 1000000u >= seen.recorded_ms;
  return clocks_agree || start->gap == DW_GAP_COPY || start[-1].epoch == seen.reached.epoch;
}

/* A promotion can lose only an erasure that was in doubt, unless it was forced. Neither may stop the new primary. Nor
 * may an epoch that it began while it ran, which any follower can cause. */
void erasures_check_follower(dw_engine *e, const struct epoch_record *epochs, size_t count, uint64_t node_id,
                             bool trusted, struct erasure_evidence seen, const struct epoch_hashes *follower) {
  char why[400];
  const struct epoch_record *start = erasure_lost_by(epochs, count, seen);
  const size_t shared = shared_epoch_count(epochs, count, follower);
  if (!start || shared == count || !epoch_is_in_last_term(epochs, count, start)) return;
  if (shared && epochs + shared < start) start = epochs + shared; /* a restart after the fork has lost nothing */
  if (start->reason == EPOCH_PROMOTED || start->epoch > erasures_of(e)->opened_epoch) return;
  if (withhold_check_role(e) || !lacks_erasure(e, &seen)) return;
  if (!trusted || !is_confirmed(start, seen)) {
    engine_log(e, DW_LOG_WARN,
               "node %" PRIu64 " reports an erasure that this primary lacks, but it %s, so this primary keeps serving. "
               "If this primary was started from older data, check 'dabbawal erasure list' there, and erase the keys "
               "again",
               node_id, trusted ? "may belong to a copy of this cluster" : "has only a client certificate");
    return;
  }
  snprintf(why, sizeof why,
           "it was started from older data, and lacks an erasure that node %" PRIu64
           " has. Stop this node and each follower with suspended keys, promote that node (with --force if too few "
           "remain), and rejoin the others. If that node belongs to a copy of this cluster, stop both and run "
           "'dabbawal declare-copy DIR' on this one instead",
           node_id);
  withhold_begin_for_follower(e, seen.reached.lsn, why);
}

/* A follower's evidence gives only a bound for the erasure's LSN, so a follower below that may still have it. */
bool erasures_follower_lacks_too(dw_engine *e, dw_lsn tail_lsn, struct erasure_evidence seen) {
  return tail_lsn < withhold_lsn(e) && (withhold_has_exact_lsn(e) || !seen.recorded_ms || !lacks_erasure(e, &seen));
}

/* ---- applying them again --------------------------------------------------------------------------- */

struct commit_time {
  dw_lsn lsn;
  uint64_t wall_ms;
};

static int find_commit_time(void *arg, const struct wal_block *b) {
  struct commit_time *t = arg;
  if (b->h.kind != BLOCK_COMMITS || block_last_lsn(&b->h) < t->lsn) return DW_OK;
  t->wall_ms = b->h.wall_ns / NS_PER_MS;
  return DW_NOT_FOUND;
}

int erasures_commit_ms(dw_engine *e, dw_lsn lsn, uint64_t *ms) {
  struct commit_time t = {.lsn = lsn, .wall_ms = lsn ? UINT64_MAX : 0};
  const int rc = lsn ? log_visit_blocks(e, lsn - 1, find_commit_time, &t) : DW_OK;
  *ms = t.wall_ms;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int note_later_writes(void *writes, const struct wal_block *b) {
  return later_writes_add_block(writes, b, UINT64_MAX);
}

static int find_later_writes(dw_engine *e, struct later_writes *w) {
  struct engine_positions now;
  engine_positions(e, &now);
  const dw_lsn since_lsn = w->start->start.lsn;
  const int rc = since_lsn < now.oldest.lsn ? DW_NOT_FOUND : log_visit_blocks(e, since_lsn, note_later_writes, w);
  if (rc != DW_NOT_FOUND && rc != DW_UNSUPPORTED) return rc;
  later_writes_set_unknown(w); /* the log begins after the start, or there are too many to note */
  return DW_OK;
}

static int decide_first(void *arg, struct write_view *v, dw_batch *out) {
  struct cleanup *c = arg;
  c->repair_epoch = write_view_epoch(v);
  return linked_decide_clock(c->set, v, out);
}

struct repeated_record {
  const struct cleanup *cleanup;
  struct erasure erasure;
};

/* The lost history had the feature, so a node that has not returned yet must not hold the record up. */
static int decide_record(void *arg, struct write_view *v, dw_batch *out) {
  const struct repeated_record *record = arg;
  struct erasure r = record->erasure;
  r.stage = ERASURE_DELETED;
  r.purged_ms = r.cleaned_lsn = r.purged_lsn = 0;
  write_view_set_imported(v);
  const int rc = cleanup_begin_repair(record->cleanup, v);
  return rc ? rc : erasure_put(v, out, &r, false);
}

static const struct epoch_record *start_of(const struct erasure_repair *lost, size_t i) {
  return (const struct epoch_record *)(const void *)lost->starts.data + i;
}

/* Returns the latest start before this epoch, or NULL. */
static const struct epoch_record *latest_start(const struct erasure_repair *lost, uint64_t before_epoch) {
  const struct epoch_record *latest = NULL;
  for (size_t i = 0; i < erasure_set_count(&lost->set); i++) {
    const struct epoch_record *start = start_of(lost, i);
    if (start->epoch < before_epoch && (!latest || start->epoch > latest->epoch)) latest = start;
  }
  return latest;
}

/* Returns DW_CONFLICT if an erasure that the operator has not confirmed would have any effect on keys. With links, it
 * may cover keys of other clusters. */
static int check_consent(struct cleanup *c, const struct erasure_set *may_keep_all) {
  bool has_unconfirmed = false;
  for (size_t i = 0; i < erasure_set_count(c->set); i++) {
    const struct erasure *r = erasure_set_at(c->set, i);
    if (erasure_set_find(may_keep_all, &r->id)) continue;
    if (r->linked || engine_features(c->e) & BLOCK_FEATURE_MULTI_PRIMARY) return DW_CONFLICT;
    has_unconfirmed = true;
  }
  return has_unconfirmed ? cleanup_check_no_keys(c) : DW_OK;
}

/* Deletes the keys of the erasures that this start has lost, and adds those erasures to `deleted`, or skips them. */
static int delete_lost_by(struct cleanup c, const struct erasure_repair *lost, const struct epoch_record *start,
                          const struct erasure_set *may_keep_all, struct erasure_set *deleted,
                          struct erasure_repair_result *result) {
  struct erasure_set set = {0};
  struct later_writes writes = {.erasures = &set, .tag = engine_value_tag(c.e), .start = start};
  int rc = DW_OK;
  c.set = &set;
  c.later = &writes;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&lost->set); i++)
    if (start_of(lost, i)->epoch == start->epoch) rc = erasure_set_add(&set, erasure_set_at(&lost->set, i));
  for (size_t i = 0; i < erasure_set_count(&set); i++) erasure_set_at(&set, i)->keys = 0;
  if (rc == DW_OK) rc = find_later_writes(c.e, &writes);
  if (rc == DW_OK && writes.are_unknown) rc = check_consent(&c, may_keep_all);
  const bool skips = rc == DW_CONFLICT;
  if (rc == DW_OK) rc = cleanup_delete_older(&c);
  if (rc == DW_OK || skips)
    rc = buf_append(skips ? &result->skipped.bytes : &deleted->bytes, set.bytes.data, set.bytes.len);
  result->kept += c.kept;
  later_writes_free(&writes);
  buf_free(&set.bytes);
  return rc;
}

/* Once the first write has passed the log leader, the log has all writes from before the suspension. The latest start
 * comes first, because it keeps the fewest keys, and a repair counts as a later write for the others. The records come
 * last, so that the next attempt finds the erasures missing again if this one fails. */
int erasures_apply_lost(dw_engine *e, struct erasure_repair *lost, const struct erasure_set *may_keep_all,
                        struct erasure_repair_result *result) {
  const unsigned call = engine_call_begin(e); /* so that closing the engine ends a long scan */
  struct erasure_set deleted = {0};
  struct cleanup c = {.e = e, .set = &lost->set, .restoring = true};
  int rc = engine_upgrade(e, true, NULL);
  if (rc == DW_OK) rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_first, &c}, NULL);
  for (auto start = latest_start(lost, UINT64_MAX); rc == DW_OK && start; start = latest_start(lost, start->epoch))
    rc = delete_lost_by(c, lost, start, may_keep_all, &deleted, result);
  result->applied = erasure_set_count(&deleted);
  for (size_t i = 0; rc == DW_OK && i < result->applied; i++) {
    struct repeated_record record = {&c, *erasure_set_at(&deleted, i)};
    rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_record, &record}, NULL);
  }
  buf_free(&deleted.bytes);
  engine_call_end(e, call);
  return rc;
}

int erasure_repair_add(struct erasure_repair *lost, const struct erasure *r, const struct epoch_record *start) {
  const int rc = buf_append(&lost->starts, start, sizeof *start);
  return rc ? rc : erasure_set_add(&lost->set, r);
}

void erasure_repair_free(struct erasure_repair *lost) {
  buf_free(&lost->set.bytes);
  buf_free(&lost->starts);
}
