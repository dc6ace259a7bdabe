/* A DNS cache for the thread that renews the lease, which must not wait for a name server. Each name is looked up on
 * its own thread, and refreshed every `again_ms` while it is in use. The last good answer is returned in the
 * meantime, even if the name server fails. At most one lookup per name runs at a time; one that hangs costs a
 * thread. */
#ifndef DW_CMD_NAMES_H
#define DW_CMD_NAMES_H

#include <sys/socket.h>

#define NAMES_ADDRESSES 8u
#define NAMES_AGAIN_MS 10000u /* recommended value for again_ms */

struct name_addresses {
  unsigned count;
  struct sockaddr_storage at[NAMES_ADDRESSES]; /* with the port */
  socklen_t len[NAMES_ADDRESSES];
};

struct names;
struct names *names_create(unsigned again_ms); /* NULL if out of memory */
void names_destroy(struct names *);            /* does not wait for running lookups; accepts NULL */

/* Resolves "host:port". Waits up to wait_ms, and only if the name has never been resolved; with 0 it just starts the
 * lookup. Returns DW_OK, or DW_TIMEOUT, DW_INVALID (unknown host) or DW_NO_MEMORY with a message that quotes the
 * name. Call from one thread at a time. */
int names_find(struct names *, const char *address, unsigned wait_ms, struct name_addresses *out);

#endif
