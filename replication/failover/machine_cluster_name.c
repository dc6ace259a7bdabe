/* Whose is the cluster's name? Everything that the coordinator knows stands under a name that people choose, and two
 * clusters can be given the same one. So the id that a cluster's data carries stands there, too, put by
 * compare-and-swap:
 *
 *   - with the lease, by a node that has data: of two clusters that begin at the same moment one wins;
 *   - later, by whoever leads or streams from who leads: the first primary of all, which had no id before it led, and
 *     clusters whose nodes were older versions until now.
 *
 * It stays until an operator takes it away (dabbawal release). A node without an id may become anybody's: it takes part
 * as ever, and has the leader's id once it follows.
 */
#include <string.h>

#include "replication/failover/machine_internal.h"

bool failover_stranger(const struct failover *f) {
  const struct hash128 *owner = &f->view.cluster, *own = &f->st.cluster;
  return !hash128_zero(owner) && !hash128_zero(own) && !hash128_eq(owner, own);
}

/* Once for each view: an answer that was lost may have been done. */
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
