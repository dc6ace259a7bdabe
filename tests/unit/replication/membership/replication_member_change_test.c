/* Tests how each kind of change turns one membership record into the next. */
#include "tests/support/check_main.h"
#include "tests/unit/replication/membership/member_records.h"

static void assert_decodes(void) {
  static struct member_record decoded;
  struct buf encoded = {0};
  ck_assert_int_eq(member_record_encode(&r, &encoded), DW_OK);
  ck_assert_int_eq(member_record_decode(encoded.data, encoded.len, &decoded), DW_OK);
  buf_free(&encoded);
}

static void setup(void) {
  start_record(3, DW_SYNC, 1);
}

static const struct member_entry *entry(unsigned node, unsigned directory_number) {
  const struct member_entry *m = member_record_find(&r, node, directory(directory_number));
  ck_assert_ptr_nonnull(m);
  return m;
}

START_TEST(the_next_version_describes_the_one_before_it) {
  remove_node(3);
  add_learner(4);
  r.acks = 2;
  member_change_begin(&r, DW_ASYNC, true);
  ck_assert_uint_eq(r.version, 3);
  ck_assert(r.forced && r.mode == DW_ASYNC && r.old_mode == DW_SYNC && r.old_acks == 2);
  ck_assert(entry(2, 2)->was_member && entry(2, 2)->was_voter);
  ck_assert(!entry(3, 3)->was_member && !entry(3, 3)->was_voter);
  ck_assert(r.entry[3].was_member && !r.entry[3].was_voter);
}
END_TEST

START_TEST(an_invalid_change_leaves_the_record_as_it_was) {
  static const struct {
    enum member_change_kind kind;
    int rc;
    const char *member, *name, *value, *message;
  } cases[] = {{MEMBER_ADD, DW_INVALID, "", "", "", ""},
               {MEMBER_ADD, DW_INVALID, "127.0.0.1:0", "", "", ""},
               {MEMBER_ADD, DW_INVALID, "127.0.0.1:4,127.0.0.1:5", "", "", "HOST:PORT"},
               {MEMBER_ADD, DW_INVALID, "127.0.0.1\n:4", "", "", "HOST:PORT"},
               {MEMBER_ADD, DW_INVALID, "0.0.0.0:4", "", "", "wildcard"},
               {MEMBER_REMOVE, DW_NOT_FOUND, "n4", "", "", "'n4'"},
               {MEMBER_REMOVE, DW_NOT_FOUND, "", "", "", "no member"},
               {MEMBER_SET, DW_NOT_FOUND, "0", "priority", "1", "no member"},
               {MEMBER_SET, DW_INVALID, "n2", "vote", "1", "priority, region, confirmed-region, address and max-lag"},
               {MEMBER_SET, DW_INVALID, "n2", "priority", "", "0 to 1000000"},
               {MEMBER_SET, DW_INVALID, "n2", "priority", "-1", "0 to 1000000"},
               {MEMBER_SET, DW_INVALID, "n2", "priority", "1000001", "0 to 1000000"},
               {MEMBER_SET, DW_INVALID, "n2", "priority", "18446744073709551617", "0 to 1000000"},
               {MEMBER_SET, DW_INVALID, "n2", "region", "", "1 to 31"},
               {MEMBER_SET, DW_INVALID, "n2", "region", "a b", "1 to 31"},
               {MEMBER_SET, DW_INVALID, "n2", "region", "abcdefghijklmnopqrstuvwxyz012345", "1 to 31"},
               {MEMBER_SET, DW_INVALID, "n2", "address", "127.0.0.1:3", "another member"},
               {CLUSTER_SET, DW_INVALID, "", "mode", "sync", "the settings are acks, ack-regions"},
               {CLUSTER_SET, DW_INVALID, "", "acks", "0", "1 to 64"},
               {CLUSTER_SET, DW_INVALID, "", "acks", "3", "needs 4 voters"}};
  static struct member_record before;
  memcpy(&before, &r, sizeof r);
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    const int rc = apply(cases[i].kind, cases[i].member, cases[i].name, cases[i].value);
    ck_assert_msg(rc == cases[i].rc && strstr(dw_last_error(), cases[i].message), "case %zu: %s", i, dw_last_error());
    ck_assert_mem_eq(&r, &before, sizeof r);
  }
}
END_TEST

START_TEST(a_repeated_change_changes_nothing) {
  for (int repeat = 0; repeat < 2; repeat++) {
    add_learner(4);
    ck_assert(changed == !repeat);
    ck_assert_int_eq(apply(MEMBER_SET, "2", "priority", "0"), DW_OK);
    ck_assert(changed == !repeat);
    ck_assert_int_eq(apply(MEMBER_SET, "n2", "region", "east"), DW_OK);
    ck_assert(changed == !repeat);
    ck_assert_int_eq(apply(MEMBER_SET, "n2", "address", "[::1]:2"), DW_OK);
    ck_assert(changed == !repeat);
    ck_assert_int_eq(apply(CLUSTER_SET, "", "acks", "2"), DW_OK);
    ck_assert(changed == !repeat);
  }
  ck_assert_str_eq(entry(2, 2)->region, "east");
  ck_assert_str_eq(entry(2, 2)->address, "[::1]:2");
  ck_assert(entry(2, 2)->priority_set && r.acks == 2 && r.old_acks == 1);
  for (int repeat = 0; repeat < 2; repeat++) {
    next_version(false);
    remove_node(4); /* a learner without a node id */
    ck_assert(changed == !repeat);
  }
}
END_TEST

START_TEST(an_ambiguous_name_is_refused) {
  uint32_t index = 0;
  strcpy(r.entry[2].name, "n2");
  ck_assert_int_eq(member_lookup(&r, "n2", &index), DW_INVALID);
  ck_assert_int_eq(member_lookup(&r, "3", &index), DW_OK);
  ck_assert_uint_eq(index, 2);
}
END_TEST

START_TEST(a_removal_must_leave_enough_followers_unless_it_is_forced_or_async) {
  start_record(2, DW_SEMI_SYNC, 1);
  ck_assert_int_eq(apply(MEMBER_REMOVE, "n2", "", ""), DW_INVALID);
  next_version(true);
  remove_node(2);
  ck_assert(entry(2, 2)->state == DW_MEMBER_REMOVED && !entry(2, 2)->was_voter);
  ck_assert_int_eq(apply(MEMBER_REMOVE, "n1", "", ""), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "last voter"));
  start_record(2, DW_ASYNC, 1);
  remove_node(2);
  ck_assert(entry(2, 2)->state == DW_MEMBER_REMOVED && entry(2, 2)->was_voter);
}
END_TEST

START_TEST(a_learner_gets_a_vote_unless_it_is_a_removed_node_or_has_the_id_of_a_member) {
  remove_node(3);
  add_learner(4);
  next_version(false);
  for (unsigned node = 2; node <= 3; node++) {
    member_change_identify(&r, address_of(4), node, directory(node));
    ck_assert(!member_change_give_vote(&r, address_of(4), node, directory(node)));
  }
  ck_assert(!member_change_give_vote(&r, address_of(4), 2, directory(22)));
  ck_assert_uint_eq(r.entry[3].node_id, 0);
  member_change_identify(&r, address_of(4), 3, directory(33)); /* the removed node, with a new data directory */
  ck_assert_uint_eq(entry(3, 33)->state, DW_MEMBER_LEARNER);
  ck_assert(member_change_give_vote(&r, address_of(4), 3, directory(33)));
  ck_assert(entry(3, 33)->state == DW_MEMBER_VOTER && entry(3, 33)->was_member && !entry(3, 33)->was_voter);
  ck_assert(!member_change_give_vote(&r, address_of(4), 3, directory(33)));
}
END_TEST

START_TEST(a_new_node_at_the_address_of_a_voter_replaces_it_and_keeps_its_settings) {
  ck_assert_int_eq(apply(MEMBER_SET, "n2", "priority", "7"), DW_OK);
  member_change_identify(&r, address_of(2), 2, directory(22));
  ck_assert(member_change_give_vote(&r, address_of(2), 2, directory(22)));
  ck_assert(entry(2, 2)->state == DW_MEMBER_REMOVED && entry(2, 2)->was_voter);
  ck_assert(entry(2, 22)->state == DW_MEMBER_VOTER && !entry(2, 22)->was_voter);
  ck_assert_uint_eq(entry(2, 22)->priority, 7);
  ck_assert_uint_eq(member_record_count(&r, DW_MEMBER_VOTER), 3);
}
END_TEST

START_TEST(a_full_record_refuses_new_members_and_drops_its_oldest_removed_node) {
  start_record(DW_MAX_MEMBERS, DW_SYNC, 1);
  ck_assert_int_eq(apply(MEMBER_ADD, address_of(100), "", ""), DW_INVALID);
  ck_assert(!give_vote(100));
  for (unsigned number = 100; number <= 100 + DW_MAX_MEMBERS; number++) {
    next_version(false);
    ck_assert(member_change_give_vote(&r, address_of(2), 2, directory(number)));
  }
  ck_assert_uint_eq(r.count, MEMBER_ENTRIES_MAX);
  ck_assert_ptr_null(member_record_find(&r, 2, directory(2)));
  ck_assert_uint_eq(entry(2, 100)->state, DW_MEMBER_REMOVED);
  ck_assert(entry(2, 99 + DW_MAX_MEMBERS)->was_voter);
}
END_TEST

START_TEST(reports_do_not_override_what_an_operator_has_set) {
  static const struct msg_members known = {2,
                                           {{.node_id = 1, .priority = 5, .name = "a", .region = "x\ny"},
                                            {.node_id = 2, .priority = 5, .client = "[::1]:9", .region = "west"}}};
  ck_assert_int_eq(apply(MEMBER_SET, "n2", "priority", "7"), DW_OK);
  ck_assert_int_eq(apply(MEMBER_SET, "n2", "region", "east"), DW_OK);
  member_change_describe(&r, &known);
  ck_assert_str_eq(entry(1, 1)->name, "a");
  ck_assert_str_eq(entry(1, 1)->region, "x?y");
  ck_assert_uint_eq(entry(1, 1)->priority, 5);
  ck_assert_str_eq(entry(2, 2)->client, "[::1]:9");
  ck_assert_str_eq(entry(2, 2)->region, "east");
  ck_assert_uint_eq(entry(2, 2)->priority, 7);
  ck_assert_str_eq(entry(3, 3)->name, "n3");
}
END_TEST

START_TEST(the_mode_becomes_async_only_when_all_voters_report_it) {
  static struct msg_members known;
  for (uint32_t i = 0; i < 3; i++) {
    ck_assert_int_eq(member_change_mode(&r, &known), DW_SYNC);
    known.member[known.count++] = (struct msg_member){.node_id = i + 1, .settings.mode = DW_ASYNC};
  }
  ck_assert_int_eq(member_change_mode(&r, &known), DW_ASYNC);
  r.mode = DW_ASYNC;
  known.member[2].settings.mode = DW_SEMI_SYNC;
  ck_assert_int_eq(member_change_mode(&r, &known), DW_SEMI_SYNC);
}
END_TEST

int main(void) {
  Suite *s = suite_create("member_change");
  TCase *t = tcase_create("change");
  tcase_add_checked_fixture(t, setup, assert_decodes);
  tcase_add_test(t, the_next_version_describes_the_one_before_it);
  tcase_add_test(t, an_invalid_change_leaves_the_record_as_it_was);
  tcase_add_test(t, a_repeated_change_changes_nothing);
  tcase_add_test(t, an_ambiguous_name_is_refused);
  tcase_add_test(t, a_removal_must_leave_enough_followers_unless_it_is_forced_or_async);
  tcase_add_test(t, a_learner_gets_a_vote_unless_it_is_a_removed_node_or_has_the_id_of_a_member);
  tcase_add_test(t, a_new_node_at_the_address_of_a_voter_replaces_it_and_keeps_its_settings);
  tcase_add_test(t, a_full_record_refuses_new_members_and_drops_its_oldest_removed_node);
  tcase_add_test(t, reports_do_not_override_what_an_operator_has_set);
  tcase_add_test(t, the_mode_becomes_async_only_when_all_voters_report_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
