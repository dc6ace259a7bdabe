#include "replication/net/net.h"

#include <errno.h>
#include <limits.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#include "replication/net/dns_cache.h"
#include "wal/base/status.h"

/* A socket with a time limit is not restarted after a signal, or after the kernel has finished work for io_uring. The
 * attempt goes on meanwhile, and another call waits for it. Returns 0 or an errno value. */
static int connect_fully(int fd, const union dns_address *a) {
  while (connect(fd, &a->any, dns_address_size(a)) != 0 && errno != EISCONN)
    if (errno != EINTR) return errno == EINPROGRESS || errno == EALREADY ? ETIMEDOUT : errno;
  return 0;
}

int net_connect(const char *text, unsigned timeout_ms, int *out) {
  struct dns_answer found;
  int rc = dns_wait(text, DNS_FRESH, UINT_MAX, NULL, &found), err = 0;
  if (rc) return rc;
  *out = -1;
  for (const union dns_address *a = found.at; a < found.at + found.count && *out < 0; a++) {
    int fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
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
  return *out >= 0 ? DW_OK : dw_fail_errno(err, "cannot connect to %s", text);
}
