/* Chooses between the node's own options and its membership record (struct failover_membership). No I/O.
 *
 * A node that is not a voter publishes priority 0. That alone is not enough, because a removed node may not know yet
 * that it was removed. Each node therefore checks the other nodes' keys against its own record. */
#include "replication/failover/machine_internal.h"

static bool has_record(const struct failover *f) {
  return f->st.membership.voter_count != 0;
}

uint32_t failover_nodes(const struct failover *f) {
  return has_record(f) ? f->st.membership.voter_count : f->opt.nodes;
}

uint32_t failover_acks(const struct failover *f) {
  return has_record(f) ? f->st.membership.acks : f->opt.acks;
}

uint32_t failover_priority(const struct failover *f) {
  if (f->st.membership.no_vote) return 0;
  return has_record(f) ? f->st.membership.priority : f->opt.priority;
}

const char *failover_region(const struct failover *f) {
  return has_record(f) ? f->st.membership.region : f->opt.region;
}

bool failover_is_voter(const struct failover *f, uint64_t node_id) {
  const struct failover_membership *m = &f->st.membership;
  for (uint32_t i = 0; i < m->voter_count; i++)
    if (m->voters[i] == node_id) return true;
  return !has_record(f);
}

uint64_t failover_members_version(const struct failover *f) {
  if (has_record(f) && !f->st.membership.pending) return f->st.membership.version;
  return f->view.has_record ? f->view.record.members_version : 0;
}

bool failover_members_outdated(const struct failover *f) {
  return f->view.has_record && f->st.membership.version < f->view.record.members_version;
}

static bool lacks_change(const struct failover *f) {
  return f->lost && !f->st.removed && failover_members_outdated(f);
}

static bool may_have_change(const struct failover *f, const struct failover_member *m) {
  const bool longer = m->epoch > f->st.epoch || (m->epoch == f->st.epoch && m->durable_lsn > f->st.durable_lsn);
  const bool dead = f->view.has_leader && f->view.leader.node_id == m->node_id;
  return longer && !dead && m->has_data && m->node_id != f->opt.node_id && failover_is_voter(f, m->node_id);
}

bool failover_members_source_unlisted(const struct failover *f) {
  for (uint32_t i = 0; i < f->view.member_count; i++)
    if (may_have_change(f, &f->view.members[i])) return false;
  return lacks_change(f);
}

const struct failover_member *failover_members_source(const struct failover *f) {
  const struct failover_member *source = NULL;
  if (!lacks_change(f)) return NULL;
  for (const struct failover_member *m = f->view.members; m < f->view.members + f->view.member_count; m++) {
    if (!may_have_change(f, m)) continue;
    if (failover_eligible(f, m)) return NULL;
    if (!source || failover_compare(&f->opt, m, source) > 0) source = m;
  }
  return source;
}

bool failover_eligible(const struct failover *f, const struct failover_member *m) {
  return m->healthy && m->has_data && m->priority && failover_is_voter(f, m->node_id) &&
         !failover_out_of_sync(f, m->region);
}
