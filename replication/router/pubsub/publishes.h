/* PUBLISH has no token, so the router must learn from a replaced primary which messages it has published. */
#ifndef DW_ROUTER_PUBLISHES_H
#define DW_ROUTER_PUBLISHES_H

#include <stdbool.h>
#include <stddef.h>

struct client;

/* Call when the node has refused the request at index `first`. It publishes nothing after a refusal. */
void publishes_refused(struct client *, size_t first);
/* Call before giving up the link to a replaced primary. Keeps the replies to PUBLISH, which the router then answers
 * itself. Returns false while more of them can be expected. */
bool publishes_settle(struct client *);

#endif
