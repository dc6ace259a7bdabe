/* See program.h. */
#include "bench/support/program.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/support/tcp.h"
#include "tests/support/ports.h"

#define START_S 30.0

static struct sockaddr_in loopback(uint16_t port) {
  return (struct sockaddr_in){
      .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

uint16_t program_port(void) {
  return (uint16_t)test_pick_port(); /* benches run beside the tests, too */
}

pid_t program_start(const char *const *argv, const char *log) {
  const pid_t parent = getpid(), pid = fork();
  if (pid < 0) bench_die("fork: %s", strerror(errno));
  if (pid) return pid;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, NULL); /* the benchmark blocks SIGTERM, and exec keeps the mask */
  const int fd = open(log, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
  if (getppid() != parent || fd < 0 || dup2(fd, STDOUT_FILENO) < 0 || dup2(fd, STDERR_FILENO) < 0) _exit(1);
  execvp(argv[0], (char *const *)(uintptr_t)argv);
  _exit(127);
}

int program_try_connect(pid_t pid, uint16_t port) {
  const struct sockaddr_in at = loopback(port);
  for (const double until = bench_s() + START_S;; bench_sleep(0.02)) {
    const int fd = tcp_socket();
    if (connect(fd, (const struct sockaddr *)&at, sizeof at) == 0) return fd;
    close(fd);
    if (bench_s() > until || waitpid(pid, NULL, WNOHANG)) return -1;
  }
}

int program_connect(pid_t pid, uint16_t port, const char *log) {
  const int fd = program_try_connect(pid, port);
  if (fd < 0) bench_die("the server did not start: see %s", log);
  return fd;
}

void program_beside(char path[BENCH_PATH_BYTES], const char *name) {
  const ssize_t n = readlink("/proc/self/exe", path, BENCH_PATH_BYTES - 1);
  if (n <= 0) bench_die("/proc/self/exe: %s", strerror(errno));
  path[n] = 0;
  char *own = strrchr(path, '/') + 1;
  snprintf(own, BENCH_PATH_BYTES - (size_t)(own - path), "%s", name);
}
