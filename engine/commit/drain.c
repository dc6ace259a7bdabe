/* Waiting for all that came before: dw_drain for the answers, dw_sync for the disk.
 *
 * Accepted writes are numbered, and counted until they are answered; an asynchronous one until its callback has
 * returned. A dw_drain begins with that count, and each answer to a write up to the last number that there was takes
 * one off. So what is accepted meanwhile neither waits nor is waited for.
 */
#include "engine/commit/drain.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "wal/base/status.h"

struct drain {
  struct drain *next; /* on the stacks of those who wait */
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
  VISIT;
  if (!e) return dw_fail_null("dw_drain", "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (pipeline_in_callback()) return dw_fail(DW_INVALID, "dw_drain in a callback would wait for that callback");
  uint64_t until_ns = engine_now_ns(e) + timeout_ms * 1000000ull;
  const unsigned call = engine_call_begin(e);
  pthread_mutex_lock(&e->mu);
  struct drain d = {.next = e->writers.drains, .upto = e->writers.accepted, .left = e->writers.unanswered};
  e->writers.drains = &d;
  for (bool in_time = timeout_ms > 0; d.left && in_time;) in_time = pipeline_wait_moved(e, until_ns);
  struct drain **p = &e->writers.drains;
  while (*p != &d) p = &(*p)->next;
  *p = d.next;
  pthread_mutex_unlock(&e->mu);
  engine_call_end(e, call);
  if (!d.left) return DW_OK;
  return dw_fail(DW_TIMEOUT, "%llu of the writes that were accepted before are not answered yet: they go on",
                 (unsigned long long)d.left);
}

void settle_synced(dw_engine *e, int rc, struct request_list *done) {
  if (rc && !e->trouble.failed_rc) {
    engine_stop(e, rc, done);
  } else if (rc == DW_OK) {
    struct wal_stat st; /* as it is now: a follower's log may have been cut since it was synced */
    wal_stat(e->wal, &st);
    gate_local(&e->gate, 0, st.durable_lsn, engine_now_ns(e));
    pipeline_advance(e);
    pipeline_kick(e);
  }
}

/* wal_sync shares what others are syncing. A hang is told by the background sync, which then waits behind this one. */
int dw_sync(dw_engine *e, dw_lsn *synced) {
  VISIT;
  if (!e) return dw_fail_null("dw_sync", "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (engine_refuse_read_only(e)) return DW_READ_ONLY;
  struct request_list done;
  request_list_init(&done);
  dw_lsn durable = 0;
  int rc = DW_OK;
  const unsigned call = engine_call_begin(e);
  pthread_mutex_lock(&e->mu);
  while (e->log_users.installing) pipeline_wait_moved(e, UINT64_MAX); /* this log is about to be replaced */
  if (e->wal) {
    e->log_users.syncers++;
    pthread_mutex_unlock(&e->mu);
    rc = wal_sync(e->wal, &durable);
    pthread_mutex_lock(&e->mu);
    e->log_users.syncers--;
    settle_synced(e, rc, &done);
    pipeline_moved(e);
  }
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  engine_call_end(e, call);
  if (rc == DW_OK && synced) *synced = durable;
  return rc;
}
