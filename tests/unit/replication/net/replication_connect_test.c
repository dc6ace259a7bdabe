/* Blocking connections, as the CLI makes them. */
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "replication/net/listener.h"
#include "replication/net/net.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

static int listener;
static volatile sig_atomic_t signals;

/* The second signal makes space in the listener's queue. */
static void on_signal(int number) {
  (void)number;
  if (++signals == 2) close(accept(listener, NULL, NULL));
}

START_TEST(a_signal_does_not_fail_a_connection_attempt) {
  uint16_t port;
  char address[32];
  int first, second;
  ck_assert_int_eq(listener_bind("127.0.0.1:0", &listener, &port), DW_OK);
  ck_assert_int_eq(listen(listener, 0), 0);
  snprintf(address, sizeof address, "127.0.0.1:%u", port);
  ck_assert_int_eq(net_connect(address, 30000, &first), DW_OK); /* fills the queue, so the next attempt has to wait */

  timer_t timer;
  const struct timespec interval = {0, 20000000};
  ck_assert_int_eq(sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, NULL), 0);
  struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGUSR1};
  ck_assert_int_eq(timer_create(CLOCK_MONOTONIC, &event, &timer), 0);
  ck_assert_int_eq(timer_settime(timer, 0, &(struct itimerspec){interval, interval}, NULL), 0);
  const int rc = net_connect(address, 30000, &second);
  timer_delete(timer);
  ck_assert_msg(rc == DW_OK, "%s", dw_error_keep().text);
  ck_assert_int_ge(signals, 2);
  close(first);
  close(second);
  close(listener);
}
END_TEST

int main(void) {
  Suite *s = suite_create("connect");
  TCase *t = tcase_create("connect");
  tcase_add_test(t, a_signal_does_not_fail_a_connection_attempt);
  suite_add_tcase(s, t);
  return check_main(s);
}
