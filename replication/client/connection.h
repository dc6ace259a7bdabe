/* A client's buffered connection to a node, on a non-blocking socket, with optional TLS. The owner connects the socket,
 * because the command line and a node's own threads do that differently. Not thread-safe. */
#ifndef DW_CLIENT_CONNECTION_H
#define DW_CLIENT_CONNECTION_H

#include "replication/tls/tls.h"

/* Starts as {.fd = -1}. It owns the socket and the buffers. */
struct connection {
  int fd;
  struct buf in;   /* received bytes; the caller consumes them */
  struct buf out;  /* the caller appends bytes to send */
  size_t sent;     /* bytes of `out` that are gone */
  struct tls *tls; /* NULL: plain text */
  struct buf wire; /* encrypted bytes that are not sent yet */
  char name[300];  /* of the node, for messages; "" if the caller names the node itself */
};

/* Begins the handshake, which sending and waiting complete. `out` waits for it. The context must outlive the
 * connection. Errors: DW_INVALID, DW_NO_MEMORY. */
int connection_start_tls(struct connection *, struct tls_context *, const char *address);
/* Drops unsent bytes, and erases `out` because it may hold a password. The connection can then be used again. */
void connection_close(struct connection *);

bool connection_has_unsent(const struct connection *);
bool connection_can_send(const struct connection *); /* the same, unless the bytes wait for the TLS handshake */
/* Sends some bytes without blocking. */
int connection_send(struct connection *);

struct connection_events {
  bool timed_out, received, writable;
  bool woken; /* one of the caller's descriptors is readable */
};
/* Waits until bytes arrive (only if `receives` is set), unsent bytes can be sent, or one of `wake_fds` is readable. A
 * negative descriptor or timeout means none. It appends to `in`, possibly even if it fails, and does not send. Errors:
 * DW_CLOSED (by the node), DW_IO, and those of tls_input. */
int connection_wait(struct connection *, bool receives, const int wake_fds[2], int timeout_ms,
                    struct connection_events *);

#endif
