/* See admin_socket.h. */
#include "replication/server/security/admin_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "wal/base/status.h"

/* Builds the address of `below` under `path`, which `fd` refers to. Returns false if /proc is not mounted and the
 * path is too long. */
static bool name_of(int fd, const char *path, const char *below, struct sockaddr_un *at) {
  char held[40];
  snprintf(held, sizeof held, "/proc/thread-self/fd/%d", fd);
  *at = (struct sockaddr_un){.sun_family = AF_UNIX};
  const int n = snprintf(at->sun_path, sizeof at->sun_path, "%s%s", access(held, F_OK) == 0 ? held : path, below);
  errno = ENAMETOOLONG;
  return n < (int)sizeof at->sun_path;
}

void admin_socket_remove(int dir_fd) {
  struct stat st;
  if (fstatat(dir_fd, ADMIN_SOCKET_NAME, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISSOCK(st.st_mode))
    unlinkat(dir_fd, ADMIN_SOCKET_NAME, 0);
}

int admin_socket_bind(int dir_fd, const char *dir, int *out) {
  struct sockaddr_un at;
  admin_socket_remove(dir_fd);
  int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd >= 0 && fchmod(fd, 0600) == 0 && /* bind() gives the file this mode */
      name_of(dir_fd, dir, "/" ADMIN_SOCKET_NAME, &at) && bind(fd, (struct sockaddr *)&at, sizeof at) == 0) {
    *out = fd;
    return DW_OK;
  }
  const int rc = dw_fail_errno(errno, "can't listen on %s/" ADMIN_SOCKET_NAME, dir);
  if (fd >= 0) close(fd);
  return rc;
}

bool admin_socket_trusts(int fd) {
  struct ucred who;
  socklen_t n = sizeof who;
  return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &n) == 0 && (who.uid == 0 || who.uid == geteuid());
}

int admin_socket_connect(const char *path, int *out) {
  struct sockaddr_un at;
  struct stat st;
  int rc = DW_OK, fd = -1, held = open(path, O_PATH | O_CLOEXEC);
  const char *below = held >= 0 && fstat(held, &st) == 0 && S_ISDIR(st.st_mode) ? "/" ADMIN_SOCKET_NAME : "";
  if (held >= 0) fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd >= 0 && name_of(held, path, below, &at) && connect(fd, (struct sockaddr *)&at, sizeof at) == 0)
    *out = fd;
  else if (held >= 0 && (errno == ENOENT || errno == ECONNREFUSED))
    rc = dw_fail(
        DW_IO,
        "no node is listening at %s%s. The socket exists only while a node runs with --resp and has TLS or users", path,
        below);
  else
    rc = dw_fail_errno(errno, "cannot connect to %s%s", path, below);
  if (rc && fd >= 0) close(fd);
  if (held >= 0) close(held);
  return rc;
}
