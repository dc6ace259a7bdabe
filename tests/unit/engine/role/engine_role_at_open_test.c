/* Does a directory open as a primary or as a follower, and in which epoch? By its history, if it knows of others,
 * rather than by the settings. */
#include <pthread.h>
#include <stdatomic.h>

#include "engine/lifecycle/identity.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/role_fixture.h"

START_TEST(a_primary_that_was_told_to_follow_opens_as_a_follower) {
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  reopen(DW_FOLLOWER);
  ck_assert_int_eq(status().role, DW_PRIMARY); /* by its history, whatever the settings say */
  ck_assert_int_eq(engine_demote(e), DW_OK);
  reopen(DW_PRIMARY);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  reopen(DW_FOLLOWER);
  ck_assert_int_eq(status().role, DW_PRIMARY);
}
END_TEST

/* A lease has decided who is primary: the history of this directory knows nothing of that. */
START_TEST(a_last_primary_that_is_to_stay_a_follower_opens_as_one_and_can_be_promoted) {
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  uint64_t epoch = at(e).epoch;
  options.stay_follower = 1;
  reopen(DW_FOLLOWER);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_uint_eq(at(e).epoch, epoch); /* it has begun nothing */
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "v", 1, &lsn), DW_READ_ONLY);
  reopen(DW_PRIMARY); /* that is for followers alone */
  ck_assert_int_eq(status().role, DW_PRIMARY);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  reopen(DW_PRIMARY); /* nor does it make a primary of one that follows */
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  put_to(e, &async, "second");
  ck_assert(has("first"));
}
END_TEST

START_TEST(a_former_primary_that_was_a_candidate_begins_nothing_when_it_opens) {
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  ck_assert_int_eq(engine_demote(e), DW_OK);
  uint64_t epoch = promise_self(); /* and no more: it dies */
  uint64_t before = at(e).epoch;
  reopen(DW_PRIMARY);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_uint_eq(promised().epoch, epoch);
  ck_assert_uint_eq(at(e).epoch, before);
}
END_TEST

START_TEST(a_former_primary_whose_promotion_failed_opens_as_the_follower_that_it_was) {
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  ck_assert_int_eq(engine_demote(e), DW_OK);
  uint64_t epoch = promise_self();
  fault_env_only(faults, "/wal-");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, false);
  ck_assert_int_eq(engine_promote(e, epoch), DW_NO_SPACE);
  ck_assert_int_eq(engine_promise(e, epoch_next_term(epoch, 1), 7, "other:1"), DW_OK);
  reopen(DW_PRIMARY);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
}
END_TEST

START_TEST(a_node_that_catches_up_with_an_epoch_of_its_own_past_stays_a_follower) {
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  dw_engine *lost = e;
  dw_options o = options;
  o.role = DW_FOLLOWER;
  o.node_id = 22;
  struct engine_config c = {.env = env_posix(), .threads = true, .store = store_mem()};
  ck_assert_int_eq(engine_open(source_dir, &o, &c, &source), DW_OK);
  e = source;
  ck_assert_int_eq(feed(lost), DW_OK);
  engine_close(lost);
  ck_assert_int_eq(env_remove_tree(env_posix(), dir), DW_OK); /* its disk is lost; node 22 knows all that it wrote */
  open_node(DW_FOLLOWER);
  ck_assert_int_eq(feed(source), DW_OK);
  uint64_t epoch = at(e).epoch;
  for (int settings = DW_PRIMARY; settings <= DW_FOLLOWER; settings++) {
    reopen((dw_role)settings);
    ck_assert_int_eq(status().role, DW_FOLLOWER); /* the record of the epoch is its namesake's */
    ck_assert_uint_eq(at(e).epoch, epoch);
  }
}
END_TEST

START_TEST(the_number_of_an_epoch_is_not_used_again_when_its_record_is_cut_off) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  reopen(DW_PRIMARY);
  uint64_t used = at(e).epoch;
  acks(e, 0, 0);
  struct answer hangs = {0};
  ck_assert_int_eq(put_async(&sync1, "hangs", on_commit, &hangs), DW_OK);
  await_lsn(written, 2);
  struct wal_pos shared = last_epoch(e).start;
  ck_assert_int_eq(engine_demote(e), DW_OK);
  await_answer(&hangs);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = shared}), DW_OK);
  ck_assert_uint_lt(at(e).epoch, used);
  reopen(DW_PRIMARY); /* the operator's word */
  ck_assert_uint_gt(at(e).epoch, used);
}
END_TEST

/* Nobody but a promotion may take the next term: it would fence whoever was promoted. */
START_TEST(a_primary_that_is_opened_every_second_for_a_month_stays_in_its_term) {
  const uint64_t promoted = epoch_next_term(0, UINT32_MAX), starts[] = {1, promoted}; /* the least room behind either */
  uint32_t draw = 1;
  for (unsigned i = 0; i < 2; i++) {
    uint64_t epoch = starts[i], next, openings = 0;
    bool stays = true; /* millions of assertions would take a minute */
    while ((next = epoch_next_opening(epoch, draw))) {
      stays &= next > epoch && epoch_term(next) == epoch_term(epoch);
      epoch = next;
      openings++;
      draw = draw * 1664525u + 1013904223u;
    }
    ck_assert(stays);
    ck_assert_uint_eq(epoch, epoch_term(epoch) << 32 | UINT32_MAX);
    ck_assert_uint_gt(openings, 30u * 86400);
  }
  ck_assert_uint_eq(epoch_next_opening(promoted, 4194303), promoted + 4194304); /* the longest step */
  ck_assert_uint_eq(epoch_next_opening(promoted, 4194304), promoted + 1);
}
END_TEST

static _Atomic bool stop_writing;
static void *write_on(void *count) {
  for (; !stop_writing; ++*(unsigned *)count) put_to(e, &async, "k");
  return NULL;
}

/* Followers tell an older copy, put back, of epochs that it has begun and does not know. */
START_TEST(a_primary_that_serves_begins_an_epoch_above_one_that_it_has_forgotten) {
  pthread_t writer;
  unsigned written = 0;
  open_node(DW_PRIMARY);
  stop_writing = false;
  pthread_create(&writer, NULL, write_on, &written);
  for (int i = 0; i < 10; i++) {
    const uint64_t above = at(e).epoch + 100;
    ck_assert_msg(engine_begin_above(e, above) == DW_OK, "%s", dw_last_error());
    const uint64_t epoch = at(e).epoch;
    ck_assert(epoch > above && epoch_term(epoch) == 0);
    ck_assert_int_eq(engine_begin_above(e, above), DW_OK);
    ck_assert_uint_eq(at(e).epoch, epoch); /* once is enough */
  }
  stop_writing = true;
  pthread_join(writer, NULL);
  ck_assert_uint_eq(at(e).tail.lsn, written);
  /* Nobody's word uses up the term, or takes another one. */
  ck_assert_int_eq(engine_begin_above(e, UINT32_MAX - 5), DW_INVALID);
  ck_assert_int_eq(engine_begin_above(e, TERM1 + 5), DW_INVALID);
  const uint64_t last = at(e).epoch;
  reopen(DW_PRIMARY);
  ck_assert_uint_gt(at(e).epoch, last);
  ck_assert_int_eq(engine_promise(e, TERM1 + 5, 7, ""), DW_OK);
  ck_assert_int_eq(engine_begin_above(e, at(e).epoch + 5), DW_INVALID); /* fenced */
}
END_TEST

START_TEST(a_term_without_numbers_is_left_by_a_promotion_only) {
  struct node_file node;
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  close_engine();
  ck_assert_int_eq(node_file_load(config.env, dir, &node), DW_OK);
  node.own_epoch = UINT32_MAX;
  ck_assert_int_eq(node_file_save(config.env, dir, &node), DW_OK);
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "promote"));
  options.peers = "other:1";
  open_node(DW_PRIMARY);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  put_to(e, &async, "second");
  ck_assert(has("first"));
  reopen(DW_PRIMARY);
  ck_assert_int_eq(status().role, DW_PRIMARY);
}
END_TEST

int main(void) {
  Suite *s = suite_create("role at open");
  TCase *t = tcase_create("open");
  tcase_add_checked_fixture(t, role_fixture_start, role_fixture_end);
  tcase_add_test(t, a_primary_that_was_told_to_follow_opens_as_a_follower);
  tcase_add_test(t, a_last_primary_that_is_to_stay_a_follower_opens_as_one_and_can_be_promoted);
  tcase_add_test(t, a_former_primary_that_was_a_candidate_begins_nothing_when_it_opens);
  tcase_add_test(t, a_former_primary_whose_promotion_failed_opens_as_the_follower_that_it_was);
  tcase_add_test(t, a_node_that_catches_up_with_an_epoch_of_its_own_past_stays_a_follower);
  tcase_add_test(t, the_number_of_an_epoch_is_not_used_again_when_its_record_is_cut_off);
  tcase_add_test(t, a_primary_that_is_opened_every_second_for_a_month_stays_in_its_term);
  tcase_add_test(t, a_primary_that_serves_begins_an_epoch_above_one_that_it_has_forgotten);
  tcase_add_test(t, a_term_without_numbers_is_left_by_a_promotion_only);
  suite_add_tcase(s, t);
  return check_main(s);
}
