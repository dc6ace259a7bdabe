/* The commit gate: what may be acknowledged, block by block. */
#include <stdlib.h>

#include "tests/support/check_main.h"
#include "engine/commit/commit_gate.h"

#define MS 1000000ull
static struct commit_gate gate;

static void setup(void) {
  gate_init(&gate, 0, 100 * MS);
}
static void teardown(void) {
  gate_free(&gate);
}

static struct block_need need(int mode, int ack, int acks, int durability) {
  return (struct block_need){
      .mode = (uint8_t)mode, .ack = (uint8_t)ack, .acks = (uint16_t)acks, .durability = (uint8_t)durability};
}

static void push(dw_lsn last, struct block_need n, uint64_t deadline) {
  ck_assert_int_eq(gate_reserve(&gate, 1), DW_OK);
  gate_push(&gate, &(struct gate_entry){.last_lsn = last, .commits = 1, .need = n, .deadline_ns = deadline});
}

static void marks(uint32_t connected, dw_lsn received, dw_lsn durable, dw_lsn applied) {
  struct ack_marks m = {.connected = connected, .known = connected};
  for (uint32_t i = 0; i < connected; i++) {
    m.mark[LEVEL_RECEIVED][i] = received;
    m.mark[LEVEL_DURABLE][i] = durable;
    m.mark[LEVEL_APPLIED][i] = applied;
  }
  gate_marks(&gate, &m);
}

START_TEST(an_async_os_block_commits_once_written_and_a_disk_block_once_durable) {
  push(1, need(DW_ASYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_OS), UINT64_MAX);
  push(2, need(DW_ASYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_DISK), UINT64_MAX);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 0);
  gate_local(&gate, 2, 0, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 1);
  gate_local(&gate, 2, 2, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 2);
}
END_TEST

START_TEST(a_sync_block_waits_for_its_followers_and_holds_back_what_stands_behind_it) {
  push(1, need(DW_SYNC, DW_ACK_DURABLE, 2, DW_DURABILITY_OS), 10 * MS);
  push(2, need(DW_ASYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_OS), UINT64_MAX);
  gate_local(&gate, 2, 2, 0);
  marks(1, 2, 2, 2);
  gate_advance(&gate, 1000 * MS); /* time does not help in sync mode */
  ck_assert_uint_eq(gate.commit, 0);
  marks(2, 2, 0, 0); /* received is not durable */
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 0);
  marks(2, 2, 1, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 2);
}
END_TEST

START_TEST(the_received_level_asks_for_less_and_the_applied_level_commits_on_durable_acks) {
  push(1, need(DW_SYNC, DW_ACK_RECEIVED, 1, DW_DURABILITY_OS), UINT64_MAX);
  push(2, need(DW_SYNC, DW_ACK_APPLIED, 1, DW_DURABILITY_OS), UINT64_MAX);
  gate_local(&gate, 2, 2, 0);
  marks(1, 2, 0, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 1);
  marks(1, 2, 2, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 2);
  struct block_need applied = need(DW_SYNC, DW_ACK_APPLIED, 1, DW_DURABILITY_OS);
  ck_assert(!gate_acked(&gate, &applied, 2));
  marks(1, 2, 2, 2);
  ck_assert(gate_acked(&gate, &applied, 2));
}
END_TEST

START_TEST(commit_never_moves_back_when_followers_are_lost) {
  push(1, need(DW_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS), UINT64_MAX);
  gate_local(&gate, 1, 1, 0);
  marks(1, 1, 1, 1);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 1);
  marks(0, 0, 0, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 1);
}
END_TEST

START_TEST(semi_sync_degrades_at_its_deadline_counts_and_returns_once_followers_caught_up) {
  struct block_need semi = need(DW_SEMI_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS);
  push(1, semi, 50 * MS);
  gate_local(&gate, 1, 1, 0);
  ck_assert_uint_eq(gate_advance(&gate, 49 * MS), 0);
  ck_assert_uint_eq(gate.commit, 0);
  ck_assert_uint_eq(gate_advance(&gate, 50 * MS), GATE_DEGRADED);
  ck_assert_uint_eq(gate.commit, 1);
  ck_assert(gate_is_degraded(&gate, &semi));
  push(2, semi, 500 * MS); /* no waiting while degraded */
  gate_local(&gate, 2, 2, 60 * MS);
  gate_advance(&gate, 60 * MS);
  ck_assert_uint_eq(gate.commit, 2);
  ck_assert_uint_eq(gate.degraded_commits, 2);
  ck_assert_uint_eq(gate.degraded_count, 1);
  marks(1, 1, 1, 1); /* back, but behind */
  ck_assert_uint_eq(gate_advance(&gate, 70 * MS), 0);
  ck_assert(gate_is_degraded(&gate, &semi));
  marks(1, 2, 2, 2);
  ck_assert_uint_eq(gate_advance(&gate, 80 * MS), GATE_RECOVERED);
  ck_assert(!gate_is_degraded(&gate, &semi));
  ck_assert_uint_eq(gate.degraded_pairs, 0);
}
END_TEST

START_TEST(under_steady_writes_caught_up_means_acks_within_the_window) {
  struct block_need semi = need(DW_SEMI_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS);
  push(1, semi, 0);
  gate_local(&gate, 1, 1, 1 * MS);
  gate_advance(&gate, 1 * MS);
  ck_assert(gate_is_degraded(&gate, &semi));
  uint64_t now = 1 * MS;
  dw_lsn lsn = 1;
  /* The follower is always 150 ms behind: longer than the 100 ms window. One commit a millisecond. */
  for (; lsn < 400; lsn++, now += MS) {
    gate_local(&gate, lsn, lsn, now);
    dw_lsn behind = lsn > 150 ? lsn - 150 : 0;
    marks(1, behind, behind, behind);
    gate_advance(&gate, now);
    ck_assert(gate_is_degraded(&gate, &semi));
  }
  /* Now 20 ms behind, never equal to the end: that is semi-sync's normal life. */
  for (int i = 0; i < 10; i++, lsn++, now += MS) {
    gate_local(&gate, lsn, lsn, now);
    marks(1, lsn - 20, lsn - 20, lsn - 20);
    gate_advance(&gate, now);
  }
  ck_assert(!gate_is_degraded(&gate, &semi));
}
END_TEST

START_TEST(what_may_have_been_answered_goes_without_acks_and_degrades_nothing) {
  struct block_need semi = need(DW_SEMI_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS);
  struct commit_gate found;
  gate_init(&found, 0, 0);
  ck_assert_int_eq(gate_reserve(&found, 3), DW_OK);
  gate_push(&found, &(struct gate_entry){.last_lsn = 2, .commits = 2, .need = semi});
  gate_push(&found, &(struct gate_entry){.last_lsn = 3, .commits = 1, .need = need(DW_SYNC, DW_ACK_DURABLE, 1, 1)});
  gate_push(&found, &(struct gate_entry){.last_lsn = 4, .commits = 1, .need = semi});
  gate_take(&gate, &found, UINT64_MAX, true);
  gate_local(&gate, 4, 4, MS);
  ck_assert_uint_eq(gate_advance(&gate, MS), 0);
  ck_assert_uint_eq(gate.commit, 2); /* nobody can tell of the sync one */
  ck_assert_uint_eq(gate.degraded_commits, 2);
  ck_assert(!gate_is_degraded(&gate, &semi));
  marks(1, 3, 3, 3);
  gate_advance(&gate, MS);
  ck_assert_uint_eq(gate.commit, 4);
  ck_assert_uint_eq(gate.degraded_commits, 3);
}
END_TEST

START_TEST(a_write_that_asks_for_too_many_followers_does_not_degrade_the_others) {
  struct block_need two = need(DW_SEMI_SYNC, DW_ACK_DURABLE, 2, DW_DURABILITY_OS);
  struct block_need one = need(DW_SEMI_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS);
  push(1, two, 10 * MS);
  gate_local(&gate, 1, 1, 0);
  marks(1, 1, 1, 1);
  gate_advance(&gate, 10 * MS);
  ck_assert(gate_is_degraded(&gate, &two));
  ck_assert(!gate_is_degraded(&gate, &one));
}
END_TEST

START_TEST(the_ring_of_entries_grows_and_wraps_without_losing_order) {
  dw_lsn pushed = 0;
  for (int round = 0; round < 50; round++) {
    for (int i = 0; i < 37; i++) push(++pushed, need(DW_ASYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_OS), UINT64_MAX);
    dw_lsn upto = pushed - (dw_lsn)(round % 11);
    gate_local(&gate, upto, 0, 0);
    gate_advance(&gate, 0);
    ck_assert_uint_eq(gate.commit, upto);
  }
}
END_TEST

static void push_record(dw_lsn lsn) {
  const struct block_need stored = need(DW_SYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_DISK);
  ck_assert_int_eq(gate_reserve(&gate, 1), DW_OK);
  gate_push(&gate, &(struct gate_entry){.last_lsn = lsn, .commits = 1, .need = stored, .membership = true});
}

static struct block_need by_default(int acks) {
  struct block_need n = need(DW_SYNC, DW_ACK_DURABLE, acks, DW_DURABILITY_OS);
  n.from_default = true;
  return n;
}

static dw_lsn commit_at(uint64_t now_ns) {
  gate_advance(&gate, now_ns);
  return gate.commit;
}

START_TEST(a_membership_record_commits_only_when_its_voters_and_this_node_have_stored_it) {
  push(1, by_default(1), UINT64_MAX);
  push_record(2);
  push(3, need(DW_ASYNC, DW_ACK_DURABLE, 0, DW_DURABILITY_OS), UINT64_MAX);
  gate_local(&gate, 3, _i ? 1 : 3, 0);
  ck_assert_uint_eq(gate_let_go(&gate, DW_SEMI_SYNC, UINT64_MAX, 0), 1);
  ck_assert_uint_eq(commit_at(1000 * MS), 1); /* degraded */
  ck_assert(!gate_waits_by_default(&gate));
  marks(5, 3, 3, 3);
  ck_assert_uint_eq(commit_at(1000 * MS), 1);
  gate_marks(&gate, &(struct ack_marks){.membership_lsn = 2});
  ck_assert_uint_eq(commit_at(1000 * MS), _i ? 1 : 3);
}
END_TEST

START_TEST(a_forced_record_lowers_only_what_comes_before_it) {
  push(1, by_default(3), UINT64_MAX);
  push_record(2);
  push(3, need(DW_SYNC, DW_ACK_DURABLE, 3, DW_DURABILITY_OS), UINT64_MAX);
  push_record(4);
  push_record(5);
  gate_local(&gate, 5, 5, 0);
  gate_force(&gate, 4, 1, 2);
  ck_assert_uint_eq(commit_at(0), 0);
  marks(1, 5, 5, 5);
  ck_assert_uint_eq(commit_at(0), 2);
  marks(2, 5, 5, 5);
  ck_assert_uint_eq(commit_at(0), 4);
}
END_TEST

START_TEST(a_primary_that_continues_alone_commits_from_its_disk_and_confirms_only_default_writes) {
  struct block_need usual = need(DW_SYNC, DW_ACK_DURABLE, 1, DW_DURABILITY_OS), own_acks = usual;
  usual.default_acks = true;
  struct block_need own_regions = usual;
  own_regions.regions = 1;
  push(1, own_acks, UINT64_MAX);
  push(2, own_regions, UINT64_MAX);
  push(3, usual, UINT64_MAX);
  gate_marks(&gate, &(struct ack_marks){.regions.reduced = true, .mark[LEVEL_DURABLE][0] = UINT64_MAX});
  gate_local(&gate, 3, 0, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 0);
  gate_local(&gate, 3, 3, 0);
  gate_advance(&gate, 0);
  ck_assert_uint_eq(gate.commit, 3);
  ck_assert(gate_acked(&gate, &usual, 3) && !gate_waived(&gate, &usual, 3) && !gate_lacking(&gate, &usual));
  ck_assert(!gate_acked(&gate, &own_acks, 1) && gate_waived(&gate, &own_acks, 1) && gate_lacking(&gate, &own_acks));
  ck_assert(!gate_acked(&gate, &own_regions, 2) && gate_waived(&gate, &own_regions, 2));
  ck_assert(gate_lacking(&gate, &own_regions));
}
END_TEST

int main(void) {
  Suite *s = suite_create("commit gate");
  TCase *t = tcase_create("gate");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_async_os_block_commits_once_written_and_a_disk_block_once_durable);
  tcase_add_test(t, a_sync_block_waits_for_its_followers_and_holds_back_what_stands_behind_it);
  tcase_add_test(t, the_received_level_asks_for_less_and_the_applied_level_commits_on_durable_acks);
  tcase_add_test(t, commit_never_moves_back_when_followers_are_lost);
  tcase_add_test(t, semi_sync_degrades_at_its_deadline_counts_and_returns_once_followers_caught_up);
  tcase_add_test(t, under_steady_writes_caught_up_means_acks_within_the_window);
  tcase_add_test(t, what_may_have_been_answered_goes_without_acks_and_degrades_nothing);
  tcase_add_test(t, a_write_that_asks_for_too_many_followers_does_not_degrade_the_others);
  tcase_add_test(t, the_ring_of_entries_grows_and_wraps_without_losing_order);
  tcase_add_loop_test(t, a_membership_record_commits_only_when_its_voters_and_this_node_have_stored_it, 0, 2);
  tcase_add_test(t, a_forced_record_lowers_only_what_comes_before_it);
  tcase_add_test(t, a_primary_that_continues_alone_commits_from_its_disk_and_confirms_only_default_writes);
  suite_add_tcase(s, t);
  return check_main(s);
}
