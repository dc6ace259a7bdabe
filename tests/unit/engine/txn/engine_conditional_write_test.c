/* Tests conditional writes (engine/conditional/conditional_write.h): which data they see and when they complete, also
 * with a refused append, a large value and many threads. */
#include "engine/conditional/conditional_write.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "engine/commit/batch.h"
#include "engine/core/internal.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

static void setup(void) {
  engine_fixture_start();
  config.store = store_mem();
}

static dw_batch *batch_of(const char *key, const char *val) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, key, strlen(key), val, strlen(val)), DW_OK);
  return b;
}

static int end(dw_batch *b) {
  int rc = dw_write(e, NULL, b, NULL);
  dw_batch_destroy(b);
  return rc;
}

/* ---- conditions ---------------------------------------------------------------------------------- */

START_TEST(a_batch_is_written_only_if_all_its_conditions_hold) {
  open_engine();
  dw_batch *b = batch_of("seat", "anna");
  ck_assert_int_eq(dw_batch_if_absent(b, "seat", 4), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  ck_assert_uint_eq(dw_failed_condition(), UINT32_MAX);
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_write(e, NULL, b, &lsn), DW_CONFLICT);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_uint_eq(dw_failed_condition(), 0);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "condition 0: nothing was done: the key already exists"));
  dw_batch_destroy(b);

  b = batch_of("seat", "ravi");
  ck_assert_int_eq(dw_batch_if_present(b, "seat", 4), DW_OK);
  ck_assert_int_eq(dw_batch_if_value(b, "seat", 4, "lena", 4), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_CONFLICT);
  ck_assert_uint_eq(dw_failed_condition(), 1);
  dw_batch_destroy(b);
  expect("seat", "anna");

  b = batch_of("seat", "ravi");
  ck_assert_int_eq(dw_batch_if_value(b, "seat", 4, "anna", 4), DW_OK);
  ck_assert_int_eq(end(b), DW_OK);
  expect("seat", "ravi");

  b = dw_batch_create(); /* nothing but a question */
  ck_assert_int_eq(dw_batch_if_present(b, "nobody", 6), DW_OK);
  ck_assert_int_eq(end(b), DW_CONFLICT);
}
END_TEST

START_TEST(what_was_read_must_not_have_changed_since) {
  open_engine();
  put("balance", "100");
  dw_value v;
  dw_point at = {0}, absent = {0};
  ck_assert_int_eq(dw_get_at(e, NULL, "balance", 7, &v, &at), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_get_at(e, NULL, "other", 5, &v, &absent), DW_NOT_FOUND);
  ck_assert_uint_eq(absent.lsn, at.lsn);
  put("another", "1");
  dw_batch *b = batch_of("balance", "90");
  ck_assert_int_eq(dw_batch_if_unchanged(b, "balance", 7, &at), DW_OK);
  ck_assert_int_eq(dw_batch_if_unchanged(b, "other", 5, &absent), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), DW_CONFLICT);
  ck_assert_uint_eq(dw_failed_condition(), 0);
  dw_batch_destroy(b);
}
END_TEST

START_TEST(a_point_of_another_history_is_taken_for_changed) {
  open_engine();
  put("k", "v");
  dw_value v;
  dw_point at;
  ck_assert_int_eq(dw_get_at(e, NULL, "k", 1, &v, &at), DW_OK);
  dw_value_release(&v);
  close_engine();
  open_engine(); /* a new epoch, the same history */
  dw_batch *b = batch_of("k", "w");
  ck_assert_int_eq(dw_batch_if_unchanged(b, "k", 1, &at), DW_OK);
  ck_assert_int_eq(end(b), DW_OK);
  at.lsn += 5; /* more than that epoch has here */
  b = batch_of("k", "x");
  ck_assert_int_eq(dw_batch_if_unchanged(b, "k", 1, &at), DW_OK);
  ck_assert_int_eq(end(b), DW_CONFLICT);
  ck_assert_int_eq(dw_get_at(e, NULL, "k", 1, &v, &at), DW_OK);
  dw_value_release(&v);
  at.lsn++; /* of the present epoch, and beyond its end */
  b = batch_of("k", "x");
  ck_assert_int_eq(dw_batch_if_unchanged(b, "k", 1, &at), DW_OK);
  ck_assert_int_eq(end(b), DW_CONFLICT);
  at = (dw_point){at.epoch + 77, 1};
  b = batch_of("k", "x");
  ck_assert_int_eq(dw_batch_if_unchanged(b, "k", 1, &at), DW_OK);
  ck_assert_int_eq(end(b), DW_CONFLICT);
  expect("k", "w");
}
END_TEST

/* ---- in the log's order ---------------------------------------------------------------------------- */

struct answer {
  dw_lsn lsn;
  int rc;
  bool there;
};
static void on_answer(void *arg, int rc, dw_lsn lsn) {
  *(struct answer *)arg = (struct answer){lsn, rc, true};
}

/* Adds one to a number of one byte. */
static int see_byte(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)head, (void)n;
  *(char *)arg = *val;
  return DW_OK;
}
static int count_up(void *arg, struct write_view *v, dw_batch *out) {
  char *now = arg;
  *now = 0;
  int rc = write_view_get(v, NS_USER, "n", 1, see_byte, now);
  if (rc && rc != DW_NOT_FOUND) return rc;
  ++*now;
  return dw_batch_put(out, "n", 1, now, 1);
}

static void stepwise(dw_mode mode) {
  config.threads = false;
  options.mode = mode;
  options.ack_timeout_ms = 600000;
  open_engine();
  acks(e, 0, 0);
}
static void step(void) {
  while (engine_step(e)) {
  }
}

START_TEST(later_steps_of_a_counter_build_on_logged_ones_and_are_answered_once_they_are_committed) {
  stepwise(DW_SYNC);
  struct answer a[20] = {0};
  char n[20];
  for (int i = 0; i < 20; i++) {
    ck_assert_int_eq(
        conditional_write_async(e, NULL, NULL, &(struct conditional_write){count_up, &n[i]}, false, on_answer, &a[i]),
        DW_OK);
    if (i == 9) step(); /* two groups */
  }
  step();
  for (int i = 0; i < 20; i++) ck_assert(!a[i].there && n[i] == i + 1);
  const dw_lsn end = at(e).tail.lsn;
  ck_assert_uint_eq(end, 20);
  acks(e, end, end);
  step();
  for (int i = 0; i < 20; i++) ck_assert(a[i].there && a[i].rc == DW_OK && a[i].lsn == (dw_lsn)i + 1);
  expect("n", "\x14");
}
END_TEST

START_TEST(a_conflict_with_what_is_not_committed_is_said_once_it_is) {
  stepwise(DW_SYNC);
  struct answer first = {0}, second = {0}, settled = {0};
  dw_batch *b = batch_of("seat", "anna");
  ck_assert_int_eq(dw_batch_if_absent(b, "seat", 4), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &first), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &second), DW_OK);
  dw_batch_destroy(b);
  b = dw_batch_create();
  ck_assert_int_eq(dw_batch_if_present(b, "free", 4), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &settled), DW_OK);
  dw_batch_destroy(b);
  step();
  ck_assert(!first.there && !second.there);
  ck_assert(settled.there && settled.rc == DW_CONFLICT); /* nobody is about to change that */
  acks(e, 1, 1);
  step();
  ck_assert(first.there && first.rc == DW_OK && first.lsn == 1);
  ck_assert(second.there && second.rc == DW_CONFLICT && second.lsn == 0);
}
END_TEST

START_TEST(what_an_append_refused_is_forgotten) {
  config.env = fault_env_env(faults);
  stepwise(DW_ASYNC);
  struct answer a[3] = {0};
  char n[3];
  ck_assert_int_eq(
      conditional_write_async(e, NULL, NULL, &(struct conditional_write){count_up, &n[0]}, false, on_answer, &a[0]),
      DW_OK);
  step();
  ck_assert(a[0].there && a[0].rc == DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_if_value(b, "n", 1, "\2", 1), DW_OK);
  ck_assert_int_eq(
      conditional_write_async(e, NULL, NULL, &(struct conditional_write){count_up, &n[1]}, false, on_answer, &a[1]),
      DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[2]), DW_OK); /* stands on what is refused */
  step();
  ck_assert(a[1].there && a[1].rc == DW_NO_SPACE && a[1].lsn == 0);
  ck_assert(a[2].there && a[2].rc == DW_NO_SPACE && a[2].lsn == 0);
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
  fault_env_advance(faults, 1000000000); /* it looks whether there is space again */
  step();
  a[1] = a[2] = (struct answer){0};
  ck_assert_int_eq(
      conditional_write_async(e, NULL, NULL, &(struct conditional_write){count_up, &n[1]}, false, on_answer, &a[1]),
      DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[2]), DW_OK);
  step();
  ck_assert(a[1].there && a[1].rc == DW_OK && n[1] == 2);
  ck_assert(a[2].there && a[2].rc == DW_OK);
  dw_batch_destroy(b);
}
END_TEST

static int fenced_meanwhile(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v;
  engine_cease(e); /* as another thread might, just now */
  return dw_batch_put(out, "k", 1, "v", 1);
}

START_TEST(who_waits_is_answered_when_this_primary_is_fenced_and_has_no_room) {
  config.env = fault_env_env(faults);
  stepwise(DW_SYNC);
  static char large[10000];
  struct answer a[3] = {0};
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "large", 5, large, sizeof large), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[0]), DW_OK);
  step();
  ck_assert_int_eq(dw_batch_if_value(b, "large", 5, large, sizeof large), DW_OK);
  ck_assert_int_eq(conditional_write_async(e, NULL, NULL, &(struct conditional_write){fenced_meanwhile, NULL}, false,
                                           on_answer, &a[1]),
                   DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[2]), DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  engine_step(e);
  ck_assert(a[0].there && a[0].rc == DW_FENCED && a[0].lsn == 1);
  ck_assert(a[1].there && a[1].rc == DW_NO_SPACE && a[1].lsn == 0);
  ck_assert(a[2].there && a[2].rc == DW_FENCED && a[2].lsn == 0);
  dw_batch_destroy(b);
}
END_TEST

START_TEST(who_needs_a_large_value_waits_for_the_store_and_all_behind_him_wait_too) {
  stepwise(DW_SYNC);
  static char large[10000];
  struct answer a[3] = {0};
  dw_batch *b = dw_batch_create(), *c = batch_of("later", "1");
  ck_assert_int_eq(dw_batch_put(b, "large", 5, large, sizeof large), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[0]), DW_OK);
  dw_batch_clear(b);
  ck_assert_int_eq(dw_batch_put(b, "large", 5, "small", 5), DW_OK);
  ck_assert_int_eq(dw_batch_if_value(b, "large", 5, large, sizeof large), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[1]), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, c, on_answer, &a[2]), DW_OK);
  step();
  ck_assert_uint_eq(at(e).tail.lsn, 1);
  acks(e, 1, 1);
  step();
  ck_assert(a[0].there && a[0].rc == DW_OK);
  ck_assert_uint_eq(at(e).tail.lsn, 3);
  acks(e, 3, 3);
  step();
  for (int i = 0; i < 3; i++) ck_assert(a[i].there && a[i].rc == DW_OK && a[i].lsn == (dw_lsn)i + 1);
  dw_batch_destroy(b);
  dw_batch_destroy(c);
}
END_TEST

START_TEST(after_opening_the_tail_that_is_not_committed_counts) {
  stepwise(DW_SYNC);
  struct answer a[2] = {0};
  dw_batch *b = batch_of("seat", "anna");
  ck_assert_int_eq(dw_batch_if_absent(b, "seat", 4), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[0]), DW_OK);
  step();
  close_engine(); /* in doubt */
  open_engine();
  acks(e, 0, 0);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[1]), DW_OK);
  step();
  ck_assert(!a[1].there);
  acks(e, 1, 1);
  step();
  ck_assert(a[1].there && a[1].rc == DW_CONFLICT);
  dw_batch_destroy(b);
}
END_TEST

static int repeat_first(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)out;
  write_view_mark_retry(v, 1);
  return DW_OK;
}

START_TEST(a_repeat_of_what_is_long_committed_is_answered_at_once) {
  stepwise(DW_SYNC);
  struct answer a[3] = {0};
  dw_batch *b = batch_of("k", "v");
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[0]), DW_OK);
  step();
  acks(e, 1, 1);
  step();
  ck_assert(a[0].there);
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[1]), DW_OK); /* waits for followers */
  ck_assert_int_eq(
      conditional_write_async(e, NULL, NULL, &(struct conditional_write){repeat_first, NULL}, false, on_answer, &a[2]),
      DW_OK);
  engine_step(e);
  ck_assert(!a[1].there && a[2].there && a[2].rc == DW_OK && a[2].lsn == 1);
  acks(e, 2, 2);
  step();
  ck_assert(a[1].there);
  dw_batch_destroy(b);
}
END_TEST

static int fill(void *arg, struct write_view *v, dw_batch *out) {
  static const char much[3u << 20];
  (void)v;
  return dw_batch_put(out, arg, 1, much, sizeof much);
}

START_TEST(what_is_decided_goes_into_as_many_groups_as_it_needs) {
  stepwise(DW_ASYNC);
  struct answer a[4] = {0};
  for (int i = 0; i < 3; i++)
    ck_assert_int_eq(conditional_write_async(e, NULL, NULL, &(struct conditional_write){fill, (char *)"abc" + i}, false,
                                             on_answer, &a[i]),
                     DW_OK);
  dw_batch *b = batch_of("d", "after all");
  ck_assert_int_eq(dw_write_async(e, NULL, b, on_answer, &a[3]), DW_OK);
  dw_batch_destroy(b);
  engine_step(e);
  ck_assert_uint_eq(at(e).tail.lsn, 1); /* a block has room for one commit of the largest size */
  step();
  for (int i = 0; i < 4; i++) ck_assert(a[i].there && a[i].rc == DW_OK && a[i].lsn == (dw_lsn)i + 1);
}
END_TEST

/* ---- many at once ---------------------------------------------------------------------------------- */

#define THREADS 8
#define SEATS 200
static atomic_int sold[SEATS];

static void *buy(void *arg) {
  for (int i = 0; i < SEATS; i++) {
    char seat[16], who[16];
    snprintf(seat, sizeof seat, "seat%d", i);
    snprintf(who, sizeof who, "%d", *(int *)arg);
    dw_batch *b = batch_of(seat, who);
    dw_batch_if_absent(b, seat, strlen(seat));
    int rc = dw_write(e, NULL, b, NULL);
    ck_assert(rc == DW_OK || rc == DW_CONFLICT);
    if (rc == DW_OK) atomic_fetch_add(&sold[i], 1);
    dw_batch_destroy(b);
  }
  return NULL;
}

START_TEST(each_seat_is_sold_once_however_many_want_it) {
  options.durability = DW_DURABILITY_OS;
  open_engine();
  pthread_t t[THREADS];
  int id[THREADS];
  for (int i = 0; i < THREADS; i++) id[i] = i, pthread_create(&t[i], NULL, buy, &id[i]);
  for (int i = 0; i < THREADS; i++) pthread_join(t[i], NULL);
  for (int i = 0; i < SEATS; i++) ck_assert_int_eq(atomic_load(&sold[i]), 1);
  ck_assert_uint_eq(at(e).tail.lsn, SEATS);
}
END_TEST

static void *rewrite(void *arg) {
  static const char large[6000];
  (void)arg;
  for (int i = 0; i < 50; i++) {
    dw_batch *b = dw_batch_create();
    ck_assert_int_eq(dw_batch_put(b, "large", 5, large, sizeof large), DW_OK);
    ck_assert_int_eq(dw_batch_if_value(b, "large", 5, large, sizeof large), DW_OK);
    ck_assert_int_eq(end(b), DW_OK);
  }
  return NULL;
}

START_TEST(who_waits_for_the_store_is_woken_without_the_clock) {
  static const char large[6000];
  open_engine();
  ck_assert_int_eq(dw_put(e, NULL, "large", 5, large, sizeof large, NULL), DW_OK);
  thread_pool_cancel(&e->background.tick); /* it would wake them all, 20 ms later */
  pthread_t t[THREADS];
  for (int i = 0; i < THREADS; i++) pthread_create(&t[i], NULL, rewrite, NULL);
  for (int i = 0; i < THREADS; i++) pthread_join(t[i], NULL);
  ck_assert_uint_eq(at(e).tail.lsn, 1 + 50 * THREADS);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_exact");
  TCase *t = tcase_create("exact");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_batch_is_written_only_if_all_its_conditions_hold);
  tcase_add_test(t, what_was_read_must_not_have_changed_since);
  tcase_add_test(t, a_point_of_another_history_is_taken_for_changed);
  tcase_add_test(t, later_steps_of_a_counter_build_on_logged_ones_and_are_answered_once_they_are_committed);
  tcase_add_test(t, a_conflict_with_what_is_not_committed_is_said_once_it_is);
  tcase_add_test(t, what_an_append_refused_is_forgotten);
  tcase_add_test(t, who_waits_is_answered_when_this_primary_is_fenced_and_has_no_room);
  tcase_add_test(t, who_needs_a_large_value_waits_for_the_store_and_all_behind_him_wait_too);
  tcase_add_test(t, after_opening_the_tail_that_is_not_committed_counts);
  tcase_add_test(t, a_repeat_of_what_is_long_committed_is_answered_at_once);
  tcase_add_test(t, what_is_decided_goes_into_as_many_groups_as_it_needs);
  tcase_add_test(t, each_seat_is_sold_once_however_many_want_it);
  tcase_add_test(t, who_waits_for_the_store_is_woken_without_the_clock);
  suite_add_tcase(s, t);
  return check_main(s);
}
