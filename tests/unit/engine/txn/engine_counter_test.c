/* Tests counters (engine/txn/counter.h): the result of an increment alone, in a batch, from many threads, and in sync
 * mode. */
#include "engine/txn/counter.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "engine/core/internal.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

static void setup(void) {
  engine_fixture_start();
  config.store = store_mem();
}

static int add(const char *key, int64_t delta, const dw_bounds *bounds, int64_t *value) {
  return dw_add(e, NULL, key, strlen(key), delta, bounds, value, NULL);
}

static void batch_add(dw_batch *b, const char *key, int64_t delta) {
  ck_assert_int_eq(dw_batch_add(b, key, strlen(key), delta, NULL), DW_OK);
}

/* ---- one alone ------------------------------------------------------------------------------------ */

START_TEST(a_missing_key_is_0_and_the_sum_is_decimal_text) {
  open_engine();
  int64_t v = 77;
  dw_lsn lsn = 0;
  ck_assert_int_eq(dw_add(e, NULL, "n", 1, 5, NULL, &v, &lsn), DW_OK);
  ck_assert(v == 5 && lsn == 1);
  expect("n", "5");
  ck_assert_int_eq(add("n", -12, NULL, &v), DW_OK);
  ck_assert_int_eq(v, -7);
  expect("n", "-7");
  put("n", "41");
  ck_assert_int_eq(add("n", 1, NULL, NULL), DW_OK);
  ck_assert_uint_eq(dw_added(&v, 1), 1);
  ck_assert_int_eq(v, 42);
}
END_TEST

START_TEST(beyond_the_bounds_nothing_is_done_and_the_answer_says_where_it_stands) {
  open_engine();
  const dw_bounds stock = {0, 10};
  put("stock", "3");
  int64_t v = 77;
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_add(e, NULL, "stock", 5, -4, &stock, &v, &lsn), DW_CONFLICT);
  ck_assert(v == 3 && lsn == 0);
  ck_assert_str_eq(dw_last_error(),
                   "nothing was done: the counter is 3, and adding -4 would take it outside the range 0 to 10");
  ck_assert_int_eq(add("stock", 8, &stock, &v), DW_CONFLICT);
  ck_assert_int_eq(add("stock", -3, &stock, &v), DW_OK);
  ck_assert_int_eq(v, 0);
  ck_assert_int_eq(add("stock", 10, &stock, &v), DW_OK);
  expect("stock", "10");
  ck_assert_int_eq(add("stock", 0, &(dw_bounds){1, 0}, &v), DW_INVALID);
}
END_TEST

START_TEST(the_range_of_64_bits_is_a_bound_that_nobody_has_to_name) {
  open_engine();
  int64_t v = 0;
  put("n", "9223372036854775806");
  ck_assert_int_eq(add("n", 1, NULL, &v), DW_OK);
  ck_assert(v == INT64_MAX);
  ck_assert_int_eq(add("n", 1, NULL, &v), DW_CONFLICT);
  ck_assert(v == INT64_MAX);
  put("n", "-9223372036854775808");
  ck_assert_int_eq(add("n", -1, NULL, &v), DW_CONFLICT);
  ck_assert(v == INT64_MIN);
  ck_assert_int_eq(add("n", INT64_MAX, NULL, &v), DW_OK);
  expect("n", "-1");
}
END_TEST

START_TEST(what_is_no_number_stays_as_it_is) {
  static const char *const none[] = {"",
                                     "one",
                                     " 1",
                                     "1 ",
                                     "+1",
                                     "-",
                                     "-0",
                                     "01",
                                     "1.0",
                                     "0x1",
                                     "1e3",
                                     "9223372036854775808",
                                     "-9223372036854775809",
                                     "99999999999999999999999999",
                                     "18446744073709551617"};
  open_engine();
  for (size_t i = 0; i < sizeof none / sizeof *none; i++) {
    int64_t v = 77;
    put("n", none[i]);
    ck_assert_msg(add("n", 1, NULL, &v) == DW_INVALID, "'%s' was taken for %lld", none[i], (long long)v);
    ck_assert_int_eq(v, 77);
    expect("n", none[i]);
  }
  ck_assert_int_eq(dw_put(e, NULL, "n", 1, "1\0", 2, NULL), DW_OK);
  ck_assert_int_eq(add("n", 1, NULL, NULL), DW_INVALID);
}
END_TEST

/* ---- in a batch ------------------------------------------------------------------------------------ */

START_TEST(an_add_sees_what_its_batch_did_before_it_and_nothing_behind) {
  open_engine();
  put("a", "100");
  put("b", "100");
  dw_batch *b = dw_batch_create();
  batch_add(b, "a", 1); /* 101 */
  dw_batch_put(b, "a", 1, "5", 1);
  batch_add(b, "a", 1); /* 6 */
  batch_add(b, "a", 1); /* 7 */
  dw_batch_delete(b, "b", 1);
  batch_add(b, "b", -3); /* -3 */
  dw_batch_put(b, "c", 1, "x", 1);
  batch_add(b, "d", 9); /* 9 */
  dw_batch_delete(b, "d", 1);
  int64_t v[8];
  for (int round = 0; round < 2; round++) { /* it can be written again */
    dw_lsn lsn;
    ck_assert_int_eq(dw_write(e, NULL, b, &lsn), DW_OK);
    ck_assert_uint_eq(lsn, 3 + (dw_lsn)round);
    ck_assert_uint_eq(dw_added(v, 8), 5);
    const int64_t want[] = {round ? 8 : 101, 6, 7, -3, 9};
    ck_assert_mem_eq(v, want, sizeof want);
    expect("a", "7");
    expect("b", "-3");
    expect("c", "x");
    expect("d", NULL);
  }
  dw_batch_destroy(b);
}
END_TEST

START_TEST(a_batch_with_an_add_that_is_refused_does_nothing) {
  open_engine();
  put("stock", "1");
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "order", 5, "2 boxes", 7);
  batch_add(b, "orders", 1);
  ck_assert_int_eq(dw_batch_add(b, "stock", 5, -2, &(dw_bounds){0, INT64_MAX}), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_CONFLICT);
  ck_assert_uint_eq(dw_failed_condition(), UINT32_MAX);
  int64_t v[2];
  ck_assert_uint_eq(dw_added(v, 2), 2);
  ck_assert_int_eq(v[1], 1);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "add 1: nothing was done: the counter is 1"));
  expect("order", NULL);
  expect("orders", NULL);
  dw_batch_clear(b);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK); /* nothing is left in it */
  for (unsigned i = 0; i < DW_MAX_ADDS; i++) batch_add(b, "many", 1);
  ck_assert_int_eq(dw_batch_add(b, "many", 4, 1, NULL), DW_INVALID);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  ck_assert_uint_eq(dw_added(NULL, 0), DW_MAX_ADDED);
  expect("many", "200");
  dw_batch_destroy(b);
}
END_TEST

START_TEST(a_large_batch_that_was_compressed_ahead_is_added_to_as_well) {
  open_engine();
  static char large[600000];
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "n", 1, "7", 1);
  dw_batch_put(b, "large", 5, large, sizeof large);
  batch_add(b, "n", 1);
  dw_batch_put(b, "end", 3, "1", 1);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  expect("n", "8");
  expect("end", "1");
  size_t n;
  ck_assert_int_eq(dw_get_into(e, NULL, "large", 5, NULL, 0, &n), DW_OK);
  ck_assert_uint_eq(n, sizeof large);
}
END_TEST

START_TEST(a_batch_with_a_token_is_added_once_and_its_repeat_gives_the_same_numbers) {
  open_engine();
  dw_token once;
  dw_lsn first, again;
  int64_t v[2] = {0};
  ck_assert_int_eq(dw_token_make(&once), DW_OK);
  dw_batch *b = dw_batch_create();
  batch_add(b, "n", 5);
  batch_add(b, "n", 2);
  ck_assert_int_eq(dw_batch_token(b, &once), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, &first), DW_OK);
  ck_assert_int_eq(add("n", 100, NULL, NULL), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, &again), DW_OK);
  dw_batch_destroy(b);
  ck_assert_uint_eq(again, first);
  ck_assert_uint_eq(dw_added(v, 2), 2);
  ck_assert(v[0] == 5 && v[1] == 7);
  expect("n", "107");
}
END_TEST

/* ---- answered later --------------------------------------------------------------------------------- */

struct answer {
  int rc;
  uint32_t n;
  int64_t value;
  bool there;
};
static void on_answer(void *arg, int rc, dw_lsn lsn) {
  struct answer *a = arg;
  (void)lsn;
  a->rc = rc;
  a->n = dw_added(&a->value, 1);
  a->there = true;
}

static void step(void) {
  while (engine_step(e)) {
  }
}

START_TEST(in_sync_mode_steps_of_a_hot_counter_share_a_round_trip_and_callbacks_get_their_numbers) {
  enum { STEPS = 200 };
  config.threads = false;
  options.mode = DW_SYNC;
  options.ack_timeout_ms = 600000;
  open_engine();
  acks(e, 0, 0);
  static struct answer a[STEPS];
  dw_batch *b = dw_batch_create();
  batch_add(b, "hot", 1);
  for (int i = 0; i < STEPS; i++) {
    ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[i]), DW_OK);
    if (i == STEPS / 2) step(); /* the rest builds on what is logged and not committed */
  }
  dw_batch_destroy(b);
  step();
  ck_assert_uint_eq(at(e).tail.lsn, STEPS);
  ck_assert_uint_eq(e->gate.count, 2); /* blocks that wait for the follower */
  for (int i = 0; i < STEPS; i++) ck_assert(!a[i].there);
  acks(e, STEPS, STEPS);
  step();
  for (int i = 0; i < STEPS; i++) ck_assert(a[i].there && a[i].rc == DW_OK && a[i].n == 1 && a[i].value == i + 1);
  expect("hot", "200");
}
END_TEST

/* ---- many at once ------------------------------------------------------------------------------------ */

#define THREADS 8
#define ROUNDS 500
static atomic_int taken;
static atomic_uchar seen[THREADS * ROUNDS + 1];

static void *count(void *arg) {
  const dw_bounds stock = {0, INT64_MAX};
  (void)arg;
  for (int i = 0; i < ROUNDS; i++) {
    int64_t v = 0;
    ck_assert_int_eq(add("n", 1, NULL, &v), DW_OK);
    ck_assert(v > 0 && v <= THREADS * ROUNDS && !atomic_exchange(&seen[v], 1));
    int rc = add("stock", -3, &stock, &v);
    ck_assert(rc == DW_OK || rc == DW_CONFLICT);
    atomic_fetch_add(&taken, rc == DW_OK);
  }
  return NULL;
}

START_TEST(many_threads_lose_no_step_and_take_no_more_than_there_is) {
  options.durability = DW_DURABILITY_OS;
  open_engine();
  put("stock", "1000");
  pthread_t t[THREADS];
  for (int i = 0; i < THREADS; i++) pthread_create(&t[i], NULL, count, NULL);
  for (int i = 0; i < THREADS; i++) pthread_join(t[i], NULL);
  expect("n", "4000");
  expect("stock", "1");
  ck_assert_int_eq(atomic_load(&taken), 333);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_counter");
  TCase *t = tcase_create("counter");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_missing_key_is_0_and_the_sum_is_decimal_text);
  tcase_add_test(t, beyond_the_bounds_nothing_is_done_and_the_answer_says_where_it_stands);
  tcase_add_test(t, the_range_of_64_bits_is_a_bound_that_nobody_has_to_name);
  tcase_add_test(t, what_is_no_number_stays_as_it_is);
  tcase_add_test(t, an_add_sees_what_its_batch_did_before_it_and_nothing_behind);
  tcase_add_test(t, a_batch_with_an_add_that_is_refused_does_nothing);
  tcase_add_test(t, a_large_batch_that_was_compressed_ahead_is_added_to_as_well);
  tcase_add_test(t, a_batch_with_a_token_is_added_once_and_its_repeat_gives_the_same_numbers);
  tcase_add_test(t, in_sync_mode_steps_of_a_hot_counter_share_a_round_trip_and_callbacks_get_their_numbers);
  tcase_add_test(t, many_threads_lose_no_step_and_take_no_more_than_there_is);
  suite_add_tcase(s, t);
  return check_main(s);
}
