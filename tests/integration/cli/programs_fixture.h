/* Runs the daemons and the CLI in a temporary directory. Each runs in a forked child through its main function, so no
 * path to a binary is needed. Its output goes to files. */
#ifndef DW_TESTS_PROGRAMS_FIXTURE_H
#define DW_TESTS_PROGRAMS_FIXTURE_H

#include <arpa/inet.h>
#include <check.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "replication/server/daemon.h"
#include "tests/support/await.h"
#include "wal/base/env.h"

static char dir[300];

static inline void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(dir, sizeof dir, "%s/dw-tools-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  ck_assert_int_eq(chdir(dir), 0);
}
static inline void teardown(void) {
  ck_assert_int_eq(chdir("/"), 0);
  env_remove_tree(env_posix(), dir);
}

/* ---- programs ----------------------------------------------------------------------------------- */

typedef int (*program)(int argc, char **argv);

static inline int run_primary(int argc, char **argv) {
  return daemon_main(DAEMON_PRIMARY, argc, argv);
}
static inline int run_follower(int argc, char **argv) {
  return daemon_main(DAEMON_FOLLOWER, argc, argv);
}

/* `line`: the arguments, parted by blanks (a ~ stands for a blank in one). Output to NAME.out and NAME.err. */
static inline pid_t start(const char *name, program main_fn, const char *line) {
  char out[100], err[100], *words = strdup(line), *argv[40] = {(char *)(uintptr_t)name};
  int argc = 1;
  snprintf(out, sizeof out, "%s.out", name);
  snprintf(err, sizeof err, "%s.err", name);
  unlink(out);
  unlink(err);
  for (char *save = NULL, *w = strtok_r(words, " ", &save); w && argc < 39; w = strtok_r(NULL, " ", &save)) {
    for (char *p = w; (p = strchr(p, '~'));) *p = ' ';
    argv[argc++] = w;
  }
  fflush(NULL);
  pid_t pid = fork();
  ck_assert_int_ge(pid, 0);
  if (pid == 0) {
    signal(SIGINT, SIG_DFL); /* Check's handlers would end the test */
    signal(SIGTERM, SIG_DFL);
    dup2(open(out, O_WRONLY | O_CREAT | O_APPEND, 0644), STDOUT_FILENO);
    dup2(open(err, O_WRONLY | O_CREAT | O_APPEND, 0644), STDERR_FILENO);
    int code = main_fn(argc, argv);
    exit(code); /* not _exit: sanitizers look for leaks then, gcov writes what ran */
  }
  free(words);
  return pid;
}

static inline int finish(pid_t pid) {
  int status = 0;
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    if (waitpid(pid, &status, WNOHANG) == pid) return WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
    nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
  }
  kill(pid, SIGKILL);
  waitpid(pid, &status, 0);
  ck_abort_msg("process %d has not ended", (int)pid);
}

static inline int run(const char *name, program main_fn, const char *line) {
  return finish(start(name, main_fn, line));
}

/* A file's text; not to be kept over the next call. */
static inline const char *slurp(const char *path) {
  static char text[1 << 20];
  FILE *f = fopen(path, "r");
  size_t n = f ? fread(text, 1, sizeof text - 1, f) : 0;
  if (f) fclose(f);
  text[n] = 0;
  return text;
}

static inline int line_count(const char *path) {
  int n = 0;
  for (const char *p = slurp(path); (p = strchr(p, '\n')); p++) n++;
  return n;
}

static inline void await_text(const char *path, const char *want) {
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    if (strstr(slurp(path), want)) return;
    nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
  }
  ck_abort_msg("%s never said '%s': %s", path, want, slurp(path));
}

/* A port from the ready line: " resp=127.0.0.1:1234". */
static inline int port_of(const char *log, const char *what) {
  char key[20];
  await_text(log, "ready role=");
  snprintf(key, sizeof key, " %s=", what);
  const char *p = strstr(strstr(slurp(log), "ready role="), key);
  ck_assert_ptr_nonnull(p);
  p += strlen(key);
  return atoi(p + strcspn(p, ": ") + 1);
}

static inline const char *fmt(const char *format, ...) __attribute__((format(printf, 1, 2)));
static inline const char *fmt(const char *format, ...) {
  static char text[400];
  va_list ap;
  va_start(ap, format);
  vsnprintf(text, sizeof text, format, ap);
  va_end(ap);
  return text;
}

static inline void stop(pid_t pid) {
  kill(pid, SIGTERM);
  ck_assert_int_eq(finish(pid), EXIT_OK);
}

static inline void write_text(const char *path, const char *text) {
  FILE *f = fopen(path, "w");
  fputs(text, f);
  fclose(f);
}

static inline int listen_somewhere(int *port) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t n = sizeof at;
  int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ck_assert_int_eq(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
  ck_assert_int_eq(listen(fd, 16), 0);
  ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&at, &n), 0);
  *port = ntohs(at.sin_port);
  return fd;
}

#endif
