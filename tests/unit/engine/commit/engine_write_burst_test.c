/* Bursts of asynchronous writes: when the engine is woken, and which job logs them. */
#include <stdatomic.h>

#include "engine/commit/submit/write_burst.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static void setup(void) {
  engine_fixture_start();
  config.store = store_mem();
}

static void teardown(void) {
  write_burst_enable(false);
  engine_fixture_end();
}

static const dw_write_options unsynced = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS},
                              synced = {.mode = DW_ASYNC, .durability = DW_DURABILITY_DISK},
                              replicated = {.mode = DW_SYNC, .acks = 1, .durability = DW_DURABILITY_OS};

static void do_nothing(void *arg) {
  (void)arg;
}

/* The log and apply jobs can be woken but do nothing, and there is no tick. So `there` shows which job was woken. */
static void open_with_inert_jobs(void) {
  config.threads = false;
  open_engine();
  acks(e, 0, 0);
  while (engine_step(e)) {
  }
  ck_assert_int_eq(thread_pool_acquire(store_thread_uncounted), DW_OK);
  e->background.log.job = e->background.apply.job = (struct thread_pool_job){.run = do_nothing};
  e->background.manned = true; /* closing the engine now releases the pool */
  write_burst_enable(true);
}

static void expect_woken(bool log, bool apply) {
  ck_assert_int_eq(e->background.log.there, log);
  ck_assert_int_eq(e->background.apply.there, apply);
}

static void ignore_answer(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

START_TEST(the_end_of_a_burst_wakes_the_apply_job_unless_a_write_must_wait) {
  const dw_write_options *second[] = {&unsynced, &synced, &replicated};
  open_with_inert_jobs();
  ck_assert_int_eq(put_async(&unsynced, "a", ignore_answer, NULL), DW_OK);
  ck_assert_int_eq(put_async(second[_i], "b", ignore_answer, NULL), DW_OK);
  expect_woken(false, false);
  write_burst_end(e);
  expect_woken(_i != 0, _i == 0);
}
END_TEST

START_TEST(the_apply_job_does_not_log_while_an_earlier_write_waits_for_it) {
  open_with_inert_jobs();
  ck_assert_int_eq(put_async(&replicated, "a", ignore_answer, NULL), DW_OK);
  ck_assert(engine_step(e)); /* logs it; the acknowledgement may arrive at any time */
  ck_assert_int_eq(put_async(&unsynced, "b", ignore_answer, NULL), DW_OK);
  write_burst_end(e);
  expect_woken(true, false);
}
END_TEST

START_TEST(a_long_burst_wakes_the_log_job_before_it_ends) {
  open_with_inert_jobs();
  for (unsigned i = 0; i < BURST_MAX_COUNT; i++) {
    expect_woken(false, false);
    ck_assert_int_eq(put_async(&unsynced, "k", ignore_answer, NULL), DW_OK);
  }
  expect_woken(true, false);
}
END_TEST

/* Another thread's large write can fill the queue at any time. */
START_TEST(an_event_loop_does_not_wait_for_queue_space) {
  const dw_write_options impatient = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS, .timeout_ms = 1};
  open_with_inert_jobs();
  e->memory.queue_count = 1;
  ck_assert_int_eq(put_async(&unsynced, "a", ignore_answer, NULL), DW_OK);
  e->threads = true; /* without threads, a writer never waits */
  const int in_loop = put_async(&impatient, "b", ignore_answer, NULL);
  write_burst_enable(false);
  const int elsewhere = put_async(&impatient, "c", ignore_answer, NULL);
  e->threads = false;
  ck_assert_int_eq(in_loop, DW_OK);
  ck_assert_int_eq(elsewhere, DW_TIMEOUT);
}
END_TEST

static _Atomic dw_lsn last_answered;

/* Stops advancing at the first answer that fails or is out of order. */
static void count_in_order(void *arg, int rc, dw_lsn lsn) {
  (void)arg;
  if (rc == DW_OK && lsn == last_answered + 1) last_answered = lsn;
}

START_TEST(bursts_are_answered_in_order_whichever_job_logs_them) {
  dw_lsn sent = 0;
  last_answered = 0;
  open_engine();
  write_burst_enable(true);
  for (unsigned burst = 1; burst <= 80; burst++) {
    for (unsigned i = 0; i < burst; i++)
      ck_assert_int_eq(put_async(++sent % 500 ? &unsynced : &synced, "k", count_in_order, NULL), DW_OK);
    write_burst_end(e);
    if (burst % 2 == 0) AWAIT("all writes are answered in order", last_answered == sent);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("write_burst");
  TCase *t = tcase_create("write_burst");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, the_end_of_a_burst_wakes_the_apply_job_unless_a_write_must_wait, 0, 3);
  tcase_add_test(t, the_apply_job_does_not_log_while_an_earlier_write_waits_for_it);
  tcase_add_test(t, a_long_burst_wakes_the_log_job_before_it_ends);
  tcase_add_test(t, an_event_loop_does_not_wait_for_queue_space);
  tcase_add_test(t, bursts_are_answered_in_order_whichever_job_logs_them);
  suite_add_tcase(s, t);
  return check_main(s);
}
