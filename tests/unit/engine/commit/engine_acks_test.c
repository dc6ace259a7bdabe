/* What is a write told that followers have to acknowledge: when they do, when they don't, and after a restart? The rule
 * by itself: engine_gate_test. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define LONG_MS 30000u /* For waits that must succeed. Short timeouts are only for those that must expire. */

START_TEST(sync_mode_without_followers_refuses_before_logging) {
  open_engine();
  dw_write_options wo = {.mode = DW_SYNC, .acks = 1};
  dw_lsn lsn = 7;
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, &lsn), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_uint_eq(lsn, 0);
  expect("k", NULL);
  ck_assert_uint_eq(put("next", "x"), 1);
}
END_TEST

START_TEST(a_sync_write_that_gets_no_ack_is_in_doubt_invisible_and_can_be_asked_for_again) {
  open_engine();
  acks(e, 0, 0);
  dw_write_options wo = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 50};
  dw_lsn lsn;
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, &lsn), DW_TIMEOUT);
  ck_assert_uint_eq(lsn, 1);
  dw_lsn reported = 0;
  ck_assert(dw_last_in_doubt(&reported) && reported == 1);
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.mode = DW_SYNC, .acks = 2}, "k", 1, "w", 1, NULL),
                   DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert(!dw_last_in_doubt(&reported) && reported == 0);
  expect("k", NULL);
  ck_assert_int_eq(dw_wait(e, lsn, &wo), DW_TIMEOUT);
  ck_assert(dw_last_in_doubt(NULL));
  acks(e, 1, 0);
  wo.timeout_ms = LONG_MS;
  ck_assert_int_eq(dw_wait(e, lsn, &wo), DW_OK);
  expect("k", "v");
  ck_assert_int_eq(dw_wait(e, 2, &wo), DW_NOT_FOUND);
}
END_TEST

START_TEST(a_pending_sync_tail_stays_pending_over_a_restart_until_it_is_acked) {
  options.mode = DW_SYNC;
  options.ack_timeout_ms = 30;
  open_engine();
  acks(e, 0, 0);
  dw_lsn lsn;
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, &lsn), DW_TIMEOUT);
  close_engine();
  open_engine();
  expect("k", NULL);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.written_lsn, 1);
  ck_assert_uint_eq(s.commit_lsn, 0);
  acks(e, 1, 1);
  ck_assert_int_eq(dw_wait(e, 1, &(dw_write_options){.timeout_ms = LONG_MS}), DW_OK);
  expect("k", "v");
}
END_TEST

START_TEST(the_applied_level_answers_once_followers_have_applied) {
  open_engine();
  acks(e, 0, 0);
  dw_write_options wo = {.mode = DW_SYNC, .ack = DW_ACK_APPLIED, .acks = 1, .timeout_ms = 50};
  dw_lsn lsn;
  acks(e, 1, 0); /* durable there already: commits, but is not applied there */
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, &lsn), DW_TIMEOUT);
  ck_assert_int_eq(dw_wait(e, lsn, &(dw_write_options){.mode = DW_ASYNC, .timeout_ms = LONG_MS}), DW_OK);
  expect("k", "v");
  acks(e, 1, 1);
  wo.timeout_ms = LONG_MS;
  ck_assert_int_eq(dw_wait(e, lsn, &wo), DW_OK);
}
END_TEST

static void keep_rc(void *arg, int rc, dw_lsn lsn) {
  (void)lsn;
  *(int *)arg = rc;
}

START_TEST(semi_sync_degrades_after_its_time_out_and_says_so) {
  int rc = -1;
  options.mode = DW_SEMI_SYNC;
  options.ack_timeout_ms = 60;
  open_engine();
  ck_assert_int_eq(put_async(NULL, "k", keep_rc, &rc), DW_OK);
  step();
  pass(59);
  ck_assert_int_eq(rc, -1);
  pass(200);
  ck_assert_int_eq(rc, DW_OK);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_int_eq(s.degraded, 1);
  ck_assert_uint_eq(s.degraded_commits, 1);
  ck_assert_uint_eq(s.degraded_count, 1);
  acks(e, 1, 1);
  dw_status_get(e, &s);
  ck_assert_int_eq(s.degraded, 0);
}
END_TEST

/* An engine without threads stands for one whose timer thread is starved or blocked in a callback. */
START_TEST(a_semi_sync_write_degrades_even_if_the_timer_is_late) {
  options.mode = DW_SEMI_SYNC;
  options.durability = DW_DURABILITY_OS;
  options.ack_timeout_ms = 60;
  config.threads = false;
  open_engine();
  put("k", "v");
  expect("k", "v");
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.degraded_commits, 1);
}
END_TEST

/* ---- what the end of the log is after a crash --------------------------------------------------- */

/* A child writes "k" = "v" in this mode, hears `rc`, and is killed. */
static void write_and_die(dw_mode as, int rc) {
  pid_t pid = fork();
  if (pid == 0) {
    options.ack_timeout_ms = 30;
    options.durability = DW_DURABILITY_OS; /* a busy disk may take longer than that */
    config.threads = false;                /* and so may a background thread that applies the write */
    if (engine_open(dir, &options, &config, &e)) _exit(2);
    acks(e, 0, 0);
    dw_write_options wo = {.mode = as};
    if (dw_put(e, &wo, "k", 1, "v", 1, NULL) != rc) _exit(3);
    kill(getpid(), SIGKILL);
  }
  int status;
  waitpid(pid, &status, 0);
  ck_assert_msg(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL, "the child has ended with status %x", status);
}

START_TEST(what_semi_sync_answered_without_acks_is_there_when_the_engine_is_open_again) {
  options.mode = DW_SEMI_SYNC;
  options.ack_timeout_ms = 3600000; /* nobody waits so long */
  write_and_die(DW_MODE_DEFAULT, DW_OK);
  open_engine();
  expect("k", "v");
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.commit_lsn, 1);
  ck_assert_uint_eq(s.degraded_commits, 1); /* nobody can tell whether followers had it */
  ck_assert_int_eq(s.degraded, 0);          /* what comes now waits for them as before */
  dw_write_options async = {.mode = DW_ASYNC};
  ck_assert_int_eq(dw_put(e, &async, "next", 4, "x", 1, NULL), DW_OK);
}
END_TEST

/* A peer whose log goes on behind the last commit, with the epoch at `ctx`. */
static int fetch_epoch(void *ctx, size_t peer, const struct block_ask *ask, const atomic_bool *stop,
                       struct wal_block ***blocks, size_t *n) {
  struct wal_pos at = ask->from;
  (void)peer, (void)stop;
  *n = at.epoch < *(uint64_t *)ctx;
  *blocks = *n ? malloc(sizeof **blocks) : NULL;
  if (*n) **blocks = shipped_block(&at, *(uint64_t *)ctx, NULL, 0);
  return DW_OK;
}

START_TEST(what_only_a_primary_has_that_was_succeeded_meanwhile_waits_instead) {
  uint64_t epochs[] = {1, TERM1};
  struct block_source peer = {.ctx = &epochs[_i], .count = 1, .fetch = fetch_epoch};
  options.mode = DW_SEMI_SYNC;
  options.ack_timeout_ms = 3600000;
  write_and_die(DW_MODE_DEFAULT, DW_OK);
  config.source = &peer;
  open_engine();
  expect("k", _i ? NULL : "v");
}
END_TEST

START_TEST(what_was_answered_stays_readable_where_the_settings_ask_for_more_than_they_did) {
  options.ack_timeout_ms = 3600000;
  options.mode = _i ? DW_SEMI_SYNC : DW_ASYNC;
  write_and_die(DW_MODE_DEFAULT, DW_OK);
  options.mode = DW_SYNC;
  open_engine();
  expect("k", "v");
}
END_TEST

START_TEST(what_stands_behind_a_sync_write_in_doubt_waits_with_it_over_a_crash) {
  options.ack_timeout_ms = 3600000;
  write_and_die(DW_SYNC, DW_TIMEOUT);
  open_engine();
  expect("k", NULL);
  acks(e, 0, 0);
  dw_write_options semi = {.mode = DW_SEMI_SYNC, .timeout_ms = 20};
  ck_assert_int_eq(dw_put(e, &semi, "behind", 6, "x", 1, NULL), DW_TIMEOUT);
  close_engine();
  open_engine();
  expect("k", NULL);
  expect("behind", NULL);
  acks(e, 1, 1); /* of the first one: the second may have been answered without */
  ck_assert_int_eq(dw_wait(e, 2, &(dw_write_options){.mode = DW_ASYNC}), DW_OK);
  expect("k", "v");
  expect("behind", "x");
}
END_TEST

int main(void) {
  Suite *s = suite_create("acks");
  TCase *t = tcase_create("acks");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, sync_mode_without_followers_refuses_before_logging);
  tcase_add_test(t, a_sync_write_that_gets_no_ack_is_in_doubt_invisible_and_can_be_asked_for_again);
  tcase_add_test(t, a_pending_sync_tail_stays_pending_over_a_restart_until_it_is_acked);
  tcase_add_test(t, the_applied_level_answers_once_followers_have_applied);
  tcase_add_test(t, a_semi_sync_write_degrades_even_if_the_timer_is_late);
  tcase_add_test(t, what_semi_sync_answered_without_acks_is_there_when_the_engine_is_open_again);
  tcase_add_loop_test(t, what_only_a_primary_has_that_was_succeeded_meanwhile_waits_instead, 0, 2);
  tcase_add_loop_test(t, what_was_answered_stays_readable_where_the_settings_ask_for_more_than_they_did, 0, 2);
  tcase_add_test(t, what_stands_behind_a_sync_write_in_doubt_waits_with_it_over_a_crash);
  suite_add_tcase(s, t);
  t = tcase_create("controlled clock");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_test(t, semi_sync_degrades_after_its_time_out_and_says_so);
  suite_add_tcase(s, t);
  return check_main(s);
}
