/* A connection between two nodes: one of transport.h, with TLS if the node has certificates. Owners send and get plain frames, and
 * hear of a link only when they may believe it.
 *
 *   accepted --first bytes--+-- TLS --> handshake, on workers --+--> SEALED: serve_accepted, or connected()
 *   dialled ----------------+                                   +--> refused, with a sentence
 *                           +-- plain, and TLS is optional --------> PLAIN (who has dialled dials again)
 *
 * On a sealed link every node id that the other end claims is held against its certificate (trust.h) before the owner gets the frame,
 * and the link ends, by eof(), when that certificate is revoked. Output is sealed in pieces of LINK_PIECE_BYTES, one at a time, and
 * counts as sent only when the kernel has taken its ciphertext: so the owner's bound on unsent bytes, and its time-outs, cover both.
 *
 * The functions are those of transport.h, with the same contracts and threads; but with TLS input may come right after accepted() or
 * connected(), before link_read has asked for it.
 */
#ifndef DW_REPLICATION_NODE_LINK_H
#define DW_REPLICATION_NODE_LINK_H

#include "replication/net/transport.h"

#define LINK_PIECE_BYTES 65536u
#define LINK_STRANGERS 160u /* accepted and not yet known; for the next one an old one goes. Each has peer_timeout_ms */
#define LINK_HANDSHAKES 2u  /* steps of them that are computed at once */

struct node;
struct node_link;

void link_accepted(void *node, struct tp_conn *, const char *peer); /* the transport's event */
struct node_link *link_connect(struct node *, const char *address, const struct conn_events *, void *owner);
void link_attach(struct node_link *, const struct conn_events *, void *owner);
void link_read(struct node_link *, bool on);
/* What it has not counted as sent has to be offered again, from the same byte on. */
ssize_t link_send(struct node_link *, const struct iovec *, int n, const char **why);
size_t link_send_now(struct node_link *, const struct iovec *, int n);
bool link_writing(const struct node_link *);
void link_close(struct node_link *);

/* The other end has a client's certificate, and may follow (dw_may_follow_fn). It sends no FENCE; whatever else it says must change
 * nothing for others. */
bool link_is_guest(const struct node_link *);

#endif
