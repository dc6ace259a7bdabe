/* The log made shorter, on real files: trimming its beginning, cutting its end. */
#include "tests/support/check_main.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/fixtures/wal_fixture.h"
#include "wal/wal.h"

START_TEST(a_cut_does_not_write_rotten_blocks_anew) {
  struct wal_pos pos;
  char why[300];
  fx.options.segment_bytes = 1u << 20;
  open_wal();
  append_many(200, 1000, true);
  struct find_block f = find(3);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 149, &pos), DW_OK);
  flip(f.path, f.off + 200);
  ck_assert_int_eq(wal_truncate(fx.w, &pos), DW_CORRUPT);
  dw_error_copy(why, sizeof why);
  ck_assert_ptr_nonnull(strstr(why, "LSN 3"));
  wal_close(fx.w);
  ck_assert_int_eq(try_open(), DW_CORRUPT);
  flip(f.path, f.off + 200); /* repaired: nothing had been cut */
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 200);
}
END_TEST

START_TEST(trimming_drops_whole_segments_but_none_that_a_cursor_stands_in) {
  open_wal();
  append_many(400, 700, false);
  struct wal_pos at;
  struct wal_cursor *c;
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 100, &at), DW_OK);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_OK);
  dw_lsn oldest;
  ck_assert_int_eq(wal_trim(fx.w, 400, &oldest), DW_OK);
  ck_assert_uint_le(oldest, 101);
  ck_assert_uint_gt(oldest, 1);
  struct wal_block *b;
  for (dw_lsn lsn = 101; lsn <= 400; lsn++) {
    ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b), DW_OK);
    ck_assert_uint_eq(b->h.first_lsn, lsn);
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  ck_assert_int_eq(wal_trim(fx.w, 400, &oldest), DW_OK);
  ck_assert_uint_gt(oldest, 300);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_NOT_FOUND);
}
END_TEST

START_TEST(a_segment_that_cannot_be_removed_stays_in_the_log_and_goes_later) {
  const enum fault_op how[] = {FAULT_RENAME, FAULT_UNLINK};
  struct wal_segment_info before[16], info[16];
  open_wal();
  append_many(400, 700, false);
  for (size_t i = 0; i < sizeof how / sizeof *how; i++) {
    size_t n = wal_segments(fx.w, before, 16);
    ck_assert_uint_ge(n, 4);
    dw_lsn oldest = 0;
    fault_env_fail(fx.faults, how[i], 1, DW_IO, false);
    fault_env_only(fx.faults, ".wal");
    /* The first two segments become spares; with both there, others are unlinked. */
    ck_assert_int_eq(wal_trim(fx.w, before[n - 3].last_lsn, &oldest), DW_IO);
    ck_assert_uint_eq(oldest, before[0].first_lsn);
    ck_assert_uint_eq(wal_segments(fx.w, info, 16), n);
    ck_assert_uint_eq(info[0].seq, before[0].seq);
    ck_assert_uint_eq(read_all(), 400); /* it is whole, and can be read */
    ck_assert_int_eq(wal_trim(fx.w, before[1].last_lsn, &oldest), DW_OK);
    ck_assert_uint_eq(oldest, before[2].first_lsn);
    ck_assert_uint_eq(wal_segments(fx.w, info, 16), n - 2);
  }
  struct wal_inspect_report rep;
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_OK);
  ck_assert_uint_eq(rep.leftovers, 0);
  ck_assert_uint_eq(rep.first.lsn + 1, info[0].first_lsn);
}
END_TEST

START_TEST(a_segment_whose_file_is_gone_does_not_hold_up_trimming) {
  struct wal_segment_info info[16];
  char name[WAL_SEGMENT_NAME_BYTES], path[600];
  dw_lsn oldest;
  open_wal();
  append_many(300, 700, false);
  ck_assert_uint_ge(wal_segments(fx.w, info, 16), 4);
  segment_name(name, info[0].first_lsn, info[0].seq);
  snprintf(path, sizeof path, "%s/%s", fx.dir, name);
  ck_assert_int_eq(unlink(path), 0);
  ck_assert_int_ne(wal_trim(fx.w, info[1].last_lsn, &oldest), DW_OK); /* that is worth a word */
  ck_assert_uint_eq(oldest, info[1].first_lsn);
  ck_assert_int_eq(wal_trim(fx.w, info[1].last_lsn, &oldest), DW_OK);
  ck_assert_uint_eq(oldest, info[2].first_lsn);
}
END_TEST

/* Removals reach the disk in any order: a power cut in a trim may leave an old segment whose successor is gone. */
START_TEST(what_a_trim_left_before_a_gap_is_no_part_of_the_log) {
  struct wal_segment_info info[16];
  struct wal_inspect_report rep;
  char name[WAL_SEGMENT_NAME_BYTES], path[600];
  open_wal();
  append_many(300, 700, true);
  size_t n = wal_segments(fx.w, info, 16);
  ck_assert_uint_ge(n, 4);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, info[1].last_lsn, &fx.options.must_reach), DW_OK);
  close_wal();
  segment_name(name, info[1].first_lsn, info[1].seq);
  snprintf(path, sizeof path, "%s/%s", fx.dir, name);
  ck_assert_int_eq(unlink(path), 0);
  ck_assert_msg(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep) == DW_OK, "%s", rep.problem);
  ck_assert_uint_eq(rep.leftovers, 1);
  ck_assert_uint_eq(rep.segments, n - 2);
  ck_assert_uint_eq(rep.first.lsn + 1, info[2].first_lsn);
  ck_assert_uint_eq(rep.last.lsn, 300);
  open_wal(); /* sees it in the same way */
  ck_assert_uint_eq(read_all(), 300);
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_OK);
  ck_assert_uint_eq(rep.leftovers, 0);
}
END_TEST

START_TEST(a_segment_whose_header_names_another_epoch_than_its_place_is_refused) {
  uint8_t header[WAL_SEGMENT_HEADER_BYTES];
  struct wal_segment_info info[8];
  char path[600], name[WAL_SEGMENT_NAME_BYTES];
  open_wal();
  append_many(100, 900, true); /* some segments */
  ck_assert_uint_ge(wal_segments(fx.w, info, 8), 2);
  close_wal();
  segment_name(name, info[1].first_lsn, info[1].seq);
  snprintf(path, sizeof path, "%s/%s", fx.dir, name);
  FILE *f = fopen(path, "rb");
  ck_assert_ptr_nonnull(f);
  ck_assert_uint_eq(fread(header, 1, sizeof header, f), sizeof header);
  fclose(f);
  put_u64(header + 32, 0); /* blocks of epoch 1 may follow */
  put_u64(header + sizeof header - 8, hash64(header, sizeof header - 8));
  poke(path, 0, header, sizeof header);
  ck_assert_int_eq(wal_open(fx.dir, &fx.options, &fx.rec, &fx.w), DW_CORRUPT);
  fx.w = NULL;
  struct wal_inspect_report rep;
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_CORRUPT);
}
END_TEST

/* An epoch record uses no LSN: two boundaries have the LSN at which the log starts, and the earlier one is trimmed. */
START_TEST(a_boundary_before_a_trimmed_epoch_record_is_trimmed_and_not_another_history) {
  open_wal();
  append_many(3, 700, false);
  struct wal_stat st;
  wal_stat(fx.w, &st);
  struct wal_pos before = st.end;
  struct epoch_record e = {.epoch = 2, .node_id = 1, .reason = EPOCH_OPENED, .start = before};
  struct block_header like = {.kind = BLOCK_EPOCH, .need = {1, 2, 2, false, 0, 0}, .origin_id = 1};
  uint8_t record[WAL_EPOCH_RECORD_BYTES];
  struct wal_block *b;
  epoch_record_encode(&e, record);
  ck_assert_int_eq(wal_block_create(&like, record, sizeof record, 0, &b), DW_OK);
  ck_assert_int_eq(wal_append(fx.w, &b, 1, 2, 0), DW_OK);
  wal_block_unref(b);
  b = noise_block(62000, 9); /* does not fit: it begins the next segment */
  ck_assert_int_eq(wal_append(fx.w, &b, 1, 2, 0), DW_OK);
  wal_block_unref(b);
  dw_lsn oldest;
  ck_assert_int_eq(wal_trim(fx.w, 3, &oldest), DW_OK);
  ck_assert_uint_eq(oldest, 4);
  struct wal_cursor *c;
  ck_assert_int_eq(wal_cursor_open(fx.w, &before, &c), DW_NOT_FOUND);
}
END_TEST

START_TEST(truncating_cuts_the_tail_for_good_and_cursors_beyond_learn_it) {
  open_wal();
  append_many(300, 700, true);
  struct wal_pos at;
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 50, &at), DW_OK);
  struct wal_cursor *c;
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert_int_eq(wal_cursor_open(fx.w, &st.end, &c), DW_OK);
  at.epoch++; /* from the wire: the log must not take it for its own */
  ck_assert_int_eq(wal_truncate(fx.w, &at), DW_NOT_FOUND);
  at.epoch--;
  ck_assert_int_eq(wal_truncate(fx.w, &at), DW_OK);
  struct wal_block *b;
  ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b), DW_DIVERGED);
  wal_cursor_close(c);
  ck_assert_uint_eq(read_all(), 50);
  append_many(3, 900, false);
  ck_assert_uint_eq(read_all(), 53);
  crash();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 53);
  struct wal_pos nowhere = {.lsn = 20};
  ck_assert_int_eq(wal_truncate(fx.w, &nowhere), DW_NOT_FOUND);
}
END_TEST

/* The log has stopped; who reads it comes to an end, whatever is in memory of the segments that are gone. */
START_TEST(a_cut_that_fails_half_way_leaves_a_log_that_can_be_read) {
  struct wal_pos at;
  struct wal_cursor *c;
  struct wal_block *b;
  int rc;
  fx.options.tail_cache_bytes = 1u << 20;
  open_wal();
  append_many(200, 700, true); /* over three segments */
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 10, &at), DW_OK);
  fault_env_fail(fx.faults, FAULT_RENAME, 1, DW_IO, false);
  ck_assert_int_eq(wal_truncate(fx.w, &at), DW_IO);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_OK);
  while ((rc = wal_cursor_next(c, UINT64_MAX, &b)) == DW_OK) at.lsn = block_last_lsn(&b->h), wal_block_unref(b);
  ck_assert_int_eq(rc, DW_NOT_FOUND);
  ck_assert_uint_gt(at.lsn, 10);
  ck_assert_uint_lt(at.lsn, 200);
  wal_cursor_close(c);
}
END_TEST

START_TEST(sealed_blocks_are_taken_only_where_they_continue_the_log) {
  open_wal();
  append_many(2, 300, false);
  struct wal_cursor *c;
  struct wal_block *b[2];
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
  for (int i = 0; i < 2; i++) ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b[i]), DW_OK);
  wal_cursor_close(c);
  ck_assert_int_eq(wal_append_sealed(fx.w, b, 2), DW_DIVERGED);
  close_wal();
  env_remove_tree(env_posix(), fx.dir);
  open_wal();
  ck_assert_int_eq(wal_append_sealed(fx.w, b + 1, 1), DW_DIVERGED); /* a gap */
  ck_assert_int_eq(wal_append_sealed(fx.w, b, 2), DW_OK);
  ck_assert_uint_eq(read_all(), 2);
  for (int i = 0; i < 2; i++) wal_block_unref(b[i]);
}
END_TEST

int main(void) {
  Suite *s = suite_create("shorten");
  TCase *t = tcase_create("shorten");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, a_cut_does_not_write_rotten_blocks_anew);
  tcase_add_test(t, trimming_drops_whole_segments_but_none_that_a_cursor_stands_in);
  tcase_add_test(t, a_segment_that_cannot_be_removed_stays_in_the_log_and_goes_later);
  tcase_add_test(t, a_segment_whose_file_is_gone_does_not_hold_up_trimming);
  tcase_add_test(t, what_a_trim_left_before_a_gap_is_no_part_of_the_log);
  tcase_add_test(t, a_segment_whose_header_names_another_epoch_than_its_place_is_refused);
  tcase_add_test(t, a_boundary_before_a_trimmed_epoch_record_is_trimmed_and_not_another_history);
  tcase_add_test(t, truncating_cuts_the_tail_for_good_and_cursors_beyond_learn_it);
  tcase_add_test(t, sealed_blocks_are_taken_only_where_they_continue_the_log);
  tcase_add_test(t, a_cut_that_fails_half_way_leaves_a_log_that_can_be_read);
  suite_add_tcase(s, t);
  return check_main(s);
}
