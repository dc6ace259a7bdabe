/* See password_input.h. The prompt changes a signal handler, so it belongs to the programs and not to the library. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "replication/failover/connect/password_input.h"
#include "wal/base/status.h"

static void on_interrupt(int sig) {
  (void)sig;
}

/* Ctrl-C interrupts the read instead of killing the process, which would leave the terminal's echo off. */
int secret_from_terminal(const char *prompt, struct secret *s) {
  struct termios before;
  int fd = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
  if (fd < 0 || tcgetattr(fd, &before)) {
    if (fd >= 0) close(fd);
    return dw_fail(DW_IO, "cannot prompt for the password: there is no terminal");
  }
  struct termios hidden = before;
  struct sigaction usual;
  hidden.c_lflag = (hidden.c_lflag & ~(tcflag_t)ECHO) | ECHONL;
  sigaction(SIGINT, &(struct sigaction){.sa_handler = on_interrupt}, &usual);
  int rc = tcsetattr(fd, TCSAFLUSH, &hidden) || write(fd, prompt, strlen(prompt)) < 0
               ? dw_fail_errno(errno, "cannot show the password prompt on the terminal")
               : secret_from_fd(fd, true, "the terminal", s);
  tcsetattr(fd, TCSAFLUSH, &before);
  sigaction(SIGINT, &usual, NULL);
  close(fd);
  return rc;
}
