/* Changes settings while daemons serve clients, so that the sanitizers check those paths. Also tests retention
 * changes, which need a log with several segments. settings_test.py covers the other effects of a change. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "wal/base/env.h"

#define ROUNDS 20
#define WRITES 1000

static char dir[256];
static struct daemon_proc primary, follower;
static atomic_bool over;
static atomic_uint served, wrong;

static void begin(void) {
  char file[300];
  snprintf(dir, sizeof dir, "%s/dw-settings-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  snprintf(file, sizeof file, "%s/conf", dir);
  FILE *f = fopen(file, "w");
  ck_assert_ptr_nonnull(f);
  fputs("mode = semi-sync\ndurability = os\nsegment-bytes = 64KiB\nmemtable = 64KiB\nzstd-level = 0\n", f);
  fclose(f);
  primary = (struct daemon_proc){.exe = "dabbawal-primary"};
  follower = (struct daemon_proc){.exe = "dabbawal-follower"};
  snprintf(primary.data, sizeof primary.data, "%s/primary", dir);
  snprintf(follower.data, sizeof follower.data, "%s/follower", dir);
  daemon_add_flag(&primary, "--config=%s", file);
  daemon_start(&primary);
  daemon_add_flag(&follower, "--primary=127.0.0.1:%d", primary.listen_port);
  daemon_start(&follower);
}

static void end(void) {
  daemon_kill9_all((struct daemon_proc *const[]){&primary, &follower}, 2);
  (void)env_remove_tree(env_posix(), dir);
}

static void set(const struct daemon_proc *d, const char *pairs) {
  char reply[600];
  resp_once(d->resp_port, reply, sizeof reply, "CONFIG SET %s", pairs);
  ck_assert_str_eq(reply, "+OK");
}

static void *client_main(void *arg) {
  char reply[200];
  const int fd = resp_connect(primary.resp_port);
  while (!over) {
    wrong += !resp_ask(fd, reply, sizeof reply, "SET k v") || strcmp(reply, "+OK") != 0;
    wrong += !resp_ask(fd, reply, sizeof reply, "GET k") || strcmp(reply, "v") != 0;
    served++;
  }
  close(fd);
  return arg;
}

START_TEST(clients_are_served_while_settings_change_and_the_file_is_read_again) {
  static const char *const turns[] = {
      "mode async ack received durability disk ack-timeout 20s sync-interval 10ms zstd-level 3 retain 1h retain-bytes "
      "1GiB scrub-interval 1ms priority 1 log-level debug max-clients 50 client-memory 200MiB login-timeout 5m",
      "mode semi-sync ack applied durability os ack-timeout 30s sync-interval 1s zstd-level 0 retain 2h retain-bytes "
      "2GiB scrub-interval 1h priority 2 log-level warn max-clients 60 client-memory 0 login-timeout 6m"};
  pthread_t client;
  char reply[200];
  ck_assert_int_eq(pthread_create(&client, NULL, client_main, NULL), 0);
  for (unsigned i = 0; i < ROUNDS; i++) {
    const unsigned before = served;
    ck_assert_int_eq(kill(primary.pid, SIGHUP), 0);
    set(&primary, turns[i % 2]);
    set(&follower, turns[0]);
    resp_once(primary.resp_port, reply, sizeof reply, "DW.CONFIG RELOAD");
    ck_assert_msg(strncmp(reply, "+OK", 3) == 0, "%s", reply);
    AWAIT("a write", served > before);
  }
  over = true;
  pthread_join(client, NULL);
  ck_assert_uint_eq(wrong, 0);
  ck_assert_int_eq(daemon_stop(&follower), 0);
  ck_assert_int_eq(daemon_stop(&primary), 0);
}
END_TEST

static bool writes_and_log_begins_behind(int fd, long long lsn) {
  char reply[200];
  ck_assert(resp_ask(fd, reply, sizeof reply, "SET more %0300d", 0));
  return status_number(primary.resp_port, "oldest_lsn") > lsn;
}

START_TEST(log_that_was_kept_for_a_follower_goes_when_retention_is_lowered) {
  char reply[200];
  const int fd = resp_connect(primary.resp_port);
  ck_assert(resp_ask(fd, reply, sizeof reply, "SET first 1"));
  AWAIT("the follower", status_number(follower.resp_port, "applied_lsn") >= 1);
  daemon_kill9(&follower);
  set(&primary, "mode async");
  for (int i = 0; i < WRITES; i++) ck_assert(resp_ask(fd, reply, sizeof reply, "SET k%d %0300d", i, i));
  ck_assert_int_eq(status_number(primary.resp_port, "oldest_lsn"), 1);
  set(&primary, "retain-bytes 0");
  AWAIT("the log to be trimmed", writes_and_log_begins_behind(fd, 1));
  close(fd);
}
END_TEST

int main(void) {
  Suite *s = suite_create("server_settings");
  TCase *t = tcase_create("settings");
  tcase_set_timeout(t, 180);
  tcase_add_checked_fixture(t, begin, end);
  tcase_add_test(t, clients_are_served_while_settings_change_and_the_file_is_read_again);
  tcase_add_test(t, log_that_was_kept_for_a_follower_goes_when_retention_is_lowered);
  suite_add_tcase(s, t);
  return check_main(s);
}
