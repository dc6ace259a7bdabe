/* Lets the target of a switchover or of a manual promotion get the lease before a failover can replace it. No I/O.
 *
 * Such a successor is promoted first and asks the coordinator afterwards, so the leader key is vacant for a while.
 * The other nodes do not take it:
 *
 *   the old primary has handed over     it keeps the key until the other nodes can know about the successor
 *   a node has voted for the successor  it waits for as long as a promotion takes, and again after a restart
 *   the successor streams to a node     it waits until shortly after the stream ends
 *   a node lacks the successor's epoch  it waits while the successor's member key lasts
 *
 * Each wait has a limit, so a successor that dies, hangs or cannot reach the coordinator is still replaced.
 */
#include "replication/failover/machine_internal.h"

#define PROMOTION_NS 5000000000ull /* the default timeout of dw_promote */
#define PATIENCE_LEASES 3u         /* a node needs about two if each of its requests takes as long as it may */

static uint64_t promotion_ns(const struct failover *f) {
  return f->opt.ttl_ns < PROMOTION_NS ? f->opt.ttl_ns : PROMOTION_NS;
}

/* An automatic promotion claims its term in the record before it asks for votes. A node that has restarted since its
 * vote cannot tell whether that claim is new. */
static bool promised_to_failover(const struct failover *f) {
  const uint64_t claimed = f->view.record.term;
  return !f->successor.restarted && claimed > f->successor.led_term && f->st.promised_epoch >> 32 <= claimed;
}

static bool successor_has_failed(const struct failover *f) {
  for (const struct failover_member *m = f->view.members; m < f->view.members + f->view.member_count; m++)
    if (m->primary && m->epoch == f->st.epoch && !m->healthy) return true;
  return false;
}

/* A node that missed the vote could otherwise fetch the successor's log and replace it. */
static bool successor_is_ahead(const struct failover *f) {
  for (const struct failover_member *m = f->view.members; m < f->view.members + f->view.member_count; m++)
    if (m->primary && m->healthy && m->epoch > f->st.epoch && m->epoch > f->view.record.epoch)
      return failover_is_voter(f, m->node_id);
  return false;
}

/* The other nodes were asked for their votes before the successor began its epoch. */
static bool successor_has_begun(const struct failover *f) {
  return f->st.following[0] || f->st.epoch >= f->st.promised_epoch || failover_superseded(f);
}

void failover_successor_step(struct failover *f, bool voted) {
  struct failover_successor *s = &f->successor;
  /* A candidate's key has no epoch. If it keeps failing, it must not prolong the wait of a node that could succeed. */
  const bool led = f->view.has_leader && f->view.leader.epoch;
  if (led) s->led_term = f->view.record.term;
  if (voted || !s->since_ns) s->restarted = !voted && f->st.promised_epoch;
  if (voted || (led && !f->lost) || !f->reachable || !s->since_ns) s->since_ns = f->now;
  /* A restarted node can connect to its successor only once it is open. */
  if (voted || (s->restarted && !f->st.open)) s->voted_until_ns = f->now + promotion_ns(f);
  /* The age of the data says nothing here, because a primary confirms it only once it has the lease. */
  if (f->st.link_up && f->st.epoch >= f->st.promised_epoch) {
    s->voted_until_ns = 0;
    s->heard_until_ns = f->now + f->opt.candidate_wait_ns;
  }
  if (!f->st.healthy || successor_has_begun(f)) f->resign_at = 0;
}

void failover_keep_key_for_successor(struct failover *f) {
  if (f->st.handed_over) f->resign_at = f->now + promotion_ns(f);
}

bool failover_awaits_successor(const struct failover *f) {
  const struct failover_successor *s = &f->successor;
  const uint64_t recorded = f->view.record.epoch;
  if (f->st.primary || !f->view.has_record || f->now >= s->since_ns + PATIENCE_LEASES * f->opt.ttl_ns) return false;
  if (successor_is_ahead(f)) return true;
  if (f->now < s->voted_until_ns && f->st.promised_epoch > recorded && !promised_to_failover(f)) return true;
  return f->now < s->heard_until_ns && f->st.epoch > recorded && !successor_has_failed(f);
}
