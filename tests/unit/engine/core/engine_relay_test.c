/* A relay moves callbacks and the results of writes to the thread that serves it: engine/relay/relay.c. */
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "dabbawal_relay.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define WAIT_MS 60000

static dw_relay relay;

static bool readable(int fd, int wait_ms) {
  return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, wait_ms) == 1;
}

static dw_completion next_result(void) {
  dw_completion done;
  ck_assert(readable(relay.fd, WAIT_MS));
  ck_assert_int_eq(dw_relay_next(&relay, &done), DW_OK);
  return done;
}

static void add_one(uint32_t tag) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_add(b, "n", 1, 1, &(dw_bounds){0, 1}), DW_OK);
  ck_assert_int_eq(dw_write_async(e, NULL, b, relay.commit, dw_relay_tag(&relay, tag)), DW_OK);
  dw_batch_destroy(b);
}

START_TEST(results_arrive_with_their_details) {
  dw_completion done;
  int64_t value = 0;
  open_engine();
  ck_assert_int_eq(dw_relay_open(NULL, &relay), DW_OK);
  add_one(7);
  add_one(UINT32_MAX);
  done = next_result();
  ck_assert(done.tag == 7 && done.rc == DW_OK && done.lsn == 1 && dw_added(&value, 1) == 1 && value == 1);
  done = next_result();
  ck_assert(done.tag == UINT32_MAX && done.rc == DW_CONFLICT && strstr(dw_last_error(), "add 0"));
  ck_assert(!readable(relay.fd, 0) && dw_relay_next(&relay, &done) == DW_WOULD_BLOCK);

  add_one(8);
  ck_assert_int_eq(dw_drain(e, WAIT_MS), DW_OK);
  dw_relay_close(&relay);
  add_one(9);
  ck_assert_int_eq(dw_drain(e, WAIT_MS), DW_OK);
  ck_assert_int_eq(dw_relay_next(&relay, &done), DW_CLOSED);
  dw_relay_close(&relay);
}
END_TEST

static int admit(void *thread, const char *user) {
  *(pthread_t *)thread = pthread_self();
  return strcmp(user, "anna") == 0;
}

static void *ask(void *answer) {
  *(int *)answer = relay.callbacks.may_follow(relay.callbacks.arg, "anna");
  return NULL;
}

START_TEST(a_callback_waits_for_the_serving_thread_or_for_the_close) {
  const bool closes = _i;
  pthread_t asker, ran_on = {0};
  dw_completion done;
  int answer = -1;
  ck_assert_int_eq(dw_relay_open(&(dw_callbacks){.may_follow = admit, .arg = &ran_on}, &relay), DW_OK);
  const int copy = dup(relay.fd);
  ck_assert_int_eq(pthread_create(&asker, NULL, ask, &answer), 0);
  ck_assert(readable(relay.fd, WAIT_MS));
  if (!closes) ck_assert_int_eq(dw_relay_next(&relay, &done), DW_WOULD_BLOCK);
  dw_relay_close(&relay);
  pthread_join(asker, NULL);
  ck_assert_int_eq(answer, !closes);
  ck_assert(closes || pthread_equal(ran_on, pthread_self()));
  ck_assert(readable(copy, 0));
  close(copy);
}
END_TEST

START_TEST(the_opening_thread_does_not_wait_for_itself) {
  pthread_t ran_on;
  int answer = -1;
  size_t length;
  ck_assert_int_eq(dw_relay_open(&(dw_callbacks){.may_follow = admit, .arg = &ran_on}, &relay), DW_OK);
  ask(&answer);
  ck_assert_int_eq(answer, 1);
  ck_assert_int_eq(relay.callbacks.key(relay.callbacks.arg, NULL, 0, &length), DW_NOT_FOUND);
  dw_relay_close(&relay);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_relay");
  TCase *t = tcase_create("relay");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, results_arrive_with_their_details);
  tcase_add_loop_test(t, a_callback_waits_for_the_serving_thread_or_for_the_close, 0, 2);
  tcase_add_test(t, the_opening_thread_does_not_wait_for_itself);
  suite_add_tcase(s, t);
  return check_main(s);
}
