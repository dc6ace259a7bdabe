/* Accepting connections, and the limits on a client that has not authenticated yet. */
#ifndef DW_RESP_ACCEPT_H
#define DW_RESP_ACCEPT_H

#include "replication/server/resp/protocol/codec.h"

struct conn;
struct resp_loop;
struct resp_server;

void door_open(struct resp_loop *); /* sets up the loop's list of unauthenticated connections */
void door_close(struct resp_loop *);
int door_local_start(struct resp_server *);  /* opens the admin socket; call before the loops run */
void conn_adopt(struct resp_loop *, int fd); /* takes ownership of the socket */
/* True if the client began a TLS handshake on a port without TLS. The client has then been told. */
bool door_hears_tls(struct conn *);

/* Call these while conn.needs_login is set. */
bool door_passes(struct conn *); /* before each command; false: the client has logged in but exceeds --max-clients */
bool door_refuses(struct conn *, enum resp_result); /* true: the command is too large, and the error has been sent */
void door_watch(struct conn *);                     /* after the connection's commands have run */

#endif
