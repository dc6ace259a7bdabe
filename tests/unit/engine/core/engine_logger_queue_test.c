/* Tests the log message queue: it delivers in order and outside all locks, and a stuck logger blocks no caller. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/diagnostics/logger_queue.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

static struct reader {
  pthread_mutex_t gate; /* held: the reader hangs */
  atomic_uint lines, refuse;
  atomic_bool inside, signals_blocked, done;
  char text[64][128]; /* the last ones */
} r;

static bool sink(void *arg, const struct log_line *line) {
  sigset_t set;
  ck_assert_ptr_eq(arg, &r);
  pthread_sigmask(SIG_SETMASK, NULL, &set);
  atomic_store(&r.signals_blocked, sigismember(&set, SIGTERM) && sigismember(&set, SIGPIPE));
  atomic_store(&r.inside, true);
  pthread_mutex_lock(&r.gate);
  pthread_mutex_unlock(&r.gate);
  atomic_store(&r.inside, false);
  if (atomic_load(&r.refuse)) {
    atomic_fetch_sub(&r.refuse, 1);
    return false;
  }
  snprintf(r.text[atomic_load(&r.lines) % 64], sizeof r.text[0], "%d %s", line->level, line->text ? line->text : "-");
  atomic_fetch_add(&r.lines, 1);
  return true;
}

static void done(void *arg) {
  ck_assert_ptr_eq(arg, &r);
  atomic_store(&r.done, true);
}

static struct logger_queue *q;

static void setup(void) {
  memset(&r, 0, sizeof r);
  pthread_mutex_init(&r.gate, NULL);
  ck_assert_int_eq(logger_queue_create(env_posix(), DW_LOG_INFO, &(struct log_sink){sink, done, &r}, &q), DW_OK);
}

static void say(unsigned n, size_t bytes) {
  char line[3000];
  int head = snprintf(line, sizeof line, "line %u ", n);
  if (bytes > (size_t)head) memset(line + head, 'x', bytes - (size_t)head), line[bytes] = 0;
  logger_queue_add(q, DW_LOG_INFO, line);
}

START_TEST(lines_come_in_order_and_those_below_the_level_do_not_come) {
  logger_queue_add(q, DW_LOG_DEBUG, "too much");
  for (unsigned i = 0; i < 5000; i++) {
    say(i, 0);
    if (i % 500 == 0) ck_assert(logger_queue_flush(q, 60000));
  }
  logger_queue_nudge(q);
  ck_assert(logger_queue_close(q, 60000));
  ck_assert_uint_eq(r.lines, 5001);
  ck_assert_str_eq(r.text[4999 % 64], "1 line 4999 ");
  ck_assert_str_eq(r.text[5000 % 64], "0 -");
  ck_assert(r.signals_blocked);
}
END_TEST

START_TEST(what_finds_no_room_is_counted_and_said_in_its_place) {
  pthread_mutex_lock(&r.gate);
  say(0, 0);
  AWAIT("the reader", atomic_load(&r.inside));
  unsigned n = 1;
  while (logger_queue_lost(q) < 10) say(n++, 1000); /* does not wait */
  ck_assert_uint_gt(n, 200);
  ck_assert(!logger_queue_flush(q, 1));
  pthread_mutex_unlock(&r.gate);
  ck_assert(logger_queue_flush(q, 60000));
  ck_assert_uint_eq(r.lines, n - 10 + 1);
  ck_assert_ptr_nonnull(strstr(r.text[(r.lines - 1) % 64], "2 10 log messages were dropped"));
  say(n, 0);
  ck_assert(logger_queue_close(q, 60000));
  ck_assert_uint_eq(r.lines, n - 10 + 2);
}
END_TEST

START_TEST(what_the_log_refuses_is_said_before_the_next_line_that_it_takes) {
  atomic_store(&r.refuse, 5); /* three lines, and twice what is to be said before them */
  say(1, 0);
  say(2, 0);
  say(3, 0);
  ck_assert(logger_queue_flush(q, 60000));
  ck_assert_uint_eq(logger_queue_lost(q), 3);
  ck_assert_uint_eq(r.lines, 0);
  say(4, 0);
  ck_assert(logger_queue_close(q, 60000));
  ck_assert_uint_eq(r.lines, 2);
  ck_assert_ptr_nonnull(strstr(r.text[0], "2 3 log messages were dropped"));
  ck_assert_str_eq(r.text[1], "1 line 4 ");
}
END_TEST

START_TEST(the_end_waits_for_a_reader_that_hangs_only_so_long) {
  pthread_mutex_lock(&r.gate);
  say(1, 0);
  say(2, 0);
  AWAIT("the reader", atomic_load(&r.inside));
  ck_assert(!logger_queue_close(q, 20));
  ck_assert(!r.done);
  pthread_mutex_unlock(&r.gate); /* the line that was under way; no other follows */
  AWAIT("the end", atomic_load(&r.done));
  ck_assert_uint_eq(r.lines, 1);
}
END_TEST

START_TEST(a_queue_that_was_not_used_starts_no_thread) {
  ck_assert(logger_queue_flush(q, 0));
  ck_assert(logger_queue_close(q, 0));
  ck_assert(r.done);
  ck_assert(logger_queue_close(NULL, 0));
  ck_assert_uint_eq(r.lines, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("log queue");
  TCase *c = tcase_create("lines");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, lines_come_in_order_and_those_below_the_level_do_not_come);
  tcase_add_test(c, what_finds_no_room_is_counted_and_said_in_its_place);
  tcase_add_test(c, what_the_log_refuses_is_said_before_the_next_line_that_it_takes);
  tcase_add_test(c, the_end_waits_for_a_reader_that_hangs_only_so_long);
  tcase_add_test(c, a_queue_that_was_not_used_starts_no_thread);
  suite_add_tcase(s, c);
  return check_main(s);
}
