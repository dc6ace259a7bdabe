/* What stands between the HTTP port and libmicrohttpd's handler: a thread with a loop, the lobby (preauth.h), TLS.
 *
 *   plain   the socket itself goes to libmicrohttpd, once it has said something
 *   TLS     socket <-> tls.h <-> a pair of sockets <-> libmicrohttpd, which knows no other TLS than GnuTLS's
 *
 * Every connection stays in a line of the lobby: it has HTTP_PATIENCE_MS for each request and its answer, and when there are too many
 * one of them goes for each that comes.
 */
#ifndef DW_HTTP_DOOR_H
#define DW_HTTP_DOOR_H

#include <microhttpd.h>

#include "replication/server/http/http.h"
#include "replication/server/http/http_auth.h"

struct http_door;

/* Listens, as http_server_start. The handler is called in the door's thread. */
int http_door_open(const struct http_options *, MHD_AccessHandlerCallback, void *arg, struct http_door **out, uint16_t *port);
void http_door_close(struct http_door *);

/* For the handler: http_login for this request. With HTTP_PENDING it queues no response, and is called again. */
enum http_verdict http_door_login(struct MHD_Connection *, const char *url, const char **why);

#endif
