/* A client's connection to a node, for RESP or HTTP: plain, TLS, or the local socket. Its socket does not block; one thread. */
#ifndef DW_RESP_DIAL_H
#define DW_RESP_DIAL_H

#include "replication/tls/tls.h"

/* Who we are to nodes. All zero: nobody, without TLS. */
struct dial_access {
  struct tls_context *tls;
  bool tls_optional;           /* a node that speaks none is asked without */
  const char *user, *password; /* password NULL: no log-in. user NULL: "default" */
};

/* For a program's main: how to come by the access of those who name none. `get` is called for each connection but those to a local
 * socket; what it hands out lives as long as the process. */
void dial_set_usual(int (*get)(struct dial_access *));

struct dial {
  int fd;
  struct dial_access access;
  struct tls *tls;
  struct buf wire; /* sealed, and not sent yet */
  uint64_t began_ms; /* monotonic: when the access was known, and dialling began */
  char address[300];
};

bool dial_is_local(const char *address); /* it has a '/': a data directory, or the socket in it */

/* Connects and shakes hands, within timeout_ms each. access NULL: the usual one. dial_close in any case. DW_OK, DW_TIMEOUT, DW_IO,
 * DW_INVALID, DW_NO_MEMORY, with a message that names the address. */
int dial_open(struct dial *, const char *address, const struct dial_access *, unsigned timeout_ms);
void dial_close(struct dial *);

/* Sends what the socket takes now. *taken bytes of the n are dealt with, though some may wait in `wire` for the next call. */
int dial_send(struct dial *, const void *, size_t n, size_t *taken);
/* Appends what has come, which may be nothing. DW_CLOSED: the node has hung up. Bytes may have been appended whatever is returned. */
int dial_receive(struct dial *, struct buf *into);
/* Sends all n bytes and waits until more has been appended to `into`. DW_TIMEOUT: nothing has moved for timeout_ms. */
int dial_exchange(struct dial *, const void *, size_t n, struct buf *into, unsigned timeout_ms);

/* To follow a node's refusal, which begins with these words: the options that would help, or "". */
const char *dial_advice(const struct dial *, const char *refusal);

#endif
