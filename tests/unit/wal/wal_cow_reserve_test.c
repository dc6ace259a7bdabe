/* Tests the WAL on a full copy-on-write file system: which operations continue, which are refused, and what they leave
 * behind. */
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/wal_fixture.h"
#include "wal/base/status.h"

#define MIB (1ull << 20)

static int append_epoch(uint64_t epoch) {
  struct wal_pos pos = end_of_log();
  struct epoch_record r = {.epoch = epoch, .node_id = 1, .reason = EPOCH_OPENED, .start = pos};
  struct block_header like = {.kind = BLOCK_EPOCH, .need = {1, 2, 2, false, 0, 0}, .wall_ns = 1, .origin_id = 1};
  uint8_t record[WAL_EPOCH_RECORD_BYTES];
  struct wal_block *b;
  epoch_record_encode(&r, record);
  ck_assert_int_eq(wal_block_create(&like, record, sizeof record, 0, &b), DW_OK);
  return append_block(b, epoch);
}

/* Appends until there is no space. Returns how many went well. */
static dw_lsn fill_disk(size_t bytes) {
  int rc;
  while ((rc = append(bytes, 1)) == DW_OK) continue;
  ck_assert_int_eq(rc, DW_NO_SPACE);
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert(!st.stopped);
  return st.end.lsn;
}

/* _i: whether the disk says what it is, or the log has to find out. */
START_TEST(a_commit_without_space_is_not_done_and_later_ones_are_once_there_is_space) {
  fault_env_copies(fx.faults, 8 * MIB, _i);
  open_wal();
  if (wal_wants_prepare(fx.w)) ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_many(3, 3000, true);
  fault_env_copies(fx.faults, 0, _i); /* others have taken it */
  ck_assert_uint_eq(fill_disk(3000), 3);
  ck_assert(wal_wants_prepare(fx.w));
  ck_assert_int_eq(wal_prepare(fx.w), DW_NO_SPACE);
  ck_assert_int_eq(append(300, 1), DW_NO_SPACE);
  crash();
  fault_env_copies(fx.faults, 80 * MIB, _i);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 3); /* nothing of what was refused */
  if (wal_wants_prepare(fx.w)) ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_many(50, 3000, true);
  ck_assert_uint_eq(read_all(), 53);
}
END_TEST

/* Of the failed write one block is whole in the file. */
START_TEST(what_was_refused_does_not_rise_again) {
  fault_env_copies(fx.faults, 8 * MIB, _i);
  open_wal();
  append_many(3, 300, true);
  fault_env_copies(fx.faults, 8192, _i);
  struct wal_block *two[2] = {noise_block(5000, 7), noise_block(50000, 8)};
  ck_assert_int_eq(wal_append(fx.w, two, 2, 1, 0), DW_NO_SPACE);
  wal_block_unref(two[0]);
  wal_block_unref(two[1]);
  crash();
  fault_env_copies(fx.faults, 8 * MIB, _i);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 3);
}
END_TEST

START_TEST(it_takes_commits_again_without_being_opened_anew) {
  fault_env_copies(fx.faults, 8 * MIB, true);
  open_wal();
  ck_assert(wal_wants_prepare(fx.w));
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  ck_assert(!wal_wants_prepare(fx.w));
  dw_lsn last = fill_disk(20000);
  ck_assert_int_eq(wal_prepare(fx.w), DW_NO_SPACE);
  fault_env_copies(fx.faults, 80 * MIB, true);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_many(20, 20000, true);
  ck_assert_uint_eq(read_all(), last + 20);
}
END_TEST

/* Not a byte is left but for what the log has kept. */
START_TEST(epoch_records_marks_trimming_and_an_opening_find_room_on_a_full_disk) {
  fault_env_copies(fx.faults, 8 * MIB, true);
  open_wal();
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  dw_lsn last = fill_disk(20000), oldest;
  fault_env_copies(fx.faults, 0, true);
  ck_assert_int_eq(append(300, 1), DW_NO_SPACE);
  ck_assert_int_eq(append_epoch(2), DW_OK);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
  ck_assert_int_eq(append_block(noise_block(300, 1), 2), DW_NO_SPACE); /* what is left of it is for the next one */
  ck_assert_int_eq(wal_trim(fx.w, last / 2, &oldest), DW_OK);
  ck_assert_uint_gt(oldest, 1);
  close_wal();
  open_wal(); /* where the trimmed segments were */
  ck_assert_uint_eq(fx.rec.end.epoch, 2);
}
END_TEST

/* What the log may not take is the store's, but an epoch's record is small there, whatever size a segment may have. */
START_TEST(an_epoch_record_finds_room_where_no_segment_may_be_begun) {
  fault_env_copies(fx.faults, 80 * MIB, true);
  open_wal();
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  wal_room(fx.w, 0);
  for (size_t bytes = 20000; bytes; bytes /= 10) {
    (void)fill_disk(bytes);
    ck_assert(wal_wants_prepare(fx.w));
    ck_assert_int_eq(wal_prepare(fx.w), DW_NO_SPACE); /* for the next segment; what fits this one is taken */
  }
  ck_assert_int_eq(append_epoch(2), DW_OK);
  ck_assert_int_eq(append_block(noise_block(20000, 1), 2), DW_NO_SPACE); /* not behind it either */
  wal_room(fx.w, UINT64_MAX);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_epoch(3);
  ck_assert_int_eq(append_block(noise_block(20000, 1), 3), DW_OK);
  crash();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.epoch, 3);
}
END_TEST

/* On some of these disks even that takes space. */
START_TEST(a_segment_goes_by_what_was_kept_if_removing_it_finds_no_space) {
  dw_lsn oldest;
  fault_env_copies(fx.faults, 80 * MIB, true);
  open_wal();
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_many(20, 20000, true);
  fault_env_only(fx.faults, ".wal");
  fault_env_fail(fx.faults, FAULT_UNLINK, 1, DW_NO_SPACE, false);
  ck_assert_int_eq(wal_trim(fx.w, 10, &oldest), DW_OK);
  ck_assert_uint_gt(oldest, 1);
  ck_assert(wal_wants_prepare(fx.w)); /* and is kept anew */
}
END_TEST

START_TEST(a_full_disk_opens_by_what_was_kept_for_it) {
  fault_env_copies(fx.faults, 8 * MIB, true);
  open_wal();
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  append_many(10, 20000, false);
  crash(); /* what is not known synced is written again */
  fault_env_copies(fx.faults, 0, true);
  wal_free_reserve(fx.options.env, fx.dir);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 10);
  ck_assert_int_eq(append_epoch(2), DW_OK);
}
END_TEST

/* Others may take the space of the reserve as soon as it is released. */
START_TEST(a_log_closes_without_its_marker_if_no_space_is_left) {
  fault_env_copies(fx.faults, 8 * MIB, true);
  open_wal();
  append_many(10, 20000, false);
  fault_env_fail(fx.faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(append_epoch(2), DW_NO_SPACE);
  ck_assert_ptr_null(strstr(dw_error_keep().text, "/reserve"));
  close_wal();
  fault_env_fail(fx.faults, FAULT_PWRITEV, 0, DW_OK, false);
  open_wal();
  ck_assert_uint_eq(read_all(), 10);
}
END_TEST

int main(void) {
  Suite *s = suite_create("space");
  TCase *t = tcase_create("space");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_loop_test(t, a_commit_without_space_is_not_done_and_later_ones_are_once_there_is_space, 0, 2);
  tcase_add_loop_test(t, what_was_refused_does_not_rise_again, 0, 2);
  tcase_add_test(t, it_takes_commits_again_without_being_opened_anew);
  tcase_add_test(t, epoch_records_marks_trimming_and_an_opening_find_room_on_a_full_disk);
  tcase_add_test(t, an_epoch_record_finds_room_where_no_segment_may_be_begun);
  tcase_add_test(t, a_segment_goes_by_what_was_kept_if_removing_it_finds_no_space);
  tcase_add_test(t, a_full_disk_opens_by_what_was_kept_for_it);
  tcase_add_test(t, a_log_closes_without_its_marker_if_no_space_is_left);
  suite_add_tcase(s, t);
  return check_main(s);
}
