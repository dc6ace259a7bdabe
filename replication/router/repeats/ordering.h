/* Keeps the order of a pipeline that is sent again. A repeated write returns its stored reply, but a repeated read runs
 * again. So a write must not be sent while an earlier read of the same key has no reply. No I/O. */
#ifndef DW_ROUTER_ORDERING_H
#define DW_ROUTER_ORDERING_H

#include "replication/server/resp/command.h"

/* A summary of the keys that a request uses. It is all zero for none. */
struct key_summary {
  uint64_t bits; /* one for each key, chosen by its hash */
  uint64_t hash; /* of the only key, or 0 if there are several */
};

struct client;
struct request;

/* Call after a request has been classified. Sets its `keys_read` and `after`. `spec` may be NULL. */
void ordering_classify(struct client *, const struct cmd *, const struct cmd_spec *spec, struct request *);

#endif
