/* A DNS cache for the thread that renews the lease, which must not wait for a name server. Each name is looked up on
 * its own thread, and refreshed every `again_ms` while it is in use. The last good answer is returned in the
 * meantime, even if the name server fails. At most one lookup per name runs at a time; one that hangs costs a
 * thread. */
#ifndef DW_FAILOVER_RESOLVER_H
#define DW_FAILOVER_RESOLVER_H

#include <sys/socket.h>

#define RESOLVER_ADDRESSES 8u
#define RESOLVER_REFRESH_MS 10000u /* recommended value for again_ms */

struct name_addresses {
  unsigned count;
  struct sockaddr_storage at[RESOLVER_ADDRESSES]; /* with the port */
  socklen_t len[RESOLVER_ADDRESSES];
};

struct resolver;
struct resolver *resolver_create(unsigned again_ms); /* NULL if out of memory */
void resolver_destroy(struct resolver *);            /* does not wait for running lookups; accepts NULL */

/* Resolves "host:port". Waits up to wait_ms, and only if the name has never been resolved; with 0 it just starts the
 * lookup. Returns DW_OK, or DW_TIMEOUT, DW_INVALID (unknown host) or DW_NO_MEMORY with a message that quotes the
 * name. Call from one thread at a time. */
int resolver_find(struct resolver *, const char *address, unsigned wait_ms, struct name_addresses *out);

#endif
