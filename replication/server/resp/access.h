/* Who a connection is, and whether he may: the RESP server's side of replication/server/users/users.h. The connection's own loop. */
#ifndef DW_RESP_ACCESS_H
#define DW_RESP_ACCESS_H

#include "replication/server/users/users.h"

struct conn;

/* Before its first command: it has come by the local socket; it has shown a client's certificate, verified, with this name (copied).
 * RESET goes back to that. A certificate that names no user leaves the connection to log in by password. */
void access_by_local_socket(struct conn *);
void access_by_certificate(struct conn *, const char *name);
/* Is it served? Always where no log-in is required. Cheap. */
bool access_granted(struct conn *);
uint32_t access_user_id(const struct conn *); /* for its commits; USER_ID_NOBODY without a log-in */
void access_forget(struct conn *);            /* it closes: gives up its log-in, and a proof that is under way */

#endif
