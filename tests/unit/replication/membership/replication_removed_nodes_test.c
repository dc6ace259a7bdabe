/* Which nodes a membership record and a refusal report as removed. */
#include <check.h>

#include "replication/membership/removed_nodes.h"
#include "tests/support/check_main.h"

static const struct hash128 cluster = {{1}}, other_cluster = {{2}}, old = {{3}}, renewed = {{4}}, unknown = {{0}};
static struct member_record r;

static struct member_entry *add(uint64_t node_id, const struct hash128 *incarnation, dw_member_state state,
                                bool was_member) {
  r.entry[r.count] = (struct member_entry){
      .node_id = node_id, .incarnation = *incarnation, .state = (uint8_t)state, .was_member = was_member};
  return &r.entry[r.count++];
}

/* Node 1 stays, this record removes node 2, and an earlier one removed node 3. */
static void setup(void) {
  r = (struct member_record){.cluster_id = cluster, .version = 5};
  add(1, &old, DW_MEMBER_VOTER, true);
  add(2, &old, DW_MEMBER_REMOVED, true);
  add(3, &old, DW_MEMBER_REMOVED, false);
}

START_TEST(a_record_removes_only_that_incarnation_from_that_cluster) {
  ck_assert(removed_by_record(&r, &cluster, 2, &old));
  ck_assert(removed_by_record(&r, &cluster, 3, &old));
  ck_assert(!removed_by_record(&r, &cluster, 1, &old));
  ck_assert(!removed_by_record(&r, &cluster, 4, &old));
  ck_assert(!removed_by_record(&r, &cluster, 2, &renewed));
  ck_assert(!removed_by_record(&r, &other_cluster, 2, &old));
}
END_TEST

START_TEST(a_removal_counts_once_it_is_committed_or_forced) {
  ck_assert_ptr_null(removed_for_good(NULL, false, 2, &old));
  ck_assert_ptr_null(removed_for_good(&r, true, 2, &old));
  ck_assert_ptr_eq(removed_for_good(&r, true, 3, &old), &r.entry[2]);
  ck_assert_ptr_eq(removed_for_good(&r, false, 2, &old), &r.entry[1]);
  ck_assert_ptr_null(removed_for_good(&r, false, 1, &old));
  ck_assert_ptr_null(removed_for_good(&r, false, 2, &renewed));
  r.forced = true;
  ck_assert_ptr_eq(removed_for_good(&r, true, 2, &old), &r.entry[1]);
}
END_TEST

START_TEST(an_id_alone_matches_only_if_no_member_has_it) {
  ck_assert_ptr_eq(removed_for_good(&r, false, 3, NULL), &r.entry[2]);
  ck_assert_ptr_eq(removed_for_good(&r, false, 3, &unknown), &r.entry[2]);
  struct member_entry *again = add(3, &renewed, DW_MEMBER_VOTER, true);
  ck_assert_ptr_null(removed_for_good(&r, false, 3, NULL));
  ck_assert_ptr_null(removed_for_good(&r, false, 3, &renewed));
  ck_assert_ptr_eq(removed_for_good(&r, false, 3, &old), &r.entry[2]);
  again->state = DW_MEMBER_REMOVED;
  ck_assert_ptr_null(removed_for_good(&r, true, 3, NULL));
  ck_assert_ptr_nonnull(removed_for_good(&r, false, 3, NULL));
  add(0, &unknown, DW_MEMBER_REMOVED, false); /* a learner that never answered */
  ck_assert_ptr_null(removed_for_good(&r, false, 0, NULL));
}
END_TEST

static struct msg_removal sent_and_received(uint16_t version, uint16_t code) {
  struct msg_refuse m = {.code = code, .text = "removed", .removal = {cluster, 2, old}};
  struct buf b = {0};
  ck_assert_int_eq(msg_put_refuse(&b, &(struct msg_sender){.version = version, .node_id = 1}, &m), DW_OK);
  const struct frame f = {.h = {.type = MSG_REFUSE, .body_len = (uint32_t)(b.len - MSG_HEADER_BYTES)},
                          .body = b.data + MSG_HEADER_BYTES};
  ck_assert_uint_eq(f.h.body_len, 16 + 7 + (version < MSG_VERSION_GROWS ? 0 : MSG_REMOVAL_BYTES));
  ck_assert_int_eq(msg_get_refuse(&f, &m), DW_OK);
  ck_assert_str_eq(m.text, "removed");
  buf_free(&b);
  return m.removal;
}

START_TEST(a_refusal_names_one_node_of_one_cluster) {
  const struct msg_removal m = sent_and_received(MSG_VERSION_GROWS, DW_INVALID);
  ck_assert(removal_names(&m, &cluster, 2, &old));
  ck_assert(!removal_names(&m, &other_cluster, 2, &old));
  ck_assert(!removal_names(&m, &cluster, 3, &old));
  ck_assert(!removal_names(&m, &cluster, 2, &renewed));
  ck_assert_uint_eq(sent_and_received(MSG_VERSION_GROWS, DW_STALE).node_id, 0);
  ck_assert_uint_eq(sent_and_received(MSG_VERSION_GROWS - 1, DW_INVALID).node_id, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_removed_nodes");
  TCase *t = tcase_create("removed_nodes");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, a_record_removes_only_that_incarnation_from_that_cluster);
  tcase_add_test(t, a_removal_counts_once_it_is_committed_or_forced);
  tcase_add_test(t, an_id_alone_matches_only_if_no_member_has_it);
  tcase_add_test(t, a_refusal_names_one_node_of_one_cluster);
  suite_add_tcase(s, t);
  return check_main(s);
}
