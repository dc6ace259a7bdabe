/* See password_input.h. */
#include "replication/failover/connect/password_input.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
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

int secret_from_fd(int fd, bool typed, const char *from, struct secret *s) {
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
  int rc = secret_from_fd(fd, false, path, s);
  close(fd);
  return rc;
}

int secret_from_environment(const char *variable, struct secret *s) {
  const char *text = getenv(variable);
  return text && *text ? take(text, strlen(text), variable, s) : DW_NOT_FOUND;
}
