/* See policy.h. */
#include "engine/policy/policy.h"

#include "wal/base/status.h"

void commit_policy_add(struct commit_policy *all, const struct write_policy *one) {
  if (!one || !one->mode) {
    all->keeps_default = true;
    return;
  }
  if (one->mode > all->minimum.mode) all->minimum.mode = one->mode;
  if (one->acks > all->minimum.acks) all->minimum.acks = one->acks;
  if (one->regions > all->minimum.regions) all->minimum.regions = one->regions;
}

void commit_policy_apply(const struct commit_policy *p, bool writer_chose_mode, uint16_t cluster_acks,
                         struct block_need *need) {
  const struct write_policy *minimum = &p->minimum;
  if (!minimum->mode) return;
  if (minimum->mode > need->mode || !(writer_chose_mode || p->keeps_default)) need->mode = minimum->mode;
  if (need->mode == DW_ASYNC) need->acks = 0;
  if (minimum->mode == DW_ASYNC) return;
  /* Otherwise a restart or a live change of the node's mode could commit the write without its acknowledgements. */
  need->from_default = false;
  if (need->acks < cluster_acks) need->acks = cluster_acks;
  if (minimum->acks && minimum->acks >= need->acks) {
    need->acks = minimum->acks;
    need->default_acks = false;
  }
  if (minimum->regions > need->regions) need->regions = minimum->regions;
  if (minimum->mode != DW_SYNC) return;
  if (need->ack == DW_ACK_RECEIVED) need->ack = DW_ACK_DURABLE;
  need->durability = DW_DURABILITY_DISK;
}

/* A promotion asks all but `acks` voters, so it finds every write that at least `acks` followers have stored. In async
 * mode it asks only the candidate. */
int write_policy_check(const struct write_policy *p, const struct member_summary *rule) {
  if (p->mode < DW_SEMI_SYNC) return DW_OK;
  if (rule->mode == DW_ASYNC)
    return dw_fail(DW_INVALID, "the cluster is in async mode, so a promotion could lose writes that have met the "
                               "policy; run the cluster in semi-sync or sync mode, and give the other keys a "
                               "policy with mode=async");
  if (p->acks && p->acks < rule->acks)
    return dw_fail(DW_INVALID,
                   "promotions protect only writes that %u followers have acknowledged, but the policy has acks=%u; "
                   "raise the policy's acks or lower the cluster's",
                   rule->acks, p->acks);
  if (rule->voters && p->acks >= rule->voters)
    return dw_fail(DW_INVALID, "the policy has acks=%u, but only %u followers vote; add a member or lower acks",
                   p->acks, rule->voters - 1);
  if (p->regions && p->regions >= rule->regions)
    return dw_fail(DW_INVALID,
                   "ack-regions=%u needs voters in %u regions, but the cluster has them in %u; add a member in "
                   "another region, or see 'dabbawal member set'",
                   p->regions, p->regions + 1u, rule->regions);
  return DW_OK;
}
