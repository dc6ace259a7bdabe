/* See lock_waits.h. */
#include "engine/conditional/lock_waits.h"

#include "engine/admission/admission_run.h"
#include "engine/commit/pipeline.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/long_write_engine.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/internal.h"

#define MAX_BLOCKED_THREADS 8u /* half of a Redis server's worker threads */

/* What the waiting writes hold. They may take only a part of it, so that other writes still get in. */
struct usage {
  size_t count, bytes, workers;
};

/* A connection's blocking write runs on a worker. */
static struct usage with(struct usage u, const struct write_request *r) {
  return (struct usage){u.count + 1, u.bytes + (r->body_bytes ? r->body_bytes : r->expected_bytes),
                        u.workers + (r->stream && !r->fn)};
}

/* A Redis server admits no more writes once its clients have half of the queue's bytes in flight. A long write ends by
 * itself, so as many may wait for it as could wait in the queue. Long triggers run one at a time, so their threads wait
 * as they would for the leader. */
static bool is_too_much(const dw_engine *e, struct usage u, const struct write_request *r) {
  const enum long_wait kind = long_wait_of(&r->lock_holder);
  if (kind == LONG_WAIT_FOR_OWN_WORKER && !r->behind_lock) return false;
  if (kind)
    return u.count > e->memory.queue_count || u.bytes >= e->memory.queue ||
           (!r->fn && !r->has_long_trigger && u.workers > MAX_BLOCKED_THREADS);
  return u.count > e->memory.queue_count / 16 || u.bytes >= e->memory.queue / (u.count == 1 ? 2 : 4) ||
         u.workers > MAX_BLOCKED_THREADS;
}

static const void *source_of(const struct write_request *r) {
  return r->stream ? (const void *)r->stream : r->thread;
}

static unsigned source_bit(const struct write_request *r) {
  return (unsigned)((uintptr_t)source_of(r) * 0x9e3779b97f4a7c15ull >> 52);
}

/* A step such as a commit never waits for a prepared transaction, because it may be what releases the lock. */
bool lock_waits_follow(const dw_engine *e, const struct request_list *waiting, struct write_request *r) {
  const bool is_step = r->decide == engine_key_locks(e)->owner->releasing;
  if (!source_of(r)) return false;
  for (const struct write_request *earlier = waiting->head; earlier; earlier = earlier->next) {
    if (source_of(earlier) != source_of(r) || (is_step && !long_wait_of(&earlier->lock_holder))) continue;
    r->lock_holder = earlier->lock_holder;
    return r->behind_lock = true;
  }
  return false;
}

void lock_waits_mark(dw_engine *e, struct request_list *group) {
  const struct lock_waits *w = &e->writers.lock_waits;
  for (struct write_request *r = group->head; r; r = r->next)
    if (w->sources[source_bit(r) / 64] >> source_bit(r) % 64 & 1) (void)lock_waits_follow(e, &w->list, r);
}

bool lock_waits_has_waited(const struct write_request *r) {
  return memcmp(&r->lock_holder, &(dw_token){{0}}, sizeof r->lock_holder) != 0;
}

int lock_waits_fail(const dw_engine *e, const struct write_request *r) {
  const enum long_wait kind = long_wait_of(&r->lock_holder);
  const struct key_guard *guard = key_guard_of(e);
  if (kind == LONG_WAIT_FOR_TRIGGER)
    return (guard ? guard->waited_in_vain : engine_write_trigger(e)->ops->waited_in_vain)();
  if (kind)
    return dw_fail(DW_TIMEOUT, "nothing was written: %s; try again",
                   kind == LONG_WAIT_FOR_SLOT
                       ? "this or an earlier write of this client is long, and all workers for long writes are busy"
                   : kind == LONG_WAIT_FOR_OWN_WORKER
                       ? "this or an earlier write of this client is long, and the log leader was too busy to commit it"
                   : r->behind_lock
                       ? "an earlier write of this client waits for a key that a long command or script is using"
                       : "a long command or script is using one of the keys");
  return engine_key_locks(e)->owner->timed_out(&r->lock_holder, r->behind_lock);
}

REQUIRES_MU static void refuse(dw_engine *e, struct write_request *r, struct request_list *done) {
  request_stop_stream(r);
  pipeline_finish(e, r, lock_waits_fail(e, r), done);
}

static void add(struct lock_waits *w, struct write_request *r) {
  w->sources[source_bit(r) / 64] |= 1ull << source_bit(r) % 64;
  request_list_push(&w->list, r);
}

/* A client's timeout does not run while its own long write does. */
static bool renew_own_wait(struct write_request *r, uint64_t now_ns) {
  if (long_wait_of(&r->lock_holder) != LONG_WAIT_FOR_OWN_WORKER) return false;
  r->queued_ns = now_ns;
  r->deadline_ns = request_deadline(r, now_ns);
  return true;
}

/* No group may be in the middle of being decided, or a write in it could overtake a requeued one. */
REQUIRES_MU static void requeue(dw_engine *e, bool check_locks) {
  struct lock_waits *w = &e->writers.lock_waits;
  const uint64_t now_ns = engine_now_ns(e);
  struct request_list all, ready;
  request_list_take(&all, &w->list);
  request_list_init(&ready);
  memset(w->sources, 0, sizeof w->sources);
  for (struct write_request *r; (r = request_list_pop(&all));) {
    if ((r->behind_lock && w->timed_out) || (check_locks && !key_locks_are_held(e, &r->lock_holder))) {
      (void)renew_own_wait(r, now_ns);
      r->state = REQUEST_QUEUED;
      r->behind_lock = false;
      request_list_push(&ready, r);
    } else {
      add(w, r);
    }
  }
  w->timed_out = false;
  if (ready.head) hold_cancel(&e->writers.hold); /* their threads sleep, so none would end the hold in time */
  request_list_join(&ready, &e->writers.queue);
  request_list_take(&e->writers.queue, &ready);
}

void lock_waits_requeue(dw_engine *e) {
  requeue(e, true);
}

void lock_waits_update(dw_engine *e, struct request_list *locked, struct request_list *done) {
  struct lock_waits *w = &e->writers.lock_waits;
  struct usage used = {0};
  for (const struct write_request *r = locked->head ? w->list.head : NULL; r; r = r->next) used = with(used, r);
  for (struct write_request *r; (r = request_list_pop(locked));) {
    if (is_too_much(e, with(used, r), r)) {
      refuse(e, r, done);
      w->timed_out = true;
      continue;
    }
    used = with(used, r);
    if (r->admitted_cost) admission_leave(e, r); /* its wait is no sign of overload */
    if (r->stream && long_wait_of(&r->lock_holder) != LONG_WAIT_FOR_OWN_WORKER) r->stream->was_delayed = true;
    r->state = REQUEST_LOCKED;
    add(w, r);
  }
  if (engine_key_locks(e)->released || w->timed_out) requeue(e, true);
  engine_key_locks(e)->released = false;
}

void lock_waits_expire(dw_engine *e, uint64_t now_ns, struct request_list *done) {
  struct lock_waits *w = &e->writers.lock_waits;
  struct request_list all;
  request_list_take(&all, &w->list);
  for (struct write_request *r; (r = request_list_pop(&all));) {
    if (r->queued_ns + r->timeout_ns > now_ns || renew_own_wait(r, now_ns)) {
      request_list_push(&w->list, r);
    } else {
      refuse(e, r, done);
      w->timed_out = true;
    }
  }
  if (!w->timed_out || e->writers.log_busy) return;
  requeue(e, false);
  pipeline_kick(e);
}
