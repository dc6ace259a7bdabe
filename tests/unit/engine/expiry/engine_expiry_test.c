/* Tests expiry and eviction on one engine: when keys are visible, and which keys are deleted. All but the last tests
 * control the clock. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/clock/clock_file.h"
#include "engine/core/internal.h"
#include "engine/expiry/sweep.h"
#include "engine/format/value_header.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define MINUTE 60000ull

static void put_for(const char *key, const char *val, uint64_t ms) {
  ck_assert_int_eq(dw_put_for(e, NULL, key, strlen(key), val, strlen(val), ms, NULL), DW_OK);
}

static uint64_t deadline(const char *key) {
  uint64_t ms = 1;
  ck_assert_int_eq(dw_get_deadline(e, NULL, key, strlen(key), NULL, &ms), DW_OK);
  return ms;
}

static const dw_status *status(void) {
  static dw_status s;
  ck_assert_int_eq(dw_status_get(e, &s), DW_OK);
  return &s;
}

/* Keys with this prefix, ended or not. */
static unsigned stored(const char *prefix) {
  dw_iter *it;
  unsigned n = 0;
  size_t klen;
  ck_assert_int_eq(engine_iter(e, NULL, NS_USER, NULL, true, &it), DW_OK);
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    const char *key = dw_iter_key(it, &klen);
    n += klen >= strlen(prefix) && memcmp(key, prefix, strlen(prefix)) == 0;
  }
  dw_iter_destroy(it);
  return n;
}

/* Records of 100 bytes. life_ms 0: for ever. */
static void fill(const char *prefix, unsigned from, unsigned n, uint64_t life_ms) {
  static const char val[100];
  dw_batch *b = dw_batch_create();
  for (unsigned i = from; i < from + n; i++) {
    char key[100];
    const size_t klen = (size_t)snprintf(key, sizeof key, "%s%06u", prefix, i);
    if (life_ms ? dw_batch_put_for(b, key, klen, val, 100 - klen, life_ms)
                : dw_batch_put(b, key, klen, val, 100 - klen))
      ck_abort_msg("%s", dw_last_error());
  }
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
}

static void sweep_a_while(void) {
  for (int i = 0; i < 20; i++) pass(500);
}

/* ---- who sees what ------------------------------------------------------------------------------------ */

START_TEST(a_value_lives_through_its_deadline_and_not_longer) {
  dw_value v;
  uint64_t ms;
  int found;
  open_engine();
  put_for("k", "v", 100);
  ck_assert_int_eq(dw_get_deadline(e, NULL, "k", 1, &v, &ms), DW_OK);
  ck_assert(v.size == 1 && *v.data == 'v' && ms == BEGIN_MS + 100);
  dw_value_release(&v);
  pass(100);
  expect("k", "v");
  passed_ms++;
  ck_assert_uint_eq(dw_now_ms(e), BEGIN_MS + 101);
  expect("k", NULL);
  ck_assert_int_eq(dw_get_deadline(e, NULL, "k", 1, &v, &ms), DW_NOT_FOUND);
  ck_assert_int_eq(dw_get_many(e, NULL, 1, (const void *[]){"k"}, (size_t[]){1}, &v, &found), DW_OK);
  ck_assert_int_eq(found, DW_NOT_FOUND);
  ck_assert_uint_eq(stored("k"), 1);
}
END_TEST

START_TEST(a_plain_put_takes_the_deadline_away_and_an_add_keeps_it) {
  int64_t n;
  open_engine();
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put_for(b, "x", 1, "", 0, 0), DW_INVALID);
  ck_assert_int_eq(dw_batch_put_until(b, "x", 1, "", 0, UINT64_MAX), DW_INVALID);
  ck_assert_int_eq(dw_batch_put_for(b, "", 0, "", 0, 5), DW_INVALID);
  ck_assert_int_eq(dw_batch_put(b, "first", 5, "1", 1), DW_OK);
  ck_assert_int_eq(dw_batch_put_until(b, "n", 1, "5", 1, BEGIN_MS + 70), DW_OK);
  ck_assert_int_eq(dw_batch_add(b, "n", 1, 2, NULL), DW_OK);
  ck_assert_int_eq(dw_batch_put_for(b, "k", 1, "old", 3, 10), DW_OK);
  ck_assert_int_eq(dw_batch_put(b, "k", 1, "new", 3), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  expect("n", "7");
  ck_assert(deadline("n") == BEGIN_MS + 70 && deadline("k") == 0 && deadline("first") == 0);
  passed_ms += 71;
  ck_assert_int_eq(dw_add(e, NULL, "n", 1, 1, NULL, &n, NULL), DW_OK);
  ck_assert(n == 1 && deadline("n") == 0);
  sweep_a_while();
  ck_assert_uint_eq(stored(""), 3);
}
END_TEST

START_TEST(a_value_that_looks_as_if_it_had_a_header_stays_as_it_is) {
  uint8_t val[VALUE_HEAD_BYTES], got[64];
  size_t n;
  open_engine();
  put_for("k", "v", 100);
  value_head_put(e->value_tag, &(struct value_head){.deadline_ms = 5}, val);
  ck_assert_int_eq(dw_put_for(e, NULL, "k", 1, val, sizeof val, 100, NULL), DW_OK);
  ck_assert_int_eq(dw_get_into(e, NULL, "k", 1, got, sizeof got, &n), DW_OK);
  ck_assert(n == sizeof val && memcmp(got, val, n) == 0);
}
END_TEST

START_TEST(iterators_snapshots_and_transactions_judge_when_they_are_made) {
  dw_iter *it, *later;
  dw_snapshot *s;
  dw_txn *t;
  dw_value v;
  open_engine();
  put_for("a", "1", 10);
  put("b", "2");
  put_for("c", "3", 10);
  ck_assert(!dw_iter_create(e, NULL, &it) && !dw_snapshot_create(e, NULL, &s) && !dw_txn_begin(e, NULL, &t));
  ck_assert_int_eq(dw_txn_get(t, "x", 1, &v), DW_NOT_FOUND);
  passed_ms += 11;
  ck_assert_int_eq(dw_iter_create(e, NULL, &later), DW_OK);
  sweep_a_while();
  dw_iter_seek_first(it);
  ck_assert(*dw_iter_value(it, NULL) == '1' && dw_iter_deadline(it) == BEGIN_MS + 10);
  ck_assert_int_eq(dw_snapshot_get(s, "a", 1, &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_txn_get(t, "c", 1, &v), DW_OK);
  dw_value_release(&v);
  dw_iter_seek_last(later);
  ck_assert(*dw_iter_key(later, NULL) == 'b' && dw_iter_deadline(later) == 0);
  dw_iter_seek_first(later);
  ck_assert_int_eq(*dw_iter_key(later, NULL), 'b');
  dw_iter_next(later);
  ck_assert(!dw_iter_valid(later));
  dw_iter_destroy(it);
  dw_iter_destroy(later);
  dw_snapshot_destroy(s);
  dw_txn_destroy(t);
}
END_TEST

START_TEST(opened_for_reading_it_stands_at_the_time_of_its_log) {
  config.store = NULL;
  open_engine();
  put_for("short", "1", 10);
  put_for("long", "2", 1000);
  passed_ms += 50;
  put("last", "3");
  close_engine();
  ck_assert_int_eq(dw_open_read_only(dir, NULL, &e), DW_OK);
  ck_assert_uint_eq(dw_now_ms(e), BEGIN_MS + 50);
  expect("short", NULL);
  expect("long", "2");
}
END_TEST

/* Second run: the first process was killed, so only the note from before the expiry exists. */
START_TEST(a_follower_that_restarts_without_a_primary_keeps_counting_time) {
  char lock[600];
  uint8_t before[512];
  config.store = NULL;
  open_engine();
  put_for("short", "1", 4000);
  put_for("long", "2", MINUTE);
  put("last", "3");
  close_engine();
  options.role = DW_FOLLOWER;
  open_engine();
  pass(100);
  expect("short", "1");
  snprintf(lock, sizeof lock, "%s/LOCK", dir);
  FILE *f = fopen(lock, "r+");
  ck_assert_ptr_nonnull(f);
  const size_t n = fread(before, 1, sizeof before, f);
  passed_ms += 5000;
  expect("short", NULL);
  close_engine();
  ck_assert_int_eq(fseek(f, 0, SEEK_SET), 0);
  if (_i) ck_assert_uint_eq(fwrite(before, 1, n, f), n);
  fclose(f);
  passed_ms += 1000;
  open_engine();
  expect("short", NULL);
  expect("long", "2");
  ck_assert_uint_eq(dw_now_ms(e), BEGIN_MS + 6100);
}
END_TEST

START_TEST(the_saved_time_never_runs_ahead_after_a_clock_jump) {
  const struct saved_clock note = {.time = 5000, .mono = 100, .wall = 9000};
  ck_assert_uint_eq(clock_file_time(&note, 130, 9030), 5030);
  ck_assert_uint_eq(clock_file_time(&note, 130, 99000), 5030); /* the wall clock jumped ahead */
  ck_assert_uint_eq(clock_file_time(&note, 130, 0), 5000);     /* or back */
  ck_assert_uint_eq(clock_file_time(&note, 20, 9030), 5000);   /* the monotonic clock is shifted back */
  ck_assert_uint_eq(clock_file_time(&note, 7000, 9030), 5030); /* or ahead */
  ck_assert_uint_eq(clock_file_time(&(struct saved_clock){0}, 130, 9030), 0);
}
END_TEST

START_TEST(a_reservation_brings_no_counter_back) {
  dw_token id;
  open_engine();
  ck_assert_int_eq(dw_token_make(&id), DW_OK);
  put_for("stock", "10", 10 * MINUTE);
  ck_assert_int_eq(dw_reserve(e, NULL, &id, "stock", 5, 3, 10 * MINUTE, NULL), DW_INVALID);
  put("stock", "10");
  ck_assert_int_eq(dw_reserve(e, NULL, &id, "stock", 5, 3, 10 * MINUTE, NULL), DW_OK);
  ck_assert_int_eq(dw_delete(e, NULL, "stock", 5, NULL), DW_OK);
  ck_assert_int_eq(dw_cancel(e, NULL, &id, NULL), DW_OK);
  expect("stock", NULL);
}
END_TEST

/* ---- deleting ----------------------------------------------------------------------------------------- */

START_TEST(what_has_ended_is_deleted_also_by_the_next_opening) {
  const char *prefix = _i & 1 ? "\xff" : "a prefix that is longer than what the map of deadlines keeps of a key:";
  const unsigned living = SWEEP_STEP_WORK + 100;
  open_engine();
  fill(prefix, 0, living, 60 * MINUTE);
  fill(prefix, living, 2000, MINUTE);
  fill("lasting", 0, 10, 0);
  if (_i & 2) {
    close_engine();
    open_engine();
  }
  pass(MINUTE);
  sweep_a_while();
  ck_assert_uint_eq(stored(prefix), living);
  pass(60 * MINUTE);
  sweep_a_while();
  ck_assert_uint_eq(stored(""), 10);
  ck_assert(status()->expired_keys == living + 2000 && status()->evicted_keys == 0);
  ck_assert_uint_eq(sweep_expired_next(e), UINT64_MAX);
}
END_TEST

static void must_be_ok(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  ck_assert_int_eq(rc, DW_OK);
}

START_TEST(a_session_that_is_renewed_while_it_is_swept_stays) {
  open_engine();
  put_for("renewed", "old", 10);
  put_for("left", "old", 10);
  passed_ms += 11;
  ck_assert_int_eq(put_async(NULL, "renewed", must_be_ok, NULL), DW_OK);
  ck_assert(engine_step(e)); /* logged, and not applied */
  sweep_run(e);
  ck_assert(e->sweep->writing);
  sweep_a_while();
  ck_assert(stored("renewed") == 1 && stored("left") == 0 && status()->expired_keys == 1);
}
END_TEST

/* ---- the lid ------------------------------------------------------------------------------------------ */

START_TEST(under_a_lid_what_is_read_stays_and_other_keys_are_left_alone) {
  options.max_bytes = 100000;
  options.max_bytes_prefix = "c:";
  open_engine();
  fill("b:", 0, 1500, 0);
  fill("c;", 0, 1500, 0);
  for (unsigned round = 0; round < 30; round++) {
    fill("c:", round * 100, 100, 0);
    ck_assert_uint_eq(deadline("c:000007"), 0);
    pass(500);
    ck_assert_uint_le(stored("c:"), 1000);
    ck_assert_uint_ge(stored("c:"), round < 10 ? 100 * (round + 1) : 900);
  }
  ck_assert(stored("b:") == 1500 && stored("c;") == 1500 && stored("c:0029") == 100);
  ck_assert_uint_lt(stored("c:000"), 100); /* some share their place in the table with newer ones */
  ck_assert_uint_eq(status()->evicted_keys, 3000 - stored("c:"));
  ck_assert(status()->measured_bytes >= 90000 && status()->measured_bytes <= 100ull * stored("c:"));
  ck_assert_uint_eq(status()->format, 1);
}
END_TEST

START_TEST(the_nearest_deadline_goes_first_or_the_longest_unused) {
  options.max_bytes = 100000;
  options.evict = _i ? DW_EVICT_UNUSED : DW_EVICT_DEADLINE;
  open_engine();
  fill("old", 0, 400, 0);
  fill("far", 0, 400, 90 * MINUTE);
  fill("near", 0, 300, 60 * MINUTE);
  sweep_a_while();
  ck_assert(stored("far") == 400 && stored(_i ? "near" : "old") == (_i ? 300 : 400));
  ck_assert(stored("") >= 900 && stored("") <= 920);
}
END_TEST

START_TEST(what_is_overwritten_does_not_count_and_a_lower_lid_does_at_once) {
  options.max_bytes = 100000;
  open_engine();
  for (int i = 0; i < 5; i++) {
    fill("k", 0, 1000, 0);
    pass(500);
  }
  ck_assert_uint_eq(stored(""), 1000);
  close_engine();
  options.max_bytes = 10000;
  open_engine();
  sweep_a_while();
  ck_assert(stored("") >= 90 && stored("") <= 100);
}
END_TEST

START_TEST(a_value_that_has_no_room_by_itself_goes_alone) {
  static const char large[95000];
  options.max_bytes = 100000;
  open_engine();
  fill("k", 0, 500, 0);
  ck_assert_int_eq(dw_put(e, NULL, "large", 5, large, sizeof large, NULL), DW_OK);
  sweep_a_while();
  ck_assert(stored("k") == 500 && stored("large") == 0);
}
END_TEST

START_TEST(writers_wait_only_where_they_outrun_the_lid) {
  static struct eviction l = {.max_bytes = 1000};
  eviction_begin(&l, 5000, 0);
  eviction_visit(&l, 1, 800);
  eviction_scan_done(&l, 0);
  ck_assert(!eviction_behind(&l, 9000)); /* they may overwrite */
  eviction_begin(&l, 9000, 0);
  for (unsigned i = 0; i < 11; i++) eviction_visit(&l, i, 100);
  eviction_scan_done(&l, 0);
  ck_assert(!eviction_behind(&l, 9100) && eviction_behind(&l, 9200));
  eviction_evicted(&l, 200);
  ck_assert(!eviction_behind(&l, 9200));
}
END_TEST

/* ---- with threads, and the machine's time ------------------------------------------------------------- */

START_TEST(an_engine_that_nobody_calls_sweeps_by_itself) {
  options.max_bytes = 100000;
  options.max_bytes_prefix = "c:";
  open_engine();
  for (unsigned i = 0; i < 10; i++) {
    fill("session:", 1000 * i, 1000, 1 + 50 * i);
    fill("c:", 300 * i, 300, 0);
  }
  AWAIT("the sweep", status()->expired_keys == 10000 && status()->evicted_keys >= 2000);
  ck_assert(stored("session:") == 0 && stored("c:") <= 1000);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_expiry");
  TCase *t = tcase_create("step by step"), *real = tcase_create("threads");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_test(t, a_value_lives_through_its_deadline_and_not_longer);
  tcase_add_test(t, a_plain_put_takes_the_deadline_away_and_an_add_keeps_it);
  tcase_add_test(t, a_value_that_looks_as_if_it_had_a_header_stays_as_it_is);
  tcase_add_test(t, iterators_snapshots_and_transactions_judge_when_they_are_made);
  tcase_add_test(t, opened_for_reading_it_stands_at_the_time_of_its_log);
  tcase_add_loop_test(t, a_follower_that_restarts_without_a_primary_keeps_counting_time, 0, 2);
  tcase_add_test(t, the_saved_time_never_runs_ahead_after_a_clock_jump);
  tcase_add_loop_test(t, what_has_ended_is_deleted_also_by_the_next_opening, 0, 4);
  tcase_add_test(t, a_session_that_is_renewed_while_it_is_swept_stays);
  tcase_add_test(t, under_a_lid_what_is_read_stays_and_other_keys_are_left_alone);
  tcase_add_loop_test(t, the_nearest_deadline_goes_first_or_the_longest_unused, 0, 2);
  tcase_add_test(t, what_is_overwritten_does_not_count_and_a_lower_lid_does_at_once);
  tcase_add_test(t, a_value_that_has_no_room_by_itself_goes_alone);
  tcase_add_test(t, writers_wait_only_where_they_outrun_the_lid);
  tcase_add_checked_fixture(real, engine_fixture_start, engine_fixture_end);
  tcase_add_test(real, an_engine_that_nobody_calls_sweeps_by_itself);
  tcase_add_test(real, a_reservation_brings_no_counter_back);
  suite_add_tcase(s, t);
  suite_add_tcase(s, real);
  return check_main(s);
}
