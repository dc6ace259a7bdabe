/* A primary that has its role for a time only: a coordinator's lease (replication/failover/machine.h).
 *
 * Whoever is promoted after the lease has ended may have acknowledged writes that this node knows nothing of. The
 * driver demotes it before that; but a process that was stopped, or a machine that slept, wakes up with its lease gone
 * and readers in its sockets. So what must be of now - STRONG and BOUNDED reads here, the answers to followers'
 * probes - looks at the clock itself.
 *
 * Looking once is enough, whenever it is between the question and the answer: while the lease held this node had all
 * that was committed, and it does not forget any of it.
 *
 * Likewise no write is begun past the lease. One that waits for followers could not be acknowledged anyway once they
 * have promised a newer epoch; an asynchronous one would be answered and then be nowhere but here.
 *
 * Whoever leads is replaced if its disk hangs (disk_watchdog.h), and that shows only while something is asked of the
 * disk. Where nobody writes, one byte is written now and then, so that the next writer finds a primary that can serve
 * him.
 */
#include "engine/role/lease_end.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"

bool lease_writes_over(dw_engine *e) {
  return e->tenure.writes_until_ns != UINT64_MAX && engine_now_ns(e) >= e->tenure.writes_until_ns;
}

bool engine_lease_over(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  bool over = is_primary(e) && lease_writes_over(e) && !e->tenure.writes_acks;
  pthread_mutex_unlock(&e->mu);
  return over;
}

bool engine_lease_holds(dw_engine *e) {
  uint64_t until = atomic_load_explicit(&e->tenure.lease_until_ns, memory_order_acquire);
  return until == UINT64_MAX || engine_now_ns(e) < until;
}

bool engine_has_lease(dw_engine *e) {
  return atomic_load(&e->tenure.lease_until_ns) != UINT64_MAX && engine_lease_holds(e);
}

void engine_lease(dw_engine *e, uint64_t until_ns, uint64_t writes_until_ns, uint32_t acks) {
  pthread_mutex_lock(&e->mu);
  bool held = engine_lease_holds(e);
  atomic_store_explicit(&e->tenure.lease_until_ns, until_ns, memory_order_release);
  e->tenure.writes_until_ns = writes_until_ns;
  e->tenure.writes_acks = acks;
  if (!held) pipeline_moved(e);
  pthread_mutex_unlock(&e->mu);
}

void engine_restrict(dw_engine *e, uint32_t acks) {
  pthread_mutex_lock(&e->mu);
  e->tenure.restrict_acks = acks;
  pthread_mutex_unlock(&e->mu);
}

#define TOUCH_NS 5000000000ull

/* LOCK is there and open, and nobody reads it. */
static int touch(dw_engine *e) {
  struct iovec byte = {.iov_base = "\n", .iov_len = 1};
  disk_begin(e, DISK_TOUCH);
  int rc = e->env->ops->pwritev(e->lock, 0, &byte, 1);
  if (rc == DW_OK) rc = e->env->ops->fdatasync(e->lock);
  disk_end(e, DISK_TOUCH);
  return rc;
}

uint64_t lease_next_touch(const dw_engine *e) {
  return e->tenure.writes_until_ns == UINT64_MAX ? UINT64_MAX : e->tenure.touched_ns + TOUCH_NS;
}

void lease_touch_disk(dw_engine *e) {
  uint64_t now = engine_now_ns(e);
  if (now - e->tenure.touched_ns < TOUCH_NS) return;
  e->tenure.touched_ns = now;
  pthread_mutex_lock(&e->mu);
  bool idle = e->gate.written == e->tenure.touched_lsn,
       leads = is_primary(e) && !e->tenure.fenced && e->tenure.writes_until_ns != UINT64_MAX;
  e->tenure.touched_lsn = e->gate.written;
  pthread_mutex_unlock(&e->mu);
  if (!idle || !leads) return;
  int rc = touch(e);
  if (rc == DW_NO_SPACE) rc = DW_OK; /* it answers; disk_space.c speaks of that */
  if (rc && !e->tenure.touch_failed)
    engine_log(e, DW_LOG_WARN, "this idle primary's periodic test write to its disk failed: %s", dw_last_error());
  e->tenure.touch_failed = rc != DW_OK;
}
