/* Sends and receives the bytes of a link. See link.h. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/node/link/link_internal.h"

/* ---- lifecycle ------------------------------------------------------------------------------ */

static struct node_link *link_new(struct node *n, const char *address) {
  struct node_link *l = calloc(1, sizeof *l);
  if (!l) return NULL;
  l->n = n;
  snprintf(l->address, sizeof l->address, "%s", address);
  if (!n->trust) return l;
  l->phase = LINK_HANDSHAKING;
  l->next = n->trust->links;
  n->trust->links = l;
  return l;
}

void link_accepted(void *node, struct tp_conn *conn, const char *peer) {
  struct node *n = node;
  struct node_link *l = n->stopping ? NULL : link_new(n, peer);
  if (!l) {
    if (!n->stopping) engine_log(n->e, DW_LOG_WARN, "refused a connection from %s: out of memory", peer);
    conn_close(conn);
    return;
  }
  l->conn = conn;
  l->up = true;
  conn_attach(conn, &link_events, l);
  if (l->phase == LINK_HANDSHAKING)
    link_handshake_accepted(l);
  else
    serve_accepted(n, l, peer);
}

struct node_link *link_connect(struct node *n, const char *address, const struct conn_events *ev, void *owner) {
  struct node_link *l = link_new(n, address);
  if (!l) return NULL;
  l->dialled = true;
  link_attach(l, ev, owner);
  l->conn = transport_connect(n->t, address, &link_events, l);
  if (l->conn) return l;
  link_close(l);
  return NULL;
}

void link_attach(struct node_link *l, const struct conn_events *ev, void *owner) {
  l->ev = ev;
  l->owner = owner;
}

static void close_conn(struct node_link *l) {
  conn_close(l->conn);
  l->conn = NULL;
}

void link_close(struct node_link *l) {
  if (!l) return;
  close_conn(l);
  if (!l->n->trust) free(l);
}

void link_sweep(struct trust *t) {
  for (struct node_link **at = &t->links; *at;) {
    struct node_link *l = *at;
    if (l->conn || l->step.running) {
      at = &l->next;
      continue;
    }
    *at = l->next;
    tls_free(l->tls);
    struct buf *const buffers[] = {&l->step.in, &l->step.plain, &l->step.said, &l->wire, &l->later};
    for (size_t i = 0; i < sizeof buffers / sizeof(struct buf *); i++) buf_free(buffers[i]);
    free(l);
  }
}

void link_end(struct node_link *l, const char *why) {
  if (!l->conn || l->ended) return;
  l->ended = true;
  conn_read(l->conn, false);
  if (!l->ev)
    close_conn(l);
  else if (l->phase == LINK_HANDSHAKING)
    l->ev->connected(l->owner, why);
  else
    l->ev->eof(l->owner, why);
}

/* Makes a single attempt, because the frame is short and nothing else is queued. The node id is sent only over TLS. */
static void send_refuse(struct node_link *l, int code, const char *why) {
  struct msg_refuse m = {.code = (uint16_t)code};
  struct buf frame = {0};
  const char *failed;
  size_t taken;
  snprintf(m.text, sizeof m.text, "%.*s", (int)MSG_TEXT_BYTES, why);
  if (msg_put_refuse(&frame, &(struct msg_sender){.node_id = l->tls ? l->n->members.self.node_id : 0}, &m) == DW_OK) {
    const struct iovec iov = {frame.data, frame.len};
    if (!l->tls)
      (void)conn_send_now(l->conn, &iov, 1);
    else if (tls_encrypt(l->tls, &iov, 1, frame.len, &l->later, &taken) == DW_OK)
      (void)link_push(l, &failed);
  }
  buf_free(&frame);
}

void link_refuse(struct node_link *l, int code, bool tell) {
  const struct dw_message why = dw_error_keep();
  trust_refused(l, why.text);
  if (tell) send_refuse(l, code, why.text);
  link_end(l, why.text);
}

const char *link_certified_region(const struct node_link *l) {
  return l->phase == LINK_ENCRYPTED ? tls_peer(l->tls)->who.region : "";
}

bool link_is_guest(const struct node_link *l) {
  return l->phase == LINK_ENCRYPTED && tls_peer(l->tls)->who.kind != CERT_NODE;
}

/* ---- output --------------------------------------------------------------------------------- */

int link_push(struct node_link *l, const char **why) {
  while (!conn_writing(l->conn)) {
    if (l->wire_sent == l->wire.len) {
      l->wire.len = l->wire_sent = 0;
      if (!l->later.len) break;
      const struct buf empty = l->wire;
      l->wire = l->later, l->later = empty;
    }
    const struct iovec rest = {l->wire.data + l->wire_sent, l->wire.len - l->wire_sent};
    const ssize_t sent = conn_send(l->conn, &rest, 1, why);
    if (sent < 0) return DW_IO;
    if (sent == 0) break;
    l->wire_sent += (size_t)sent;
  }
  return DW_OK;
}

static bool all_is_out(const struct node_link *l) {
  return l->wire_sent == l->wire.len && !l->later.len;
}

static size_t take_sent_bytes(struct node_link *l) {
  const size_t paid = all_is_out(l) ? l->owed : 0;
  l->owed -= paid;
  return paid;
}

static int encrypt_piece(struct node_link *l, const struct iovec *iov, int n) {
  l->wire.len = l->wire_sent = 0;
  return tls_encrypt(l->tls, iov, n, LINK_PIECE_BYTES, &l->wire, &l->owed);
}

ssize_t link_send(struct node_link *l, const struct iovec *iov, int n, const char **why) {
  if (l->phase == LINK_PLAIN) return conn_send(l->conn, iov, n, why);
  if (l->phase != LINK_ENCRYPTED || l->ended || conn_writing(l->conn)) return 0;
  if (!l->owed && all_is_out(l) && encrypt_piece(l, iov, n)) {
    l->step.why = dw_error_keep();
    *why = l->step.why.text;
    return -1;
  }
  return link_push(l, why) ? -1 : (ssize_t)take_sent_bytes(l);
}

size_t link_send_now(struct node_link *l, const struct iovec *iov, int n) {
  if (l->phase == LINK_PLAIN) return conn_send_now(l->conn, iov, n);
  if (l->phase != LINK_ENCRYPTED || l->ended || n <= 0 || l->owed || !all_is_out(l) || encrypt_piece(l, iov, n))
    return 0;
  l->wire_sent = conn_send_now(l->conn, &(struct iovec){l->wire.data, l->wire.len}, 1);
  return take_sent_bytes(l);
}

bool link_writing(const struct node_link *l) {
  return conn_writing(l->conn);
}

static void on_drained(void *link, size_t n) {
  struct node_link *l = link;
  const char *why = NULL;
  if (l->phase != LINK_PLAIN) {
    l->wire_sent += n;
    if (link_push(l, &why)) link_end(l, why);
    if (!l->conn || l->ended || l->phase == LINK_HANDSHAKING || !all_is_out(l)) return;
    n = take_sent_bytes(l); /* Report even 0 bytes: the owner may be waiting for the end of the handshake to be sent. */
  }
  l->ev->drained(l->owner, n);
}

/* ---- input ---------------------------------------------------------------------------------- */

void link_read(struct node_link *l, bool on) {
  if (l->phase != LINK_HANDSHAKING && !l->ended) conn_read(l->conn, on);
}

void link_deliver(struct node_link *l, const void *plain, size_t n) {
  if (!n || !l->conn || l->ended) return;
  const bool known = l->node_id != 0;
  const int rc = l->phase == LINK_ENCRYPTED ? claims_scan(&l->claims, plain, n, trust_claim, l) : DW_OK;
  if (rc)
    link_refuse(l, rc, !known && !l->owed);
  else
    l->ev->input(l->owner, plain, n);
}

static void decrypt_input(struct node_link *l, const void *bytes, size_t n) {
  struct buf *plain = &l->n->trust->plain;
  const char *failed = NULL;
  plain->len = 0;
  const int rc = tls_input(l->tls, bytes, n, plain, &l->later);
  if (!rc) {
    if (l->later.len && link_push(l, &failed)) link_end(l, failed);
    link_deliver(l, plain->data, plain->len);
    return;
  }
  const struct dw_message why = dw_error_keep();
  (void)link_push(l, &failed);
  link_deliver(l, plain->data, plain->len);
  if (tls_failure(l->tls) != TLS_PEER_CLOSED) trust_note(l, why.text);
  link_end(l, why.text);
}

static void on_input(void *link, const void *bytes, size_t n) {
  struct node_link *l = link;
  if (l->ended) return;
  if (l->phase == LINK_ENCRYPTED) {
    decrypt_input(l, bytes, n);
  } else if (l->phase == LINK_HANDSHAKING) {
    link_handshake_input(l, bytes, n);
  } else if (!l->heard && !l->dialled && tls_sniff(bytes, n) == TLS_IS_TLS) {
    (void)conn_send_now(l->conn, &(struct iovec){TLS_NOT_HERE, TLS_NOT_HERE_BYTES}, 1);
    link_end(l, "the peer uses TLS, but this node has no certificates (--tls-dir)");
  } else {
    l->heard |= n;
    l->ev->input(l->owner, bytes, n);
  }
}

static void on_connected(void *link, const char *why) {
  struct node_link *l = link;
  l->up = !why;
  if (l->up && l->phase == LINK_HANDSHAKING)
    link_handshake_connected(l);
  else
    l->ev->connected(l->owner, why);
}

static void on_eof(void *link, const char *why) {
  struct node_link *l = link;
  if (l->phase == LINK_HANDSHAKING)
    link_handshake_eof(l, why);
  else
    link_end(l, why);
}

const struct conn_events link_events = {
    .connected = on_connected, .input = on_input, .drained = on_drained, .eof = on_eof};
