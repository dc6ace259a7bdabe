/* See dial.h. */
#include "replication/server/resp/client/dial.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "replication/net/net.h"
#include "replication/server/security/admin_socket.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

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

int dial_move(struct dial *d, unsigned timeout_ms) {
  struct connection_events events;
  const int rc = connection_wait(&d->io, true, (const int[]){-1, -1}, (int)timeout_ms, &events);
  if (events.timed_out)
    return dw_fail(DW_TIMEOUT, "%s has not answered within %.1f s", d->io.name, timeout_ms / 1000.0);
  return rc == DW_OK && events.writable ? connection_send(&d->io) : rc;
}

int dial_exchange(struct dial *d, const void *bytes, size_t n, struct buf *into, unsigned timeout_ms) {
  struct buf *in = &d->io.in;
  int rc = n ? buf_append(&d->io.out, bytes, n) : DW_OK;
  while (rc == DW_OK && (d->io.out.len || !in->len)) rc = dial_move(d, timeout_ms);
  const int appended = in->len ? buf_append(into, in->data, in->len) : DW_OK;
  in->len = 0;
  return appended ? appended : rc;
}

/* ---- begin and end --------------------------------------------------------------------------------- */

static int connect_plain(struct dial *d, unsigned timeout_ms) {
  int rc = net_connect(d->io.name, timeout_ms, &d->io.fd);
  if (rc == DW_OK && fcntl(d->io.fd, F_SETFL, fcntl(d->io.fd, F_GETFL) | O_NONBLOCK) < 0)
    rc = dw_fail_errno(errno, "cannot connect to %s", d->io.name);
  return rc;
}

static int handshake(struct dial *d, unsigned timeout_ms) {
  const uint64_t until_ms = monotonic_ms() + timeout_ms;
  int rc = connection_start_tls(&d->io, d->access.tls, d->io.name);
  for (uint64_t now; rc == DW_OK && !tls_ready(d->io.tls);)
    rc = (now = monotonic_ms()) < until_ms ? dial_move(d, (unsigned)(until_ms - now)) : DW_TIMEOUT;
  if (rc == DW_TIMEOUT)
    return dw_fail(rc, "%s did not complete the TLS handshake within %.1f s", d->io.name, timeout_ms / 1000.0);
  if (rc == DW_CLOSED)
    return dw_fail(DW_IO, "%s closed the connection during the TLS handshake; check that this port uses TLS",
                   d->io.name);
  return rc;
}

int dial_open(struct dial *d, const char *address, const struct dial_access *access, unsigned timeout_ms) {
  *d = (struct dial){.io.fd = -1, .began_ms = monotonic_ms()};
  snprintf(d->io.name, sizeof d->io.name, "%s", address);
  if (dial_is_local(address)) return admin_socket_connect(address, &d->io.fd);
  if (access) d->access = *access;
  int rc = !access && get_default ? get_default(&d->access) : DW_OK;
  d->began_ms = monotonic_ms();
  if (rc == DW_OK) rc = connect_plain(d, timeout_ms);
  if (rc || !d->access.tls) return rc;
  rc = handshake(d, d->access.tls_optional ? timeout_ms / 2 + 1 : timeout_ms); /* an older release may never answer */
  if (rc == DW_OK || !d->access.tls_optional || (d->io.tls && tls_failure(d->io.tls) == TLS_WE_REFUSE)) return rc;
  dial_close(d);
  return connect_plain(d, timeout_ms);
}

void dial_close(struct dial *d) {
  struct connection *c = &d->io;
  if (c->tls) tls_shutdown(c->tls, &c->wire);
  if (c->wire.len)
    (void)send(c->fd, c->wire.data, c->wire.len, MSG_NOSIGNAL); /* best effort: close_notify or an alert */
  connection_close(c);
}
