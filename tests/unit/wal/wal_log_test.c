/* The log on real files: appending, reading, recovery case by case, faults. */
#include "tests/support/check_main.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "tests/support/fixtures/wal_fixture.h"
#include "wal/wal.h"

START_TEST(what_is_appended_is_read_back_in_order_over_many_segments_and_reopens) {
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_EMPTY);
  append_many(400, 700, false);
  ck_assert_uint_eq(read_all(), 400);
  close_wal();
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_CLEAN);
  ck_assert_uint_eq(fx.rec.end.lsn, 400);
  ck_assert_uint_eq(read_all(), 400);
  append_many(10, 700, true);
  ck_assert_uint_eq(read_all(), 410);
}
END_TEST

START_TEST(a_block_larger_than_a_segment_gets_a_segment_of_its_size) {
  open_wal();
  append_many(3, 500, false);
  ck_assert_int_eq(append(500000, 1), DW_OK);
  append_many(3, 500, false);
  ck_assert_uint_eq(read_all(), 7);
  crash();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 7);
}
END_TEST

static unsigned reads_of_the_first_block(void) {
  struct wal_cursor *c;
  struct wal_block *b;
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
  const unsigned before = (unsigned)fault_env_calls(fx.faults, FAULT_PREAD);
  ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b), DW_OK);
  wal_block_unref(b);
  wal_cursor_close(c);
  return (unsigned)fault_env_calls(fx.faults, FAULT_PREAD) - before;
}

START_TEST(a_block_that_is_larger_than_the_cache_stays_in_it_until_it_is_applied) {
  fx.options.tail_cache_bytes = 100000;
  open_wal();
  ck_assert_int_eq(append(300000, 1), DW_OK);
  append_many(10, 500, false);
  ck_assert_uint_eq(reads_of_the_first_block(), 0);
  wal_applied(fx.w, 1);
  append_many(1, 500, false);
  ck_assert_uint_gt(reads_of_the_first_block(), 0);
  ck_assert_int_eq(append(300000, 2), DW_OK); /* nobody applies it: as much as the cache holds may come behind it */
  append_many(300, 500, false);
  wal_applied(fx.w, 0);
  ck_assert_uint_gt(reads_of_the_first_block(), 0);
}
END_TEST

START_TEST(a_cursor_reads_the_same_bytes_from_memory_and_from_files) {
  fx.options.tail_cache_bytes = 1u << 20;
  open_wal();
  append_many(100, 700, false);
  struct wal_cursor *c, *d;
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
  ck_assert(wal_cursor_live(c));
  struct wal_block *kept[100];
  for (int i = 0; i < 100; i++) ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &kept[i]), DW_OK);
  wal_cursor_close(c);
  close_wal();
  open_wal(); /* nothing cached now */
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &d), DW_OK);
  for (int i = 0; i < 100; i++) {
    struct wal_block *b;
    ck_assert_int_eq(wal_cursor_next(d, UINT64_MAX, &b), DW_OK);
    ck_assert_uint_eq(block_total_bytes(&b->h), block_total_bytes(&kept[i]->h));
    ck_assert(memcmp(b->bytes, kept[i]->bytes, block_total_bytes(&b->h)) == 0);
    wal_block_unref(b);
    wal_block_unref(kept[i]);
  }
  wal_cursor_close(d);
}
END_TEST

START_TEST(a_cursor_stops_at_its_limit_and_goes_on_when_the_limit_rises) {
  open_wal();
  append_many(5, 100, false);
  struct wal_cursor *c;
  struct wal_block *b;
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
  for (int i = 0; i < 2; i++) {
    ck_assert_int_eq(wal_cursor_next(c, 2, &b), DW_OK);
    wal_block_unref(b);
  }
  ck_assert_int_eq(wal_cursor_next(c, 2, &b), DW_NOT_FOUND);
  ck_assert_int_eq(wal_cursor_next(c, 3, &b), DW_OK);
  ck_assert_uint_eq(b->h.first_lsn, 3);
  wal_block_unref(b);
  wal_cursor_close(c);
}
END_TEST

START_TEST(positions_are_found_by_lsn_and_chain_and_others_are_told_apart) {
  open_wal();
  append_many(300, 700, false);
  struct wal_cursor *c;
  struct wal_pos pos;
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 137, &pos), DW_OK);
  ck_assert_uint_eq(pos.lsn, 137);
  ck_assert_int_eq(wal_cursor_open(fx.w, &pos, &c), DW_OK);
  wal_cursor_close(c);
  pos.chain.b[0] ^= 1;
  ck_assert_int_eq(wal_cursor_open(fx.w, &pos, &c), DW_DIVERGED);
  pos.lsn = 301;
  ck_assert_int_eq(wal_cursor_open(fx.w, &pos, &c), DW_DIVERGED);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 0, 137, &pos), DW_OK); /* epoch 0: only the genesis boundary */
  ck_assert_uint_eq(pos.lsn, 0);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 5, 9999, &pos), DW_OK);
  ck_assert_uint_eq(pos.lsn, 300);
}
END_TEST

/* ---- recovery, case by case ------------------------------------------------------------------- */

START_TEST(case_b_a_killed_process_leaves_a_clean_end) {
  open_wal();
  append_many(20, 300, false);
  crash();
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_CLEAN);
  ck_assert_uint_eq(fx.rec.end.lsn, 20);
}
END_TEST

START_TEST(case_c_a_torn_last_block_is_cut_and_its_bytes_are_reported) {
  open_wal();
  append_many(10, 300, false);
  crash();
  struct find_block f = find(10);
  uint8_t zeros[512] = {0};
  poke(f.path, f.off + 200, zeros, f.total - 200);
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_TORN);
  ck_assert_uint_eq(fx.rec.end.lsn, 9);
  ck_assert_uint_eq(fx.rec.torn_bytes, f.total);
  ck_assert_ptr_nonnull(strstr(fx.said, "case C"));
  ck_assert_uint_eq(read_all(), 9);
  append_many(1, 300, true);
  ck_assert_uint_eq(read_all(), 10);
}
END_TEST

START_TEST(case_d_after_a_power_cut_unsynced_blocks_with_a_hole_are_cut) {
  open_wal();
  append_many(5, 300, true);
  append_many(5, 300, false); /* 6 to 10: never synced */
  crash();
  struct find_block f = find(7);
  uint8_t zeros[128] = {0};
  poke(f.path, f.off, zeros, sizeof zeros);
  fault_env_boot(fx.faults, 2);
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_TORN_POWER);
  ck_assert_uint_eq(fx.rec.end.lsn, 6);
  ck_assert_uint_eq(fx.rec.torn_blocks, 3);
  append_many(1, 300, false);
  crash();
  open_wal(); /* what was cut does not come back */
  ck_assert_uint_eq(fx.rec.end.lsn, 7);
}
END_TEST

START_TEST(case_e_a_store_ahead_of_the_log_after_a_power_cut_restarts_the_log_there) {
  open_wal();
  append_many(10, 300, false);
  struct wal_stat st;
  wal_stat(fx.w, &st);
  crash();
  struct find_block f = find(4);
  uint8_t zeros[8192] = {0};
  poke(f.path, f.off, zeros, sizeof zeros);
  fault_env_boot(fx.faults, 2);
  fx.options.must_reach = st.end; /* the store had flushed LSN 10 */
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_STORE_AHEAD);
  ck_assert_uint_eq(fx.rec.end.lsn, 10);
  append_many(2, 300, true);
  close_wal();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 12);
}
END_TEST

static void expect_refusal(const char *path, dw_lsn lsn) {
  char why[500], number[32];
  ck_assert_int_eq(try_open(), DW_CORRUPT);
  dw_error_copy(why, sizeof why);
  snprintf(number, sizeof number, "LSN %llu", (unsigned long long)lsn);
  ck_assert_msg(strstr(why, path) && strstr(why, number) && strstr(why, "offset"), "%s", why);
}

START_TEST(case_x_a_rotten_block_in_the_middle_is_refused_whatever_the_boot) {
  open_wal();
  append_many(10, 300, true);
  crash();
  struct find_block f = find(4);
  flip(f.path, f.off + 150);
  expect_refusal(f.path, 4);
  fault_env_boot(fx.faults, 2);
  expect_refusal(f.path, 4);
  flip(f.path, f.off + 150); /* refusing changed nothing */
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 10);
}
END_TEST

START_TEST(case_x_unsynced_blocks_behind_a_hole_in_the_same_boot_are_refused) {
  open_wal();
  append_many(10, 300, false);
  crash();
  struct find_block f = find(4);
  flip(f.path, f.off + 150);
  expect_refusal(f.path, 4);
}
END_TEST

START_TEST(case_x_the_last_block_of_a_cleanly_closed_log_is_never_taken_for_torn) {
  open_wal();
  append_many(10, 300, false);
  close_wal();
  struct find_block f = find(10);
  flip(f.path, f.off + 150);
  fault_env_boot(fx.faults, 2);
  expect_refusal(f.path, 10);
}
END_TEST

START_TEST(case_x_rot_in_an_older_segment_is_refused_because_a_later_one_exists) {
  open_wal();
  append_many(300, 700, false);
  crash();
  struct find_block f = find(20);
  flip(f.path, f.off + 3);
  fault_env_boot(fx.faults, 2);
  expect_refusal(f.path, 20);
}
END_TEST

START_TEST(a_flip_in_any_byte_of_a_synced_block_is_found) {
  open_wal();
  append_many(6, 100, true);
  close_wal();
  struct find_block f = find(3);
  for (size_t i = 0; i < f.total; i++) {
    flip(f.path, f.off + i);
    ck_assert_int_eq(try_open(), DW_CORRUPT);
    flip(f.path, f.off + i);
  }
  open_wal();
}
END_TEST

START_TEST(a_damaged_segment_header_a_missing_segment_and_a_foreign_cluster_are_refused) {
  open_wal();
  append_many(300, 700, false);
  close_wal();
  struct find_block f = find(1);
  flip(f.path, 50);
  ck_assert_int_eq(try_open(), DW_CORRUPT);
  flip(f.path, 50);
  struct find_block second = find(150);
  char aside[700];
  snprintf(aside, sizeof aside, "%s.aside", second.path);
  rename(second.path, aside);
  ck_assert_int_eq(try_open(), DW_CORRUPT);
  rename(aside, second.path);
  fx.options.cluster_id.b[3] = 1;
  ck_assert_int_eq(try_open(), DW_DIVERGED);
  fx.options.cluster_id.b[3] = 0;
  fx.options.must_reach = (struct wal_pos){.lsn = 100};
  ck_assert_int_eq(try_open(), DW_DIVERGED);
  fx.options.must_reach = fx.options.base;
  open_wal();
}
END_TEST

START_TEST(a_users_value_that_is_a_log_image_inside_a_torn_block_is_not_taken_for_blocks) {
  open_wal();
  append_many(3, 300, false);
  /* A payload that contains the bytes of a block with a high LSN, stored raw. */
  struct wal_block *inner = noise_block(200, 1);
  struct hash128 prev = {{5}};
  inner->h.epoch = 1;
  inner->h.first_lsn = 50;
  block_header_seal(&inner->h, &prev, inner->bytes);
  struct block_header like = {.commit_count = 1, .need = {1, 2, 2, false, 0, 0}};
  struct wal_block *outer;
  size_t n = block_total_bytes(&inner->h);
  uint8_t payload[1024] = {0};
  memcpy(payload + 8, inner->bytes, n);
  ck_assert_int_eq(wal_block_create(&like, payload, sizeof payload, 0, &outer), DW_OK);
  ck_assert_int_eq(wal_append(fx.w, &outer, 1, 1, 0), DW_OK);
  wal_block_unref(outer);
  wal_block_unref(inner);
  crash();
  struct find_block f = find(4);
  uint8_t byte = 0xee;
  poke(f.path, f.off + f.total - 9, &byte, 1); /* torn at its end */
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_TORN);
  ck_assert_uint_eq(fx.rec.end.lsn, 3);
}
END_TEST

START_TEST(stale_bytes_of_a_recycled_segment_are_never_taken_for_blocks) {
  open_wal();
  append_many(500, 700, false);
  dw_lsn oldest;
  ck_assert_int_eq(wal_trim(fx.w, 400, &oldest), DW_OK);
  ck_assert_uint_gt(oldest, 1);
  append_many(110, 700, false); /* rolls into a recycled file and stops in its middle */
  ck_assert_uint_eq(read_all(), 610);
  for (uint8_t boot = 1; boot < 3; boot++) {
    fault_env_boot(fx.faults, boot);
    fx.options.must_reach = fx.options.base;
    crash();
    struct wal_inspect_report rep;
    ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_OK);
    fx.options.must_reach = rep.first;
    open_wal();
    ck_assert_int_eq(fx.rec.which, WAL_REC_CLEAN);
    ck_assert_uint_eq(fx.rec.end.lsn, 610);
  }
}
END_TEST

/* ---- faults ----------------------------------------------------------------------------------- */

START_TEST(a_failed_fdatasync_stops_the_log_for_good) {
  open_wal();
  append_many(1, 300, true);
  ck_assert_int_eq(append(300, 1), DW_OK);
  fault_env_fail(fx.faults, FAULT_FDATASYNC, 1, DW_IO, false);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_IO);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_CLOSED); /* a second try that succeeds would prove nothing */
  ck_assert_int_eq(append(300, 1), DW_CLOSED);
  char why[300];
  dw_error_copy(why, sizeof why);
  ck_assert_ptr_nonnull(strstr(why, "fdatasync"));
  ck_assert_uint_eq(read_all(), 2); /* reading goes on */
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert(st.stopped);
  ck_assert_uint_eq(st.durable_lsn, 1);
  wal_close(fx.w);
  fx.w = NULL;
}
END_TEST

/* After a failed fdatasync the kernel calls pages clean that it did not write; a process that starts afterwards still
 * reads them, and its own fdatasync would succeed without writing anything. */
START_TEST(what_no_mark_says_was_synced_is_written_again_at_open_in_the_same_boot) {
  open_wal();
  append_many(5, 700, true);
  append_many(3, 700, false);
  fault_env_fail(fx.faults, FAULT_FDATASYNC, 1, DW_IO, true);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_IO);
  crash();
  fault_env_fail(fx.faults, FAULT_FDATASYNC, 0, DW_OK, false);
  unsigned before = fault_env_calls(fx.faults, FAULT_PWRITEV);
  open_wal();
  ck_assert_uint_eq(read_all(), 8);
  ck_assert_uint_eq(fault_env_calls(fx.faults, FAULT_PWRITEV) - before, 2); /* the tail, and this opening's mark */
  close_wal();
  before = fault_env_calls(fx.faults, FAULT_PWRITEV);
  fault_env_boot(fx.faults, 2); /* another boot has read it from the disk */
  open_wal();
  ck_assert_uint_eq(fault_env_calls(fx.faults, FAULT_PWRITEV) - before, 1);
}
END_TEST

START_TEST(an_epoch_record_whose_sync_failed_is_written_again_although_its_lsn_is_known_durable) {
  open_wal();
  append_many(5, 700, true);
  append_many(1, 700, true); /* its mark tells of LSN 5 */
  close_wal();               /* and this one of LSN 6 */
  open_wal();
  struct wal_stat st;
  wal_stat(fx.w, &st);
  struct epoch_record e = {.epoch = 2, .node_id = 1, .reason = EPOCH_OPENED, .start = st.end};
  struct block_header like = {.kind = BLOCK_EPOCH, .need = {1, 2, 2, false, 0, 0}, .origin_id = 1};
  uint8_t record[WAL_EPOCH_RECORD_BYTES];
  struct wal_block *b;
  epoch_record_encode(&e, record);
  ck_assert_int_eq(wal_block_create(&like, record, sizeof record, 1, &b), DW_OK);
  ck_assert_int_eq(wal_append(fx.w, &b, 1, 2, 0), DW_OK);
  wal_block_unref(b);
  fault_env_fail(fx.faults, FAULT_FDATASYNC, 1, DW_IO, true);
  ck_assert_int_eq(wal_sync(fx.w, NULL), DW_IO);
  crash();
  fault_env_fail(fx.faults, FAULT_FDATASYNC, 0, DW_OK, false);
  unsigned before = fault_env_calls(fx.faults, FAULT_PWRITEV);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.epoch, 2);
  ck_assert_uint_eq(fault_env_calls(fx.faults, FAULT_PWRITEV) - before, 2); /* the record, and this opening's mark */
}
END_TEST

/* _i: DW_NO_SPACE, DW_NO_MEMORY: both are answered "not done". */
START_TEST(a_full_disk_fails_the_append_alone_and_leaves_nothing_to_rise_again) {
  const int code = _i ? DW_NO_MEMORY : DW_NO_SPACE;
  open_wal();
  append_many(3, 300, true);
  struct wal_block *two[2] = {noise_block(300, 7), noise_block(5000, 8)};
  fault_env_fail(fx.faults, FAULT_PWRITEV, 1, code, false);
  ck_assert_int_eq(wal_append(fx.w, two, 2, 1, 0), code); /* half of it reached the file: block 4 is whole */
  wal_block_unref(two[0]);
  wal_block_unref(two[1]);
  crash();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 3);
  append_many(2, 300, true);
  ck_assert_uint_eq(read_all(), 5);
}
END_TEST

/* Blocks 4 and 5 reach the file; taking them back stops within the first write that does it. */
START_TEST(an_append_whose_taking_back_fails_too_leaves_a_torn_end_and_no_hole) {
  fx.options.segment_bytes = 4u << 20;
  open_wal();
  append_many(3, 300, true);
  struct wal_block *four[4];
  for (uint8_t i = 0; i < 4; i++) four[i] = noise_block(i == 1 ? 300000 : 600000, i);
  fault_env_fail(fx.faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  fault_env_fail(fx.faults, FAULT_TRUNCATE, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(wal_append(fx.w, four, 4, 1, 0), DW_IO);
  for (unsigned i = 0; i < 4; i++) wal_block_unref(four[i]);
  fault_env_fail(fx.faults, FAULT_PWRITEV, 0, DW_OK, false);
  fault_env_fail(fx.faults, FAULT_TRUNCATE, 0, DW_OK, false);
  ck_assert_int_eq(append(300, 1), DW_CLOSED);
  wal_close(fx.w); /* it has stopped: this writes nothing */
  open_wal();      /* the machine has not restarted: damage would be refused */
  ck_assert_uint_eq(fx.rec.end.lsn, 5);
  append_many(2, 300, true);
  ck_assert_uint_eq(read_all(), 7);
}
END_TEST

START_TEST(a_full_disk_at_a_new_segment_fails_the_append_alone) {
  open_wal();
  while (1) {
    struct wal_stat st;
    wal_stat(fx.w, &st);
    if (st.end_bytes > 55000) break;
    append_many(1, 700, false);
  }
  fault_env_fail(fx.faults, FAULT_ALLOCATE, 1, DW_NO_SPACE, true);
  int rc;
  while ((rc = append(3000, 1)) == DW_OK) {
  }
  ck_assert_int_eq(rc, DW_NO_SPACE);
  ck_assert_int_eq(append(3000, 1), DW_NO_SPACE);
  fault_env_fail(fx.faults, FAULT_ALLOCATE, 0, DW_OK, false);
  append_many(3, 3000, true);
  read_all();
}
END_TEST

/* _i: so many are left for a new segment, which needs one for its file, and one to sync the directory. */
START_TEST(a_process_out_of_file_descriptors_fails_the_append_alone) {
  struct wal_stat st;
  int fds[64], n = 0, rc = DW_OK;
  open_wal();
  const struct rlimit few = {64, 64}; /* this process is the test's own */
  ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &few), 0);
  while ((fds[n] = dup(0)) >= 0) n++;
  for (int i = 0; i < _i; i++) close(fds[--n]);
  for (int i = 0; i < 200 && rc == DW_OK; i++) rc = append(700, 1);
  ck_assert_int_eq(rc, _i < 2 ? DW_NO_MEMORY : DW_OK);
  wal_stat(fx.w, &st);
  ck_assert(!st.stopped);
  while (n) close(fds[--n]);
  append_many(200, 700, true);
  read_all();
}
END_TEST

START_TEST(any_other_write_error_stops_the_log) {
  open_wal();
  fault_env_fail(fx.faults, FAULT_PWRITEV, 1, DW_IO, false);
  ck_assert_int_eq(append(300, 1), DW_IO);
  ck_assert_int_eq(append(300, 1), DW_CLOSED);
  wal_close(fx.w);
  fx.w = NULL;
}
END_TEST

/* ---- together --------------------------------------------------------------------------------- */

#define TOGETHER 3000
static atomic_bool stop;
static atomic_uint_fast64_t reached[2]; /* by each reader: nobody trims what the other one needs */

static void *sync_loop(void *arg) {
  (void)arg;
  while (!atomic_load(&stop)) {
    ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
    if (wal_wants_prepare(fx.w)) ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  }
  return NULL;
}

static void *read_loop(void *arg) {
  const int me = (int)(intptr_t)arg;
  struct wal_cursor *c;
  ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
  dw_lsn lsn = 0;
  while (lsn < TOGETHER) {
    struct wal_block *b;
    int rc = wal_cursor_next(c, UINT64_MAX, &b);
    if (rc == DW_NOT_FOUND) continue;
    ck_assert_int_eq(rc, DW_OK);
    ck_assert_uint_eq(b->h.first_lsn, lsn + 1);
    lsn = block_last_lsn(&b->h);
    wal_block_unref(b);
    atomic_store(&reached[me], lsn);
    dw_lsn oldest, other = atomic_load(&reached[!me]);
    if (lsn % 100 == 0) ck_assert_int_eq(wal_trim(fx.w, (lsn < other ? lsn : other) / 2, &oldest), DW_OK);
  }
  wal_cursor_close(c);
  return NULL;
}

START_TEST(one_appender_readers_syncs_and_trims_live_together) {
  open_wal();
  atomic_store(&stop, false);
  pthread_t syncer, readers[2];
  for (int i = 0; i < 2; i++) atomic_store(&reached[i], 0);
  for (int i = 0; i < 2; i++) pthread_create(&readers[i], NULL, read_loop, (void *)(intptr_t)i);
  pthread_create(&syncer, NULL, sync_loop, NULL);
  append_many(TOGETHER, 400, false);
  for (int i = 0; i < 2; i++) pthread_join(readers[i], NULL);
  atomic_store(&stop, true);
  pthread_join(syncer, NULL);
}
END_TEST

START_TEST(inspection_reports_what_is_there_and_names_what_is_rotten) {
  open_wal();
  append_many(200, 700, true);
  struct wal_inspect_report rep;
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_OK); /* live */
  ck_assert_uint_eq(rep.commits, 200);
  ck_assert_uint_eq(rep.last.lsn, 200);
  close_wal();
  struct find_block f = find(120);
  flip(f.path, f.off + 140);
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_CORRUPT);
  ck_assert_msg(strstr(rep.problem, "LSN 120") && strstr(rep.problem, f.path), "%s", rep.problem);
  flip(f.path, f.off + 140);
  f = find(200); /* in the newest segment: only its closing mark proves it */
  flip(f.path, f.off + 140);
  ck_assert_int_eq(wal_inspect(env_posix(), fx.dir, &(struct wal_inspect){0}, &rep), DW_CORRUPT);
  ck_assert_int_eq(wal_inspect(env_posix(), "/nonexistent", &(struct wal_inspect){0}, &rep), DW_NOT_FOUND);
}
END_TEST

int main(void) {
  Suite *s = suite_create("log");
  TCase *t = tcase_create("log");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, what_is_appended_is_read_back_in_order_over_many_segments_and_reopens);
  tcase_add_test(t, a_block_larger_than_a_segment_gets_a_segment_of_its_size);
  tcase_add_test(t, a_block_that_is_larger_than_the_cache_stays_in_it_until_it_is_applied);
  tcase_add_test(t, a_cursor_reads_the_same_bytes_from_memory_and_from_files);
  tcase_add_test(t, a_cursor_stops_at_its_limit_and_goes_on_when_the_limit_rises);
  tcase_add_test(t, positions_are_found_by_lsn_and_chain_and_others_are_told_apart);
  tcase_add_test(t, case_b_a_killed_process_leaves_a_clean_end);
  tcase_add_test(t, case_c_a_torn_last_block_is_cut_and_its_bytes_are_reported);
  tcase_add_test(t, case_d_after_a_power_cut_unsynced_blocks_with_a_hole_are_cut);
  tcase_add_test(t, case_e_a_store_ahead_of_the_log_after_a_power_cut_restarts_the_log_there);
  tcase_add_test(t, case_x_a_rotten_block_in_the_middle_is_refused_whatever_the_boot);
  tcase_add_test(t, case_x_unsynced_blocks_behind_a_hole_in_the_same_boot_are_refused);
  tcase_add_test(t, case_x_the_last_block_of_a_cleanly_closed_log_is_never_taken_for_torn);
  tcase_add_test(t, case_x_rot_in_an_older_segment_is_refused_because_a_later_one_exists);
  tcase_add_test(t, a_flip_in_any_byte_of_a_synced_block_is_found);
  tcase_add_test(t, a_damaged_segment_header_a_missing_segment_and_a_foreign_cluster_are_refused);
  tcase_add_test(t, a_users_value_that_is_a_log_image_inside_a_torn_block_is_not_taken_for_blocks);
  tcase_add_test(t, stale_bytes_of_a_recycled_segment_are_never_taken_for_blocks);
  tcase_add_test(t, a_failed_fdatasync_stops_the_log_for_good);
  tcase_add_test(t, what_no_mark_says_was_synced_is_written_again_at_open_in_the_same_boot);
  tcase_add_test(t, an_epoch_record_whose_sync_failed_is_written_again_although_its_lsn_is_known_durable);
  tcase_add_loop_test(t, a_full_disk_fails_the_append_alone_and_leaves_nothing_to_rise_again, 0, 2);
  tcase_add_test(t, an_append_whose_taking_back_fails_too_leaves_a_torn_end_and_no_hole);
  tcase_add_test(t, a_full_disk_at_a_new_segment_fails_the_append_alone);
  tcase_add_loop_test(t, a_process_out_of_file_descriptors_fails_the_append_alone, 0, 3);
  tcase_add_test(t, any_other_write_error_stops_the_log);
  tcase_add_test(t, one_appender_readers_syncs_and_trims_live_together);
  tcase_add_test(t, inspection_reports_what_is_there_and_names_what_is_rotten);
  suite_add_tcase(s, t);
  return check_main(s);
}
