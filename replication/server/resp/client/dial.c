/* See dial.h. */
#include "replication/server/resp/client/dial.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "replication/net/net.h"
#include "replication/server/security/admin_socket.h"
#include "replication/util/address.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define READ_BYTES 65536u
#define SEAL_BYTES 65536u

static int (*get_default)(struct dial_access *);

void dial_set_default(int (*get)(struct dial_access *)) {
  get_default = get;
}

bool dial_is_local(const char *address) {
  return strchr(address, '/') != NULL;
}

const char *dial_advice(const struct dial *d, enum error_reason refusal) {
  if (!get_default) return "";
  if (refusal == REASON_TLS_REQUIRED) return " (to use TLS, give the node's CA certificate with --tls-dir or --tls-ca)";
  if (d->access.password || refusal != REASON_LOGIN_REQUIRED) return "";
  return " (log in: --user NAME with a password, or --tls-dir DIR with a user's certificate)";
}

/* ---- bytes ----------------------------------------------------------------------------------------- */

static int send_raw(struct dial *d, const void *p, size_t n, size_t *sent) {
  const ssize_t put = n ? send(d->fd, p, n, MSG_NOSIGNAL) : 0;
  *sent = put > 0 ? (size_t)put : 0;
  return put >= 0 || errno == EAGAIN || errno == EINTR ? DW_OK : dw_fail_errno(errno, "cannot send to %s", d->address);
}

int dial_send(struct dial *d, const void *p, size_t n, size_t *taken) {
  size_t sent = 0;
  if (!d->tls) return send_raw(d, p, n, taken);
  *taken = 0;
  int rc =
      n && !d->wire.len ? tls_encrypt(d->tls, &(struct iovec){(void *)p, n}, 1, SEAL_BYTES, &d->wire, taken) : DW_OK;
  if (rc == DW_OK) rc = send_raw(d, d->wire.data, d->wire.len, &sent);
  if (sent) buf_consume(&d->wire, sent);
  return rc;
}

int dial_receive(struct dial *d, struct buf *into) {
  uint8_t bytes[READ_BYTES];
  const ssize_t n = recv(d->fd, bytes, sizeof bytes, 0);
  if (n < 0)
    return errno == EAGAIN || errno == EINTR ? DW_OK : dw_fail_errno(errno, "cannot receive from %s", d->address);
  if (n == 0) return dw_fail(DW_CLOSED, "%s closed the connection", d->address);
  return d->tls ? tls_input(d->tls, bytes, (size_t)n, into, &d->wire) : buf_append(into, bytes, (size_t)n);
}

/* Polls once, then receives and sends as much as possible without blocking. */
static int move(struct dial *d, const void *bytes, size_t n, size_t *taken, struct buf *into, unsigned timeout_ms) {
  struct pollfd p = {.fd = d->fd, .events = (short)(POLLIN | (n || d->wire.len ? POLLOUT : 0))};
  const int ready = poll(&p, 1, (int)timeout_ms);
  *taken = 0;
  if (ready < 0) return errno == EINTR ? DW_OK : dw_fail_errno(errno, "poll() failed while waiting for the server");
  if (ready == 0) return dw_fail(DW_TIMEOUT, "%s has not answered within %.1f s", d->address, timeout_ms / 1000.0);
  int rc = p.revents & ~POLLOUT ? dial_receive(d, into) : DW_OK;
  return rc == DW_OK && p.revents & POLLOUT ? dial_send(d, bytes, n, taken) : rc;
}

int dial_exchange(struct dial *d, const void *bytes, size_t n, struct buf *into, unsigned timeout_ms) {
  const size_t before = into->len;
  int rc = DW_OK;
  for (size_t at = 0, taken; rc == DW_OK && (at < n || into->len == before); at += taken)
    rc = move(d, (const char *)bytes + at, n - at, &taken, into, timeout_ms);
  return rc;
}

/* ---- begin and end --------------------------------------------------------------------------------- */

static uint64_t mono_ms(void) {
  return env_posix()->ops->mono_ns(env_posix()) / 1000000;
}

static int connect_plain(struct dial *d, unsigned timeout_ms) {
  int rc = net_connect(d->address, timeout_ms, &d->fd);
  if (rc == DW_OK && fcntl(d->fd, F_SETFL, fcntl(d->fd, F_GETFL) | O_NONBLOCK) < 0)
    rc = dw_fail_errno(errno, "cannot connect to %s", d->address);
  return rc;
}

/* A node sends nothing before the first request, so no application data arrives during the handshake. */
static int handshake(struct dial *d, unsigned timeout_ms) {
  const uint64_t until_ms = mono_ms() + timeout_ms;
  struct buf early = {0};
  struct address a;
  size_t none;
  int rc = address_parse(d->address, &a);
  if (rc == DW_OK) rc = tls_new(d->access.tls, TLS_TO_SERVER, d->address, a.host[0] ? a.host : "localhost", &d->tls);
  if (rc == DW_OK) rc = tls_input(d->tls, NULL, 0, &early, &d->wire);
  for (uint64_t now; rc == DW_OK && !tls_ready(d->tls);)
    rc = (now = mono_ms()) < until_ms ? move(d, NULL, 0, &none, &early, (unsigned)(until_ms - now)) : DW_TIMEOUT;
  buf_free(&early);
  if (rc == DW_TIMEOUT)
    return dw_fail(rc, "%s did not complete the TLS handshake within %.1f s", d->address, timeout_ms / 1000.0);
  if (rc == DW_CLOSED)
    return dw_fail(DW_IO, "%s closed the connection during the TLS handshake; check that this port uses TLS",
                   d->address);
  return rc;
}

int dial_open(struct dial *d, const char *address, const struct dial_access *access, unsigned timeout_ms) {
  *d = (struct dial){.fd = -1, .began_ms = mono_ms()};
  snprintf(d->address, sizeof d->address, "%s", address);
  if (dial_is_local(address)) return admin_socket_connect(address, &d->fd);
  if (access) d->access = *access;
  int rc = !access && get_default ? get_default(&d->access) : DW_OK;
  d->began_ms = mono_ms();
  if (rc == DW_OK) rc = connect_plain(d, timeout_ms);
  if (rc || !d->access.tls) return rc;
  rc = handshake(d, d->access.tls_optional ? timeout_ms / 2 + 1 : timeout_ms); /* an older release may never answer */
  if (rc == DW_OK || !d->access.tls_optional || (d->tls && tls_failure(d->tls) == TLS_WE_REFUSE)) return rc;
  dial_close(d);
  return connect_plain(d, timeout_ms);
}

void dial_close(struct dial *d) {
  if (d->tls) tls_shutdown(d->tls, &d->wire);
  if (d->wire.len)
    (void)send(d->fd, d->wire.data, d->wire.len, MSG_NOSIGNAL); /* best effort: close_notify or a pending alert */
  if (d->fd >= 0) close(d->fd);
  tls_free(d->tls);
  buf_free(&d->wire);
  d->fd = -1;
  d->tls = NULL;
}
