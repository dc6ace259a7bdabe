/* The rules of policies: how they combine, what they require of a write, and which ones a cluster can keep. No I/O. */
#ifndef DW_ENGINE_POLICY_POLICY_H
#define DW_ENGINE_POLICY_POLICY_H

#include "dabbawal_members.h"
#include "wal/format.h"

/* The minimum for a write. All zero requires nothing. */
struct write_policy {
  uint8_t mode;    /* a dw_mode; DW_MODE_DEFAULT keeps the node's mode */
  uint8_t acks;    /* followers; 0 keeps the cluster's number */
  uint8_t regions; /* other regions */
};

/* The strictest policy of a commit's keys and its user. It starts zeroed. */
struct commit_policy {
  struct write_policy minimum;
  bool keeps_default; /* a key has no policy with a mode, so the commit must not be weaker than the node's default */
};
/* Adds the policy of one key. NULL means that the key has none. */
void commit_policy_add(struct commit_policy *, const struct write_policy *);

/* Makes a write's needs meet the policy. The policy's mode also replaces the node's default, unless the writer chose a
 * mode or acknowledgements. `cluster_acks` is the default number of acknowledgements. */
void commit_policy_apply(const struct commit_policy *, bool writer_chose_mode, uint16_t cluster_acks,
                         struct block_need *);

/* What promotions assume. */
struct promotion_rule {
  dw_mode mode;
  uint32_t acks;
  uint32_t voters;  /* including the primary; 0 if unknown, because there are no peers and no membership record */
  uint32_t regions; /* that have voters */
};
/* Returns DW_INVALID, with advice, if the cluster cannot meet the policy, or if a promotion could
 * lose a write that has met it. */
int write_policy_check(const struct write_policy *, const struct promotion_rule *);

#endif
