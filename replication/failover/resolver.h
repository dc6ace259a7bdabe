/* Addresses of named hosts, for a thread that must not wait for a name server: the one that keeps the lease. Each name
 * is looked up in a thread of its own, again every `again_ms` while it is asked for, and its last good answer is given
 * meanwhile, whatever the name server does. At most one lookup of a name is out; one that never comes back costs a
 * thread. */
#ifndef DW_CMD_NAMES_H
#define DW_CMD_NAMES_H

#include <sys/socket.h>

#define NAMES_ADDRESSES 8u
#define NAMES_AGAIN_MS 10000u /* a good choice */

struct name_addresses {
  unsigned count;
  struct sockaddr_storage at[NAMES_ADDRESSES]; /* with the port */
  socklen_t len[NAMES_ADDRESSES];
};

struct names;
struct names *names_create(unsigned again_ms); /* NULL: no memory */
void names_destroy(struct names *);            /* waits for no lookup; NULL is fine */

/* Of "host:port". Waits, at most for wait_ms, only for a name that was never resolved yet; 0 lets it be looked up for
 * the next time. DW_OK, or with a message that quotes the name: DW_TIMEOUT, DW_INVALID (there is none of this name),
 * DW_NO_MEMORY. One thread at a time. */
int names_find(struct names *, const char *address, unsigned wait_ms, struct name_addresses *out);

#endif
