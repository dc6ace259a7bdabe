/* See connection.h. */
#include "replication/client/connection.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "replication/util/address.h"
#include "wal/base/status.h"

#define READ_BYTES 65536u
#define ENCRYPT_BYTES 65536u

int connection_start_tls(struct connection *c, struct tls_context *context, const char *address) {
  struct address a;
  int rc = address_parse(address, &a);
  if (rc == DW_OK) rc = tls_new(context, TLS_TO_SERVER, address, a.host[0] ? a.host : "localhost", &c->tls);
  return rc ? rc : tls_input(c->tls, NULL, 0, &c->in, &c->wire);
}

void connection_close(struct connection *c) {
  if (c->fd >= 0) close(c->fd);
  tls_free(c->tls);
  if (c->out.data) explicit_bzero(c->out.data, c->out.cap);
  buf_free(&c->in);
  buf_free(&c->out);
  buf_free(&c->wire);
  c->fd = -1;
  c->sent = 0;
  c->tls = NULL;
}

bool connection_has_unsent(const struct connection *c) {
  return c->out.len || c->wire.len;
}

bool connection_can_send(const struct connection *c) {
  return c->wire.len || (c->out.len && (!c->tls || tls_ready(c->tls)));
}

/* Evaluates errno after send or recv has failed. */
static int socket_failed(const struct connection *c, const char *action) {
  if (errno == EAGAIN || errno == EINTR) return DW_OK;
  return c->name[0] ? dw_fail_errno(errno, "cannot %s %s", action, c->name)
                    : dw_fail_errno(errno, "the connection failed");
}

/* Moves the rest only after half has gone, so that a large request takes linear time. */
static void mark_sent(struct connection *c, size_t n) {
  c->sent += n;
  if (c->sent < c->out.len - c->sent) return;
  buf_consume(&c->out, c->sent);
  c->sent = 0;
}

int connection_send(struct connection *c) {
  if (!connection_can_send(c)) return DW_OK;
  if (c->tls && !c->wire.len) {
    const struct iovec rest = {c->out.data + c->sent, c->out.len - c->sent};
    size_t taken;
    const int rc = tls_encrypt(c->tls, &rest, 1, ENCRYPT_BYTES, &c->wire, &taken);
    if (rc) return rc;
    mark_sent(c, taken);
  }
  const ssize_t n = c->tls ? send(c->fd, c->wire.data, c->wire.len, MSG_NOSIGNAL)
                           : send(c->fd, c->out.data + c->sent, c->out.len - c->sent, MSG_NOSIGNAL);
  if (n < 0) return socket_failed(c, "send to");
  if (c->tls)
    buf_consume(&c->wire, (size_t)n);
  else
    mark_sent(c, (size_t)n);
  return DW_OK;
}

static int receive(struct connection *c, bool *received) {
  uint8_t bytes[READ_BYTES];
  const ssize_t n = recv(c->fd, bytes, sizeof bytes, 0);
  if (n < 0) return socket_failed(c, "receive from");
  if (n == 0) return dw_fail(DW_CLOSED, "%s closed the connection", c->name[0] ? c->name : "the remote node");
  *received = true;
  return c->tls ? tls_input(c->tls, bytes, (size_t)n, &c->in, &c->wire) : buf_append(&c->in, bytes, (size_t)n);
}

int connection_wait(struct connection *c, bool receives, const int wake_fds[2], int timeout_ms,
                    struct connection_events *e) {
  const short events = (short)((receives ? POLLIN : 0) | (connection_can_send(c) ? POLLOUT : 0));
  struct pollfd p[] = {{.fd = events ? c->fd : -1, .events = events},
                       {.fd = wake_fds[0], .events = POLLIN},
                       {.fd = wake_fds[1], .events = POLLIN}};
  const int n = poll(p, 3, timeout_ms);
  *e = (struct connection_events){
      .timed_out = n == 0, .writable = p[0].revents & POLLOUT, .woken = p[1].revents || p[2].revents};
  if (n < 0 && errno != EINTR) return dw_fail_errno(errno, "poll() failed while waiting for the server");
  return p[0].revents & ~POLLOUT ? receive(c, &e->received) : DW_OK;
}
