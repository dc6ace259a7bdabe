/* Whom a node with TLS believes: its certificates, the ids that are bound to those of others (replication/tls/cert_binding.h, DIR/BOUND), and
 * which clients may follow. Its links (link.h) ask here. All of these do nothing for a node without TLS.
 */
#ifndef DW_REPLICATION_NODE_TRUST_H
#define DW_REPLICATION_NODE_TRUST_H

#include <stdbool.h>

#include "dabbawal.h"

struct audit;
struct node;

int trust_create(struct node *);   /* before the loop runs. Errors of tls_context_open; DW_CORRUPT: DIR/BOUND */
void trust_destroy(struct node *); /* after it has ended */
/* Loop thread: handshakes go on, links end that are no longer trusted. Returns when it is due again, besides ticks. */
uint64_t trust_pump(struct node *, uint64_t now_ns, bool tick);

/* Any thread. */
void trust_status(struct node *, dw_status *);
bool trust_forget(struct node *, uint64_t node_id); /* the next certificate that claims it has it. False: it was not bound */
void trust_audit(dw_engine *, struct audit *);      /* where refusals and bindings go from now on; it outlives the engine */

#endif
