/* Tests a daemon in a difficult environment: a blocked log reader, closed file descriptors and other OS users.
 * The daemons run in forked child processes. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "replication/server/daemon.h"
#include "replication/server/process/log.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "tests/support/ports.h"
#include "wal/base/env.h"

static char root[300], resp[40];
static int port;

static void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-daemon-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  ck_assert_int_eq(chdir(root), 0);
  port = test_pick_port();
  snprintf(resp, sizeof resp, "127.0.0.1:%d", port);
}
static void teardown(void) {
  ck_assert_int_eq(chdir("/"), 0);
  env_remove_tree(env_posix(), root);
}

/* A primary whose stderr is `err`; -1: all three are closed. */
static pid_t start(int err, const char *log_file) {
  char *argv[] = {
      "dabbawal-primary",          "--data", "data", "--listen", "127.0.0.1:0", "--resp", resp, "--log-file",
      (char *)(uintptr_t)log_file, NULL};
  fflush(NULL);
  pid_t pid = fork();
  if (pid) return pid;
  for (int fd = 0; err < 0 && fd < 3; fd++) close(fd);
  if (err >= 0) dup2(err, STDERR_FILENO);
  umask(0);
  _exit(daemon_main(DAEMON_PRIMARY, log_file ? 9 : 7, argv));
}

static bool answers(const char *command, const char *expected) {
  char reply[200];
  resp_once(port, reply, sizeof reply, "%s", command);
  return strcmp(reply, expected) == 0;
}

static void await_daemon(pid_t pid) {
  AWAIT("the daemon", answers("PING", "+PONG") || waitpid(pid, NULL, WNOHANG) != 0);
  ck_assert_int_eq(kill(pid, 0), 0);
}

static void stop(pid_t pid) {
  int status;
  kill(pid, SIGTERM);
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_msg(WIFEXITED(status) && WEXITSTATUS(status) == 0, "ended with status %d", status);
}

START_TEST(a_log_reader_that_hangs_holds_up_neither_the_daemon_nor_its_end) {
  int p[2];
  char junk[4096] = "";
  ck_assert_int_eq(pipe2(p, O_CLOEXEC), 0);
  fcntl(p[1], F_SETFL, O_NONBLOCK);
  while (write(p[1], junk, sizeof junk) > 0 || write(p[1], junk, 1) > 0)
    ;
  ck_assert_int_eq(errno, EAGAIN);
  fcntl(p[1], F_SETFL, 0);
  pid_t pid = start(p[1], NULL);
  await_daemon(pid);
  ck_assert(answers("SET k v", "+OK"));
  stop(pid);
  close(p[0]);
  close(p[1]);
}
END_TEST

static int holds_log_lines(void *arg, const char *name, bool is_dir) {
  char path[600];
  uint8_t *bytes;
  size_t n;
  if (is_dir) return 0;
  snprintf(path, sizeof path, "%s/%s", (const char *)arg, name);
  ck_assert_int_eq(env_read_file(env_posix(), path, 100u << 20, &bytes, &n), DW_OK);
  ck_assert_msg(!memmem(bytes, n, "Z INFO ", 7), "log lines in %s", path);
  free(bytes);
  return 0;
}

START_TEST(a_daemon_without_standard_descriptors_logs_into_none_of_its_files) {
  pid_t pid = start(-1, NULL);
  await_daemon(pid);
  ck_assert(answers("SET k v", "+OK"));
  AWAIT("a lost log line", status_number(port, "log_lines_lost") > 0);
  stop(pid);
  static const char *const dirs[] = {"data", "data/wal-000001", "data/store-000001"};
  for (size_t i = 0; i < 3; i++)
    ck_assert_int_eq(env_posix()->ops->list(env_posix(), dirs[i], holds_log_lines, (void *)(uintptr_t)dirs[i]), DW_OK);
  pid = start(-1, "log");
  await_daemon(pid);
  ck_assert(answers("GET k", "v"));
  for (int fd = 0; fd < 3; fd++) { /* nor does anything else of the daemon stand there */
    char link[64], what[400] = "";
    snprintf(link, sizeof link, "/proc/%d/fd/%d", pid, fd);
    ck_assert_int_gt(readlink(link, what, sizeof what - 1), 0);
    ck_assert_str_eq(what, "/");
  }
  stop(pid);
}
END_TEST

/* In a child, which has a limit of its own. */
static int log_beyond_a_limit(void) {
  struct logger *l;
  struct rlimit before, small;
  if (getrlimit(RLIMIT_FSIZE, &before) || logger_open("log", DW_LOG_INFO, &l)) return 1;
  small = before;
  small.rlim_cur = 100;
  if (setrlimit(RLIMIT_FSIZE, &small)) return 2;
  logger_line(l, DW_LOG_INFO, "first");
  logger_line(l, DW_LOG_INFO, "second, of which only a piece finds room in the file, and that has no end");
  logger_flush(l, 60000);
  if (setrlimit(RLIMIT_FSIZE, &before)) return 3;
  logger_line(l, DW_LOG_INFO, "third");
  logger_close(l);
  return 0;
}

START_TEST(what_a_full_disk_does_not_take_is_said_once_there_is_room) {
  uint8_t *text;
  size_t n;
  int status;
  fflush(NULL);
  pid_t pid = fork();
  if (pid == 0) _exit(log_beyond_a_limit());
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_int_eq(status, 0);
  ck_assert_int_eq(env_read_file(env_posix(), "log", 1000, &text, &n), DW_OK);
  text[n - 1] = 0;
  const char *lost = strstr((char *)text, " 1 log messages were dropped here"), *third = strstr((char *)text, " third");
  ck_assert_msg(lost && third > lost, "%s", (char *)text);
  int lines = 1;
  for (const char *p = (char *)text; (p = strchr(p, '\n')); lines++) ck_assert_int_eq(strncmp(++p, "20", 2), 0);
  ck_assert_int_eq(lines, 4);
  free(text);
}
END_TEST

static mode_t mode_of(const char *path) {
  struct stat st;
  ck_assert_msg(stat(path, &st) == 0, "%s is not there", path);
  return st.st_mode & 0777;
}

START_TEST(neither_data_nor_log_are_for_other_users) {
  int old = open("log", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
  ck_assert_int_eq(fchmod(old, 0644), 0);
  close(old);
  pid_t pid = start(STDERR_FILENO, "log"); /* under umask 0 */
  await_daemon(pid);
  ck_assert_uint_eq(mode_of("data"), 0700);
  ck_assert_uint_eq(mode_of("log"), 0640);
  ck_assert_int_eq(rename("log", "log.1"), 0);
  kill(pid, SIGHUP);
  AWAIT("the new log", access("log", F_OK) == 0);
  ck_assert_uint_eq(mode_of("log"), 0640);
  stop(pid);
}
END_TEST

int main(void) {
  Suite *s = suite_create("surroundings of daemons");
  TCase *c = tcase_create("daemons");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_add_test(c, a_log_reader_that_hangs_holds_up_neither_the_daemon_nor_its_end);
  tcase_add_test(c, a_daemon_without_standard_descriptors_logs_into_none_of_its_files);
  tcase_add_test(c, what_a_full_disk_does_not_take_is_said_once_there_is_room);
  tcase_add_test(c, neither_data_nor_log_are_for_other_users);
  suite_add_tcase(s, c);
  return check_main(s);
}
