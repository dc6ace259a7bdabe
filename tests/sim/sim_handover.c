/* Simulates a primary that is told to stop, like coordinated_hand_over. It asks the eligible followers to take
 * over, best first, and then stops whatever the result.
 *
 *   stop requested --> get candidates from the coordinator (at most 4 s) --> ask each one that is streaming --> stop
 */
#include "tests/sim/failover/sim_lease.h"

#include "wal/base/status.h"

#define ALL_NS (3 * SEC)
#define HEIRS_NS (4 * SEC)
#define PING_NS (500 * MS)
#define READY_LAG_MS 1000u

static bool leads(const struct lease_run *r) {
  dw_status *s = r->w->lease->status;
  return r->n->state == NODE_UP && dw_status_get(r->n->e, s) == DW_OK && s->role == DW_PRIMARY && !s->fenced;
}

static bool ready(const struct lease_run *r, uint64_t id) {
  const dw_status *s = r->w->lease->status; /* as `leads` has left it */
  struct uncounted u;
  uncounted_get(r->n->e, &u);
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].node_id == id)
      return s->followers[i].state == DW_PEER_STREAMING && s->followers[i].lag_ms < READY_LAG_MS &&
             !uncounted_has(&u, id);
  return false;
}

/* Who does not answer a PING is not asked. */
static bool answers(const struct lease_run *r, const struct sim_node *n) {
  const struct world *w = r->w;
  bool silent = w->blocked_until[r->n->idx][n->idx] > w->now || w->blocked_until[n->idx][r->n->idx] > w->now;
  return node_up(n) && !silent && n->freeze_ns <= w->now && n->stall_ns <= w->now;
}

bool handover_ends(struct lease_run *r) {
  struct lease_handover *h = &r->handover;
  struct world *w = r->w;
  if (!h->began_ns) {
    h->began_ns = w->now;
    h->since_ns = node_mono(r->n);
    if (!leads(r)) return true;
  }
  if (!h->known) {
    h->known = failover_heirs(r->f, h->since_ns, h->ids, &h->count);
    if (!h->known) return w->now >= h->began_ns + HEIRS_NS;
    h->began_ns = w->now;
  }
  if (h->asked && w->node[h->asked - 1].asking && w->now < h->began_ns + ALL_NS) return false;
  if (w->now < h->pause_ns) return false;
  for (; h->next < h->count && leads(r) && w->now < h->began_ns + ALL_NS;) {
    uint64_t id = h->ids[h->next++];
    struct sim_node *n = &w->node[id - 1];
    if (!ready(r, id)) continue;
    if (!answers(r, n)) {
      h->pause_ns = w->now + PING_NS;
      return false;
    }
    uint64_t left_ms = (h->began_ns + ALL_NS - w->now) / MS;
    if (!roles_take_over(w, n, (uint32_t)left_ms / 2 + 1)) continue;
    h->asked = id;
    return false;
  }
  return true;
}
