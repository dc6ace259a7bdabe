/* What one thread does to a log in the middle of another one's call: the environment runs it there, so each run has the
 * same order. */
#include <dirent.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/wal_fixture.h"
#include "wal/repair.h"

static struct wal_pos cut_at;
static int cuts;

static void cut(void *arg) {
  (void)arg;
  ck_assert_int_eq(wal_truncate(fx.w, &cut_at), DW_OK);
  cuts++;
}

/* Another tail takes the place of the one that a reader is about to read. */
static void replace_tail(void *arg) {
  cut(arg);
  append_many(90, 4400, false);
}

/* LSN 1 to 100 in one segment, in memory but for the last few no more. */
static struct wal_pos long_log(void) {
  struct wal_pos at;
  fx.options.segment_bytes = 4u << 20;
  open_wal();
  append_many(100, 4000, false);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 10, &cut_at), DW_OK);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 60, &at), DW_OK);
  ck_assert_uint_eq(at.lsn, 60);
  cuts = 0;
  return at;
}

static void every_boundary_is_found(void) {
  for (dw_lsn lsn = 1; lsn <= 100; lsn++) {
    struct wal_pos at;
    struct wal_cursor *c;
    ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, lsn, &at), DW_OK);
    ck_assert_uint_eq(at.lsn, lsn);
    int rc = wal_cursor_open(fx.w, &at, &c);
    char why[500];
    dw_error_copy(why, sizeof why);
    ck_assert_msg(rc == DW_OK, "LSN %llu: %d %s", (unsigned long long)lsn, rc, why);
    wal_cursor_close(c);
  }
}

/* It has the old file, and finds there what is dropped. */
START_TEST(a_reader_in_a_tail_that_is_cut_leaves_no_places_behind_to_start_from) {
  struct wal_pos at = long_log();
  struct wal_cursor *c;
  fault_env_meanwhile(fx.faults, FAULT_PREAD, 1, cut, NULL);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_DIVERGED);
  ck_assert_int_eq(cuts, 1);
  append_many(90, 4400, false);
  every_boundary_is_found();
}
END_TEST

START_TEST(a_reader_that_opens_the_file_of_another_tail_takes_it_for_no_damage) {
  struct wal_pos at = long_log();
  struct wal_cursor *c;
  fault_env_meanwhile(fx.faults, FAULT_OPEN, 1, replace_tail, NULL);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_DIVERGED);
  ck_assert_int_eq(cuts, 1);
  ck_assert_uint_eq(wal_met_damage(fx.w), 0);
  every_boundary_is_found();
}
END_TEST

START_TEST(a_reader_below_the_cut_goes_on_into_the_new_tail) {
  struct wal_pos at;
  struct wal_cursor *c;
  struct wal_block *b;
  long_log();
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 5, &at), DW_OK);
  ck_assert_int_eq(wal_cursor_open(fx.w, &at, &c), DW_OK);
  replace_tail(NULL); /* what it has read ahead is old now, so it reads again */
  fault_env_meanwhile(fx.faults, FAULT_PREAD, 1, replace_tail, NULL);
  for (dw_lsn lsn = 6; lsn <= 100; lsn++) {
    ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &b), DW_OK);
    ck_assert_uint_eq(b->h.first_lsn, lsn);
    ck_assert_uint_eq(b->h.raw_bytes, lsn <= 10 ? 4000 : 4400);
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  ck_assert_int_eq(cuts, 2);
}
END_TEST

/* ---- cuts ----------------------------------------------------------------------------------------- */

START_TEST(what_a_cut_keeps_is_durable_and_says_so) {
  dw_lsn durable = 0;
  open_wal();
  append_many(20, 300, false);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 10, &cut_at), DW_OK);
  ck_assert_int_eq(wal_truncate(fx.w, &cut_at), DW_OK);
  ck_assert_int_eq(wal_sync(fx.w, &durable), DW_OK);
  ck_assert_uint_eq(durable, 10);
}
END_TEST

static unsigned open_files(void) {
  DIR *d = opendir("/proc/self/fd");
  unsigned n = 0;
  ck_assert_ptr_nonnull(d);
  while (readdir(d)) n++;
  closedir(d);
  return n;
}

START_TEST(no_file_of_a_dropped_segment_stays_open) {
  open_wal();
  append_many(5, 300, true);
  cut_at = end_of_log();
  unsigned before = open_files();
  for (int i = 0; i < 5; i++) {
    append_many(200, 700, false); /* over several segments */
    ck_assert_int_eq(wal_truncate(fx.w, &cut_at), DW_OK);
    ck_assert_uint_eq(open_files(), before);
  }
}
END_TEST

static atomic_bool stop;
static atomic_int wrong; /* code that a reader may never see here */

static void *read_here_and_there(void *arg) {
  uint32_t x = (uint32_t)(uintptr_t)arg;
  while (!atomic_load(&stop)) {
    struct wal_cursor *c = NULL;
    struct wal_block *b;
    struct wal_stat st;
    struct wal_pos at;
    wal_stat(fx.w, &st);
    x = x * 1664525u + 1013904223u;
    dw_lsn lsn = st.oldest.lsn + x % (st.end.lsn - st.oldest.lsn + 1);
    int rc = wal_boundary_at_most(fx.w, 1, lsn, &at);
    if (rc == DW_OK) rc = wal_cursor_open(fx.w, &at, &c);
    for (int i = 0; rc == DW_OK && i < 100; i++)
      if ((rc = wal_cursor_next(c, UINT64_MAX, &b)) == DW_OK) wal_block_unref(b);
    wal_cursor_close(c);
    if (rc && rc != DW_NOT_FOUND && rc != DW_DIVERGED) atomic_store(&wrong, rc);
  }
  return NULL;
}

static void *keep_house(void *arg) {
  (void)arg;
  while (!atomic_load(&stop)) {
    dw_lsn durable = 0, oldest;
    int rc = wal_sync(fx.w, &durable);
    if (rc == DW_OK && durable > 400) rc = wal_trim(fx.w, durable - 400, &oldest);
    if (rc == DW_OK && wal_wants_prepare(fx.w)) rc = wal_prepare(fx.w);
    if (rc) atomic_store(&wrong, rc);
  }
  return NULL;
}

START_TEST(readers_syncs_and_trims_live_with_cuts) {
  pthread_t t[3];
  open_wal();
  append_many(500, 700, true);
  atomic_store(&stop, false);
  atomic_store(&wrong, 0);
  for (uintptr_t i = 0; i < 2; i++) pthread_create(&t[i], NULL, read_here_and_there, (void *)(i + 1));
  pthread_create(&t[2], NULL, keep_house, NULL);
  for (int i = 0; i < 150; i++) {
    append_many(120, 600 + 8 * (size_t)(i % 9), false);
    ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, end_of_log().lsn - 100, &cut_at), DW_OK);
    ck_assert_int_eq(wal_truncate(fx.w, &cut_at), DW_OK);
  }
  atomic_store(&stop, true);
  for (int i = 0; i < 3; i++) pthread_join(t[i], NULL);
  ck_assert_int_eq(atomic_load(&wrong), 0);
  ck_assert_uint_eq(wal_met_damage(fx.w), 0);
  close_wal();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 500 + 150 * 20);
}
END_TEST

/* ---- spares --------------------------------------------------------------------------------------- */

START_TEST(a_spare_that_somebody_has_removed_is_not_missed) {
  char cmd[600];
  open_wal();
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  snprintf(cmd, sizeof cmd, "rm %s/spare-*", fx.dir);
  ck_assert_int_eq(system(cmd), 0);
  append_many(200, 700, false);
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert_uint_gt(st.segments, 1);
}
END_TEST

/* ---- looking from outside ------------------------------------------------------------------------- */

static unsigned changes;

/* All that was there goes, its files are used anew, and as much comes. */
static void go_on(void *arg) {
  (void)arg;
  dw_lsn durable, oldest;
  for (int i = 0; i < 2; i++) {
    append_many(300, 700, false);
    ck_assert_int_eq(wal_sync(fx.w, &durable), DW_OK);
    ck_assert_int_eq(wal_trim(fx.w, durable, &oldest), DW_OK);
  }
  append_many(300, 700, false);
  changes++;
}

/* The tail gives way to one of other blocks. */
static void go_back_and_on(void *arg) {
  cut(arg);
  append_many(200 + (int)(changes % 7) * 20, 600 + changes % 3 * 100, false);
  changes++;
}

/* Whatever happens just before whichever of its calls. */
static void look_meanwhile(void (*change)(void *)) {
  static const enum fault_op calls[] = {FAULT_OPEN, FAULT_PREAD};
  for (int i = 0; i < 2; i++) {
    unsigned n = 0, before;
    do {
      struct wal_inspect how = {0};
      struct wal_inspect_report rep;
      change(NULL);
      before = changes;
      fault_env_meanwhile(fx.faults, calls[i], ++n, change, NULL);
      int rc = wal_inspect(fx.options.env, fx.dir, &how, &rep);
      ck_assert_msg(rc == DW_OK, "call %u of kind %d: %d %s", n, calls[i], rc, rep.problem);
      ck_assert_uint_gt(rep.segments, 0);
    } while (changes > before);
    ck_assert_uint_gt(n, 4);
    fault_env_meanwhile(fx.faults, calls[i], 0, NULL, NULL);
  }
}

START_TEST(a_look_at_a_log_that_is_trimmed_takes_nothing_for_damage) {
  open_wal();
  look_meanwhile(go_on);
}
END_TEST

START_TEST(a_look_at_a_log_that_is_cut_takes_nothing_for_damage) {
  open_wal();
  append_many(400, 700, false);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, 1, 150, &cut_at), DW_OK);
  look_meanwhile(go_back_and_on);
}
END_TEST

int main(void) {
  Suite *s = suite_create("log, meanwhile");
  TCase *t = tcase_create("meanwhile");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, a_reader_in_a_tail_that_is_cut_leaves_no_places_behind_to_start_from);
  tcase_add_test(t, a_reader_that_opens_the_file_of_another_tail_takes_it_for_no_damage);
  tcase_add_test(t, a_reader_below_the_cut_goes_on_into_the_new_tail);
  tcase_add_test(t, what_a_cut_keeps_is_durable_and_says_so);
  tcase_add_test(t, no_file_of_a_dropped_segment_stays_open);
  tcase_add_test(t, readers_syncs_and_trims_live_with_cuts);
  tcase_add_test(t, a_spare_that_somebody_has_removed_is_not_missed);
  tcase_add_test(t, a_look_at_a_log_that_is_trimmed_takes_nothing_for_damage);
  tcase_add_test(t, a_look_at_a_log_that_is_cut_takes_nothing_for_damage);
  suite_add_tcase(s, t);
  return check_main(s);
}
