/* See wire.h. */
#include "replication/router/wire.h"

#include <stdarg.h>
#include <stdio.h>

#include "replication/util/address.h"

#define KEPT_BYTES 32768u
#define LARGE_READ_BYTES 65536u

static void fail(struct wire *w, const char *why) {
  if (!w->error[0]) snprintf(w->error, sizeof w->error, "%s", why);
}

static void on_input(void *arg, const void *data, size_t n) {
  struct wire *w = arg;
  if (w->error[0]) return;
  if (w->tls ? tls_input(w->tls, data, n, &w->in, &w->encrypted) : buf_append(&w->in, data, n))
    fail(w, dw_last_error());
  if (n >= LARGE_READ_BYTES) conn_read(w->conn, false); /* libuv would read megabytes before the owner has a turn */
  w->changed(w->owner);
}

static void on_eof(void *arg, const char *why) {
  struct wire *w = arg;
  if (!w->error[0]) w->ended_cleanly = w->connected && conn_can_send(w->conn);
  fail(w, why);
  w->changed(w->owner);
}

static void on_connected(void *arg, const char *why) {
  struct wire *w = arg;
  if (why) {
    on_eof(w, why);
    return;
  }
  w->connected = true;
  conn_read(w->conn, true);
  on_input(w, "", 0); /* starts the TLS handshake */
}

static void on_drained(void *arg, size_t n) {
  struct wire *w = arg;
  w->sent += n;
  w->changed(w->owner);
}

static const struct conn_events events = {on_connected, on_input, on_drained, on_eof};

void wire_dial(struct wire *w, struct transport *t, const char *address, struct tls_context *tls) {
  struct address a;
  w->conn = transport_connect(t, address, &events, w);
  if (!w->conn) fail(w, "cannot start connecting");
  if (tls && (address_parse(address, &a) || tls_new(tls, TLS_TO_SERVER, address, a.host, &w->tls)))
    fail(w, dw_last_error());
}

void wire_accept(struct wire *w, struct tp_conn *conn, const char *peer, struct tls_context *tls) {
  w->conn = conn;
  w->connected = true;
  conn_attach(conn, &events, w);
  if (tls && tls_new(tls, TLS_FROM_CLIENT, peer, NULL, &w->tls)) fail(w, dw_last_error());
}

void wire_read(struct wire *w, bool on) {
  if (w->connected) conn_read(w->conn, on);
}

void wire_put(struct wire *w, const void *data, size_t n) {
  if (!w->out_of_memory && buf_append(&w->out, data, n)) w->out_of_memory = true;
}

void wire_command(struct wire *w, const char *fmt, ...) {
  char text[128];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  wire_put(w, text, strlen(text));
  wire_put(w, "\r\n", 2);
}

static bool can_encrypt(const struct tls *tls) {
  return tls_ready(tls) && (tls_failure(tls) == TLS_NO_FAILURE || tls_failure(tls) == TLS_PEER_CLOSED);
}

/* Moves the next bytes into `sending`. Returns false if there are none. */
static bool refill(struct wire *w) {
  if (w->tls && w->out.len && can_encrypt(w->tls)) {
    size_t taken = 0;
    if (tls_encrypt(w->tls, &(struct iovec){w->out.data, w->out.len}, 1, w->out.len, &w->encrypted, &taken))
      fail(w, dw_last_error());
    buf_consume(&w->out, taken);
  }
  struct buf *next = w->tls ? &w->encrypted : &w->out, empty = w->sending;
  empty.len = w->sent = 0;
  w->sending = *next;
  *next = empty;
  return w->sending.len;
}

void wire_flush(struct wire *w) {
  if (w->out_of_memory) fail(w, "out of memory");
  while (w->connected && !w->out_of_memory && !conn_writing(w->conn) && (w->sent < w->sending.len || refill(w))) {
    const char *why;
    const ssize_t n = conn_send(w->conn, &(struct iovec){w->sending.data + w->sent, w->sending.len - w->sent}, 1, &why);
    if (n < 0) fail(w, why);
    w->send_failed |= n < 0;
    if (n <= 0) return;
    w->sent += (size_t)n;
  }
}

bool wire_can_send(const struct wire *w) {
  return w->connected && !w->out_of_memory && !w->send_failed && conn_can_send(w->conn) &&
         (!w->tls || can_encrypt(w->tls));
}

void wire_drop_unsent(struct wire *w) {
  w->out.len = w->encrypted.len = 0;
  if (w->connected && !conn_writing(w->conn)) w->sent = w->sending.len;
}

void wire_end_sending(struct wire *w) {
  if (w->connected) conn_end_sending(w->conn);
}

size_t wire_unsent(const struct wire *w) {
  return w->out.len + w->encrypted.len + w->sending.len - w->sent;
}

size_t wire_memory(const struct wire *w) {
  return w->in.cap + w->out.cap + w->encrypted.cap + w->sending.cap + (w->tls ? 2 * TLS_RECORD_BYTES : 0);
}

void wire_trim(struct wire *w) {
  struct buf *all[] = {&w->in, &w->out, &w->encrypted, &w->sending};
  for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
    if (!all[i]->len && all[i]->cap > KEPT_BYTES) buf_free(all[i]);
}

void wire_close(struct wire *w) {
  conn_close(w->conn);
  tls_free(w->tls);
  buf_free(&w->in);
  buf_free(&w->out);
  buf_free(&w->encrypted);
  buf_free(&w->sending);
  *w = (struct wire){.changed = w->changed, .owner = w->owner};
}
