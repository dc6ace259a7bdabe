/* Admission control for the writes of all clients.
 *
 * The engine queues a loop's writes even if its queue is full (engine/commit/submit/write_burst.h), so these limits are
 * what bounds them. The writes of workers (large_command.c) and blocking commands are not counted; a connection has at
 * most one of those.
 *
 * A connection that finds no capacity joins its loop's waiting line. While any connection on any loop is waiting, new
 * writers also join a line; otherwise busy clients would take all freed capacity and starve the waiting ones. When
 * writes complete, the loops are woken and resume as many connections as the limits allow.
 *
 * Under overload, a connection waits until the engine admits its next write, and is not read meanwhile. The engine
 * refuses the write only after that wait has reached the write's timeout.
 *
 * While the store is behind, a connection that writes in bulk also waits for its turn (engine/store/write_pacing.h). */
#include "replication/server/resp/exec/writes/write_admission.h"

#include "engine/core/diagnostics/latency_stats.h"
#include "engine/core/memory_plan.h"
#include "engine/policy/policies.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/policy/command_policy.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define SECOND_NS 1000000000ull
#define LONG_WAIT_NS 100000000ull  /* from here on, a delayed write goes before newer ones */
#define WAITER_GONE_NS 20000000ull /* twice the longest interval at which a loop retries its connections */

void admission_init(struct room *r, const struct memory_plan *plan) {
  r->max_count = plan->queue_count / 2 < SERVER_INFLIGHT_MAX ? plan->queue_count / 2 : SERVER_INFLIGHT_MAX;
  r->max_bytes = plan->queue / 2;
}

bool admission_has_capacity(const struct resp_server *s) {
  /* Sequentially consistent with `waiters`: a new waiter either sees a completed write, or is seen by its
   * completion. */
  return atomic_load(&s->room.inflight) < s->room.max_count && atomic_load(&s->room.bytes) < s->room.max_bytes;
}

static bool delay(struct conn *c) {
  c->write_stream.was_delayed = true;
  poll_begin(c, BLOCK_PACING);
  return true;
}

static bool waits_for_pacing(struct conn *c) {
  if (!pacing_active(c->s->room.pacing) || c->l->finishing || server_now_ns() >= c->blocking.paced.next_ns) {
    c->blocking.paced.next_ns = 0;
    return false;
  }
  return delay(c);
}

/* The daemon's general limit spares administrators. */
uint32_t admission_user_rate(struct conn *c) {
  if (!c->access.login.user) return 0;
  const uint32_t own = policy_write_rate(c->s->e, auth_user_id(c)), general = c->s->opt.user_write_rate;
  return own ? own : general && !auth_has_permissions(c, PERM_ADMIN) ? general : 0;
}

static _Atomic uint64_t *user_account(struct conn *c) {
  return &c->s->room.user_paid_ns[auth_user_id(c) % USER_RATE_SLOTS];
}

/* A user may run ahead of the rate by one second's worth of writes. */
int admission_charge_user(struct conn *c) {
  const uint32_t rate = admission_user_rate(c);
  if (!rate) return DW_OK;
  _Atomic uint64_t *account = user_account(c);
  const uint64_t now = server_now_ns();
  uint64_t paid = *account;
  do {
    if (paid > now + SECOND_NS && !c->bulk) {
      const uint64_t wait_ms = (paid - now - SECOND_NS) / 1000000 + 1;
      const uint64_t hint_ms = wait_ms + now / 1000 % (wait_ms + 10); /* the clock gives the jitter */
      latency_stats_add_rate_refusal(c->s->e);
      return dw_fail(
          DW_OVERLOADED,
          "retry-after-ms=%llu nothing was written: this user has exceeded the limit of %u writes per second; "
          "try again later",
          (unsigned long long)hint_ms, rate);
    }
  } while (!atomic_compare_exchange_weak(account, &paid, (paid > now ? paid : now) + SECOND_NS / rate));
  return DW_OK;
}

/* After DW.BULK a connection waits without a time limit, also for its user's rate limit. */
static bool bulk_waits(struct conn *c) {
  const bool within_rate = !admission_user_rate(c) || *user_account(c) <= server_now_ns() + SECOND_NS;
  if (within_rate && (!admission_priority(c->s->e, PRIORITY_BULK) || engine_admits_bulk(c->s->e))) return false;
  return delay(c);
}

/* A long pipeline would take all capacity that becomes free. So while a write of the same priority has waited long,
 * those that have waited less than half as long stand back. A race between loops only changes who goes first. */
static bool admitted_in_turn(struct conn *c, enum write_priority priority, uint64_t since, uint64_t now) {
  struct longest_wait *longest = &c->s->room.longest[priority];
  const uint64_t oldest = now < longest->seen_ns + WAITER_GONE_NS ? least(longest->since_ns, now) : now;
  if (now - oldest > LONG_WAIT_NS && now - since < (now - oldest) / 2) return false;
  if (engine_admits(c->s->e, priority)) return true;
  if (since <= oldest) {
    longest->since_ns = since;
    longest->seen_ns = now;
  }
  return false;
}

/* Only an admitted write restarts the time, so that a pipeline that makes no progress waits for one timeout in all. */
bool admission_overload_waits(struct conn *c, const struct cmd *cmd) {
  struct conn_blocking *b = &c->blocking;
  b->admitted = false;
  if (c->l->finishing) return false;
  if (c->bulk) return bulk_waits(c);
  if (!admission_priority(c->s->e, PRIORITY_NORMAL)) return false;
  const uint64_t now = server_now_ns(), since = b->delayed_since_ns ? b->delayed_since_ns : now;
  b->admitted = admitted_in_turn(c, command_policy_priority(c, cmd), since, now);
  b->delayed_since_ns = b->admitted ? 0 : since;
  if (b->admitted || now - since >= engine_write_timeout_ns(c->s->e, &c->write)) return false;
  return delay(c);
}

struct write_source admission_source(struct conn *c, size_t bytes) {
  const bool has_waited = c->bulk || c->blocking.admitted;
  c->blocking.admitted = false;
  return (struct write_source){.stream = &c->write_stream,
                               .priority = admission_priority(c->s->e, c->bulk ? PRIORITY_BULK : PRIORITY_NORMAL),
                               .expected_bytes = (uint32_t)least(bytes, INT32_MAX),
                               .has_waited = has_waited};
}

bool admission_request_capacity(struct conn *c) {
  struct room *r = &c->s->room;
  struct conn_list *line = &c->l->line;
  if (admission_has_capacity(c->s) &&
      (c->blocking.has_turn || !atomic_load_explicit(&r->waiters, memory_order_relaxed)))
    return true;
  set_block(c, BLOCK_ADMISSION);
  c->write_stream.was_delayed = true;
  c->blocking.line_prev = line->tail;
  c->blocking.line_next = NULL;
  *(line->tail ? &line->tail->blocking.line_next : &line->head) = c;
  line->tail = c;
  c->blocking.in_line = true;
  c->blocking.has_turn = false;
  atomic_fetch_add(&r->waiters, 1);
  if (admission_has_capacity(c->s)) uv_async_send(&c->l->wake); /* a write that completed just now saw no waiter */
  return false;
}

bool admission_request(struct conn *c, const struct cmd *cmd) {
  if (c->blocking.paced.next_ns && waits_for_pacing(c)) return false;
  return !admission_overload_waits(c, cmd) && admission_request_capacity(c);
}

void admission_leave_line(struct conn *c) {
  struct conn_list *line = &c->l->line;
  if (!c->blocking.in_line) return;
  *(c->blocking.line_prev ? &c->blocking.line_prev->blocking.line_next : &line->head) = c->blocking.line_next;
  *(c->blocking.line_next ? &c->blocking.line_next->blocking.line_prev : &line->tail) = c->blocking.line_prev;
  c->blocking.in_line = false;
  atomic_fetch_sub(&c->s->room.waiters, 1);
}

void admission_write_started(struct resp_server *s, const struct pending_write *p) {
  if (p->waiter) return;
  atomic_fetch_add(&s->room.inflight, 1);
  atomic_fetch_add(&s->room.bytes, p->bytes);
  if (pacing_active(s->room.pacing)) pacing_charge(s->room.pacing, &p->c->blocking.paced, p->bytes, server_now_ns());
}

void admission_write_ended(struct resp_server *s, const struct pending_write *p) {
  if (p->waiter) return;
  atomic_fetch_sub(&s->room.inflight, 1);
  atomic_fetch_sub(&s->room.bytes, p->bytes);
  /* A short command such as APPEND or EXPIRE can log a long value, whose size was unknown when the write started. */
  if (p->logged_bytes > p->bytes && pacing_active(s->room.pacing))
    pacing_charge(s->room.pacing, &p->c->blocking.paced, p->logged_bytes - p->bytes, server_now_ns());
}

void admission_wake_loops(struct resp_server *s) {
  for (unsigned i = 0; atomic_load(&s->room.waiters) && i < s->loop_count; i++) uv_async_send(&s->loops[i]->wake);
}

void admission_resume_waiters(struct resp_loop *l) {
  const struct conn *last = l->line.tail;
  for (struct conn *c = l->line.head; c && admission_has_capacity(l->s); c = l->line.head) {
    const bool end = c == last; /* a connection that has to wait again is queued after `last` */
    admission_leave_line(c);
    c->blocking.has_turn = true;
    conn_resume(c);
    if (end) break;
  }
}
