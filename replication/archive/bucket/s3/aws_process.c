/* See aws_process.h. */
#include "replication/archive/bucket/s3/aws_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "wal/base/status.h"

#define POLL_MS 10

/* Returns an errno value. Our threads block all signals, and the command must not inherit that. */
static int spawn(const char *command, int output, pid_t *pid) {
  char *const argv[] = {"sh", "-c", (char *)command, NULL};
  posix_spawn_file_actions_t files;
  posix_spawnattr_t attributes;
  sigset_t none, all;
  sigemptyset(&none);
  sigfillset(&all);
  posix_spawn_file_actions_init(&files);
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setsigdefault(&attributes, &all);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
  int err = posix_spawn_file_actions_adddup2(&files, output, STDOUT_FILENO);
  if (!err) err = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  if (!err) err = posix_spawn_file_actions_addopen(&files, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
#if __GLIBC__ > 2 || __GLIBC_MINOR__ >= 34 /* before that, only descriptors with FD_CLOEXEC are closed */
  if (!err) err = posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);
#endif
  if (!err) err = posix_spawn(pid, "/bin/sh", &files, &attributes, argv, environ);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  return err;
}

/* Reads what is available. Returns false at the end of the output, or when `out` is full. */
static bool read_available(int fd, struct buf *out) {
  ssize_t n;
  while ((n = read(fd, out->data + out->len, out->cap - out->len)) > 0) out->len += (size_t)n;
  return n < 0;
}

/* Waits for the exit, not for the end of the output: the command may start an agent that keeps the pipe open. */
static int collect(struct env *env, const struct bucket *owner, pid_t pid, int fd, uint32_t timeout_ms,
                   struct buf *out) {
  const uint64_t until_ns = env->ops->mono_ns(env) + timeout_ms * 1000000ull;
  int rc = DW_OK, status = 0;
  bool exited = false;
  while (rc == DW_OK && !exited) {
    /* Fails if the host program ignores SIGCHLD or reaps all children. Then the output alone decides. */
    exited = waitpid(pid, &status, WNOHANG) != 0;
    const bool is_open = read_available(fd, out);
    if (out->len == out->cap)
      rc = dw_fail(DW_IO, "the output of the command is too long: it must be under %zu bytes", out->cap);
    else if (!exited && env->ops->mono_ns(env) >= until_ns)
      rc = dw_fail(DW_TIMEOUT, "the command did not finish within %u ms", timeout_ms);
    else if (!exited && (rc = bucket_keep_waiting(owner)) == DW_OK)
      poll(&(struct pollfd){.fd = is_open ? fd : -1, .events = POLLIN}, 1, POLL_MS);
  }
  if (!exited) {
    kill(-pid, SIGKILL);
    while (waitpid(pid, NULL, 0) < 0 && errno == EINTR) continue;
  }
  if (rc || !status) return rc;
  return dw_fail(
      DW_IO, "the command ended with %s %d. To see its messages, run the command by hand as the same system user",
      WIFEXITED(status) ? "exit code" : "signal", WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
}

int aws_process_run(struct env *env, const struct bucket *owner, const char *command, uint32_t timeout_ms,
                    struct buf *out) {
  int ends[2];
  pid_t pid = 0;
  /* The environment chooses the config file, so the caller could run any command with our privileges. */
  if (getauxval(AT_SECURE))
    return dw_fail(DW_INVALID, "the command was not run, because this program is setuid or has file capabilities. Use "
                               "another credential source");
  if (pipe2(ends, O_CLOEXEC)) return dw_fail_errno(errno, "cannot create a pipe");
  const int err = fcntl(ends[0], F_SETFL, O_NONBLOCK) ? errno : spawn(command, ends[1], &pid);
  close(ends[1]);
  const int rc = err ? dw_fail_errno(err, "cannot start /bin/sh") : collect(env, owner, pid, ends[0], timeout_ms, out);
  close(ends[0]);
  return rc;
}
