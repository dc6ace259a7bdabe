/* HTTP for operators: /metrics /healthz /readyz /status /events /primary /replica, and /: for browsers the page (status_page.h), for
 * programs a list of routes. One thread (http_accept.h) answers the health checks itself, and leaves the other pages, which may
 * wait for the disk, to the thread pool.
 * Where the node asks for a log-in, the four that load balancers need are free; the others are for users (http_auth.h). */
#ifndef DW_HTTP_SERVER_H
#define DW_HTTP_SERVER_H

#include "replication/server/metrics/metrics.h"

#define HTTP_PATIENCE_MS 15000u

struct http_options {
  const char *listen; /* "host:port", port 0: any */
  /* Fills what is asked for; a call for a health check must not block, and may run beside another call. Non-zero: answers 500. */
  int (*collect)(void *arg, struct node_view *);
  void *arg;
  _Atomic uint64_t max_staleness_ms; /* for /readyz, see node_ready */
  struct tls_context *tls;   /* these three outlive the server. NULL: no TLS */
  struct users *users;       /* NULL: everybody is served */
  struct audit *audit;       /* may be NULL */
  struct events *events;     /* these two as well, and may be NULL */
  const char *cluster_name;
  bool tls_required;
  _Atomic bool open_metrics; /* /metrics needs no log-in */
  uint32_t patience_ms; /* for a request and its answer, the handshake included; 0: HTTP_PATIENCE_MS */
  dw_log_fn log;        /* may be NULL */
  void *log_arg;
};

struct http_server;

/* DW_OK, DW_INVALID (address), DW_IO (can't bind: the message names the address), DW_NO_MEMORY. */
int http_server_start(const struct http_options *, struct http_server **);
uint16_t http_server_port(const struct http_server *);
uint64_t http_server_requests(const struct http_server *); /* so far; any thread */
void http_server_tune(struct http_server *, uint64_t max_staleness_ms, bool open_metrics); /* any thread */
void http_server_stop(struct http_server *);

#endif
