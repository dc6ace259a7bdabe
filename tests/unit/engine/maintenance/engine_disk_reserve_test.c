/* The policy for the disk reserve, step by step and without a disk. */
#include "engine/maintenance/disk_reserve_policy.h"
#include "tests/support/check_main.h"

#define MIB (1ull << 20)
#define GIB (1ull << 30)

static struct reserve_plan plan;
static struct space_in disk;
static struct store_health store;
static struct reserve_in in;
static struct reserve_out out;

/* Advances the time, and resizes the file as the plan says. */
static void step(uint64_t ms) {
  in.now_ns += ms * 1000000;
  disk.store_bytes = store.sst_bytes;
  reserve_plan_step(&plan, &in, &out);
  disk.free = disk.free + in.held - out.size;
  in.held = out.size;
}

static bool urgent(void) {
  return out.reclaim && out.how == STORE_RECLAIM_URGENT;
}

static void setup(void) {
  plan = (struct reserve_plan){0};
  disk = (struct space_in){.total = 400 * MIB, .free = 280 * MIB, .segment_bytes = 4 * MIB, .memtable_bytes = 8 * MIB};
  store = (struct store_health){.sst_bytes = 100 * MIB};
  in = (struct reserve_in){.disk = &disk, .store = &store};
  step(250);
  ck_assert_uint_eq(in.held, 50 * MIB);
}

START_TEST(the_size_follows_the_data_and_the_free_space) {
  disk.total = 1000 * GIB;
  disk.free = 500 * GIB;
  store.sst_bytes = 400 * GIB;
  for (int i = 0; i < 50; i++) step(250);
  ck_assert_uint_eq(in.held, 66 * MIB);
  disk.free = 10 * GIB;
  for (int i = 0; i < 50; i++) step(250);
  ck_assert(in.held > 7 * GIB / 4 && in.held <= 2 * GIB);
  store.sst_bytes = 0;
  step(250);
  ck_assert_uint_eq(in.held, 0);
  in.daemon = true;
  step(250);
  ck_assert_uint_eq(in.held, 2 * MIB);
}
END_TEST

START_TEST(the_reserve_is_released_only_for_garbage_and_refilled_before_puts_resume) {
  disk.free = 0;
  disk.log_refused = true;
  step(250);
  ck_assert(in.held == 50 * MIB && !urgent());
  store.has_garbage = true;
  step(250);
  ck_assert(in.held < 8 * MIB && urgent() && !out.reopen && reserve_deletes_only(&plan));
  ck_assert_uint_eq(out.owed, 50 * MIB - in.held);
  store.reclaiming = true;
  step(5000);
  ck_assert_uint_lt(in.held, 8 * MIB);
  store.reclaiming = store.has_garbage = false;
  step(250);
  ck_assert(reserve_deletes_only(&plan)); /* it has freed nothing */
  disk.free += 20 * MIB;
  step(250);
  ck_assert(in.held == 50 * MIB && !reserve_deletes_only(&plan));
}
END_TEST

START_TEST(a_failed_attempt_is_repeated_soon_only_after_more_deletes) {
  disk.free = 20 * MIB;
  store =
      (struct store_health){.sst_bytes = 100 * MIB, .background_errors = 1, .unmerged_files = 9, .has_garbage = true};
  step(250);
  ck_assert(plan.blocked && out.reopen && !urgent());
  in.reopening = true;
  step(250);
  ck_assert(!out.reopen && !urgent());
  in.reopening = false;
  step(250);
  ck_assert(urgent());
  for (int i = 0; i < 50; i++) {
    step(1000);
    ck_assert(!out.reopen && !urgent());
  }
  store.deleting_writes++;
  step(250);
  ck_assert(out.reopen);
}
END_TEST

START_TEST(a_held_compaction_stops_puts_only_when_files_pile_up_or_the_log_is_out_of_space) {
  disk.free = 20 * MIB;
  store.compactions_held = store.has_garbage = true;
  store.rewrite_lacks_bytes = 100 * MIB;
  store.unmerged_files = STORE_MERGE_FILES + 1;
  step(250);
  ck_assert(!reserve_deletes_only(&plan));
  if (_i)
    store.unmerged_files++;
  else
    disk.free = 9 * MIB;
  step(250);
  ck_assert(reserve_deletes_only(&plan) && urgent() && !out.reopen);
}
END_TEST

START_TEST(puts_resume_during_a_long_compaction_once_there_is_space) {
  disk.free = 0;
  disk.log_refused = store.has_garbage = true;
  step(250);
  store.reclaiming = true;
  step(250);
  ck_assert(reserve_deletes_only(&plan));
  disk.free = 10 * GIB;
  step(250);
  ck_assert(!reserve_deletes_only(&plan));
}
END_TEST

START_TEST(an_old_error_does_not_stop_puts_on_a_disk_with_space) {
  disk.total = 1000 * GIB;
  disk.free = 100 * GIB;
  store = (struct store_health){.sst_bytes = 800 * GIB, .background_errors = 1, .has_garbage = true};
  step(250);
  ck_assert(!reserve_deletes_only(&plan) && !out.reopen && !urgent());
}
END_TEST

START_TEST(a_stopped_store_without_garbage_gets_only_what_it_needs) {
  disk.free = 0;
  disk.store_refused = true;
  store.background_errors = 1;
  store.memtable_bytes = 6 * MIB;
  step(250);
  ck_assert(out.reopen && in.held > 43 * MIB && in.held < 44 * MIB);
}
END_TEST

START_TEST(puts_borrow_only_on_a_follower_and_only_half) {
  ck_assert(!reserve_plan_lend(&plan, 50 * MIB, MIB, true, false));
  ck_assert(!reserve_deletes_only(&plan));
  ck_assert(reserve_plan_lend(&plan, 50 * MIB, 25 * MIB, true, true));
  ck_assert(!reserve_plan_lend(&plan, 25 * MIB, MIB, true, true));
  ck_assert(reserve_plan_lend(&plan, 25 * MIB, MIB, false, true));
}
END_TEST

START_TEST(only_a_node_that_is_nearly_idle_compacts_for_deletes) {
  in.log_end_bytes += 10 * MIB;
  step(5000);
  ck_assert(!out.reclaim);
  in.log_end_bytes += 1000;
  step(5000);
  ck_assert(out.reclaim && out.how == STORE_RECLAIM_IDLE);
}
END_TEST

int main(void) {
  Suite *s = suite_create("reserve plan");
  TCase *t = tcase_create("plan");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, the_size_follows_the_data_and_the_free_space);
  tcase_add_test(t, the_reserve_is_released_only_for_garbage_and_refilled_before_puts_resume);
  tcase_add_test(t, a_failed_attempt_is_repeated_soon_only_after_more_deletes);
  tcase_add_loop_test(t, a_held_compaction_stops_puts_only_when_files_pile_up_or_the_log_is_out_of_space, 0, 2);
  tcase_add_test(t, puts_resume_during_a_long_compaction_once_there_is_space);
  tcase_add_test(t, an_old_error_does_not_stop_puts_on_a_disk_with_space);
  tcase_add_test(t, a_stopped_store_without_garbage_gets_only_what_it_needs);
  tcase_add_test(t, puts_borrow_only_on_a_follower_and_only_half);
  tcase_add_test(t, only_a_node_that_is_nearly_idle_compacts_for_deletes);
  suite_add_tcase(s, t);
  return check_main(s);
}
