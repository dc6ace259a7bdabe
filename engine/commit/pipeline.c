/* The request lists and who gets woken: the part of the commit path between the roles.
 *
 *   queue --log_step--> pending --applied >= lsn--> answered
 *                                   \--needs applied acks--> lingering --marks--> answered
 *
 * `pending` is in LSN order because one leader at a time appends; so completing is popping from its head.
 * Writers that are answered are collected in `done` and woken once mu is released: waking many takes its time.
 * Asynchronous requests go to `answers`, from where one background thread at a time calls them back, without mu,
 * because callbacks are the embedder's code: so answers keep the order in which they were given, whoever gave them.
 * Where they take longer than the writes the answers pile up, and whoever queues more waits as for a full queue.
 */
#include "engine/commit/pipeline.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/submit/drain.h"
#include "engine/conditional/long_write_engine.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/log_readers/log_readers.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

/* A request is more than its body, and may be much more. */
static size_t request_bytes(const struct write_request *r) {
  return sizeof *r + r->body_bytes;
}

static size_t list_bytes(const struct request_list *l) {
  return l->count * sizeof(struct write_request) + l->bytes;
}

bool pipeline_full(const dw_engine *e) {
  return e->writers.queue.count >= e->memory.queue_count || e->writers.queue.bytes >= e->memory.queue ||
         e->writers.unheard_bytes >= e->memory.queue;
}

size_t pipeline_memory(const dw_engine *e) {
  const struct writers *w = &e->writers;
  return list_bytes(&w->queue) + list_bytes(&w->pending) + list_bytes(&w->lingering) + list_bytes(&w->lock_waits.list) +
         w->unheard_bytes;
}

void pipeline_finish(dw_engine *e, struct write_request *r, int rc, struct request_list *done) {
  assert(r->state != REQUEST_DONE);
  r->rc = rc;
  r->state = REQUEST_DONE;
  if (rc) {
    assert(request_lsn(r) == r->lsn); /* an error that means "nothing was written" is never given to a logged write */
  } else if (!r->decided) {           /* a decided request has logged nothing itself */
    assert(r->lsn && r->lsn <= e->applied.lsn);
    assert(r->need.durability != DW_DURABILITY_DISK || r->lsn <= e->gate.durable);
    assert(!e->tenure.fenced);
  }
  if (r->admitted_cost) admission_leave(e, r);
  if (e->latency_stats.on) latency_stats_add_commit(e, r);
  if (rc == DW_OK)
    e->commits++;
  else
    request_keep_error(r);
  if (rc && r->lsn > e->applied.lsn) role_note_in_doubt(e, r->lsn);
  if (r->long_write) long_write_let_go(e, r);
  if (r->fn) { /* drain.c counts it when it has been called back */
    if (!e->writers.answers.head) background_apply(e);
    request_list_push(&e->writers.answers, r);
    e->writers.unheard_bytes += request_bytes(r);
  } else {
    drain_answered(e, r->number, 1);
    request_list_push(done, r);
  }
}

void pipeline_decided(dw_engine *e, struct write_request *r, struct request_list *done) {
  if (r->verdict) dw_fail_slot(dw_fail_reason(dw_fail(r->verdict, "%s", r->error), r->reason), r->slot);
  pipeline_finish(e, r, r->verdict, done);
}

void pipeline_complete(dw_engine *e, struct request_list *done) {
  while (e->writers.pending.head && e->writers.pending.head->after <= e->applied.lsn) {
    struct write_request *r = request_list_pop(&e->writers.pending);
    if (r->decided && !r->lsn)
      pipeline_decided(e, r, done);
    else if (gate_acked(&e->gate, &r->need, r->lsn) ||
             (r->need.ack != DW_ACK_APPLIED && !r->decided && !gate_waived(&e->gate, &r->need, r->lsn)))
      pipeline_finish(e, r, DW_OK, done);
    else
      request_list_push(&e->writers.lingering, r);
  }
  for (struct write_request *r = e->writers.lingering.head, *next; r; r = next) {
    next = r->next;
    if (!gate_acked(&e->gate, &r->need, r->lsn)) continue;
    request_list_remove(&e->writers.lingering, r);
    pipeline_finish(e, r, DW_OK, done);
  }
}

void pipeline_fail_all(dw_engine *e, int rc, const char *why, struct request_list *done) {
  struct request_list *lists[] = {&e->writers.pending, &e->writers.lingering, &e->writers.lock_waits.list,
                                  &e->writers.queue};
  struct write_request *r;
  struct request_list on_workers;
  request_list_init(&on_workers);
  e->writers.waiting = NULL;
  for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
    while ((r = request_list_pop(lists[i]))) {
      /* The codes that mean "nothing was done" are not for what was logged, nor for what only shared its fate. */
      if (rc != DW_CLOSED && rc != DW_FENCED) rc = DW_IO;
      if (r->lsn)
        dw_fail(rc, "the write is in doubt (logged at LSN %llu, may still commit): %s", (unsigned long long)r->lsn,
                why);
      else
        dw_fail(rc, "nothing was written: %s", why);
      if (r->long_write && long_write_fail_later(r, rc))
        request_list_push(&on_workers, r);
      else
        pipeline_finish(e, r, rc, done);
    }
  }
  request_list_take(&e->writers.lock_waits.list, &on_workers);
}

void engine_stop(dw_engine *e, int rc, struct request_list *done) {
  char why[200];
  dw_error_copy(why, sizeof why);
  if (!e->trouble.failed_rc) {
    e->trouble.failed_rc = rc;
    snprintf(e->trouble.failed, sizeof e->trouble.failed, "%s", why);
    engine_log(e, DW_LOG_ERROR, "the engine stopped after an error and must be reopened: %s", why);
  }
  pipeline_fail_all(e, rc, why, done);
  pipeline_moved(e);
  pthread_cond_broadcast(&e->writers.space_cond);
}

void pipeline_moved(dw_engine *e) {
  if (e->moved_waiters) pthread_cond_broadcast(&e->moved_cond);
  if (e->waiting_log_readers) log_readers_wake(e);
}

bool pipeline_wait_moved(dw_engine *e, uint64_t until_ns) {
  e->moved_waiters++;
  const bool in_time = env_cond_wait(e->env, &e->moved_cond, &e->mu, until_ns);
  e->moved_waiters--;
  return in_time;
}

void pipeline_advance(dw_engine *e) {
  if (e->tenure.fenced) return; /* what is committed is decided elsewhere now */
  dw_lsn before = e->gate.commit;
  uint64_t commits = e->gate.degraded_commits, now = engine_now_ns(e);
  e->latency_stats.now_ns = now;
  unsigned events = gate_advance(&e->gate, now);
  assert(e->gate.commit <= e->gate.written);
  if (before <= e->applied.lsn) e->behind_since_ns = now;
  if (is_primary(e)) atomic_store_explicit(&e->commit_lsn, e->gate.commit, memory_order_release);
  char unnamed[GATE_UNNAMED_BYTES];
  if (events & GATE_DEGRADED)
    engine_log(e, DW_LOG_WARN,
               "semi-sync replication degraded to async at LSN %llu: followers did not acknowledge in time (%u "
               "followers connected%s); writes now commit without acknowledgements",
               (unsigned long long)e->gate.commit, e->gate.marks.connected,
               gate_unnamed(&e->gate, engine_voters(e), unnamed));
  if (events & GATE_RECOVERED && !e->gate.degraded_pairs)
    engine_log(e, DW_LOG_INFO,
               "semi-sync replication resumed at LSN %llu: followers have caught up; %llu commits in total were made "
               "without acknowledgements",
               (unsigned long long)e->gate.commit, (unsigned long long)commits);
  if (e->gate.commit != before && e->rops) e->rops->commit_moved(e->rctx, before < e->awaited_applied_lsn);
}

void pipeline_await(dw_engine *e, const struct block_header *h) {
  if (h->need.mode == DW_ASYNC) return;
  e->awaited_lsn = block_last_lsn(h);
  if (h->need.ack == DW_ACK_APPLIED) e->awaited_applied_lsn = block_last_lsn(h);
}

bool pipeline_can_log(const dw_engine *e) {
  /* Blocks are counted as stored, the bodies of unanswered requests as they are: compressible ones are larger. */
  if (e->writers.log_busy || e->writers.log_wanted || !e->writers.queue.head || e->trouble.failed_rc ||
      e->tenure.paused_until_ns)
    return false;
  if (e->writers.held_back) return false;
  if (e->tenure.followers_due_ns && role_awaits_followers(e, &e->writers.queue.head->need)) return false;
  if (!hold_closed(&e->writers.hold, e->writers.queue.count)) return false;
  if (e->writers.waiting == e->writers.queue.head && e->applied.lsn < e->writers.waits_for &&
      e->applied.lsn < e->gate.written)
    return false;
  return e->unapplied_bytes < UNAPPLIED_MAX_BYTES &&
         list_bytes(&e->writers.pending) + list_bytes(&e->writers.lingering) < e->memory.pending;
}

bool pipeline_can_apply(const dw_engine *e) {
  if (e->apply_busy || e->trouble.failed_rc || e->trouble.log_damaged || e->trouble.log_newer || !e->wal ||
      (e->trouble.store_error_rc && !e->trouble.store_retry))
    return false;
  return e->applied.lsn < e->gate.commit && !e->delay.wanted && delay_lets_apply(&e->delay.machine) &&
         !delay_awaits_checkpoint(e);
}

struct sleeper pipeline_call(dw_engine *e) {
  if (pipeline_can_log(e)) {
    if (e->writers.queue.head->fn)
      background_log(e);
    else
      request_notify(e->writers.queue.head);
  }
  if (pipeline_can_apply(e)) {
    if (e->writers.pending.head && !e->writers.pending.head->fn)
      return request_notify_deferred(e->writers.pending.head);
    background_apply(e);
  }
  return (struct sleeper){0};
}

void pipeline_kick(dw_engine *e) {
  engine_wake(pipeline_call(e));
}

void pipeline_wake(struct request_list *done) {
  requests_done(done);
}

static _Thread_local bool in_callback;

bool pipeline_in_callback(void) {
  return in_callback;
}

void pipeline_deliver_once(dw_engine *e) {
  struct write_request *r = e->writers.answers.head, *next;
  size_t heard = 0;
  if (e->writers.delivering || !r) return;
  const bool drained = e->writers.drains; /* who begins to wait later waits for all of these */
  e->writers.delivering = true;
  e->writers.deliveries++;
  request_list_init(&e->writers.answers);
  pthread_mutex_unlock(&e->mu);
  for (; r; r = next) {
    next = r->next;
    const uint64_t number = r->number;
    /* Before the call: whoever was refused room by dw_write_try tries again because of it, and may hear of no other. */
    atomic_fetch_sub(&e->writers.unheard_bytes, request_bytes(r));
    in_callback = true;
    r->fn(r->arg, request_result(r), request_lsn(r));
    in_callback = false;
    if (r->built) wal_block_unref(r->built);
    free(r->own);
    free(r);
    heard++;
    if (!drained) continue;
    pthread_mutex_lock(&e->mu);
    drain_answered(e, number, 1);
    pthread_mutex_unlock(&e->mu);
  }
  pthread_mutex_lock(&e->mu);
  e->writers.delivering = false;
  if (!drained) drain_answered(e, 0, heard);
  pthread_cond_broadcast(&e->writers.space_cond);
  if (e->writers.answers.head) background_apply(e);
}

void pipeline_deliver(dw_engine *e) {
  while (e->writers.answers.head && !e->writers.delivering) pipeline_deliver_once(e);
}

void pipeline_applied(dw_engine *e, struct request_list *done) {
  const size_t before = done->count;
  pipeline_complete(e, done);
  gathering_seen(&e->writers.gathering, done->count - before, e->writers.queue.count + e->writers.pending.count);
}

void pipeline_wake_queuers(dw_engine *e) {
  pthread_cond_broadcast(&e->writers.space_cond);
}

void pipeline_throttle(dw_engine *e, bool paused) {
  e->writers.held_back = paused;
  pipeline_kick(e);
}

void log_role_take(dw_engine *e) {
  while (e->writers.log_busy) {
    e->writers.log_wanted = true;
    pipeline_wait_moved(e, UINT64_MAX);
  }
  e->writers.log_busy = true;
  e->writers.log_wanted = false;
}

void log_role_release(dw_engine *e) {
  e->writers.log_busy = false;
  pipeline_kick(e);
  pipeline_moved(e);
}

void pipeline_init(dw_engine *e) {
  pthread_cond_init(&e->writers.space_cond, NULL);
  request_list_init(&e->writers.queue);
  request_list_init(&e->writers.pending);
  request_list_init(&e->writers.lingering);
  request_list_init(&e->writers.lock_waits.list);
  request_list_init(&e->writers.answers);
}

void pipeline_destroy(dw_engine *e) {
  pthread_cond_destroy(&e->writers.space_cond);
  gate_free(&e->gate);
}
