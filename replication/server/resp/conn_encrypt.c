/* TLS on a connection that has completed its handshake (preauth.h). The input and output buffers hold plain text, as
 * they do without TLS:
 *
 *   socket -> the loop's encrypted_in -> conn_tls_decrypt -> input.buf
 *   output.buf -> conn_tls_encrypt -> output.encrypted -> socket
 *
 * Replies are encrypted one chunk at a time, after the socket has taken the previous chunk, so a large reply is not
 * in memory twice. A connection owns a buffer for encrypted output only while data remains in it. Otherwise the
 * connections share the loop's buffer.
 *
 * The peer's certificate is checked for revocation before any data is accepted from the peer or sent to it. */
#include <stdlib.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "wal/base/status.h"

#define ENCRYPT_BYTES ((size_t)7 * TLS_RECORD_BYTES) /* fits into 128 KiB when encrypted */
#define CONTROL_BYTES_MAX 4096u /* limit on TLS's own unsent messages to a peer that does not read */

static bool fails(struct conn *c, int rc) {
  if (rc && tls_failure(c->tls) != TLS_PEER_CLOSED) preauth_refused(&c->l->preauth, c->peer, c->tls, dw_last_error());
  return rc != DW_OK;
}

/* Leaves space for a record that partly arrived earlier, so that the input buffer does not have to grow for it. */
uv_buf_t conn_tls_read_buffer(struct conn *c, size_t room) {
  struct resp_loop *l = c->l;
  if (!l->encrypted_in) l->encrypted_in = malloc(IN_CHUNK);
  if (!c->needs_login) room -= TLS_RECORD_BYTES;
  return uv_buf_init(l->encrypted_in, !l->encrypted_in ? 0 : room < IN_CHUNK ? (unsigned)room : IN_CHUNK);
}

int conn_tls_decrypt(struct conn *c, const char *bytes, size_t n) {
  int rc = tls_recheck(c->tls);
  if (rc == DW_OK) rc = tls_input(c->tls, bytes, n, &c->input.buf, &c->output.encrypted);
  if (rc == DW_OK && c->output.encrypted.len > CONTROL_BYTES_MAX)
    rc = dw_fail(DW_INVALID, "%s keeps sending TLS protocol messages without reading the responses", c->peer);
  if (c->output.encrypted.len) conn_dirty(c);
  return !fails(c, rc) ? 0 : tls_failure(c->tls) == TLS_PEER_CLOSED ? UV_EOF : UV_EPROTO;
}

bool conn_tls_encrypt(struct conn *c, const struct buf *plain, size_t *at) {
  size_t taken = 0;
  if (*at == plain->len || c->output.encrypted.len > CONTROL_BYTES_MAX) return true;
  if (!c->output.encrypted.data) {
    c->output.encrypted = c->l->spare_wire;
    c->l->spare_wire = (struct buf){0};
  }
  int rc = tls_recheck(c->tls);
  if (rc == DW_OK)
    rc = tls_encrypt(c->tls, &(struct iovec){plain->data + *at, plain->len - *at}, 1, ENCRYPT_BYTES,
                     &c->output.encrypted, &taken);
  *at += taken;
  return !fails(c, rc);
}

void conn_tls_release_buffer(struct resp_loop *l, struct buf *wire) {
  if (l->spare_wire.data) buf_free(wire);
  if (!wire->data) return;
  l->spare_wire = (struct buf){.data = wire->data, .cap = wire->cap};
  *wire = (struct buf){0};
}

bool conn_tls_try_send(struct conn *c) {
  const uv_buf_t b = uv_buf_init((char *)c->output.encrypted.data, (unsigned)c->output.encrypted.len);
  const int sent = b.len ? uv_try_write((uv_stream_t *)&c->tcp, &b, 1) : 0;
  if (sent > 0) buf_consume(&c->output.encrypted, (size_t)sent);
  if (!c->output.encrypted.len) conn_tls_release_buffer(c->l, &c->output.encrypted);
  return sent >= 0 || sent == UV_EAGAIN;
}

/* Sends close_notify only if all replies were sent, so that the peer can detect truncated replies. */
void conn_tls_shutdown(struct conn *c) {
  if (c->output.sending || c->blocking.reason == BLOCK_END) return;
  if (!c->output.buf.len) tls_shutdown(c->tls, &c->output.encrypted);
  conn_tls_try_send(c); /* also sends a pending alert */
}
