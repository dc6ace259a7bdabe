/* Accepting connections, and the limits on a client that has not authenticated yet. */
#ifndef DW_RESP_ACCEPT_H
#define DW_RESP_ACCEPT_H

#include "replication/server/resp/protocol/codec.h"

struct conn;
struct resp_loop;
struct resp_server;

void accept_open(struct resp_loop *); /* sets up the loop's list of unauthenticated connections */
void accept_close(struct resp_loop *);
int accept_start_admin_socket(struct resp_server *); /* opens the admin socket; call before the loops run */
void conn_adopt(struct resp_loop *, int fd);         /* takes ownership of the socket */
/* True if the client began a TLS handshake on a port without TLS. The client has then been told. */
bool accept_reject_tls(struct conn *);

/* Call these while conn.needs_login is set. */
bool accept_admit(struct conn *); /* before each command; false: the client has logged in but exceeds --max-clients */
bool accept_reject_oversized(struct conn *,
                             enum resp_result); /* true: the command is too large, and the error has been sent */
void accept_watch_login(struct conn *);         /* after the connection's commands have run */

#endif
