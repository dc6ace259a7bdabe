/* See ack_regions.h. */
#include "replication/stream/acks/ack_regions.h"

#include "wal/base/minmax.h"

/* A write is in k other regions when it is in k + 1 regions, so the primary's own region is counted like any other. */
static void find_positions(const struct ack_quorum *q, unsigned s, region_mask in_sync, const struct voter_set *set,
                           struct region_marks *out) {
  dw_lsn durable[REGION_IDS] = {0};
  uint8_t connected[REGION_IDS] = {0};
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    if (!quorum_votes(q, f, s, in_sync)) continue;
    durable[f->region_of[s]] = greatest(durable[f->region_of[s]], f->durable);
    connected[f->region_of[s]] |= quorum_is_streaming(f);
  }
  if (set->self) {
    durable[set->self_region] = UINT64_MAX;
    connected[set->self_region] = 1;
  }
  out->connected = regions_spanned(connected);
  out->connected -= out->connected > 0;
  for (uint32_t k = 0; k <= out->others && k < DW_MAX_REGIONS; k++) {
    unsigned best = 1;
    for (unsigned id = 2; id < REGION_IDS; id++)
      if (durable[id] > durable[best]) best = id;
    if (k) out->durable[k - 1] = durable[best];
    durable[best] = 0;
  }
}

static void cap(struct ack_marks *marks, dw_lsn lsn) {
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++)
    for (uint32_t k = 0; k < marks->known; k++) marks->mark[level][k] = least(marks->mark[level][k], lsn);
}

/* Lets all voters that are in sync stand for any higher number of followers. */
static void reduce(const struct voter_set *set, struct ack_marks *marks) {
  const uint32_t followers = set->voters - 1;
  marks->regions.reduced = true;
  marks->regions.followers = followers;
  marks->known = DW_MAX_ACKS;
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++) {
    /* Without the primary's vote, one follower stands in for it, and the marks no longer show that follower. */
    const dw_lsn all = followers ? marks->mark[level][followers - 1] : set->self ? UINT64_MAX : 0;
    for (uint32_t k = followers; k < DW_MAX_ACKS; k++) marks->mark[level][k] = all;
  }
}

void quorum_add_regions(const struct ack_quorum *q, unsigned s, region_mask in_sync, const struct voter_set *set,
                        struct ack_marks *marks) {
  struct region_marks *r = &marks->regions;
  const uint32_t regions = regions_spanned(set->in_region);
  r->required = q->set[s].regions.acks != 0;
  r->others = regions ? regions - 1 : 0;
  if (r->others) find_positions(q, s, in_sync, set, r);
  if (set->voters && set->voters < q->set[s].voters) reduce(set, marks);
  if (set->regions.acks) cap(marks, r->durable[set->regions.acks - 1]);
  if (r->connected < set->regions.acks) r->state = REGIONS_TOO_FEW;
  if (!set->all || set->voters < 2) return;
  cap(marks, marks->mark[LEVEL_DURABLE][set->voters - 2]);
  if (marks->connected < set->voters - 1) r->state = REGIONS_NEED_ALL_VOTERS;
}

void region_marks_intersect(struct region_marks *out, const struct region_marks *other) {
  if (other->reduced && (!out->reduced || other->followers < out->followers)) out->followers = other->followers;
  out->reduced |= other->reduced;
  out->required |= other->required;
  if (other->state > out->state) out->state = other->state;
  if (other->others < out->others) out->others = other->others;
  if (other->connected < out->connected) out->connected = other->connected;
  for (unsigned k = 0; k < DW_MAX_REGIONS - 1; k++) out->durable[k] = least(out->durable[k], other->durable[k]);
}
