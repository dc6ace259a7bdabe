/* See voters.h. */
#include "replication/membership/voters.h"

#include <string.h>

void voters_of(const struct member_record *r, dw_lsn pending_lsn, uint64_t node_id, const struct hash128 *incarnation,
               struct voters *v) {
  const bool joint = pending_lsn && !r->forced;
  memset(v, 0, sizeof *v);
  v->sets = joint ? 2 : 1;
  v->set[VOTERS_NEW] = (struct voter_set){.acks = r->acks, .mode = (dw_mode)r->mode};
  v->set[VOTERS_OLD] = (struct voter_set){.acks = r->old_acks, .mode = (dw_mode)r->old_mode};
  v->pending_lsn = pending_lsn;
  v->self_id = node_id;
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    const bool votes[VOTER_SETS] = {m->state == DW_MEMBER_VOTER, joint && m->was_voter};
    const bool self = member_is(m, node_id, incarnation);
    struct voter one = {.node_id = m->node_id, .incarnation = m->incarnation};
    for (unsigned s = 0; s < VOTER_SETS; s++) {
      if (!votes[s]) continue;
      v->set[s].voters++;
      v->set[s].self |= self;
      one.sets |= (uint8_t)(1u << s);
    }
    if (self || (!one.sets && m->state == DW_MEMBER_REMOVED) || v->count == DW_MAX_MEMBERS) continue;
    memcpy(one.address, m->address, sizeof one.address);
    v->other[v->count++] = one;
  }
}

uint32_t voters_promises(const struct voter_set *s) {
  return s->mode == DW_ASYNC || s->acks >= s->voters ? 1 : s->voters - s->acks;
}

uint32_t voters_blocking(const struct voter_set *s) {
  return s->voters + 1 - voters_promises(s);
}
