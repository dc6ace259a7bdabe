/* Writes membership records on a primary. See membership.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/format/features.h"
#include "engine/membership/membership_state.h"
#include "wal/base/status.h"

#define CONFIRM_KEY "committed"

static void end_write(void *engine, int rc, dw_lsn lsn) {
  struct membership_state *m = membership_of(engine);
  pthread_mutex_lock(&m->mu);
  m->writing = false;
  m->rc = rc;
  m->lsn = lsn;
  if (rc) m->why = dw_error_keep();
  pthread_mutex_unlock(&m->mu);
  engine_quorum_announce(engine);
}

/* The log leader would also refuse a malformed record, but together with the other writes of its group. */
static int begin_write(dw_engine *e, const struct buf *encoded) {
  struct membership_state *m = membership_of(e);
  struct member_record *copy = malloc(sizeof *copy);
  const int rc = copy ? member_record_decode(encoded->data, encoded->len, copy) : dw_fail_nomem(sizeof *copy);
  free(copy);
  if (rc) return rc;
  pthread_mutex_lock(&m->mu);
  const bool busy = m->writing;
  m->writing = true;
  pthread_mutex_unlock(&m->mu);
  return busy ? dw_fail(DW_LOCKED, "another membership change is in progress; try again") : DW_OK;
}

void membership_set_check(dw_engine *e, membership_check_fn check) {
  membership_of(e)->check = check;
}

bool engine_membership_writing(dw_engine *e) {
  struct membership_state *m = membership_of(e);
  pthread_mutex_lock(&m->mu);
  const bool writing = m->writing;
  pthread_mutex_unlock(&m->mu);
  return writing;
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
  if (rc == DW_OK && membership_of(e)->check) rc = membership_of(e)->check(e, record);
  if (rc == DW_OK)
    rc = batch_put_in(&batch, NS_MEMBERS, MEMBERSHIP_RECORD_KEY, strlen(MEMBERSHIP_RECORD_KEY), value.data, value.len);
  if (rc == DW_OK) rc = features_require(e, &batch, member_record_features(record));
  if (rc == DW_OK) rc = dw_write_try(e, &options, &batch, end_write, e);
  if (rc && begun) end_write(e, rc, 0);
  buf_free(&batch.body);
  buf_free(&value);
  return rc;
}

bool engine_membership_written(dw_engine *e, int *rc, dw_lsn *lsn) {
  struct membership_state *m = membership_of(e);
  pthread_mutex_lock(&m->mu);
  const bool done = !m->writing;
  *rc = m->rc;
  *lsn = m->lsn;
  if (done) dw_fail_again(m->rc, &m->why);
  pthread_mutex_unlock(&m->mu);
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

void engine_membership_override(dw_engine *e, const struct member_record *forced) {
  engine_quorum_override(e, member_record_count(forced, DW_MEMBER_VOTER), forced->acks);
}
