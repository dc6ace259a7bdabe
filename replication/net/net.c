#include "replication/net/net.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#include "replication/util/address.h"
#include "wal/base/status.h"

int net_resolve(const char *text, struct addrinfo **out) {
  struct address a;
  int rc = address_parse(text, &a);
  if (rc) return rc;
  struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
  int err = getaddrinfo(a.host[0] ? a.host : NULL, a.port, &hints, out);
  return err ? dw_fail(DW_INVALID, "%s: %s", text, gai_strerror(err)) : DW_OK;
}

/* A socket with a time limit is not restarted after a signal, or after the kernel has finished work for io_uring. The
 * attempt goes on meanwhile, and another call waits for it. Returns 0 or an errno value. */
static int connect_fully(int fd, const struct addrinfo *a) {
  while (connect(fd, a->ai_addr, a->ai_addrlen) != 0 && errno != EISCONN)
    if (errno != EINTR) return errno == EINPROGRESS || errno == EALREADY ? ETIMEDOUT : errno;
  return 0;
}

int net_connect(const char *text, unsigned timeout_ms, int *out) {
  struct addrinfo *found = NULL;
  int rc = net_resolve(text, &found), err = 0;
  if (rc) return rc;
  *out = -1;
  for (const struct addrinfo *a = found; a && *out < 0; a = a->ai_next) {
    int fd = socket(a->ai_family, a->ai_socktype | SOCK_CLOEXEC, a->ai_protocol);
    if (fd < 0) {
      err = errno;
      continue;
    }
    struct timeval tv = {timeout_ms / 1000, (suseconds_t)(timeout_ms % 1000) * 1000};
    int one = 1;
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &tv, sizeof tv);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &tv, sizeof tv);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    err = connect_fully(fd, a);
    if (err)
      close(fd);
    else
      *out = fd;
  }
  freeaddrinfo(found);
  return *out >= 0 ? DW_OK : dw_fail_errno(err, "cannot connect to %s", text);
}
