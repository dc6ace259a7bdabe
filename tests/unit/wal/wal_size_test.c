/* Tests the sizes of WAL segment files, and when a new segment gets its final name. */
#include <stdio.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/wal_fixture.h"

#define SMALL 65536u
#define FULL (1u << 20)

static uint64_t newest_bytes(void) {
  struct wal_segment_info all[64];
  size_t n = wal_segments(fx.w, all, 64);
  ck_assert_uint_le(n, 64);
  return all[n - 1].bytes;
}

static size_t segments(void) {
  return wal_segments(fx.w, NULL, 0);
}

static void fill_one(void) {
  for (size_t n = segments(); segments() == n;) append_many(1, 5000, false);
}

/* ---- growth -------------------------------------------------------------------------------------- */

START_TEST(a_log_that_is_faster_than_files_are_made_ready_comes_to_full_segments_soon) {
  fx.options.most_bytes = FULL;
  open_wal();
  ck_assert_uint_eq(newest_bytes(), SMALL);
  fill_one();
  ck_assert_uint_eq(newest_bytes(), 4 * SMALL);
  fill_one();
  ck_assert_uint_eq(newest_bytes(), FULL);
  fill_one();
  ck_assert_uint_eq(newest_bytes(), FULL);
  const dw_lsn end = end_of_log().lsn;
  close_wal();
  open_wal(); /* sizes may differ */
  ck_assert_uint_eq(read_all(), end);
}
END_TEST

START_TEST(segments_stay_small_where_the_next_file_is_ready_in_time) {
  fx.options.most_bytes = FULL;
  open_wal();
  for (int i = 0; i < 5; i++) {
    ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
    fill_one();
    ck_assert_uint_eq(newest_bytes(), SMALL);
  }
}
END_TEST

START_TEST(segments_do_not_grow_beyond_the_room_that_there_is) {
  fx.options.most_bytes = FULL;
  open_wal();
  wal_room(fx.w, 3 * SMALL);
  fill_one();
  ck_assert_uint_eq(newest_bytes(), SMALL);
}
END_TEST

static void fill_segment(void *arg) {
  (void)arg;
  fill_one();
}

/* It is of the size that was wanted when it was begun. */
START_TEST(a_file_that_is_ready_after_segments_have_grown_is_not_used) {
  struct wal_stat st;
  fx.options.most_bytes = FULL;
  open_wal();
  fault_env_only(fx.faults, "spare");
  fault_env_meanwhile(fx.faults, FAULT_FDATASYNC, 1, fill_segment, NULL);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  wal_stat(fx.w, &st);
  ck_assert_uint_eq(st.segment_bytes, 4 * SMALL);
  ck_assert(!wal_drop_spares(fx.w));
  fault_env_only(fx.faults, NULL);
}
END_TEST

/* ---- what is left to the caller's sync -------------------------------------------------------------- */

static bool exists(void) {
  bool yes;
  ck_assert_int_eq(wal_exists(env_posix(), fx.dir, &yes), DW_OK);
  return yes;
}

START_TEST(a_new_log_is_there_with_the_first_sync) {
  fx.options.sync_later = true;
  open_wal();
  ck_assert(!exists());
  append_many(3, 300, false);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
  ck_assert(exists());
  ck_assert_uint_eq(read_all(), 3);
  crash();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 3);
}
END_TEST

START_TEST(a_new_log_that_nobody_synced_is_begun_anew) {
  fx.options.sync_later = true;
  open_wal();
  append_many(3, 300, false);
  crash();
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_EMPTY);
  ck_assert_uint_eq(fx.rec.end.lsn, 0);
}
END_TEST

START_TEST(a_log_that_was_closed_is_synced_by_its_next_user_once) {
  open_wal();
  append_many(3, 300, true);
  close_wal();
  fx.options.sync_later = true;
  const unsigned before = fault_env_calls(fx.faults, FAULT_FDATASYNC);
  open_wal();
  ck_assert_uint_eq(fault_env_calls(fx.faults, FAULT_FDATASYNC), before);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
  ck_assert_uint_eq(fault_env_calls(fx.faults, FAULT_FDATASYNC), before + 1);
}
END_TEST

START_TEST(commits_that_no_mark_proves_are_durable_when_a_log_is_open) {
  open_wal();
  append_many(3, 300, false);
  crash();
  fx.options.sync_later = true;
  const unsigned before = fault_env_calls(fx.faults, FAULT_FDATASYNC);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 3);
  ck_assert_uint_gt(fault_env_calls(fx.faults, FAULT_FDATASYNC), before);
}
END_TEST

int main(void) {
  Suite *s = suite_create("wal_size");
  TCase *t = tcase_create("size");
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, a_log_that_is_faster_than_files_are_made_ready_comes_to_full_segments_soon);
  tcase_add_test(t, segments_stay_small_where_the_next_file_is_ready_in_time);
  tcase_add_test(t, segments_do_not_grow_beyond_the_room_that_there_is);
  tcase_add_test(t, a_file_that_is_ready_after_segments_have_grown_is_not_used);
  tcase_add_test(t, a_new_log_is_there_with_the_first_sync);
  tcase_add_test(t, a_new_log_that_nobody_synced_is_begun_anew);
  tcase_add_test(t, a_log_that_was_closed_is_synced_by_its_next_user_once);
  tcase_add_test(t, commits_that_no_mark_proves_are_durable_when_a_log_is_open);
  suite_add_tcase(s, t);
  return check_main(s);
}
