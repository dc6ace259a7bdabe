/* Tests the replies that clients get for their pending writes when the primary shuts down. */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "wal/base/env.h"

enum { CLIENTS = 8 };
enum { SLOWDOWN = 10 };    /* the short timers of a shutdown then outlast a stall */
enum { FINISH_MS = 2000 }; /* how long a stopping daemon waits for writes */

static char dir[256];
static struct daemon_proc primary;

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-stop-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  signal(SIGPIPE, SIG_IGN);
  memset(&primary, 0, sizeof primary);
  primary.exe = "dabbawal-primary";
  snprintf(primary.data, sizeof primary.data, "%s/p", dir);
  test_clock_start();
}

static void teardown(void) {
  test_clock_end();
  daemon_kill9(&primary);
  env_remove_tree(env_posix(), dir);
}

struct client {
  pthread_t thread;
  int fd, number;
  char reply[200];
};

static void *set(void *arg) {
  struct client *c = arg;
  if (!resp_ask(c->fd, c->reply, sizeof c->reply, "SET key%d x", c->number)) strcpy(c->reply, "the connection broke");
  return NULL;
}

static bool has_logged(const char *text) {
  char line[2048];
  bool found = false;
  FILE *f = fopen(primary.log, "r");
  ck_assert_ptr_nonnull(f);
  while (!found && fgets(line, sizeof line, f)) found = strstr(line, text) != NULL;
  fclose(f);
  return found;
}

/* Stops the primary, and lets `ms` pass once its shutdown has begun. */
static void stop_and_skip(uint64_t ms) {
  int status;
  kill(primary.pid, SIGTERM);
  AWAIT("the shutdown", has_logged("stopping: "));
  test_clock_skip_ms(ms);
  ck_assert_int_eq(waitpid(primary.pid, &status, 0), primary.pid);
  primary.pid = 0;
  ck_assert_int_eq(status, 0);
  test_clock_resume();
}

/* Without a follower each is answered when the time for one is up: they are under way when the signal comes. */
START_TEST(writes_that_clients_wait_for_are_done_before_a_primary_stops) {
  struct client c[CLIENTS];
  daemon_add_flag(&primary, "--mode=semi-sync");
  daemon_add_flag(&primary, "--ack-timeout=700ms");
  daemon_start(&primary);
  test_clock_slow_down(SLOWDOWN);
  for (int i = 0; i < CLIENTS; i++) {
    c[i] = (struct client){.number = i, .fd = resp_connect(primary.resp_port)};
    ck_assert_int_ge(c[i].fd, 0);
    pthread_create(&c[i].thread, NULL, set, &c[i]);
  }
  AWAIT("all are under way", status_number(primary.resp_port, "written_lsn") == CLIENTS);
  stop_and_skip(700);
  for (int i = 0; i < CLIENTS; i++) {
    pthread_join(c[i].thread, NULL);
    close(c[i].fd);
    ck_assert_str_eq(c[i].reply, "+OK");
  }
  daemon_start(&primary);
  for (int i = 0; i < CLIENTS; i++) {
    resp_once(primary.resp_port, c[i].reply, sizeof c[i].reply, "GET key%d", i);
    ck_assert_str_eq(c[i].reply, "x");
  }
}
END_TEST

/* Who has been waiting for followers for long is told that it is in doubt, and holds up nobody. */
START_TEST(writes_that_nobody_acknowledges_do_not_hold_up_the_end) {
  struct client c = {.number = 1};
  daemon_add_flag(&primary, "--mode=semi-sync");
  daemon_add_flag(&primary, "--ack-timeout=1h");
  daemon_start(&primary);
  test_clock_slow_down(SLOWDOWN);
  c.fd = resp_connect(primary.resp_port);
  pthread_create(&c.thread, NULL, set, &c);
  AWAIT("it is under way", status_number(primary.resp_port, "written_lsn") == 1);
  stop_and_skip(FINISH_MS);
  pthread_join(c.thread, NULL);
  close(c.fd);
  ck_assert_ptr_nonnull(strstr(c.reply, "INDOUBT"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("stop");
  TCase *t = tcase_create("stop");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, writes_that_clients_wait_for_are_done_before_a_primary_stops);
  tcase_add_test(t, writes_that_nobody_acknowledges_do_not_hold_up_the_end);
  suite_add_tcase(s, t);
  return check_main(s);
}
