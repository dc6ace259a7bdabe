/* See voters.h. */
#include "replication/membership/voters.h"

#include <string.h>

static uint8_t region_id(struct voters *v, const char *name) {
  for (uint8_t id = 1; name[0] && id < REGION_IDS; id++) {
    if (!v->region[id][0]) memcpy(v->region[id], name, DW_REGION_BYTES);
    if (strcmp(v->region[id], name) == 0) return id;
  }
  return 0;
}

void voters_of(const struct member_record *r, dw_lsn pending_lsn, uint64_t node_id, const struct hash128 *incarnation,
               struct voters *v) {
  const bool joint = pending_lsn && !r->forced;
  memset(v, 0, sizeof *v);
  v->sets = joint ? 2 : 1;
  v->set[VOTERS_NEW] = (struct voter_set){.acks = r->acks, .mode = (dw_mode)r->mode, .regions = r->regions};
  v->set[VOTERS_OLD] = (struct voter_set){.acks = r->old_acks, .mode = (dw_mode)r->old_mode, .regions = r->old_regions};
  v->pending_lsn = pending_lsn;
  v->self_id = node_id;
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    const bool votes[VOTER_SETS] = {m->state == DW_MEMBER_VOTER, joint && m->was_voter};
    const char *region[VOTER_SETS] = {m->region, m->old_region};
    const bool self = member_is(m, node_id, incarnation);
    struct voter one = {.node_id = m->node_id, .incarnation = m->incarnation};
    for (unsigned s = 0; s < VOTER_SETS; s++) {
      if (!votes[s]) continue;
      one.sets |= (uint8_t)(1u << s);
      one.region[s] = region_id(v, region[s]);
      v->set[s].voters++;
      v->set[s].in_region[one.region[s]]++;
      v->set[s].self |= self;
      if (self) v->set[s].self_region = one.region[s];
    }
    if (self || (!one.sets && m->state == DW_MEMBER_REMOVED) || v->count == DW_MAX_MEMBERS) continue;
    memcpy(one.address, m->address, sizeof one.address);
    v->other[v->count++] = one;
  }
}

uint32_t voters_promises(const struct voter_set *s) {
  if (s->all) return s->voters;
  return s->mode == DW_ASYNC || s->acks >= s->voters ? 1 : s->voters - s->acks;
}

uint32_t voters_blocking(const struct voter_set *s) {
  return s->all ? s->voters : s->voters + 1 - voters_promises(s);
}

/* ---- regions ---------------------------------------------------------------------------------- */

uint32_t regions_spanned(const uint8_t in_region[REGION_IDS]) {
  uint32_t count = 0;
  for (unsigned id = 1; id < REGION_IDS; id++) count += in_region[id] != 0;
  return count;
}

uint64_t voters_since(const struct voters *v) {
  for (unsigned s = 0; s < v->sets; s++)
    if (v->set[s].regions.since) return v->set[s].regions.since;
  return 0;
}

region_mask voters_mask(const struct voters *v, const struct region_names *in_sync) {
  region_mask mask = 0;
  for (unsigned id = 1; id < REGION_IDS && v->region[id][0]; id++)
    if (region_names_has(in_sync, v->region[id])) mask |= 1u << id;
  return mask;
}

struct voter_set voters_within(const struct voter_set *whole, region_mask in_sync) {
  struct voter_set s = *whole;
  if (!s.regions.since) return s;
  s.all = in_sync == REGIONS_UNKNOWN;
  for (unsigned id = 0; id < REGION_IDS; id++) {
    if (region_counts(whole, in_sync, id)) continue;
    s.voters -= s.in_region[id];
    s.in_region[id] = 0;
  }
  if (s.voters == whole->voters) return s;
  const uint32_t regions = regions_spanned(s.in_region);
  s.self &= region_counts(whole, in_sync, s.self_region);
  if (s.voters && s.acks >= s.voters) s.acks = s.voters - 1;
  if (regions && s.regions.acks >= regions) s.regions.acks = (uint8_t)(regions - 1);
  return s;
}

bool voters_outnumber_by_region(const struct voter_set *s, const uint8_t promised[REGION_IDS]) {
  uint8_t rest[REGION_IDS];
  if (!s->regions.acks || s->all || !s->voters) return false;
  for (unsigned id = 0; id < REGION_IDS; id++) rest[id] = s->in_region[id] > promised[id];
  return regions_spanned(rest) <= s->regions.acks;
}
