/* TLS on a connection whose handshake is over (preauth.h has that). Its buffers hold plain bytes, as for any other:
 *
 *   socket -> the loop's `sealed_in` -> sealed_open -> in ... out -> sealed_make -> wire -> socket
 *
 * Replies are sealed a piece at a time, when the socket has taken the piece before: a large one is not held twice. A
 * connection has a TLS buffer of its own only while something is left in it; else the loop's one goes round.
 *
 * Whether the peer's certificate has been revoked is asked before anything is taken from it or given to it.
 */
#include <stdlib.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "wal/base/status.h"

#define SEAL_BYTES ((size_t)7 * TLS_RECORD_BYTES) /* sealed, they fit into 128 KiB */
#define UNASKED_BYTES 4096u                       /* that TLS itself may have to say to a peer that does not read */

static bool fails(struct conn *c, int rc) {
  if (rc && tls_failure(c->tls) != TLS_GOODBYE) lobby_refused(&c->l->lobby, c->peer, c->tls, dw_last_error());
  return rc != DW_OK;
}

/* A record that was begun earlier may come on top of what is read now, and the input buffer is not to grow for that. */
uv_buf_t sealed_room(struct conn *c, size_t room) {
  struct resp_loop *l = c->l;
  if (!l->sealed_in) l->sealed_in = malloc(IN_CHUNK);
  if (!c->unknown) room -= TLS_RECORD_BYTES;
  return uv_buf_init(l->sealed_in, !l->sealed_in ? 0 : room < IN_CHUNK ? (unsigned)room : IN_CHUNK);
}

int sealed_open(struct conn *c, const char *bytes, size_t n) {
  int rc = tls_recheck(c->tls);
  if (rc == DW_OK) rc = tls_input(c->tls, bytes, n, &c->input.buf, &c->output.encrypted);
  if (rc == DW_OK && c->output.encrypted.len > UNASKED_BYTES)
    rc = dw_fail(DW_INVALID, "%s does not read what TLS answers it", c->peer);
  if (c->output.encrypted.len) conn_dirty(c);
  return !fails(c, rc) ? 0 : tls_failure(c->tls) == TLS_GOODBYE ? UV_EOF : UV_EPROTO;
}

bool sealed_make(struct conn *c, const struct buf *plain, size_t *at) {
  size_t taken = 0;
  if (*at == plain->len || c->output.encrypted.len > UNASKED_BYTES) return true;
  if (!c->output.encrypted.data) {
    c->output.encrypted = c->l->spare_wire;
    c->l->spare_wire = (struct buf){0};
  }
  int rc = tls_recheck(c->tls);
  if (rc == DW_OK)
    rc = tls_seal(c->tls, &(struct iovec){plain->data + *at, plain->len - *at}, 1, SEAL_BYTES, &c->output.encrypted,
                  &taken);
  *at += taken;
  return !fails(c, rc);
}

void sealed_done(struct resp_loop *l, struct buf *wire) {
  if (l->spare_wire.data) buf_free(wire);
  if (!wire->data) return;
  l->spare_wire = (struct buf){.data = wire->data, .cap = wire->cap};
  *wire = (struct buf){0};
}

bool sealed_try(struct conn *c) {
  const uv_buf_t b = uv_buf_init((char *)c->output.encrypted.data, (unsigned)c->output.encrypted.len);
  const int sent = b.len ? uv_try_write((uv_stream_t *)&c->tcp, &b, 1) : 0;
  if (sent > 0) buf_consume(&c->output.encrypted, (size_t)sent);
  if (!c->output.encrypted.len) sealed_done(c->l, &c->output.encrypted);
  return sent >= 0 || sent == UV_EAGAIN;
}

/* Only where all has gone out: a peer must be able to tell that replies are cut off. */
void sealed_goodbye(struct conn *c) {
  if (c->output.sending || c->blocking.reason == BLOCK_END) return;
  if (!c->output.buf.len) tls_goodbye(c->tls, &c->output.encrypted);
  sealed_try(c); /* or an alert */
}
