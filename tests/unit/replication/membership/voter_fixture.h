/* Counts acknowledgements and promises by the record of member_records.h. Node 1 is the primary. */
#ifndef DW_TESTS_VOTER_FIXTURE_H
#define DW_TESTS_VOTER_FIXTURE_H

#include "replication/election/promotion.h"
#include "replication/stream/acks/ack_voters.h"
#include "tests/unit/replication/membership/member_records.h"

#define RECORD_LSN 10
#define BIT(node) (1u << (node))

static struct voters voters;
static struct peer_ids ids;
static struct ack_quorum q;
static struct ack_marks marks;
static char connections[100];

static inline void teardown(void) {
  quorum_free(&q);
}

static inline void count_marks(void) {
  (void)quorum_judge(&q, &ids, UINT64_MAX / 2);
  quorum_boil(&q, &marks);
}

static inline void use_record(dw_lsn pending_lsn) {
  static struct peer_ids before;
  before = ids;
  voters_of(&r, pending_lsn, 1, directory(1), &voters);
  peer_ids_init(&ids, true, 1, 0);
  peer_ids_add_voters(&ids, &voters, &before);
  count_marks();
}

static inline void start_primary(dw_lsn pending_lsn) {
  quorum_free(&q);
  peer_ids_init(&ids, true, 1, 0);
  use_record(pending_lsn);
}

static inline void acknowledge_from(unsigned node, unsigned number, dw_lsn received, dw_lsn durable) {
  const struct msg_hello hello = {.node_id = node, .incarnation = *directory(number)};
  void *superseded = NULL;
  ck_assert_int_eq(quorum_admit(&q, &connections[number], &hello, "", 1, &superseded), DW_OK);
  quorum_state(&q, &connections[number], DW_PEER_STREAMING, 1);
  (void)quorum_marks(&q, &connections[number], &(struct msg_ack){.received = received, .durable = durable}, 1);
  count_marks();
}

static inline void acknowledge(unsigned node, dw_lsn lsn) {
  acknowledge_from(node, node, lsn, lsn);
}

static struct promotion p;
static struct region_record stored_regions; /* what the coordinator has */

/* Runs a promotion by `r`, in which the nodes in `reachable` promise, and those in `emptied` have a new directory. */
static inline bool is_elected(unsigned candidate, dw_lsn pending_lsn, unsigned reachable, unsigned emptied) {
  const struct promotion_self self = {.durable = {.epoch = 1, .lsn = 5}};
  voters_of(&r, pending_lsn, candidate, directory(candidate), &voters);
  promotion_start(
      &p,
      &(struct promotion_config){
          .node_id = candidate, .peers = voters.count, .mode = (dw_mode)r.mode, .timeout_ns = 1000, .voters = &voters},
      &self, 0);
  if (promotion_next(&p) == PROMOTION_READ_REGIONS) promotion_regions_read(&p, &stored_regions, 0);
  for (int round = 0; round < 2; round++) {
    for (size_t i = 0; i < voters.count; i++) {
      const unsigned node = (unsigned)voters.other[i].node_id;
      enum fence_what what;
      if (!promotion_wants(&p, i, &what)) continue;
      ck_assert_msg(voters.other[i].sets, "a learner is asked");
      promotion_asked(&p, i);
      const struct msg_fenced answer = {.node_id = node,
                                        .incarnation = *directory(emptied & BIT(node) ? 99 : node),
                                        .role = DW_FOLLOWER,
                                        .has_data = true,
                                        .verdict = what == FENCE_ASK ? FENCE_TOLD : FENCE_PROMISED,
                                        .durable = self.durable};
      if (reachable & BIT(node))
        promotion_answer(&p, i, &answer, 1);
      else
        promotion_unreachable(&p, i, "down", 1);
    }
    if (promotion_next(&p) == PROMOTION_PROMISE_SELF) promotion_promised(&p, DW_OK, "", &self, 1);
  }
  ck_assert_int_ne(promotion_next(&p), PROMOTION_WAIT);
  return promotion_next(&p) == PROMOTION_BEGIN || promotion_next(&p) == PROMOTION_CLAIM;
}

#endif
