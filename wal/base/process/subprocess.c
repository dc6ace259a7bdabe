/* See subprocess.h. */
#include "wal/base/process/subprocess.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "wal/base/status.h"

#define POLL_MS 10

/* Returns an errno value. Our threads block all signals, and the command must not inherit that. */
static int spawn(const char *command, char *const *environment, int output, bool with_errors, pid_t *pid) {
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
  if (!err && with_errors) err = posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
  if (!err && !with_errors) err = posix_spawn_file_actions_addopen(&files, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
#if __GLIBC__ > 2 || __GLIBC_MINOR__ >= 34 /* before that, only descriptors with FD_CLOEXEC are closed */
  if (!err) err = posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);
#endif
  if (!err) err = posix_spawn(pid, "/bin/sh", &files, &attributes, argv, environment);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  return err;
}

int subprocess_start(struct subprocess *p, const char *command, char *const *environment, bool with_errors) {
  int ends[2];
  if (pipe2(ends, O_CLOEXEC)) return dw_fail_errno(errno, "cannot create a pipe");
  *p = (struct subprocess){.output = ends[0]};
  const int err =
      fcntl(ends[0], F_SETFL, O_NONBLOCK) ? errno : spawn(command, environment, ends[1], with_errors, &p->pid);
  close(ends[1]);
  if (!err) return DW_OK;
  close(ends[0]);
  return dw_fail_errno(err, "cannot start /bin/sh");
}

bool subprocess_exited(struct subprocess *p) {
  if (!p->exited) p->exited = waitpid(p->pid, &p->status, WNOHANG) != 0;
  return p->exited;
}

void subprocess_pause(const struct subprocess *p, bool until_output) {
  poll(&(struct pollfd){.fd = until_output ? p->output : -1, .events = POLLIN}, 1, POLL_MS);
}

void subprocess_end(struct subprocess *p) {
  close(p->output);
  if (p->exited) return;
  kill(-p->pid, SIGKILL);
  /* As process 1 of a container, this process also inherits the shell's children. */
  while (waitpid(-p->pid, NULL, 0) > 0 || errno == EINTR) continue;
}
