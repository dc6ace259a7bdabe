/* Tests the library's threads in a host process: they do not take its signals, they have names, and a failure to start
 * one returns an error. */
#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

struct seen {
  sigset_t blocked;
  char name[THREAD_NAME_BYTES];
};

static void *look(void *arg) {
  struct seen *seen = arg;
  pthread_sigmask(SIG_SETMASK, NULL, &seen->blocked);
  pthread_getname_np(pthread_self(), seen->name, sizeof seen->name);
  return arg;
}

START_TEST(a_thread_blocks_the_programs_signals_but_not_its_own_faults) {
  struct seen seen;
  pthread_t t;
  void *result;
  ck_assert_int_eq(thread_start(&t, look, &seen, "dw-test"), DW_OK);
  ck_assert_int_eq(pthread_join(t, &result), 0);
  ck_assert_ptr_eq(result, &seen);
  ck_assert_str_eq(seen.name, "dw-test");
  const int theirs[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE, SIGCHLD, SIGALRM, SIGUSR1, SIGABRT, SIGRTMIN, SIGRTMAX};
  for (size_t i = 0; i < sizeof theirs / sizeof *theirs; i++)
    ck_assert_int_eq(sigismember(&seen.blocked, theirs[i]), 1);
  ck_assert_int_eq(sigismember(&seen.blocked, SIGSEGV), 0);
  ck_assert_int_eq(sigismember(&seen.blocked, SIGBUS), 0);
}
END_TEST

START_TEST(who_starts_a_thread_keeps_the_signals_that_it_had) {
  struct seen seen;
  sigset_t before, after;
  pthread_t t;
  pthread_sigmask(SIG_SETMASK, NULL, &before);
  sigaddset(&before, SIGUSR2);
  pthread_sigmask(SIG_SETMASK, &before, NULL);
  ck_assert_int_eq(thread_start(&t, look, &seen, "dw-test"), DW_OK);
  pthread_join(t, NULL);
  pthread_sigmask(SIG_SETMASK, NULL, &after);
  for (int sig = 1; sig < SIGRTMAX; sig++) ck_assert_int_eq(sigismember(&after, sig), sigismember(&before, sig));
}
END_TEST

/* A stack that no address space has room for. */
START_TEST(a_thread_that_the_system_does_not_give_is_an_error) {
  pthread_attr_t usual, huge;
  struct seen seen;
  pthread_t t;
  ck_assert_int_eq(pthread_getattr_default_np(&usual), 0);
  ck_assert_int_eq(pthread_attr_init(&huge), 0);
  ck_assert_int_eq(pthread_attr_setstacksize(&huge, (size_t)1 << 50), 0);
  ck_assert_int_eq(pthread_setattr_default_np(&huge), 0);
  int rc = thread_start(&t, look, &seen, "dw-test");
  ck_assert_int_eq(pthread_setattr_default_np(&usual), 0);
  ck_assert_int_eq(rc, DW_NO_MEMORY);
  char why[400];
  dw_error_copy(why, sizeof why);
  ck_assert_msg(strstr(why, "cannot start thread dw-test") && strstr(why, "the thread limit was reached"), "%s", why);
  pthread_attr_destroy(&usual);
  pthread_attr_destroy(&huge);
}
END_TEST

int main(void) {
  Suite *s = suite_create("threads");
  TCase *c = tcase_create("threads");
  tcase_add_test(c, a_thread_blocks_the_programs_signals_but_not_its_own_faults);
  tcase_add_test(c, who_starts_a_thread_keeps_the_signals_that_it_had);
  tcase_add_test(c, a_thread_that_the_system_does_not_give_is_an_error);
  suite_add_tcase(s, c);
  return check_main(s);
}
