/* The rules of policies: how they combine, what they require of a write, and which ones a cluster can keep. No I/O. */
#ifndef DW_ENGINE_POLICY_POLICY_H
#define DW_ENGINE_POLICY_POLICY_H

#include "engine/commit/write_rules.h"
#include "engine/membership/member_record.h"

/* Adds the policy of one key. NULL means that the key has none. */
void commit_policy_add(struct commit_policy *, const struct write_policy *);

/* Makes a write's needs meet the policy. The policy's mode also replaces the node's default, unless the writer chose a
 * mode or acknowledgements. `cluster_acks` is the default number of acknowledgements. */
void commit_policy_apply(const struct commit_policy *, bool writer_chose_mode, uint16_t cluster_acks,
                         struct block_need *);

/* Returns DW_INVALID, with advice, if the cluster cannot meet the policy, or if a promotion could
 * lose a write that has met it. Without peers and a membership record, `voters` is 0. */
int write_policy_check(const struct write_policy *, const struct member_summary *);

#endif
