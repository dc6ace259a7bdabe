/* See lost_erasures.h. */
#include "replication/archive/log/lost_erasures.h"

#include <stdlib.h>

#include "dabbawal_admin.h"
#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/lost.h"
#include "engine/role/history.h"
#include "replication/archive/log/archive_keys.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

static int load_own(dw_engine *e, dw_consistency level, struct erasure_set *own) {
  dw_snapshot *snapshot = NULL;
  int rc = dw_snapshot_create(e, &(dw_read_options){.consistency = level}, &snapshot);
  if (rc == DW_OK) rc = erasures_changed(e, snapshot, &(dw_lsn){0}, own);
  dw_snapshot_destroy(snapshot);
  erasure_set_sort_by_id(own);
  return rc;
}

/* The secret of the hash comes with a cluster's first erasure, so it can be lost too. */
static int add_unless_repeated(const struct erasure_set *own, const struct erasure *r, struct buf *lost) {
  struct lost_erasure one = {.id = r->id, .requested_ms = r->requested_ms};
  for (size_t i = 0; i < erasure_set_count(own); i++) {
    const struct erasure *later = erasure_set_at(own, i);
    if (erasure_is_repeated_by(r, later)) return DW_OK;
    one.maybe_repeated |=
        !r->requested_ms || (later->requested_ms > r->requested_ms && later->prefix_len == r->prefix_len &&
                             memcmp(later->secret, r->secret, sizeof r->secret) != 0);
  }
  return buf_append(lost, &one, sizeof one);
}

/* A record whose name is not its id is a further copy of one, with a wider scope. */
static int check_record(dw_engine *e, struct bucket *bucket, const struct erasure_name *name,
                        const struct erasure_set *own, struct buf *lost) {
  struct erasure r;
  const int rc = archive_erasures_read(bucket, name, encryption_ring(e), &r, &(struct archived_history){0});
  if (rc == DW_CORRUPT || rc == DW_BAD_KEY || rc == DW_UNSUPPORTED)
    return add_unless_repeated(own, &(struct erasure){.id = name->id}, lost);
  return rc || !hash128_eq(&r.id, &name->id) ? rc : add_unless_repeated(own, &r, lost);
}

int lost_erasures_find(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster, uint64_t deadline_ns,
                       struct buf *lost) {
  struct buf names = {0};
  struct erasure_set own = {0};
  int rc = archive_erasures_list(bucket, cluster, &names);         /* first, so that a new erasure does not look lost */
  if (rc == DW_OK && names.len) rc = load_own(e, DW_STRONG, &own); /* a node that is behind lacks erasures too */
  const struct erasure_name *name = (const struct erasure_name *)(const void *)names.data;
  for (size_t i = 0; rc == DW_OK && i < names.len / sizeof *name; i++) {
    if (lost->len == LOST_ERASURES_MAX * sizeof(struct lost_erasure)) break;
    if (erasure_set_find(&own, &name[i].id)) continue;
    rc = env_mono_ns(engine_env(e)) < deadline_ns ? check_record(e, bucket, &name[i], &own, lost)
                                                  : dw_fail(DW_TIMEOUT, "the records take too long to read");
  }
  buf_free(&own.bytes);
  buf_free(&names);
  return rc;
}

/* ---- those that a start has lost ------------------------------------------------------------------- */

struct missing_erasure {
  struct erasure record;
  struct archived_history history;
};

/* A data key may be newer than the node's data. The archive's keys stay out of the node's own ring. */
static int read_with_archived_keys(dw_engine *e, struct bucket *bucket, const struct erasure_name *name,
                                   struct key_ring **archived, struct missing_erasure *out) {
  const struct key_ring *own = encryption_ring(e);
  int rc = archive_erasures_read(bucket, name, own, &out->record, &out->history);
  if (rc != DW_BAD_KEY || !own) return rc;
  if (!*archived && ((rc = key_ring_open(engine_env(e), NULL, false, key_ring_source(own), archived)) ||
                     (rc = archive_keys_load(bucket, &name->cluster, *archived))))
    return rc;
  return archive_erasures_read(bucket, name, *archived, &out->record, &out->history);
}

int missing_erasures_read(dw_engine *e, struct bucket *bucket, const struct buf *names, struct buf *missing,
                          struct dw_message *unreadable) {
  struct erasure_set own = {0};
  struct key_ring *archived_keys = NULL;
  int rc = names->len ? load_own(e, DW_EVENTUAL, &own) : DW_OK;
  const struct erasure_name *name = (const struct erasure_name *)(const void *)names->data;
  missing->len = 0;
  for (size_t i = 0; rc == DW_OK && i < names->len / sizeof *name; i++) {
    struct missing_erasure one;
    if (erasure_set_find(&own, &name[i].id)) continue;
    rc = read_with_archived_keys(e, bucket, &name[i], &archived_keys, &one);
    if (rc == DW_OK) {
      rc = buf_append(missing, &one, sizeof one);
    } else if (rc == DW_CORRUPT || rc == DW_BAD_KEY || rc == DW_UNSUPPORTED) {
      char id[DW_ERASURE_ID_BYTES];
      hash128_hex(&name[i].id, id);
      (void)dw_fail_prefix(rc, "erasures/%s", id);
      *unreadable = dw_error_keep();
      rc = DW_OK;
    }
  }
  key_ring_close(archived_keys);
  buf_free(&own.bytes);
  return rc;
}

struct history {
  struct node_start node;
  struct erasure_set own;
  struct epoch_record *epochs;
  uint64_t *preceding_ms; /* the time of the last commit before each copy's epoch and the first epoch, or UINT64_MAX */
  size_t count;
  dw_lsn oldest_lsn; /* the log has the commits after it */
};

static void assume_promotion(dw_engine *e, struct history *h, struct wal_pos start) {
  const uint64_t epoch = epoch_next_term(h->epochs[h->count - 1].epoch, 0);
  h->epochs[h->count++] = (struct epoch_record){.epoch = epoch,
                                                .wall_ns = env_wall_ns(engine_env(e)),
                                                .reason = EPOCH_PROMOTED,
                                                .start = start,
                                                .gap = h->node.is_copy ? DW_GAP_COPY : DW_GAP_NONE};
  if (!h->node.first_epoch) h->node.first_epoch = epoch;
}

static int load_history(dw_engine *e, struct history *h) {
  struct engine_positions positions;
  engine_positions(e, &positions);
  h->oldest_lsn = positions.oldest.lsn;
  const size_t cap = engine_epochs(e, NULL, 0);
  h->epochs = calloc(cap + 1, sizeof *h->epochs);
  h->preceding_ms = calloc(cap + 1, sizeof *h->preceding_ms);
  if (!h->epochs || !h->preceding_ms) return dw_fail_nomem((cap + 1) * sizeof *h->epochs);
  h->count = least(cap, engine_epochs(e, h->epochs, cap));
  if (!h->count) return dw_fail(DW_STALE, "this node has no data yet");
  if (h->node.is_follower && (h->node.is_copy || h->node.is_cold))
    assume_promotion(e, h, h->node.is_copy ? positions.applied : positions.tail);
  int rc = DW_OK;
  /* An operator who opens a declared copy as the primary vouches for data whose age the log no longer shows. */
  const uint64_t declared_epoch = history_opened_declared(e) ? h->node.opened_epoch : 0;
  for (size_t i = 0; rc == DW_OK && i < h->count; i++) {
    if (h->epochs[i].gap == DW_GAP_COPY || h->epochs[i].epoch == h->node.first_epoch)
      rc = erasures_commit_ms(e, h->epochs[i].start.lsn, &h->preceding_ms[i]);
    if (h->epochs[i].epoch == declared_epoch && h->preceding_ms[i] == UINT64_MAX) h->preceding_ms[i] = 0;
  }
  return rc ? rc : load_own(e, DW_EVENTUAL, &h->own); /* erasure_lost_by excludes what is merely not applied yet */
}

static bool is_covered(const struct erasure_set *own, const struct erasure *r) {
  for (size_t i = 0; i < erasure_set_count(own); i++)
    if (erasure_is_repeated_by(r, erasure_set_at(own, i))) return true;
  return erasure_set_find(own, &r->id) != NULL;
}

/* Returns true if an epoch from `since` on has begun on a copy whose last commit is from `commit_ms` or earlier. */
static bool ran_as_copy(const struct history *h, const struct epoch_record *since, uint64_t commit_ms) {
  for (; since < h->epochs + h->count; since++)
    if (since->gap == DW_GAP_COPY && h->preceding_ms[since - h->epochs] <= commit_ms) return true;
  return false;
}

/* The other history began on a copy of its own. That is an earlier recovery or a copy for tests, and both look alike.
 */
static bool began_on_another_copy(const struct history *h, const struct archived_history *theirs) {
  for (size_t i = 0; i < h->count; i++)
    if (h->epochs[i].gap == DW_GAP_COPY && archived_copy_hash(&h->epochs[i]) == theirs->copy_hash) return false;
  return theirs->copy_hash != 0;
}

/* A follower's copy that is opened as the primary counts as promoted, but is a start too. */
static bool is_failover(const struct epoch_record *epoch) {
  return epoch->reason == EPOCH_PROMOTED && epoch->gap != DW_GAP_COPY;
}

/* Searches backwards for a start that may have left the erasure's history, whatever the clocks say: that of a copy, or
 * one inside the erasure's epoch. It stops at a failover, and at the epochs that both histories share. If the record
 * does not show those, it stops where the log begins. */
static const struct epoch_record *find_fork(const struct history *h, const struct epoch_record *at, size_t shared,
                                            dw_point erasure) {
  for (; at > h->epochs && !is_failover(at); at--) {
    if (shared ? at < h->epochs + shared : at->start.lsn < h->oldest_lsn) break;
    if (erasure.epoch && epoch_term(erasure.epoch) < epoch_term(at[-1].epoch)) break;
    if (at->start.lsn < erasure.lsn && (at->gap == DW_GAP_COPY || at[-1].epoch == erasure.epoch)) return at;
  }
  return NULL;
}

/* Returns true if there was a failover from `since` on, before any epoch that has begun on a copy. */
static bool has_failed_over(const struct history *h, const struct epoch_record *since) {
  for (; since < h->epochs + h->count && since->gap != DW_GAP_COPY; since++)
    if (is_failover(since)) return true;
  return false;
}

/* For a record that does not show where the histories diverge. If the clocks do not show that either, the writes since
 * the earliest possible start stay, because a deleted write cannot be restored. */
static const struct epoch_record *first_kept_start(const struct history *h, const struct epoch_record *start,
                                                   struct erasure_evidence seen) {
  const struct epoch_record *fork;
  while (start->wall_ns / 1000000u < seen.recorded_ms && (fork = find_fork(h, start - 1, 0, seen.reached)))
    start = fork;
  return start;
}

/* A disputed record must not turn into one from after the start when this node's clock reaches its time. */
static uint64_t age_ms_of(dw_engine *e, const struct node_start *node, const struct erasure *r) {
  return node->has_served && erasure_set_find(node->disputed, &r->id) ? UINT64_MAX : erasure_age_ms(e, r->recorded_ms);
}

/* Where this node's history has left that of an erasure. */
struct divergence {
  const struct epoch_record *start; /* the epoch that has left the erasure behind */
  const struct epoch_record *since; /* the first epoch that began after the erasure, and that its history lacks */
  const struct epoch_record *kept;  /* the writes since this epoch stay */
  bool is_before_uptime;            /* the erasure is older than this node's own start */
};

/* A fork that seems older than the erasure may have had a slow clock, or its original may have gone on. An operator
 * decides that, by declaring a copy. The writes since the fork stay in either case. If the record shows the fork, this
 * sets d->kept even if it returns false. */
static bool find_divergence(dw_engine *e, const struct history *h, const struct missing_erasure *missing,
                            struct divergence *d) {
  const struct erasure *r = &missing->record;
  const size_t shared = shared_epoch_count(h->epochs, h->count, &missing->history.epochs);
  if (shared == h->count)
    return false; /* that history has branched off after the last start, whatever the clocks say */
  struct erasure_evidence seen = erasure_evidence_of(e, (dw_point){missing->history.epoch, r->recorded_lsn},
                                                     r->recorded_ms, age_ms_of(e, &h->node, r));
  d->kept = shared ? h->epochs + shared : NULL;
  d->is_before_uptime = seen.later_epoch != 0;
  if (seen.later_epoch) seen.later_epoch = h->node.first_epoch; /* a follower's start begins no epoch */
  const struct epoch_record *by_time = erasure_lost_by(h->epochs, h->count, seen);
  if (!by_time && (r->remote || !seen.later_epoch)) return false;
  d->start = find_fork(h, by_time ? by_time : h->epochs + h->count - 1, shared, seen.reached);
  if (!d->start) d->start = by_time;
  if (!d->start) return false;
  d->since = by_time ? by_time : d->start + 1;
  if (d->since < h->epochs + shared) d->since = h->epochs + shared;
  if (!shared) d->kept = first_kept_start(h, d->start, seen);
  return true;
}

/* Data with a commit from after the erasure may have run beside the history that has the erasure. So may a node that
 * has served since a start that is dated before the erasure. */
static bool may_belong_to_another_copy(const struct history *h, const struct missing_erasure *missing,
                                       const struct divergence *d) {
  const uint64_t recorded_ms = missing->record.recorded_ms;
  return has_failed_over(h, d->since) || !ran_as_copy(h, d->since, recorded_ms) ||
         (h->node.has_served && d->since->wall_ns / NS_PER_MS < recorded_ms) ||
         began_on_another_copy(h, &missing->history);
}

/* After a rollback, the new primary has started after the erasure, and has had no primary since. If it began with a
 * checkpoint, its log does not show the age of its data. */
static void note_failover(const struct history *h, const struct erasure *r, const struct divergence *d,
                          struct lost_at_start *lost) {
  hash128_hex(&r->id, lost->by_failover);
  if (!h->node.is_cold || !d->is_before_uptime || d->since->epoch != h->node.first_epoch) return;
  if (h->preceding_ms[d->since - h->epochs] <= r->recorded_ms || d->since->start.lsn == h->oldest_lsn)
    hash128_hex(&r->id, lost->suspicious);
}

/* A primary disputes an erasure that a rollback may have lost, whatever the clocks and later failovers say, if it has
 * another sign of that: its keys are suspended for such an erasure, or a clock is wrong and it has run on a copy. */
static bool is_suspicious(dw_engine *e, const struct history *h, const struct erasure *r,
                          const struct epoch_record *fork) {
  if (h->node.is_follower || r->remote || !fork || fork->start.lsn >= r->recorded_lsn) return false;
  return h->node.may_lack_erasure || erasure_set_find(h->node.disputed, &r->id) ||
         (erasure_age_ms(e, r->recorded_ms) == UINT64_MAX && ran_as_copy(h, fork, UINT64_MAX));
}

/* If the log begins after the start, a follower leaves the erasure to its primary, and erasures_apply_lost needs the
 * operator's consent anyway. */
static int add_to_repair(const struct history *h, const struct erasure *r, const struct epoch_record *start,
                         bool by_copy, bool is_disputed, struct lost_at_start *lost) {
  const bool is_beyond_log = start->start.lsn < h->oldest_lsn;
  lost->beyond_log += is_beyond_log && r->remote;
  if (is_beyond_log && (r->remote || (h->node.is_follower && !h->node.is_copy))) return DW_OK;
  lost->by_copy |= by_copy;
  lost->is_disputed |= is_disputed && !is_beyond_log;
  return erasure_repair_add(&lost->repair, r, start);
}

static int add_if_lost_at_start(dw_engine *e, const struct history *h, const struct missing_erasure *missing,
                                struct lost_at_start *lost) {
  const struct erasure *r = &missing->record;
  struct divergence d = {0};
  const bool is_found = find_divergence(e, h, missing, &d);
  if (!d.kept || is_covered(&h->own, r)) return DW_OK;
  const bool by_copy = is_found && ran_as_copy(h, d.since, UINT64_MAX);
  if (!by_copy && is_suspicious(e, h, r, d.kept)) {
    hash128_hex(&r->id, lost->suspicious);
    return add_to_repair(h, r, d.kept, true, true, lost);
  }
  if (!is_found) return DW_OK;
  const bool is_overruled = has_failed_over(h, d.since);
  if (is_overruled && !r->remote && !by_copy) note_failover(h, r, &d, lost);
  if (is_overruled && (r->remote || !by_copy)) return DW_OK;
  if (!by_copy && !epoch_is_in_last_term(h->epochs, h->count, d.start)) return DW_OK;
  lost->last_lsn = greatest(lost->last_lsn, r->recorded_lsn);
  if (!is_overruled && epoch_term(missing->history.epoch) > epoch_term(d.start->epoch))
    hash128_hex(&r->id, lost->by_successor);
  if (r->remote || by_copy)
    return add_to_repair(h, r, d.kept, by_copy, !r->remote && may_belong_to_another_copy(h, missing, &d), lost);
  hash128_hex(&r->id, lost->doubtful);
  return DW_OK;
}

int lost_erasures_at_start(dw_engine *e, const struct buf *missing, struct node_start node,
                           struct lost_at_start *lost) {
  const struct missing_erasure *one = (const struct missing_erasure *)(const void *)missing->data;
  struct history h = {.node = node};
  int rc = missing->len ? load_history(e, &h) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < missing->len / sizeof *one; i++)
    rc = add_if_lost_at_start(e, &h, &one[i], lost);
  free(h.epochs);
  free(h.preceding_ms);
  buf_free(&h.own.bytes);
  return rc;
}
