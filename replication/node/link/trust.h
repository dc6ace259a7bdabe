/* Decides which peers a node with TLS trusts. It holds the node's certificates and the bindings of node ids to
 * certificates (replication/tls/cert_binding.h, DIR/BOUND), and checks which clients may follow. Links (link.h)
 * consult it. All functions do nothing on a node without TLS. */
#ifndef DW_NODE_LINK_TRUST_H
#define DW_NODE_LINK_TRUST_H

#include <stdbool.h>

#include "dabbawal.h"

struct audit;
struct node;

/* Call before the loop starts. Returns the errors of tls_context_open, or DW_CORRUPT for a damaged DIR/BOUND. */
int trust_create(struct node *);
void trust_destroy(struct node *); /* Call after the loop has ended. */
/* Advances handshakes, ends links that are no longer trusted, and unbinds the ids of removed members. Returns the time
 * of the next required call, apart from ticks. Loop thread only. */
uint64_t trust_pump(struct node *, uint64_t now_ns, bool tick);

/* Any thread. */
void trust_status(struct node *, dw_status *);
void trust_own_region(struct node *, char out[DW_REGION_BYTES]); /* in this node's certificate, or "" */
/* Unbinds the id, so that the next certificate to claim it gets it. Returns false if it was not bound. */
bool trust_forget(struct node *, uint64_t node_id);
/* Sets the audit log for refusals and bindings. It must outlive the engine. */
void trust_audit(dw_engine *, struct audit *);

#endif
