/* A connection between two nodes: a transport.h connection, with TLS if the node has certificates. The owner sends
 * and receives plaintext frames, and learns of a link only after the peer has been authenticated.
 *
 *   accepted or dialled --+-- TLS: handshake on workers --+--> ENCRYPTED: serve_accepted or connected()
 *                         |                               +--> refused, with a reason
 *                         +-- no TLS, and TLS is optional ---> PLAIN (the dialling side reconnects)
 *
 * On an encrypted link, each node id that the peer claims is checked against its certificate (trust.h) before the
 * owner gets the frame. If the certificate is revoked, the link ends with eof(). Output is encrypted
 * LINK_PIECE_BYTES at a time, and counts as sent only when the kernel has accepted the ciphertext. The owner's
 * timeouts and its limit on unsent bytes therefore cover the ciphertext too.
 *
 * The functions have the same contracts and threading rules as those in transport.h, with one exception: with TLS,
 * input may arrive right after accepted() or connected(), before link_read is called. */
#ifndef DW_NODE_LINK_LINK_H
#define DW_NODE_LINK_LINK_H

#include "replication/net/transport.h"

#define LINK_PIECE_BYTES 65536u
/* The maximum number of accepted, unauthenticated connections. A new one evicts an old one. Each has peer_timeout_ms
 * to authenticate. */
#define LINK_MAX_UNAUTHENTICATED 160u
#define LINK_HANDSHAKES 2u /* The maximum number of handshake steps computed at once. */

struct node;
struct node_link;

void link_accepted(void *node, struct tp_conn *, const char *peer); /* The transport's `accepted` callback. */
struct node_link *link_connect(struct node *, const char *address, const struct conn_events *, void *owner);
void link_attach(struct node_link *, const struct conn_events *, void *owner);
void link_read(struct node_link *, bool on);
/* Bytes that are not reported as sent must be offered again, starting at the same byte. */
ssize_t link_send(struct node_link *, const struct iovec *, int n, const char **why);
size_t link_send_now(struct node_link *, const struct iovec *, int n);
bool link_writing(const struct node_link *);
void link_close(struct node_link *);

/* Returns true if the peer is a guest: a follower with a client certificate (dw_may_follow_fn). A guest cannot send
 * FENCE, and nothing else that it sends may affect other nodes. */
bool link_is_guest(const struct node_link *);
/* Returns the region in the peer's verified certificate, or "". */
const char *link_certified_region(const struct node_link *);

#endif
