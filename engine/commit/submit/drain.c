/* Waits for earlier writes: dw_drain until they are answered, and dw_sync until they are on disk.
 *
 * Each accepted write gets a number and counts as unanswered until it is answered; an asynchronous write counts until
 * its callback returns. dw_drain records that count and the latest number. Each answer to a write up to that number
 * lowers its count. Writes that are accepted later are neither blocked nor waited for. */
#include "engine/commit/submit/drain.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "wal/base/status.h"

struct drain {
  struct drain *next; /* each entry is on the stack of a waiting thread */
  uint64_t upto, left;
};

void drain_accepted(dw_engine *e, struct write_request *r) {
  r->number = ++e->writers.accepted;
  e->writers.unanswered++;
}

void drain_answered(dw_engine *e, uint64_t number, size_t n) {
  e->writers.unanswered -= n;
  for (struct drain *d = e->writers.drains; d; d = d->next) {
    if (number > d->upto) continue;
    d->left -= n;
    if (!d->left) pipeline_moved(e);
  }
}

int dw_drain(dw_engine *e, uint32_t timeout_ms) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_drain", "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (pipeline_in_callback())
    return dw_fail(
        DW_INVALID,
        "dw_drain cannot be called from a write callback, because it would wait for that callback to return");
  uint64_t until_ns = engine_now_ns(e) + timeout_ms * 1000000ull;
  const unsigned call = engine_call_begin(e);
  engine_lock(e);
  struct drain d = {.next = e->writers.drains, .upto = e->writers.accepted, .left = e->writers.unanswered};
  e->writers.drains = &d;
  for (bool in_time = timeout_ms > 0; d.left && in_time;) in_time = pipeline_wait_moved(e, until_ns);
  struct drain **p = &e->writers.drains;
  while (*p != &d) p = &(*p)->next;
  *p = d.next;
  engine_unlock(e);
  engine_call_end(e, call);
  if (!d.left) return DW_OK;
  return dw_fail(DW_TIMEOUT, "dw_drain timed out: %llu earlier writes have not completed yet and are still in progress",
                 (unsigned long long)d.left);
}

void commit_sync_finished(dw_engine *e, int rc, struct request_list *done) {
  if (rc && !e->trouble.failed_rc) {
    engine_stop(e, rc, done);
  } else if (rc == DW_OK) {
    struct wal_stat st; /* read the current state: a follower's log may have been truncated since the sync */
    wal_stat(e->wal, &st);
    gate_local(&e->gate, 0, st.durable_lsn, engine_now_ns(e));
    pipeline_advance(e);
    pipeline_kick(e);
  }
}

/* wal_sync shares a sync with other threads. If the disk hangs, the background sync blocks behind this one and
 * reports the hang. */
int dw_sync(dw_engine *e, dw_lsn *synced) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_sync", "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (engine_refuse_read_only(e)) return DW_READ_ONLY;
  struct request_list done;
  request_list_init(&done);
  dw_lsn durable = 0;
  int rc = DW_OK;
  const unsigned call = engine_call_begin(e);
  engine_lock(e);
  while (e->log_users.installing) pipeline_wait_moved(e, UINT64_MAX); /* this log is about to be replaced */
  if (e->wal) {
    e->log_users.syncers++;
    engine_unlock(e);
    rc = wal_sync(e->wal, &durable);
    engine_lock(e);
    e->log_users.syncers--;
    commit_sync_finished(e, rc, &done);
    pipeline_moved(e);
  }
  engine_unlock(e);
  pipeline_wake(&done);
  engine_call_end(e, call);
  if (rc == DW_OK && synced) *synced = durable;
  return rc;
}
