/* Accepts HTTP connections and passes them to libmicrohttpd. One thread runs the event loop, TLS and the connection
 * limits of preauth.h.
 *
 * A plain socket goes to libmicrohttpd once the client has sent data. A TLS connection is decrypted by tls.h and
 * relayed through a socket pair, because libmicrohttpd supports only GnuTLS.
 *
 * Every connection stays in a preauth queue for its whole life. It has HTTP_PATIENCE_MS for each request and
 * response. At the connection limit, each new connection evicts an existing one. */
#ifndef DW_HTTP_HTTP_ACCEPT_H
#define DW_HTTP_HTTP_ACCEPT_H

#include <microhttpd.h>

#include "replication/server/http/http.h"
#include "replication/server/http/http_auth.h"

struct http_acceptor;

/* Starts listening, with the same errors as http_server_start. The handler is called in the acceptor's thread. */
int http_acceptor_open(const struct http_options *, MHD_AccessHandlerCallback, void *arg, struct http_acceptor **out,
                       uint16_t *port);
void http_acceptor_close(struct http_acceptor *); /* waits for a running job */

/* Calls http_login for the handler's current request. On HTTP_PENDING the handler must not queue a response; it will
 * be called again. */
enum http_verdict http_acceptor_login(struct MHD_Connection *, const char *url, const char **why);

/* The part of a request that may wait for the disk. Jobs run one at a time, in the thread pool. */
struct http_job {
  void (*run)(struct http_job *);
  struct buf output; /* freed with the job */
  /* Private to http_accept.c. */
  struct http_job *next;
  struct http_conn *conn; /* NULL once the request has ended */
};

/* Returns the job of the handler's current request. The first call allocates it as the start of `size` zeroed bytes.
 * The handler may use it until it returns. Returns NULL if memory runs out or the connection is being closed. */
struct http_job *http_acceptor_job(struct MHD_Connection *, size_t size);
/* Queues that job. The handler must not queue a response; it is called again when the job has run or the connection is
 * being closed. The owner of the acceptor must have acquired the thread pool. */
void http_acceptor_run_job(struct MHD_Connection *);

#endif
