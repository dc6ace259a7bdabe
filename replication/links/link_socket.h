/* A connection to the Redis port of a remote node, with credentials. Another thread can interrupt every wait. */
#ifndef DW_LINKS_LINK_SOCKET_H
#define DW_LINKS_LINK_SOCKET_H

#include "dabbawal_links.h"
#include "replication/client/connection.h"
#include "replication/util/address.h"

/* A link's setting names only a directory in here, so a user who may add links cannot make the node send other files.
 */
#define LINK_CREDENTIALS_DIR "link-credentials"

struct link_socket {
  struct connection io;
  uint64_t heard_ns; /* when bytes last arrived, or when connecting began */
  /* The rest is private. */
  struct env *env;
  int wake_fd;
  char unresolved[ADDRESS_BYTES]; /* the address, until the DNS cache has answered */
  unsigned attempt, retry_ms;
  struct tls_context *tls_context;
};

/* Reads the credentials, starts to connect, and queues the login if there is a password. `wake_fd` is an eventfd that
 * ends a wait. `attempt` selects one of the host's addresses. Call link_socket_close also after an error. */
int link_socket_open(struct link_socket *, dw_engine *, const dw_link *, const char *address, unsigned attempt,
                     int wake_fd);
/* The same without a link. `credentials` is the path of a directory, or empty. A relative path begins at `base` unless
 * that is NULL. An empty user means "default". */
struct link_login {
  const char *base, *credentials, *user;
};
int link_socket_connect(struct link_socket *, struct env *, const struct link_login *, const char *address,
                        unsigned attempt, int wake_fd);
int link_login_check(
    const struct link_login *); /* DW_NOT_FOUND if the directory has neither a password nor TLS files */
void link_socket_close(struct link_socket *);

/* Sends what it can. Then waits until the time, a wake-up, or progress in either direction, and receives if `receives`
 * is set. Bytes may have been appended to `io.in` even after an error. */
int link_socket_wait(struct link_socket *, bool receives, uint64_t until_ns);

#endif
