/* Opens a program's connection to a node, for RESP or HTTP, over TCP, TLS or the local socket. Not thread-safe. */
#ifndef DW_RESP_CLIENT_DIAL_H
#define DW_RESP_CLIENT_DIAL_H

#include "replication/client/connection.h"
#include "wal/base/status.h"

/* The TLS context and credentials for connecting. All zero means no TLS and no login. */
struct dial_access {
  struct tls_context *tls;
  bool tls_optional;           /* fall back to plain TCP if the node does not use TLS */
  const char *user, *password; /* a NULL password means no login; a NULL user means "default" */
};

/* Sets the source of the default access, for connections that specify none. Call it from main. `get` is called for
 * each such connection, except to a local socket. What it returns must stay valid until the process exits. */
void dial_set_default(int (*get)(struct dial_access *));

struct dial {
  struct connection io; /* its name is the address */
  struct dial_access access;
  uint64_t began_ms; /* monotonic time when connecting began, after any password prompt */
};

bool dial_is_local(const char *address); /* true if it contains '/': a data directory or its socket */

/* Connects and performs the TLS handshake, allowing timeout_ms for each. A NULL access means the default. Call
 * dial_close even on failure. Fails with DW_TIMEOUT, DW_IO, DW_INVALID or DW_NO_MEMORY; the message includes the
 * address. */
int dial_open(struct dial *, const char *address, const struct dial_access *, unsigned timeout_ms);
void dial_close(struct dial *);

/* Waits once, and then receives and sends without blocking. Has the errors of connection_wait, and DW_TIMEOUT. */
int dial_move(struct dial *, unsigned timeout_ms);
/* Sends all n bytes and waits until some bytes have been appended to `into`. Returns DW_TIMEOUT after timeout_ms
 * without progress. */
int dial_exchange(struct dial *, const void *, size_t n, struct buf *into, unsigned timeout_ms);

/* Returns a hint about the options that would fix the node's error `refusal`, to append to the message, or "" if
 * there is none. */
const char *dial_advice(const struct dial *, enum error_reason refusal);

#endif
