/* Makes a primary whose disk is full step down for a follower that has space. No I/O.
 *
 * For a limited time the node is treated as if its disk had failed: it releases the lease, is not a candidate, and
 * is not waited for. It never steps down for a follower that is low on space, which keeps the role from going back
 * and forth. If all disks are full, the primary stays and accepts deletes.
 */
#include "replication/failover/machine_internal.h"

#define SECOND 1000000000ull
/* An idle follower checks its disk every 5 s, so by now it has reported if its own disk filled up at the same time. */
#define FULL_FOR_NS (8 * SECOND)
#define RETRY_NS (60 * SECOND) /* if no follower took over */
#define YIELD_LEASES 2u        /* how long the followers get, in lease durations */

static bool caught_up(const struct failover_status *st, uint64_t node_id) {
  for (uint32_t i = 0; i < st->caught_up_count; i++)
    if (st->caught_up[i] == node_id) return true;
  return false;
}

/* Older releases do not report their space. They are worth a try only if this node cannot even apply deletes. */
static bool has_successor(const struct failover *f) {
  for (uint32_t i = 0; i < f->view.member_count; i++) {
    const struct failover_member *m = &f->view.members[i];
    const bool space = m->space == FO_SPACE_OK || (m->space == FO_SPACE_UNKNOWN && f->st.store_full);
    if (space && failover_eligible(f, m) && caught_up(&f->st, m->node_id)) return true;
  }
  return false;
}

static bool failover_allowed(const struct failover *f) {
  return f->reachable && !f->full && !f->view.paused &&
         (!f->opt.max_per_hour || failover_count_last_hour(f) < f->opt.max_per_hour);
}

void failover_judge_space(struct failover *f) {
  struct failover_yield *y = &f->yield;
  if (!f->st.disk_full || f->state != FO_LEADING)
    y->full_since_ns = 0;
  else if (!y->full_since_ns)
    y->full_since_ns = f->now;
  if (y->full_since_ns && f->now >= y->full_since_ns + FULL_FOR_NS && f->now >= y->next_ns && f->st.healthy &&
      failover_allowed(f) && has_successor(f)) {
    y->until_ns = f->now + YIELD_LEASES * f->opt.ttl_ns;
    y->next_ns = f->now + RETRY_NS;
  }
  y->active = f->st.healthy && f->now < y->until_ns;
  if (y->active) f->st.healthy = false;
}
