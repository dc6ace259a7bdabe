/* Detects two clusters that were given the same name. The coordinator keeps all state under a name that the operator
 * chooses, so the id of the cluster that owns the name is stored there too. It is written by compare-and-swap:
 *
 *   - together with the lease, by a node that has data, so that one of two clusters that start together wins;
 *   - later, by the leader or a node that streams from it. This covers the very first primary, which had no id before
 *     it led, and clusters that were upgraded from an older release.
 *
 * The id stays until an operator removes it (dabbawal release). A node without an id can join any cluster: it takes
 * part as usual, and adopts the leader's id when it follows.
 */
#include <string.h>

#include "replication/failover/machine_internal.h"

bool failover_stranger(const struct failover *f) {
  const struct hash128 *owner = &f->view.cluster, *own = &f->st.cluster;
  return !hash128_zero(owner) && !hash128_zero(own) && !hash128_eq(owner, own);
}

/* At most one claim per view, because a request whose answer was lost may have succeeded. */
bool failover_may_claim(const struct failover *f) {
  const struct failover_view *v = &f->view;
  if (!f->seen || f->full || f->view_sent_ns <= f->last_ns[FO_CLAIM]) return false;
  if (!hash128_zero(&v->cluster) || hash128_zero(&f->st.cluster) || !v->has_leader || !v->leader.epoch) return false;
  if (v->leader.node_id == f->opt.node_id) return f->state == FO_LEADING && v->leader.lease == f->lease;
  return f->st.at_tail && strcmp(v->leader.address, f->st.following) == 0;
}

void failover_drop_strangers(const struct failover *f, struct failover_view *v) {
  const struct hash128 *ours = hash128_zero(&v->cluster) ? &f->st.cluster : &v->cluster;
  uint32_t kept = 0;
  for (uint32_t i = 0; i < v->member_count; i++) {
    const struct hash128 *theirs = &v->members[i].cluster;
    if (hash128_zero(ours) || hash128_zero(theirs) || hash128_eq(ours, theirs)) v->members[kept++] = v->members[i];
  }
  v->member_count = kept;
}
