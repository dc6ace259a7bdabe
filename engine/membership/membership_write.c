/* Writes membership records on a primary, and applies them to its other writes. See membership_state.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/format/features.h"
#include "engine/membership/membership_state.h"
#include "engine/role/lease_end.h"
#include "wal/base/status.h"

#define CONFIRM_KEY "committed"

static void end_write(dw_engine *e, int rc, dw_lsn lsn) {
  struct membership_state *m = &e->membership;
  pthread_mutex_lock(&e->mu);
  free(m->proposed);
  m->proposed = NULL;
  m->writing = false;
  m->rc = rc;
  m->lsn = lsn;
  if (rc) m->why = dw_error_keep();
  if (e->rops && e->rops->membership_changed) e->rops->membership_changed(e->rctx);
  pthread_mutex_unlock(&e->mu);
}

static void answered(void *engine, int rc, dw_lsn lsn) {
  end_write(engine, rc, lsn);
}

/* The copy is made now, because nothing may fail once the record is in the log. Decoding it keeps a malformed record
 * out of the log, where it would stop every node. */
static int begin_write(dw_engine *e, const struct buf *encoded) {
  struct member_record *copy = malloc(sizeof *copy);
  const int rc = copy ? member_record_decode(encoded->data, encoded->len, copy) : dw_fail_nomem(sizeof *copy);
  if (rc) {
    free(copy);
    return rc;
  }
  pthread_mutex_lock(&e->mu);
  const bool busy = e->membership.writing;
  if (!busy) e->membership.proposed = copy;
  e->membership.writing = true;
  pthread_mutex_unlock(&e->mu);
  if (!busy) return DW_OK;
  free(copy);
  return dw_fail(DW_LOCKED, "another membership change is in progress; try again");
}

int engine_membership_write(dw_engine *e, const struct member_record *record, uint32_t timeout_ms) {
  /* These options make followers sync and acknowledge the block at once. The commit gate decides by itself. */
  const dw_write_options options = {
      .mode = DW_SYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK, .timeout_ms = timeout_ms};
  struct buf value = {0};
  dw_batch batch = {0};
  int rc = member_record_encode(record, &value);
  if (rc == DW_OK) rc = begin_write(e, &value);
  const bool begun = rc == DW_OK;
  if (rc == DW_OK) rc = policies_check_membership(e, record);
  if (rc == DW_OK)
    rc = batch_put_in(&batch, NS_MEMBERS, MEMBERSHIP_RECORD_KEY, strlen(MEMBERSHIP_RECORD_KEY), value.data, value.len);
  if (rc == DW_OK) rc = features_require(e, &batch, member_record_features(record));
  if (rc == DW_OK) rc = dw_write_try(e, &options, &batch, answered, e);
  if (rc && begun) end_write(e, rc, 0);
  buf_free(&batch.body);
  buf_free(&value);
  return rc;
}

bool engine_membership_written(dw_engine *e, int *rc, dw_lsn *lsn) {
  const struct membership_state *m = &e->membership;
  pthread_mutex_lock(&e->mu);
  const bool done = !m->writing;
  *rc = m->rc;
  *lsn = m->lsn;
  if (done) dw_fail_again(m->rc, &m->why);
  pthread_mutex_unlock(&e->mu);
  return done;
}

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

int engine_membership_confirm(dw_engine *e, uint64_t version) {
  uint8_t value[8];
  dw_batch batch = {0};
  put_u64(value, version);
  int rc = batch_put_in(&batch, NS_MEMBERS, CONFIRM_KEY, strlen(CONFIRM_KEY), value, sizeof value);
  if (rc == DW_OK) rc = dw_write_try(e, NULL, &batch, ignore_result, NULL);
  buf_free(&batch.body);
  return rc;
}

int membership_admit(dw_engine *e, struct write_request *r) {
  const uint32_t acks = engine_default_acks(e), voters = engine_voters(e);
  if (r->need.default_acks && r->need.acks) r->need.acks = (uint16_t)acks;
  /* A copy counts for its region only when it is on disk. The primary's sync overlaps with the round trip. */
  if (r->need.acks &&
      (r->need.regions || e->membership.newest.record->regions.acks || e->gate.marks.regions.required)) {
    if (r->need.ack == DW_ACK_RECEIVED) r->need.ack = DW_ACK_DURABLE;
    if (r->need.mode == DW_SYNC) r->need.durability = DW_DURABILITY_DISK;
  }
  /* Such a write could never commit, and would block the log. Any follower counts while voters <= acks. */
  if (r->need.mode != DW_SYNC || r->need.acks < voters || voters <= acks) return DW_OK;
  return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                 "nothing was written: the write requires %u followers, but the cluster has only %u that vote",
                 r->need.acks, voters - 1);
}

uint32_t membership_acks_at(const dw_engine *e, dw_lsn lsn) {
  const struct logged_record *newest = &e->membership.newest;
  return lsn < newest->lsn ? newest->record->old_acks : engine_default_acks(e);
}

bool membership_gates(const dw_engine *e, const struct block_header *h) {
  return block_has_membership(h) && h->first_lsn <= e->membership.newest.lsn; /* else it is of another cluster */
}

/* The most acknowledgements that a write before a forced record may still wait for. */
static uint16_t forced_acks(const struct member_record *forced, bool from_default) {
  const uint32_t followers = member_record_count(forced, DW_MEMBER_VOTER) - 1;
  return (uint16_t)(from_default && forced->acks < followers ? forced->acks : followers);
}

static void release(dw_engine *e, const struct member_record *forced, dw_lsn upto) {
  commit_force_membership(e, upto, forced_acks(forced, true), forced_acks(forced, false));
}

void membership_release_forced(dw_engine *e) {
  const struct logged_record *newest = &e->membership.newest;
  if (newest->record && newest->record->forced) release(e, newest->record, newest->lsn);
}

/* An OK would tell these writers that their followers have the write. */
static void fail_overridden_writes(dw_engine *e, const struct member_record *forced, struct request_list *done) {
  for (struct write_request *r = e->writers.pending.head, *next; r; r = next) {
    next = r->next;
    const bool overridden =
        r->need.acks > forced_acks(forced, r->need.from_default) || (r->need.acks && e->gate.marks.regions.required);
    if (r->need.mode != DW_SYNC || r->lsn <= e->gate.commit || !overridden) continue;
    request_list_remove(&e->writers.pending, r);
    dw_fail(DW_TIMEOUT,
            "the write is in doubt (logged at LSN %llu, may still commit): a forced membership change ended its wait "
            "for %u followers",
            (unsigned long long)r->lsn, r->need.acks);
    pipeline_finish(e, r, DW_TIMEOUT, done);
  }
}

void membership_logged(dw_engine *e, dw_lsn lsn, struct request_list *done) {
  struct logged_record other = {e->membership.proposed, lsn};
  e->membership.proposed = NULL;
  membership_swap(e, &other);
  free(other.record);
  if (e->membership.newest.record->forced) fail_overridden_writes(e, e->membership.newest.record, done);
  membership_release_forced(e);
}

void engine_membership_override(dw_engine *e, const struct member_record *forced) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  /* A primary without a lease commits only what followers acknowledge. */
  if (is_primary(e) && !e->tenure.fenced && !e->tenure.restrict_acks && !lease_writes_over(e)) {
    fail_overridden_writes(e, forced, &done);
    release(e, forced, e->gate.written);
    pipeline_advance(e);
    pipeline_kick(e);
    pipeline_moved(e);
  }
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
}
