/* Writing: dw_put, dw_delete, dw_write, dw_write_async, dw_write_try, dw_wait.
 *
 * A synchronous writer enqueues its request and then serves whatever role is free until its own request is
 * answered; it sleeps (request_wait.c) only when others hold the roles or when followers must answer. Time-outs:
 *   still queued at the deadline -> withdrawn, DW_TIMEOUT with LSN 0: certainly not done;
 *   logged                       -> DW_TIMEOUT with its LSN: in doubt, still pending, dw_wait asks again;
 *   committed                    -> DW_OK, as soon as the store shows it.
 */
#include "engine/commit/write.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/apply/apply.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/submit/drain.h"
#include "engine/commit/submit/large_write.h"
#include "engine/commit/log_step.h"
#include "engine/commit/pipeline.h"
#include "engine/commit/submit/write_burst.h"
#include "engine/commit/submit/write_user.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/role/lease_end.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

/* Released programs pass both options, so the write is not refused. */
static void warn_of_unused_acks(dw_engine *e) {
  if (!atomic_exchange(&e->writers.warned_of_acks, true))
    engine_log(e, DW_LOG_WARN,
               "a write with the mode DW_ASYNC waits for no follower, so its option acks has no effect");
}

/* Resolves defaults. */
static int need_from_options(dw_engine *e, const dw_write_options *wo, struct block_need *need, uint64_t *timeout_ns) {
  static const dw_write_options defaults;
  if (!wo) wo = &defaults;
  if ((unsigned)wo->mode > DW_SYNC)
    return dw_fail(DW_INVALID, "write option mode has the invalid value %d", (int)wo->mode);
  if ((unsigned)wo->ack > DW_ACK_APPLIED)
    return dw_fail(DW_INVALID, "write option ack has the invalid value %d", (int)wo->ack);
  if ((unsigned)wo->durability > DW_DURABILITY_DISK)
    return dw_fail(DW_INVALID, "write option durability has the invalid value %d", (int)wo->durability);
  const uint32_t regions = wo->acks / DW_ACK_REGIONS(1), acks = wo->acks % DW_ACK_REGIONS(1);
  if (acks > DW_MAX_ACKS || regions >= DW_MAX_REGIONS)
    return dw_fail(DW_INVALID, "write option acks is %u, but must be at most %u, plus DW_ACK_REGIONS of at most %d",
                   wo->acks, DW_MAX_ACKS, DW_MAX_REGIONS - 1);
  if (regions && wo->mode && wo->mode != DW_SYNC)
    return dw_fail(DW_INVALID, "only a write in sync mode can wait for other regions");
  const struct commit_defaults usual = live_commit_defaults(&e->tuned);
  *need = (struct block_need){0};
  const bool implies_sync = regions || (usual.mode == DW_ASYNC && (acks || wo->ack));
  need->mode = (uint8_t)(wo->mode ? wo->mode : implies_sync ? DW_SYNC : usual.mode);
  need->ack = (uint8_t)(wo->ack ? wo->ack : usual.ack);
  need->acks = (uint16_t)(acks ? acks : atomic_load_explicit(&e->quorum.acks, memory_order_relaxed));
  need->default_acks = !acks;
  need->regions = (uint8_t)regions;
  need->durability = (uint8_t)(wo->durability ? wo->durability : usual.durability);
  need->from_default = wo->mode == DW_MODE_DEFAULT && wo->ack == DW_ACK_DEFAULT && wo->acks == 0;
  if (need->mode == DW_ASYNC) need->acks = 0;
  if (wo->mode == DW_ASYNC && acks) warn_of_unused_acks(e);
  *timeout_ns = (uint64_t)(wo->timeout_ms ? wo->timeout_ms : e->tuned.ack_timeout_ms) * 1000000u;
  return DW_OK;
}

static int refuse_follower(const dw_engine *e) {
  if (e->read_only) return engine_refuse_read_only(e);
  return dw_fail(DW_READ_ONLY, "this node is a follower%s%s: send writes to the primary", e->opt.primary ? " of " : "",
                 e->opt.primary ? e->opt.primary : "");
}

/* Returns the acknowledgements that a write needs without a lease. The failover thread supplies `acks`, but it sees a
 * new membership record only some time after the record has taken effect. */
static uint32_t acks_without_lease(const dw_engine *e, uint32_t acks) {
  return engine_voters(e) ? engine_default_acks(e) : acks;
}

/* Will so many followers have it on disk before it is answered? */
static bool confirmed_by(const dw_engine *e, const struct block_need *need, uint32_t acks) {
  return need->mode == DW_SYNC && need->ack != DW_ACK_RECEIVED && need->acks >= acks_without_lease(e, acks);
}

int write_refuse_past_lease(const dw_engine *e, const struct block_need *need) {
  if (e->tenure.writes_acks && confirmed_by(e, need, e->tenure.writes_acks)) return DW_OK;
  return dw_fail(DW_FENCED, "nothing was written: this primary's leadership lease has expired");
}

int write_refuse_few(const dw_engine *e, const struct block_need *need) {
  char unnamed[GATE_UNNAMED_BYTES];
  const struct region_marks *r = &e->gate.marks.regions;
  if (need->regions && !r->required && !r->others)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS, "nothing was written: the write requires voters in other regions, but no "
                                            "membership record names one; see 'dabbawal member set'");
  if (need->regions > r->connected)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was written: the write requires voters in %u other regions, but only %u other regions are "
                   "connected and in sync; see 'dabbawal status'",
                   need->regions, r->connected);
  if (r->state == REGIONS_TOO_FEW)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was written: sync writes require voters in other regions (ack-regions), but only %u other "
                   "regions are connected",
                   r->connected);
  if (r->state == REGIONS_NEED_ALL_VOTERS)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was written: this primary has no valid record from the coordinator of the regions that are "
                   "in sync, so sync writes require all voters, and not all are connected");
  return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                 "nothing was written: sync mode requires %u followers, but %u are connected%s", need->acks,
                 e->gate.marks.connected, gate_unnamed(&e->gate, engine_voters(e), unnamed));
}

/* Reasons to refuse before anything is queued. mu held. */
static int refuse_now(dw_engine *e, const struct block_need *need) {
  if (e->stopping) return dw_fail(DW_CLOSED, "the engine is closing");
  if (e->trouble.failed_rc) return dw_fail(DW_CLOSED, "the engine stopped after an error: %s", e->trouble.failed);
  if (e->tenure.handed_over && e->tenure.paused_until_ns) return DW_OK; /* it is held, and refused later (role.c) */
  if (e->tenure.fenced)
    return role_refuse_fenced(e, "nothing was written because this node is no longer the primary (it is fenced)");
  if (!is_primary(e)) return refuse_follower(e);
  if (e->tenure.restrict_acks && !confirmed_by(e, need, e->tenure.restrict_acks))
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was written: while the failover coordinator (etcd) is unreachable, the primary accepts "
                   "only sync writes that wait for at least %u followers to have them on disk",
                   acks_without_lease(e, e->tenure.restrict_acks));
  if (lease_writes_over(e) && write_refuse_past_lease(e, need)) return DW_FENCED;
  if (e->trouble.store_error_rc)
    return dw_fail(e->trouble.store_error_rc, "nothing was written: the store is refusing writes: %s",
                   e->trouble.failed);
  if (need->mode == DW_SYNC && gate_lacking(&e->gate, need) && !role_awaits_followers(e, need))
    return write_refuse_few(e, need);
  return DW_OK;
}

int write_accept(dw_engine *e, const dw_write_options *wo, struct write_request *r) {
  const int rc = need_from_options(e, wo, &r->need, &r->timeout_ns);
  r->asked = r->need;
  drain_accepted(e, r);
  r->queued_ns = engine_now_ns(e);
  r->deadline_ns = request_deadline(r, r->queued_ns);
  return rc ? rc : refuse_now(e, &r->need);
}

int write_change_need(dw_engine *e, struct write_request *r, const struct block_need *need) {
  r->need = *need;
  return refuse_now(e, need);
}

static int apply_rules(dw_engine *e, const dw_batch *b, struct write_request *r) {
  r->asked = r->need;
  return write_rules_in_use(&e->write_rules) ? e->write_rules.before_queue(e, b, r) : DW_OK;
}

int engine_settled(dw_engine *e, const dw_write_options *wo) {
  dw_lsn doubt = e->tenure.doubt_lsn, recovered = e->tenure.recovered_lsn;
  bool fenced = e->commit_lsn == UINT64_MAX;
  if (!fenced && engine_lease_holds(e) && e->applied_lsn >= (doubt > recovered ? doubt : recovered)) return DW_OK;
  struct block_need need;
  uint64_t timeout_ns;
  int rc = need_from_options(e, wo, &need, &timeout_ns);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  rc = refuse_now(e, &need);
  if (rc == DW_OK)
    rc = dw_fail(DW_STALE,
                 "earlier writes are still in doubt (logged, but not confirmed): the WAL ends at LSN %llu and is "
                 "applied up to LSN %llu; try again",
                 (unsigned long long)e->gate.written, (unsigned long long)e->applied.lsn);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

/* It is committed, so it is in doubt no more: what is missing is that the store shows it, the work of a moment. That is
 * waited for as long again as for the commit. */
static bool shows_soon(dw_engine *e, const struct write_request *r) {
  return r->lsn <= e->gate.commit && r->lsn > e->applied.lsn && !e->trouble.store_error_rc &&
         engine_now_ns(e) < r->deadline_ns + r->timeout_ns;
}

/* The deadline of r has passed. True: it was answered DW_TIMEOUT here. mu held. */
static bool time_out(dw_engine *e, struct write_request *r, struct request_list *done) {
  int rc;
  if (r->state == REQUEST_QUEUED) {
    request_list_remove(&e->writers.queue, r);
    if (e->writers.waiting == r) e->writers.waiting = NULL;
    pthread_cond_broadcast(&e->writers.space_cond);
    request_stop_stream(r);
    if (lock_waits_has_waited(r))
      rc = lock_waits_fail(e, r);
    else if (r->queued_ns < e->tenure.followers_due_ns && gate_lacking(&e->gate, &r->need))
      rc = write_refuse_few(e, &r->need);
    else
      rc = dw_fail(DW_TIMEOUT, "nothing was written: the write timed out in the queue before it reached the WAL");
  } else if (r->state == REQUEST_LOGGED && !shows_soon(e, r)) {
    if (!request_list_remove(&e->writers.pending, r)) request_list_remove(&e->writers.lingering, r);
    char unnamed[GATE_UNNAMED_BYTES];
    const char *late = r->lsn > e->applied.lsn ? "this node's store" : "a required follower";
    if (!r->lsn)
      rc = dw_fail(DW_TIMEOUT,
                   "nothing was written: timed out waiting for an earlier write that this one depends on (LSN %llu) "
                   "and that is still in doubt; the last committed LSN is %llu",
                   (unsigned long long)r->after, (unsigned long long)e->gate.commit);
    else if (r->lsn <= e->applied.lsn && r->need.ack != DW_ACK_APPLIED && gate_waived(&e->gate, &r->need, r->lsn))
      rc = dw_fail(DW_TIMEOUT,
                   "the write was committed at LSN %llu, but without the followers or regions that it asked for: the "
                   "cluster has continued without them",
                   (unsigned long long)r->lsn);
    else if (r->lsn <= e->gate.commit)
      rc = dw_fail(DW_TIMEOUT, "the write was committed at LSN %llu, but %s did not apply it before the timeout",
                   (unsigned long long)r->lsn, late);
    else
      rc = dw_fail(DW_TIMEOUT,
                   "the write timed out and is in doubt (logged at LSN %llu, may still commit): the last committed LSN "
                   "is %llu, %u followers connected%s",
                   (unsigned long long)r->lsn, (unsigned long long)e->gate.commit, e->gate.marks.connected,
                   gate_unnamed(&e->gate, engine_voters(e), unnamed));
  } else {
    return false; /* being logged or applied just now: its leader will say */
  }
  pipeline_finish(e, r, rc, done);
  return true;
}

/* Answers asynchronous requests whose time has come. mu held; for the tick. */
void write_time_outs(dw_engine *e, uint64_t now, struct request_list *done) {
  struct request_list *lists[] = {&e->writers.queue, &e->writers.pending, &e->writers.lingering};
  for (size_t i = 0; i < 3; i++) {
    for (struct write_request *r = lists[i]->head, *next; r; r = next) {
      next = r->next;
      if (r->fn && r->deadline_ns <= now) time_out(e, r, done);
    }
  }
  lock_waits_expire(e, now, done);
  role_release_held(e, now, done);
}

/* Nothing is logged before more is applied: conditional_write.h. mu held. */
static bool waits_for_store(const dw_engine *e) {
  return e->writers.waiting && e->writers.waiting == e->writers.queue.head;
}

/* A call into a failing or stalled store has no deadline, so a writer leaves it to the apply job. A writer inside a
 * callback may be that job. mu held. */
static bool must_not_apply(const dw_engine *e) {
  const struct store_health *h = &e->trouble.health;
  return (e->trouble.store_error_rc || h->write_stopped || h->delayed_write_rate) && e->threads &&
         !pipeline_in_callback();
}

/* A step of whatever role is free. False: there is nothing to do for this writer. mu held. */
static bool serve_step(dw_engine *e, struct write_request *r, struct request_list *done) {
  if (r->state == REQUEST_QUEUED && pipeline_can_log(e)) {
    log_step(e, true, done);
    /* The next group's leader starts while we apply; and if it has to wait for what is applied, somebody applies. */
    if (pipeline_can_log(e) || e->writers.waiting) pipeline_kick(e);
  } else if ((r->state == REQUEST_LOGGED || waits_for_store(e)) && pipeline_can_apply(e)) {
    if (must_not_apply(e)) {
      background_apply(e);
      return false;
    }
    apply_step(e, done);
    if (e->writers.waiting) pipeline_kick(e); /* perhaps for this */
  } else {
    return false;
  }
  return true;
}

#define TAKEN_POLL_NS 20000000u
#define PACING_POLL_NS 5000000u /* how often a paced writer checks whether pacing has ended */

/* Nothing to do for this writer: times it out, or says how long it may sleep; 0: it should look again. mu held. */
static uint64_t sleep_deadline(dw_engine *e, struct write_request *r, struct request_list *done) {
  uint64_t now = engine_now_ns(e);
  if (r->state == REQUEST_QUEUED && e->writers.hold.target) {
    if (now >= e->writers.hold.until_ns) {
      hold_end(&e->writers.hold, e->writers.queue.count, now);
      return 0;
    }
    if (r->deadline_ns <= e->writers.hold.until_ns) { /* it would time out for nothing, and end the hold for nobody */
      hold_cancel(&e->writers.hold);
      return 0;
    }
    if (!e->writers.hold_timer || e->writers.hold_timer == r) {
      e->writers.hold_timer = r;
      return e->writers.hold.until_ns;
    }
  }
  if (r->deadline_ns > now) return r->deadline_ns;
  if (r->state == REQUEST_LOCKED) {
    lock_waits_expire(e, now, done);
    return r->state == REQUEST_DONE ? UINT64_MAX : 0;
  }
  if (r->need.mode == DW_SEMI_SYNC && r->lsn > e->gate.commit) {
    pipeline_advance(e); /* degrades to async, in case the tick is late */
    if (r->lsn <= e->gate.commit) return 0;
  }
  if (time_out(e, r, done)) return UINT64_MAX;
  return now + TAKEN_POLL_NS; /* being logged just now: then it is in doubt, not withdrawn; or shown just now */
}

/* Waits for neither disk nor peer: for other writers' microseconds only. */
static bool answered_soon(const struct write_request *r) {
  return r->need.mode == DW_ASYNC && r->need.durability == DW_DURABILITY_OS;
}

/* Queued: lets those come who have been answered with this writer the last time. mu held; dropped and retaken. */
static void gather(dw_engine *e, const struct write_request *r) {
  for (int i = 0; i < GATHER_YIELDS; i++) {
    if (r->state != REQUEST_QUEUED ||
        !gathering_lacks(&e->writers.gathering, e->writers.queue.count + e->writers.pending.count))
      return;
    pthread_mutex_unlock(&e->mu);
    sched_yield();
    pthread_mutex_lock(&e->mu);
  }
}

/* A writer's life between enqueueing and its answer. Called with mu held, returns without it: who is answered by
 * another thread need not take it again. Whatever was answered along the way is let go before the next sleep or step.
 */
static void serve(dw_engine *e, struct write_request *r) {
  bool soon = answered_soon(r);
  struct request_list done;
  request_list_init(&done);
  for (;;) {
    bool worked = serve_step(e, r, &done);
    if (worked && !done.head) continue;
    uint64_t deadline = UINT64_MAX;
    if (!worked && r->state != REQUEST_DONE && !(deadline = sleep_deadline(e, r, &done))) continue;
    if (r->state == REQUEST_DONE) pipeline_kick(e); /* the roles it leaves behind */
    pthread_mutex_unlock(&e->mu);
    pipeline_wake(&done);
    if (worked ? request_done(r) : request_wait(e->env, r, soon, deadline)) return;
    pthread_mutex_lock(&e->mu);
  }
}

uint32_t write_user(dw_engine *e) {
  return write_user_of_thread && engine_format(e) >= BATCH_NEWER_BLOCK ? write_user_of_thread : 0;
}

/* A large one, before it is queued; not for nothing, if it would be refused. */
static int prepare_large(dw_engine *e, struct write_request *r) {
  pthread_mutex_lock(&e->mu);
  int rc = refuse_now(e, &r->need);
  pthread_mutex_unlock(&e->mu);
  if (rc == DW_OK) large_write_prepare(e, r);
  return rc;
}

/* While the store is behind, makes a thread that writes in bulk wait for its turn, for at most half of its timeout. */
__attribute__((noinline)) static void pace_thread(dw_engine *e, const struct write_request *r) {
  static _Thread_local struct paced_writer mine;
  if (pipeline_in_callback()) return;
  uint64_t now = engine_now_ns(e);
  const uint64_t until = mine.next_ns < now + r->timeout_ns / 2 ? mine.next_ns : now + r->timeout_ns / 2;
  if (now < until) {
    pthread_mutex_lock(&e->mu);
    for (; now < until && pacing_active(&e->pacing) && !e->stopping; now = engine_now_ns(e))
      pipeline_wait_moved(e, until - now < PACING_POLL_NS ? until : now + PACING_POLL_NS);
    pthread_mutex_unlock(&e->mu);
  }
  pacing_charge(&e->pacing, &mine, r->body_bytes, now);
}

struct pacing *engine_pacing(dw_engine *e) {
  return &e->pacing;
}

static int write_and_wait(dw_engine *e, const dw_write_options *wo, const dw_batch *b,
                          const struct conditional_write *x, dw_lsn *lsn) {
  if (lsn) *lsn = 0;
  int rc = engine_ours(e);
  if (rc) return rc;
  if (!is_primary(e)) return refuse_follower(e);
  struct write_request r = {.body = b->body.data,
                            .body_bytes = (uint32_t)b->body.len,
                            .ops = b->ops,
                            .ext_bytes = b->ext_bytes,
                            .kind = b->kind,
                            .features = b->features,
                            .stream = write_source_of_thread.stream,
                            .thread = &write_source_of_thread,
                            .priority = write_source_of_thread.priority,
                            .user = write_user(e),
                            .decide = x ? x->decide : NULL,
                            .plan = x ? x->arg : NULL};
  rc = need_from_options(e, wo, &r.need, &r.timeout_ns);
  if (rc) return rc;
  if (b->ops == 0 && !x) return DW_OK;
  if ((rc = apply_rules(e, b, &r))) return rc;
  if (b->body.len >= LARGE_WRITE_BYTES && (rc = prepare_large(e, &r))) return rc;
  r.queued_ns = engine_now_ns(e);
  r.deadline_ns = request_deadline(&r, r.queued_ns);
  if (pacing_active(&e->pacing)) pace_thread(e, &r);

  pthread_mutex_lock(&e->mu);
  if (r.priority == PRIORITY_BULK) admission_delay(e, &r);
  rc = refuse_now(e, &r.need);
  if (rc == DW_OK && r.priority) rc = admission_enter(e, &r);
  if (rc) {
    pthread_mutex_unlock(&e->mu);
    wal_block_unref(r.built);
    return rc;
  }
  r.bell = &e->writers.bells[e->writers.group % BELLS];
  r.bell_bit = 1u << (e->writers.queue.count % 32);
  drain_accepted(e, &r);
  request_list_push(&e->writers.queue, &r);
  stir(e);
  if (r.need.durability != DW_DURABILITY_DISK) hold_cancel(&e->writers.hold);
  if (answered_soon(&r)) gather(e, &r);
  const uint32_t user = write_user_set(0); /* what it starts while it serves others is not his */
  const struct write_source source = write_source_of_thread;
  write_source_of_thread = (struct write_source){0};
  serve(e, &r);
  write_source_of_thread = source;
  write_user_set(user);
  if (r.built) wal_block_unref(r.built);
  if (lsn) *lsn = request_lsn(&r);
  return request_result(&r);
}

/* No user's value may look as if it had a header. */
static uint64_t value_tag(const dw_engine *e) {
  return atomic_load_explicit(&e->value_tag, memory_order_acquire);
}

static int write_batch(dw_engine *e, const dw_write_options *wo, const dw_batch *b, const struct conditional_write *x,
                       dw_lsn *lsn) {
  const unsigned call = engine_call_begin(e);
  dw_batch room = {0};
  int rc = batch_escape(&b, value_tag(e), &room);
  if (rc == DW_OK) rc = write_and_wait(e, wo, b, x, lsn);
  buf_free(&room.body);
  engine_call_end(e, call);
  return rc;
}

int dw_put(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, const void *val, size_t vlen,
           dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!e) return dw_fail_null("dw_put", "the engine");
  uint8_t small[1024];
  struct buf body = {.data = small, .cap = sizeof small};
  bool on_stack = klen + vlen + 16 <= sizeof small;
  if (!on_stack) body = (struct buf){0};
  int rc = batch_add_put(&body, key, klen, val, vlen);
  if (rc == DW_OK) rc = write_batch(e, wo, &(dw_batch){.body = body, .ops = 1}, NULL, lsn);
  if (!on_stack) buf_free(&body);
  return rc;
}

int dw_delete(dw_engine *e, const dw_write_options *wo, const void *key, size_t klen, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!e) return dw_fail_null("dw_delete", "the engine");
  struct buf body = {0};
  int rc = batch_add_delete(&body, key, klen);
  if (rc == DW_OK) rc = write_batch(e, wo, &(dw_batch){.body = body, .ops = 1}, NULL, lsn);
  buf_free(&body);
  return rc;
}

int dw_write(dw_engine *e, const dw_write_options *wo, const dw_batch *b, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!e || !b) return dw_fail_null("dw_write", e ? "the batch" : "the engine");
  return b->plan ? b->plan_ops->write(e, wo, b, lsn) : write_batch(e, wo, b, NULL, lsn);
}

int conditional_write(dw_engine *e, const dw_write_options *wo, const dw_batch *b, const struct conditional_write *x,
                      dw_lsn *lsn) {
  static const dw_batch nothing;
  return write_batch(e, wo, b ? b : &nothing, x, lsn);
}

int conditional_write_key(dw_engine *e, const dw_write_options *wo, const void *key, size_t n,
                          const struct conditional_write *x, dw_lsn *lsn) {
  return write_batch(e, wo, &(dw_batch){.likely_key = &(struct likely_key){key, n, false}}, x, lsn);
}

/* mu held. */
static int refuse_full(dw_engine *e, const struct block_need *need) {
  int rc = refuse_now(e, need);
  if (rc || !pipeline_full(e)) return rc;
  return dw_fail(DW_WOULD_BLOCK,
                 "nothing was queued because the write queue is full: %zu writes are waiting for the WAL, and %zu "
                 "bytes of finished writes are waiting for their callbacks; try again",
                 e->writers.queue.count, (size_t)e->writers.unheard_bytes);
}

/* mu held; dropped while it waits. */
static int await_queue_space(dw_engine *e, const struct block_need *need, uint64_t timeout_ns) {
  int rc = refuse_now(e, need);
  if (rc || !pipeline_full(e)) return rc;
  const uint64_t deadline_ns = engine_now_ns(e) + timeout_ns;
  while (rc == DW_OK && pipeline_full(e)) {
    if (engine_now_ns(e) >= deadline_ns)
      return dw_fail(DW_TIMEOUT, "nothing was queued: the queue stayed full because the log or the callbacks are too "
                                 "slow; try again");
    env_cond_wait(e->env, &e->writers.space_cond, &e->mu, deadline_ns);
    rc = refuse_now(e, need);
  }
  return rc;
}

enum body_kind {
  BODY_COPIED,   /* it goes behind the request, */
  BODY_PREPARED, /* likewise, and a large one is made ready in this thread, */
  BODY_TRIED,    /* likewise, and rather than wait for room it gives up, */
  BODY_FIRST,    /* likewise, and it goes in front of all that wait, */
  BODY_TAKEN     /* or is the request's from now on */
};

static int queue_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b, enum body_kind kind,
                       const struct conditional_write *x, dw_commit_fn fn, void *arg) {
  if (!fn) return dw_fail(DW_INVALID, "an asynchronous write requires a callback, but the callback is NULL");
  int rc = engine_ours(e);
  if (rc) return rc;
  if (!is_primary(e)) return refuse_follower(e);
  struct block_need need;
  uint64_t timeout_ns;
  rc = need_from_options(e, wo, &need, &timeout_ns);
  if (rc) return rc;
  if (b->features & BLOCK_FEATURE_MEMBERSHIP) need.acks = 0; /* the commit gate has its own rule for a record */
  const bool in_loop = write_burst_enabled(); /* an event loop limits its own writes, and must not block */
  const bool taken = kind == BODY_TAKEN, tries = kind == BODY_TRIED && !in_loop;
  if (b->ops == 0 && !x) {
    fn(arg, DW_OK, 0);
    if (taken) free(b->body.data);
    return DW_OK;
  }
  if (tries && !write_rules_in_use(&e->write_rules)) { /* who is refused often need not copy as often */
    pthread_mutex_lock(&e->mu);
    rc = refuse_full(e, &need);
    pthread_mutex_unlock(&e->mu);
    if (rc) return rc;
  }
  const size_t behind = taken ? 0 : b->body.len;
  struct write_request *r = malloc(sizeof *r + behind);
  if (!r) return dw_fail_nomem(sizeof *r + behind);
  *r = (struct write_request){.body = taken ? b->body.data : (uint8_t *)(r + 1),
                              .own = taken ? b->body.data : NULL,
                              .body_bytes = (uint32_t)b->body.len,
                              .ops = b->ops,
                              .ext_bytes = b->ext_bytes,
                              .kind = b->kind,
                              .features = b->features,
                              .stream = write_source_of_thread.stream,
                              .thread = kind == BODY_FIRST ? NULL : &write_source_of_thread,
                              .priority = write_source_of_thread.priority,
                              .expected_bytes = write_source_of_thread.expected_bytes,
                              .key_hash = write_source_of_thread.key_hash,
                              .user = write_user(e),
                              .built = taken ? b->built : NULL,
                              .need = need,
                              .timeout_ns = timeout_ns,
                              .fn = fn,
                              .arg = arg,
                              .decide = x ? x->decide : NULL,
                              .plan = x ? x->arg : NULL};
  if ((rc = apply_rules(e, b, r))) {
    free(r);
    return rc;
  }
  need = r->need;
  if (behind) memcpy(r + 1, b->body.data, behind);
  /* A callback never waits here: it runs in the thread that makes room, and each answer leaves room for one. */
  const bool may_wait = e->threads && !tries && !in_loop && kind != BODY_FIRST && !pipeline_in_callback();
  if (kind == BODY_PREPARED && behind >= LARGE_WRITE_BYTES && may_wait && (rc = prepare_large(e, r))) {
    free(r);
    return rc;
  }
  if (kind == BODY_PREPARED && may_wait && pacing_active(&e->pacing)) pace_thread(e, r);

  pthread_mutex_lock(&e->mu);
  if (may_wait) rc = await_queue_space(e, &need, timeout_ns);
  if (!may_wait) rc = tries ? refuse_full(e, &need) : refuse_now(e, &need);
  if (rc == DW_OK && r->priority) rc = admission_enter(e, r);
  if (rc == DW_OK) {
    drain_accepted(e, r);
    r->queued_ns = engine_now_ns(e);
    r->deadline_ns = request_deadline(r, r->queued_ns);
    (kind == BODY_FIRST ? request_list_push_first : request_list_push)(&e->writers.queue, r);
    stir(e);
    bool held = e->writers.hold.target != 0;
    hold_cancel(&e->writers.hold);
    if (held)
      pipeline_kick(e);
    else
      write_burst_queued(e, r);
  }
  pthread_mutex_unlock(&e->mu);
  if (rc && !taken) wal_block_unref(r->built);
  if (rc) free(r);
  return rc;
}

static int write_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b, enum body_kind kind,
                       const struct conditional_write *x, dw_commit_fn fn, void *arg) {
  dw_batch room = {0};
  int rc = batch_escape(&b, value_tag(e), &room);
  if (rc == DW_OK) rc = queue_async(e, wo, b, kind, x, fn, arg);
  buf_free(&room.body);
  return rc;
}

static int call_async(const char *name, dw_engine *e, const dw_write_options *wo, const dw_batch *b,
                      enum body_kind kind, dw_commit_fn fn, void *arg) {
  if (!e || !b) return dw_fail_null(name, e ? "the batch" : "the engine");
  if (b->plan) return b->plan_ops->write_async(e, wo, b, kind == BODY_TRIED, fn, arg);
  const unsigned call = engine_call_begin(e);
  int rc = write_async(e, wo, b, kind, NULL, fn, arg);
  engine_call_end(e, call);
  return rc;
}

int dw_write_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b, dw_commit_fn fn, void *arg) {
  CANCEL_GUARD;
  return call_async("dw_write_async", e, wo, b, BODY_PREPARED, fn, arg);
}

int dw_write_try(dw_engine *e, const dw_write_options *wo, const dw_batch *b, dw_commit_fn fn, void *arg) {
  CANCEL_GUARD;
  return call_async("dw_write_try", e, wo, b, BODY_TRIED, fn, arg);
}

int engine_write_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b, dw_commit_fn fn, void *arg) {
  return write_async(e, wo, b, BODY_COPIED, NULL, fn, arg);
}

int conditional_write_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b,
                            const struct conditional_write *x, bool tries, dw_commit_fn fn, void *arg) {
  static const dw_batch nothing;
  const unsigned call = engine_call_begin(e);
  int rc = write_async(e, wo, b ? b : &nothing, tries ? BODY_TRIED : BODY_PREPARED, x, fn, arg);
  engine_call_end(e, call);
  return rc;
}

int conditional_write_first(dw_engine *e, const struct conditional_write *x, dw_commit_fn fn, void *arg) {
  static const dw_batch nothing;
  return queue_async(e, NULL, &nothing, BODY_FIRST, x, fn, arg);
}

int engine_write_taking(dw_engine *e, const dw_write_options *wo, dw_batch *b, dw_commit_fn fn, void *arg) {
  int rc = batch_escape_in_place(b, value_tag(e));
  if (rc == DW_OK) rc = queue_async(e, wo, b, BODY_TAKEN, NULL, fn, arg);
  if (rc == DW_OK) *b = (dw_batch){0};
  return rc;
}

static int await_lsn(dw_engine *e, dw_lsn lsn, const dw_write_options *wo, bool ends_at_stop) {
  struct block_need need;
  uint64_t timeout_ns;
  int rc = engine_ours(e);
  if (rc == DW_OK) rc = need_from_options(e, wo, &need, &timeout_ns);
  if (rc) return rc;
  if (lsn == 0) return dw_fail(DW_INVALID, "cannot wait for LSN 0: the first commit has LSN 1");
  uint64_t deadline = engine_now_ns(e) + (e->read_only ? 0 : timeout_ns);
  pthread_mutex_lock(&e->mu);
  const bool primary = is_primary(e);
  const uint64_t epoch = e->tenure.epoch;
  bool extended = false;
  if (primary && lsn > e->gate.written)
    rc = dw_fail(DW_NOT_FOUND, "LSN %llu is not in this node's WAL, which ends at LSN %llu", (unsigned long long)lsn,
                 (unsigned long long)e->gate.written);
  while (rc == DW_OK) {
    if (primary && (!is_primary(e) || e->tenure.epoch != epoch)) { /* under this number others may write now */
      rc = dw_fail(DW_FENCED,
                   "the write at LSN %llu of epoch %llu is in doubt (it may or may not commit): this node is no longer "
                   "the primary of that epoch",
                   (unsigned long long)lsn, (unsigned long long)epoch);
    } else if (e->applied.lsn >= lsn && (!is_primary(e) || gate_acked(&e->gate, &need, lsn))) {
      break;
    } else if (e->tenure.fenced) {
      rc = role_refuse_fenced(
          e,
          "the write is in doubt (it may or may not commit) because this node is no longer the primary (it is fenced)");
    } else if (e->trouble.failed_rc || (e->stopping && ends_at_stop)) {
      rc = dw_fail(DW_CLOSED, "the write at LSN %llu is in doubt (it may or may not commit): %s",
                   (unsigned long long)lsn, e->trouble.failed_rc ? e->trouble.failed : "the engine is closing");
    } else if (engine_now_ns(e) >= deadline && lsn <= e->gate.commit && lsn > e->applied.lsn && !extended) {
      deadline += timeout_ns; /* as shows_soon */
      extended = true;
    } else if (engine_now_ns(e) >= deadline) {
      rc = dw_fail(DW_TIMEOUT,
                   "timed out waiting for LSN %llu, which is still in doubt or not applied yet: this node has "
                   "committed up to LSN %llu "
                   "and applied up to LSN %llu",
                   (unsigned long long)lsn, (unsigned long long)e->gate.commit, (unsigned long long)e->applied.lsn);
    } else {
      pipeline_wait_moved(e, deadline);
    }
  }
  pthread_mutex_unlock(&e->mu);
  return rc == DW_OK || rc == DW_NOT_FOUND ? rc : dw_fail_in_doubt(rc, lsn);
}

/* The write may have asked for less durability than the caller of dw_wait does. */
static int sync_up_to(dw_engine *e, dw_lsn lsn) {
  struct engine_positions at;
  if (e->read_only) return DW_OK;
  engine_positions(e, &at);
  const int rc = at.durable_lsn >= lsn ? DW_OK : dw_sync(e, NULL);
  return rc ? dw_fail_in_doubt(rc, lsn) : DW_OK;
}

int dw_wait(dw_engine *e, dw_lsn lsn, const dw_write_options *wo) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_wait", "the engine");
  const unsigned call = engine_call_begin(e);
  int rc = await_lsn(e, lsn, wo, true);
  if (rc == DW_OK && wo && wo->durability == DW_DURABILITY_DISK) rc = sync_up_to(e, lsn);
  engine_call_end(e, call);
  return rc;
}

int write_wait_at_close(dw_engine *e, dw_lsn lsn, const dw_write_options *wo) {
  return await_lsn(e, lsn, wo, false);
}
