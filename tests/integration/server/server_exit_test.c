/* Tests how the daemons start and stop: exit codes, error messages and signals. */
#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/integration/cli/programs_fixture.h"
#include "tests/preload/clock.h"
#include "tests/support/check_main.h"

/* A stopping daemon waits only briefly for its last log lines, and takes a signal that comes a second after the first
 * for a second request. These times must not run out. */
static void slow_down_shutdown(void) {
  test_clock_slow_down(50);
}

static void start_clock(void) {
  test_clock_start();
  test_clock_skip_ms(60000); /* the wait for a reload ends by the real wall clock, so the slowed one must stay ahead */
}

static void refused(const char *line, int code, const char *says) {
  ck_assert_msg(run("x", run_primary, line) == code, "%s: %s", line, slurp("x.err"));
  ck_assert_msg(strstr(slurp("x.err"), says) != NULL, "%s: %s", line, slurp("x.err"));
  ck_assert_msg(line_count("x.err") == 1, "%s: %s", line, slurp("x.err"));
}

START_TEST(each_start_that_fails_says_why_in_one_line_and_in_its_exit_code) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0 --http 0 --log-level warn --log-file p.log");
  /* Warnings only: the ready line is not there, so the file tells nothing; the lock does. */
  for (int i = 0; i < 3000 && access("p/NODE", F_OK) != 0; i++)
    nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
  refused("--data p --listen 0", EXIT_LOCKED, "p/LOCK is locked by another process");
  stop(p);
  ck_assert_str_eq(slurp("p.err"), "");

  p = start("p", run_primary, "--data p --listen 0 --resp 0 --http 0");
  int listen = port_of("p.err", "listen"), resp = port_of("p.err", "resp"), http = port_of("p.err", "http");
  refused(fmt("--data q --log-level warn --listen %d", listen), EXIT_BIND, "Address already in use");
  refused(fmt("--data q --log-level warn --listen 0 --resp %d", resp), EXIT_BIND, "in use");
  refused(fmt("--data q --log-level warn --listen 0 --http %d", http), EXIT_BIND, "in use");
  stop(p);

  write_text("file", "x");
  refused("--data file --listen 0", EXIT_CONFIG, "file");
  refused("--data none/q --listen 0", EXIT_CONFIG, "none/q: No such file");
  mkdir("foreign", 0755);
  write_text("foreign/photo.jpg", "x");
  refused("--data foreign --listen 0", EXIT_CONFIG, "foreign is not a dabbawal directory");
  refused("--data q --listen 0 --acks 0", EXIT_CONFIG, "--acks: '0'");
  refused("--data q --listen 0 --log-file none/log", EXIT_CONFIG, "can't open the log file none/log");
  write_text("p/NODE",
             "this is not a NODE file, but it is long enough to be looked at: 0123456789012345678901234567890123456789"
             "0123456789012345678901234567890123456789");
  refused("--data p --listen 0", EXIT_BAD_DATA, "NODE");
  ck_assert_int_eq(access("q/NODE", F_OK), 0); /* what failed at its ports left a sound directory */
  p = start("q", run_primary, "--data q --listen 0");
  port_of("q.err", "listen");
  stop(p);
}
END_TEST

START_TEST(signals_stop_cleanly_also_when_they_come_twice_and_reopen_the_log) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --log-file p.log --pid-file p.pid");
  await_text("p.log", "ready role=primary");
  await_text("p.pid", "\n");
  ck_assert_int_eq(atoi(slurp("p.pid")), p);
  ck_assert_int_eq(rename("p.log", "p.old"), 0);
  kill(p, SIGUSR1); /* with which others reopen theirs */
  await_text("p.old", "1'; use SIGHUP to reopen");
  kill(p, SIGUSR2);
  await_text("p.old", "2'; use SIGHUP to reopen");
  kill(p, SIGHUP);
  await_text("p.log", "log file reopened");
  slow_down_shutdown();
  kill(p, SIGINT);
  ck_assert_int_eq(finish(p), EXIT_OK);
  test_clock_resume();
  ck_assert_ptr_nonnull(strstr(slurp("p.log"), "stopped"));
  ck_assert_int_ne(access("p.pid", F_OK), 0);
  p = start("p", run_primary, "--data p --listen 0");
  await_text("p.err", "ready role=primary");
  slow_down_shutdown();
  kill(p, SIGTERM); /* twice at once, as by timeout(1) */
  kill(p, SIGINT);
  ck_assert_int_eq(finish(p), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("p.err"), "stopped"));
}
END_TEST

START_TEST(a_new_data_directory_may_hold_the_log_and_the_pid_file) {
  mkdir("p", 0755); /* as a package makes it; q is not there at all */
  mkdir("p/log", 0755);
  write_text("p/p.pid", "1\n"); /* of a start that was killed */
  static const char *const given[][2] = {
      {"--data p --listen 0 --log-file p/log/server.log --pid-file ./p/p.pid", "p/log/server.log"},
      {"--data q --listen 0 --log-file q/server.log --pid-file q/p.pid", "q/server.log"}};
  for (int i = 0; i < 4; i++) { /* each of them also a second time */
    pid_t p = start("p", run_primary, given[i / 2][0]);
    await_text(given[i / 2][1], "ready role=primary");
    stop(p);
    unlink(given[i / 2][1]);
  }
  mkdir("r", 0755);
  write_text("r/photo.jpg", "x");
  refused("--data r --listen 0 --pid-file r/p.pid", EXIT_CONFIG, "but holds 'photo.jpg'");
}
END_TEST

START_TEST(a_follower_that_dials_another_port_of_a_node_is_told_so) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  pid_t f = start("f", run_follower,
                  fmt("--data f --primary %d --heartbeat 50ms --peer-timeout 300ms", port_of("p.err", "resp")));
  await_text("f.err", "check that the address is a node's --listen port, not its --resp or --http port");
  stop(f);
  stop(p);
}
END_TEST

START_TEST(a_daemon_that_waits_for_its_role_stops_as_asked) {
  pid_t p = start("p", run_primary,
                  "--data p --node-id 1 --listen 127.0.0.1:0 --advertise 127.0.0.1:9 --peers 127.0.0.1:8,127.0.0.1:7 "
                  "--cluster-name c --coordinator etcd://127.0.0.1:1");
  await_text("p.err", "waiting for a role");
  slow_down_shutdown();
  kill(p, SIGTERM);
  ck_assert_int_eq(finish(p), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("p.err"), "stopping: "));
}
END_TEST

/* A coordinator that takes connections and never answers holds up the end of a daemon that talks to it. */
START_TEST(who_keeps_asking_a_slow_daemon_to_stop_is_obeyed_at_once) {
  int port, fd = listen_somewhere(&port);
  char line[300];
  snprintf(line, sizeof line,
           "--data p --node-id 1 --listen 127.0.0.1:0 --advertise 127.0.0.1:9 --peers 127.0.0.1:8,127.0.0.1:7 "
           "--lease-ttl 600s --cluster-name c --coordinator etcd://127.0.0.1:%d",
           port);
  pid_t p = start("p", run_primary, line);
  await_text("p.err", "waiting for a role");
  int asker = accept(fd, NULL, NULL); /* it is asking now, and will wait for two minutes */
  slow_down_shutdown();
  kill(p, SIGTERM);
  await_text("p.err", "stopping: ");
  kill(p, SIGUSR1); /* its log line shows that the signal thread has noted the time of the first signal */
  await_text("p.err", "ignoring the signal");
  test_clock_skip_ms(2000);
  kill(p, SIGTERM);
  const int code = finish(p);
  close(asker);
  close(fd);
  ck_assert_ptr_nonnull(strstr(slurp("p.err"), "received a second stop signal"));
  ck_assert_int_eq(code, EXIT_RUNTIME);
}
END_TEST

int main(void) {
  Suite *s = suite_create("server_exit");
  TCase *t = tcase_create("daemons");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_checked_fixture(t, start_clock, test_clock_end);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, each_start_that_fails_says_why_in_one_line_and_in_its_exit_code);
  tcase_add_test(t, signals_stop_cleanly_also_when_they_come_twice_and_reopen_the_log);
  tcase_add_test(t, a_new_data_directory_may_hold_the_log_and_the_pid_file);
  tcase_add_test(t, a_follower_that_dials_another_port_of_a_node_is_told_so);
  tcase_add_test(t, a_daemon_that_waits_for_its_role_stops_as_asked);
  tcase_add_test(t, who_keeps_asking_a_slow_daemon_to_stop_is_obeyed_at_once);
  suite_add_tcase(s, t);
  return check_main(s);
}
