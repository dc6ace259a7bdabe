/* See password_input.h. */
#include "replication/failover/password_input.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "wal/base/status.h"

#define READ_BYTES (SECRET_BYTES + 2) /* the longest password, CR LF, and one byte to detect excess */

void secret_wipe(struct secret *s) {
  explicit_bzero(s, sizeof *s);
}

static int take(const char *text, size_t n, const char *from, struct secret *s) {
  if (n && text[n - 1] == '\n') n--;
  if (n && text[n - 1] == '\r') n--;
  if (!n) return dw_fail(DW_INVALID, "the password from %s is empty", from);
  if (n >= SECRET_BYTES)
    return dw_fail(DW_INVALID, "the password from %s has more than %u bytes", from, SECRET_BYTES - 1);
  if (memchr(text, '\n', n) || memchr(text, 0, n))
    return dw_fail(DW_INVALID, "the password from %s is not one line of text", from);
  memcpy(s->text, text, n);
  s->text[n] = 0;
  return DW_OK;
}

/* Reads to the end of the file, or to the end of the line if `typed`. */
static int read_from(int fd, bool typed, const char *from, struct secret *s) {
  char text[READ_BYTES];
  size_t n = 0;
  ssize_t got;
  do {
    got = read(fd, text + n, sizeof text - n);
    if (got > 0) n += (size_t)got;
  } while (got > 0 && n < sizeof text && !(typed && text[n - 1] == '\n'));
  int rc = got < 0 ? dw_fail_errno(errno, "can't read the password from %s", from) : take(text, n, from, s);
  explicit_bzero(text, sizeof text);
  return rc;
}

int secret_from_file(const char *path, struct secret *s) {
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return dw_fail_errno(errno, "can't read the password from %s", path);
  int rc = read_from(fd, false, path, s);
  close(fd);
  return rc;
}

int secret_from_environment(const char *variable, struct secret *s) {
  const char *text = getenv(variable);
  return text && *text ? take(text, strlen(text), variable, s) : DW_NOT_FOUND;
}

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
               : read_from(fd, true, "the terminal", s);
  tcsetattr(fd, TCSAFLUSH, &before);
  sigaction(SIGINT, &usual, NULL);
  close(fd);
  return rc;
}
