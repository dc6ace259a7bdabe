/* See listener.h. */
#include "replication/net/listener.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <unistd.h>

#include "replication/util/address.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/status.h"

#define QUEUE 511           /* who waits to be accepted; the kernel's own limit counts, too */
#define ACCEPTS_PER_POLL 64 /* then others have their turn */
#define PAUSE_MS 100u

/* ---- the address --------------------------------------------------------------------------- */

static int bind_one(const struct addrinfo *ai, int *out) {
  int fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, ai->ai_protocol);
  if (fd < 0) return errno;
  int one = 1, off = 0;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
  if (ai->ai_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  if (bind(fd, ai->ai_addr, ai->ai_addrlen) == 0) {
    *out = fd;
    return 0;
  }
  int err = errno;
  close(fd);
  return err;
}

int listener_port(int fd, uint16_t *port) {
  struct sockaddr_storage at = {0};
  socklen_t n = sizeof at;
  if (getsockname(fd, (struct sockaddr *)&at, &n))
    return dw_fail_errno(errno, "cannot determine the network port that was bound");
  *port = address_port((struct sockaddr *)&at);
  return DW_OK;
}

int listener_bind(const char *address, int *out, uint16_t *port) {
  struct address a;
  int rc = address_parse(address, &a);
  if (rc) return rc;
  struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE}, *found;
  errno = 0;
  int err = getaddrinfo(a.host[0] ? a.host : NULL, a.port, &hints, &found);
  if (err) return address_lookup_failed(err, "can't listen on", address);
  int fd = -1, last = EADDRNOTAVAIL;
  /* The wildcard: IPv6 first, its socket takes IPv4 too. */
  for (int pass = a.host[0] ? 1 : 0; fd < 0 && pass < 2; pass++)
    for (struct addrinfo *ai = found; fd < 0 && ai; ai = ai->ai_next)
      if (pass == 1 || ai->ai_family == AF_INET6) last = bind_one(ai, &fd);
  freeaddrinfo(found);
  if (fd < 0) return dw_fail_errno(last, "can't listen on %s", address);
  rc = listener_port(fd, port);
  if (rc)
    close(fd);
  else
    *out = fd;
  return rc;
}

/* ---- the loop ------------------------------------------------------------------------------ */

static void on_ready(uv_poll_t *h, int status, int events);

static void on_retry(uv_timer_t *h) {
  struct listener *l = h->data;
  uv_poll_start(&l->poll, UV_READABLE, on_ready);
}

static void pause_for(struct listener *l, const char *why) {
  uv_poll_stop(&l->poll);
  uv_timer_start(&l->retry, on_retry, PAUSE_MS, 0);
  l->ev.failed(l->ev.ctx, why);
}

/* Not the listener's trouble but that of one who came, and is gone (accept(2)). */
static bool of_one(int err) {
  return err == ECONNABORTED || err == EPROTO || err == EPERM || err == ENETDOWN || err == ENETUNREACH ||
         err == EHOSTDOWN || err == EHOSTUNREACH || err == ENONET || err == ENOPROTOOPT || err == EOPNOTSUPP;
}

static void on_ready(uv_poll_t *h, int status, int events) {
  struct listener *l = h->data;
  (void)status, (void)events;
  for (int i = 0; i < ACCEPTS_PER_POLL && l->open; i++) {
    struct sockaddr_storage from = {0};
    socklen_t n = sizeof from;
    int fd = accept4(l->fd, (struct sockaddr *)&from, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      if (errno == EINTR || of_one(errno)) continue;
      pause_for(l, strerror(errno));
      return;
    }
    int err = l->ev.taken(l->ev.ctx, fd, (struct sockaddr *)&from);
    if (err) {
      close(fd);
      pause_for(l, uv_strerror(err));
      return;
    }
  }
}

int listener_open(struct listener *l, uv_loop_t *loop, int fd, const struct listener_events *ev) {
  int err = listen(fd, QUEUE) ? uv_translate_sys_error(errno) : uv_poll_init(loop, &l->poll, fd);
  if (err) return err;
  uv_timer_init(loop, &l->retry);
  l->poll.data = l->retry.data = l;
  l->ev = *ev;
  l->fd = fd;
  l->open = true;
  fork_guard_add_fd(fd);
  uv_poll_start(&l->poll, UV_READABLE, on_ready);
  return 0;
}

static void on_closed(uv_handle_t *h) {
  struct listener *l = h->data;
  fork_guard_remove_fd(l->fd);
  close(l->fd);
}

void listener_close(struct listener *l) {
  if (!l->open) return;
  l->open = false;
  uv_close((uv_handle_t *)&l->retry, NULL);
  uv_close((uv_handle_t *)&l->poll, on_closed);
}
