#include "replication/membership/removed_nodes.h"

bool removed_by_record(const struct member_record *r, const struct hash128 *cluster_id, uint64_t node_id,
                       const struct hash128 *incarnation) {
  const struct member_entry *m = member_record_find(r, node_id, incarnation);
  return m && m->state == DW_MEMBER_REMOVED && hash128_eq(&r->cluster_id, cluster_id);
}

/* Only one record is pending at a time, so the removals that it inherits are committed. */
static bool committed_removal(const struct member_record *r, bool pending, const struct member_entry *m) {
  return m->state == DW_MEMBER_REMOVED && (!pending || r->forced || !m->was_member);
}

const struct member_entry *removed_for_good(const struct member_record *r, bool pending, uint64_t node_id,
                                            const struct hash128 *incarnation) {
  const bool by_id = !incarnation || hash128_zero(incarnation);
  const struct member_entry *found = NULL;
  if (!r || !node_id) return NULL;
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    if (by_id ? m->node_id != node_id : !member_is(m, node_id, incarnation)) continue;
    if (!committed_removal(r, pending, m)) return NULL;
    found = m;
  }
  return found;
}

bool removal_names(const struct msg_removal *m, const struct hash128 *cluster_id, uint64_t node_id,
                   const struct hash128 *incarnation) {
  return m->node_id == node_id && hash128_eq(&m->incarnation, incarnation) && hash128_eq(&m->cluster_id, cluster_id);
}
