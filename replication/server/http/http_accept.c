/* See http_accept.h. libmicrohttpd has no thread of its own. The event loop runs it when its epoll descriptor is
 * ready, or after it has been given a connection. */
#include "replication/server/http/http_accept.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/core/c_locale.h"
#include "replication/net/listener.h"
#include "replication/server/security/preauth.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"
#include "wal/base/thread_pool.h"

#define CONNECTIONS_MAX 256u
#define CONNECTIONS_MAX_TLS 128u /* three descriptors each */
#define REQUEST_BYTES_MAX 16384u
#define CHUNK_BYTES 16384u

struct http_conn {
  struct unauthenticated s;
  struct http_acceptor *acceptor;
  struct http_conn *prev, *next;
  struct http_caller caller;
  int given;                   /* the socket that libmicrohttpd owns and closes */
  struct MHD_Connection *conn; /* NULL before libmicrohttpd starts the connection and after it closes it */
  bool suspended, end_shown;
  atomic_bool may_resume; /* its password check or its job has ended */
  struct http_job *job;
  unsigned handles; /* open libuv handles; this and the fields below are only for TLS */
  struct tls *tls;
  struct side {
    int fd;
    uv_poll_t poll;
    struct buf unsent;
    bool ended; /* end of input was reached */
  } outer, inner;
};

struct http_acceptor {
  struct http_options opt;
  struct MHD_Daemon *daemon;
  uv_loop_t uv;
  uv_poll_t events; /* libmicrohttpd's */
  uv_idle_t soon;
  uv_async_t wake;
  struct listener listener;
  struct preauth preauth;
  struct http_conn *conns;
  pthread_t thread;
  atomic_bool stop;
  struct thread_pool_job worker;
  pthread_mutex_t jobs_mu; /* guards the next two fields, and the private fields of their jobs */
  struct http_job *queued, *running;
};

/* ---- running libmicrohttpd ------------------------------------------------------------------------- */

/* libmicrohttpd uses edge-triggered epoll and misses an EOF that arrives with the last bytes, so it would keep the
 * connection until the timeout. Shutting down a socket that is already at EOF is harmless and triggers a new event. */
static void signal_eofs(struct http_acceptor *d) {
  struct pollfd fds[CONNECTIONS_MAX];
  struct http_conn *of[CONNECTIONS_MAX];
  nfds_t n = 0;
  char byte;
  for (struct http_conn *v = d->conns; v && n < CONNECTIONS_MAX; v = v->next)
    if (v->conn && !v->end_shown) of[n] = v, fds[n++] = (struct pollfd){.fd = v->given, .events = POLLRDHUP};
  if (!n || poll(fds, n, 0) <= 0) return;
  for (nfds_t i = 0; i < n; i++)
    if (fds[i].revents && recv(fds[i].fd, &byte, 1, MSG_PEEK) == 0) {
      of[i]->end_shown = true;
      shutdown(fds[i].fd, SHUT_RD);
    }
}

static void on_soon(uv_idle_t *h) {
  struct http_acceptor *d = h->data;
  MHD_UNSIGNED_LONG_LONG ms;
  uv_idle_stop(h);
  MHD_run(d->daemon);
  signal_eofs(d);
  if (MHD_get_timeout(d->daemon, &ms) == MHD_YES && ms == 0) uv_idle_start(h, on_soon);
}

static void run_soon(struct http_acceptor *d) {
  if (!uv_is_closing((uv_handle_t *)&d->soon)) uv_idle_start(&d->soon, on_soon);
}

static void on_events(uv_poll_t *h, int status, int events) {
  (void)status, (void)events;
  on_soon(&((struct http_acceptor *)h->data)->soon);
}

/* ---- work in other threads ---- */

static void resume_soon(void *arg) {
  struct http_conn *v = arg;
  atomic_store(&v->may_resume, true);
  uv_async_send(&v->acceptor->wake);
}

static void free_job(struct http_job *job) {
  buf_free(&job->output);
  free(job);
}

static void run_jobs(void *arg) {
  C_LOCALE_GUARD;
  struct http_acceptor *d = arg;
  pthread_mutex_lock(&d->jobs_mu);
  for (struct http_job *job; (job = d->running = d->queued);) {
    d->queued = job->next;
    pthread_mutex_unlock(&d->jobs_mu);
    job->run(job);
    pthread_mutex_lock(&d->jobs_mu);
    if (job->conn)
      resume_soon(job->conn);
    else
      free_job(job);
  }
  pthread_mutex_unlock(&d->jobs_mu);
}

/* Returns the link to `job` in the queue, or else the queue's last link. Requires jobs_mu. */
static struct http_job **link_to(struct http_acceptor *d, const struct http_job *job) {
  struct http_job **link = &d->queued;
  while (*link && *link != job) link = &(*link)->next;
  return link;
}

/* The job leaves the queue, so the connection limit also limits the queue. run_jobs frees a job that is running. */
static void end_request(struct http_conn *v) {
  struct http_acceptor *d = v->acceptor;
  struct http_job *job = v->job;
  http_login_cancel(&v->caller);
  if (!job) return;
  v->job = NULL;
  pthread_mutex_lock(&d->jobs_mu);
  struct http_job **link = link_to(d, job);
  if (*link) *link = job->next;
  job->conn = NULL;
  if (job != d->running) free_job(job);
  pthread_mutex_unlock(&d->jobs_mu);
}

/* ---- closing a connection ---- */

static void free_if_over(struct http_conn *v) {
  if (v->conn || v->handles) return;
  preauth_forget(&v->acceptor->preauth, &v->s);
  *(v->prev ? &v->prev->next : &v->acceptor->conns) = v->next;
  if (v->next) v->next->prev = v->prev;
  end_request(v);
  tls_free(v->tls);
  buf_free(&v->outer.unsent);
  buf_free(&v->inner.unsent);
  free(v);
}

static void on_closed(uv_handle_t *h) {
  struct http_conn *v = h->data;
  v->handles--;
  free_if_over(v);
}

static void close_side(struct side *s) {
  if (s->fd < 0) return;
  if (s->poll.data) uv_close((uv_handle_t *)&s->poll, on_closed);
  close(s->fd);
  s->fd = -1;
}

static void resume(struct http_conn *v) {
  if (!v->suspended) return;
  v->suspended = false;
  MHD_resume_connection(v->conn);
  run_soon(v->acceptor);
}

/* libmicrohttpd sees EOF on its socket, and calls on_connection when it has finished with it. */
static void end(struct http_conn *v) {
  preauth_forget(&v->acceptor->preauth, &v->s);
  end_request(v);
  close_side(&v->outer);
  close_side(&v->inner);
  if (v->conn) shutdown(v->given, SHUT_RDWR);
  resume(v);
  free_if_over(v);
}

static void expel(struct unauthenticated *s, bool late) {
  (void)late;
  end((struct http_conn *)s);
}

/* ---- TLS ------------------------------------------------------------------------------------------- */

static bool would_block(void) {
  return errno == EAGAIN || errno == EINTR;
}

static bool send_unsent(struct side *s) {
  const ssize_t n = s->unsent.len ? send(s->fd, s->unsent.data, s->unsent.len, MSG_NOSIGNAL) : 0;
  if (n > 0) buf_consume(&s->unsent, (size_t)n);
  if (!s->unsent.len) buf_free(&s->unsent);
  return n >= 0 || would_block();
}

/* Backpressure: a side is read only after all earlier data has been forwarded. */
static bool can_read_outer(const struct http_conn *v) {
  return !v->outer.ended && !v->inner.unsent.len && !v->outer.unsent.len;
}
static bool can_read_inner(const struct http_conn *v) {
  return !v->inner.ended && !v->outer.unsent.len;
}

static int inwards(struct http_conn *v) {
  uint8_t bytes[CHUNK_BYTES];
  int rc = DW_OK;
  if (can_read_outer(v)) {
    const ssize_t n = recv(v->outer.fd, bytes, sizeof bytes, 0);
    if (n > 0) rc = tls_input(v->tls, bytes, (size_t)n, &v->inner.unsent, &v->outer.unsent);
    v->outer.ended = n == 0 || (n < 0 && !would_block()) || rc == DW_CLOSED;
  }
  if (rc && rc != DW_CLOSED) return rc;
  /* libmicrohttpd stopped reading, but its response must still be relayed */
  if (!send_unsent(&v->inner)) buf_free(&v->inner.unsent);
  if (v->outer.ended && !v->inner.unsent.len) shutdown(v->inner.fd, SHUT_WR);
  return DW_OK;
}

static int outwards(struct http_conn *v) {
  uint8_t bytes[CHUNK_BYTES];
  size_t taken;
  if (!can_read_inner(v)) return DW_OK;
  const ssize_t n = recv(v->inner.fd, bytes, sizeof bytes, 0);
  if (n > 0) return tls_encrypt(v->tls, &(struct iovec){bytes, (size_t)n}, 1, sizeof bytes, &v->outer.unsent, &taken);
  v->inner.ended = n == 0 || !would_block();
  if (v->inner.ended) tls_shutdown(v->tls, &v->outer.unsent);
  return DW_OK;
}

static void on_side(uv_poll_t *h, int status, int events);

static void watch_side(struct side *s, bool hears) {
  uv_poll_start(&s->poll, (hears ? UV_READABLE : 0) | (s->unsent.len ? UV_WRITABLE : 0), on_side);
}

static void on_leaving(uv_poll_t *h, int status, int events) {
  struct http_conn *v = h->data;
  uint8_t dropped[CHUNK_BYTES];
  (void)status, (void)events;
  const ssize_t n = recv(v->outer.fd, dropped, sizeof dropped, 0);
  if (n == 0 || (n < 0 && !would_block())) end(v);
}

/* Waits until the client closes the connection or times out. If we closed first, the client's TLS close_notify would
 * cause a TCP reset, which discards response data that the kernel has not sent yet. */
static void lingering_close(struct http_conn *v) {
  if (v->outer.ended || shutdown(v->outer.fd, SHUT_WR)) {
    end(v);
    return;
  }
  close_side(&v->inner);
  preauth_watch(&v->acceptor->preauth, &v->s, PREAUTH_LEAVING);
  uv_poll_start(&v->outer.poll, UV_READABLE, on_leaving);
}

static void relay(struct http_conn *v) {
  int rc = tls_recheck(v->tls);
  if (rc == DW_OK) rc = inwards(v);
  if (rc == DW_OK) rc = outwards(v);
  if (rc && tls_failure(v->tls) != TLS_PEER_CLOSED)
    preauth_refused(&v->acceptor->preauth, v->caller.peer, v->tls, dw_last_error());
  if (!send_unsent(&v->outer) || rc) {
    end(v);
  } else if (v->inner.ended && !v->outer.unsent.len) {
    lingering_close(v);
  } else {
    watch_side(&v->outer, can_read_outer(v));
    watch_side(&v->inner, can_read_inner(v));
  }
}

static void on_side(uv_poll_t *h, int status, int events) {
  (void)status, (void)events; /* recv and send will report any error */
  relay(h->data);
}

static bool open_side(struct http_conn *v, struct side *s) {
  if (uv_poll_init(&v->acceptor->uv, &s->poll, s->fd)) return false;
  s->poll.data = v;
  v->handles++;
  return true;
}

static bool open_relay(struct http_conn *v, const struct admitted_conn *e) {
  int pair[2];
  v->tls = e->tls;
  v->caller.certificate = tls_peer(e->tls)->who;
  v->outer.fd = e->fd;
  v->inner.unsent = e->plain;
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair)) return false;
  v->inner.fd = pair[0];
  v->given = pair[1];
  if (open_side(v, &v->outer) && open_side(v, &v->inner)) return true;
  close(v->given);
  return false;
}

/* ---- calls from the handler ---- */

static struct http_conn *conn_of(struct MHD_Connection *c) {
  const union MHD_ConnectionInfo *info = MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
  return info ? info->socket_context : NULL;
}

enum http_verdict http_acceptor_login(struct MHD_Connection *c, const char *url, const char **why) {
  struct http_conn *v = conn_of(c);
  *why = "the connection is being closed";
  if (!v || v->s.line == PREAUTH_NONE) return HTTP_UNAVAILABLE;
  const enum http_verdict verdict =
      http_login(&v->caller, MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_AUTHORIZATION), url, why);
  v->suspended = verdict == HTTP_PENDING;
  if (v->suspended) MHD_suspend_connection(c);
  preauth_watch(&v->acceptor->preauth, &v->s, v->suspended ? PREAUTH_PASSWORD : PREAUTH_LOGIN);
  return verdict;
}

struct http_job *http_acceptor_job(struct MHD_Connection *c, size_t size) {
  struct http_conn *v = conn_of(c);
  if (!v || v->s.line == PREAUTH_NONE) return NULL;
  if (!v->job && (v->job = calloc(1, size))) v->job->conn = v;
  return v->job;
}

void http_acceptor_run_job(struct MHD_Connection *c) {
  struct http_conn *v = conn_of(c);
  struct http_acceptor *d = v->acceptor;
  v->suspended = true;
  MHD_suspend_connection(c);
  pthread_mutex_lock(&d->jobs_mu);
  v->job->next = NULL;
  *link_to(d, NULL) = v->job;
  pthread_mutex_unlock(&d->jobs_mu);
  thread_pool_schedule(&d->worker);
}

/* ---- accepting connections ---- */

static void on_connection(void *arg, struct MHD_Connection *c, void **context,
                          enum MHD_ConnectionNotificationCode what) {
  struct http_conn *v = *context;
  if (what == MHD_CONNECTION_NOTIFY_CLOSED) {
    if (!v) return;
    v->conn = NULL;
    v->given = -1;
    free_if_over(v);
    return;
  }
  const int fd = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
  for (v = ((struct http_acceptor *)arg)->conns; v && v->given != fd;) v = v->next;
  if ((*context = v))
    v->conn = c;
  else
    shutdown(fd, SHUT_RDWR); /* the connection was evicted in the meantime */
}

static void on_answered(void *arg, struct MHD_Connection *c, void **state, enum MHD_RequestTerminationCode how) {
  struct http_acceptor *d = arg;
  struct http_conn *v = conn_of(c);
  (void)state, (void)how;
  if (!v || v->s.line == PREAUTH_NONE) return;
  end_request(v);
  d->preauth.served = true;
  preauth_forget(&d->preauth, &v->s);
  v->s.since_ns = monotonic_ns();
  preauth_watch(&d->preauth, &v->s, PREAUTH_LOGIN);
}

static void admitted(void *arg, struct admitted_conn *e) {
  struct http_acceptor *d = arg;
  struct sockaddr_storage from = {0};
  socklen_t n = sizeof from;
  struct http_conn *v = calloc(1, sizeof *v);
  if (!v || getpeername(e->fd, (struct sockaddr *)&from, &n)) {
    free(v);
    close(e->fd);
    tls_free(e->tls);
    buf_free(&e->plain);
    return;
  }
  v->s = (struct unauthenticated){.since_ns = e->since_ns, .expel = expel};
  v->caller = (struct http_caller){.users = d->opt.users, .audit = d->opt.audit, .ready = resume_soon, .arg = v};
  address_format((struct sockaddr *)&from, v->caller.peer, sizeof v->caller.peer);
  v->acceptor = d;
  v->given = e->fd;
  v->outer.fd = v->inner.fd = -1;
  if ((v->next = d->conns)) v->next->prev = v;
  d->conns = v;
  preauth_watch(&d->preauth, &v->s, PREAUTH_LOGIN);
  run_soon(d);
  v->handles++; /* keeps `v` alive if libmicrohttpd closes the connection immediately */
  const bool taken =
      (!e->tls || open_relay(v, e)) && MHD_add_connection(d->daemon, v->given, (struct sockaddr *)&from, n) == MHD_YES;
  v->handles--;
  if (!taken)
    end(v);
  else if (v->tls)
    relay(v);
}

static int on_taken(void *arg, int fd, const struct sockaddr *from) {
  struct http_acceptor *d = arg;
  (void)from;
  if (d->preauth.count >= (d->opt.tls ? CONNECTIONS_MAX_TLS : CONNECTIONS_MAX)) preauth_evict(&d->preauth);
  preauth_accept(&d->preauth, fd);
  return 0;
}

static void on_accept_failed(void *arg, const char *why) {
  (void)arg, (void)why; /* clients stay in the listen backlog until accept is retried */
}

/* ---- the loop -------------------------------------------------------------------------------------- */

static void close_handles(struct http_acceptor *d) {
  listener_close(&d->listener);
  preauth_close(&d->preauth);
  if (d->events.data) uv_close((uv_handle_t *)&d->events, NULL);
  if (d->wake.data) uv_close((uv_handle_t *)&d->wake, NULL);
  uv_close((uv_handle_t *)&d->soon, NULL);
}

static void on_wake(uv_async_t *h) {
  struct http_acceptor *d = h->data;
  for (struct http_conn *v = d->conns; v; v = v->next)
    if (atomic_exchange(&v->may_resume, false)) resume(v);
  if (atomic_load(&d->stop)) close_handles(d);
}

static void *run(void *arg) {
  C_LOCALE_GUARD;
  struct http_acceptor *d = arg;
  uv_run(&d->uv, UV_RUN_DEFAULT);
  if (!d->daemon) return NULL;
  MHD_run(d->daemon); /* processes the connections that were just resumed */
  MHD_stop_daemon(d->daemon);
  return NULL;
}

static void open_lobby(struct http_acceptor *d) {
  static const char wants_tls[] = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n"
                                  "this port wants TLS, but the request was not encrypted; use https://\n";
  const struct http_options *o = &d->opt;
  preauth_open(&d->preauth, &d->uv,
               &(struct preauth_options){.name = "HTTP",
                                         .via = "http",
                                         .tls = o->tls,
                                         .tls_required = o->tls_required,
                                         .wants_tls = wants_tls,
                                         .patience_ms = o->patience_ms ? o->patience_ms : HTTP_PATIENCE_MS,
                                         .audit = o->audit,
                                         .log = o->log,
                                         .log_arg = o->log_arg,
                                         .ctx = d,
                                         .admitted = admitted});
}

/* libmicrohttpd's connection limit is higher than ours, because it counts evicted connections until its next run. */
static bool start_daemon(struct http_acceptor *d, MHD_AccessHandlerCallback handler, void *arg) {
  d->daemon = MHD_start_daemon(
      MHD_USE_NO_LISTEN_SOCKET | MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME, 0, NULL, NULL, handler, arg,
      MHD_OPTION_CONNECTION_LIMIT, 4 * CONNECTIONS_MAX, MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)REQUEST_BYTES_MAX,
      MHD_OPTION_NOTIFY_CONNECTION, on_connection, d, MHD_OPTION_NOTIFY_COMPLETED, on_answered, d, MHD_OPTION_END);
  if (!d->daemon ||
      uv_poll_init(&d->uv, &d->events, MHD_get_daemon_info(d->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd))
    return false;
  d->events.data = d;
  uv_poll_start(&d->events, UV_READABLE, on_events);
  if (uv_async_init(&d->uv, &d->wake, on_wake)) return false;
  d->wake.data = d;
  return true;
}

static int start_listening(struct http_acceptor *d, uint16_t *port) {
  const struct listener_events ev = {.ctx = d, .taken = on_taken, .failed = on_accept_failed};
  int fd, rc = listener_bind(d->opt.listen, &fd, port);
  const int err = rc ? 0 : listener_open(&d->listener, &d->uv, fd, &ev);
  if (!err) return rc;
  close(fd);
  return dw_fail_errno(-err, "can't listen on %s", d->opt.listen);
}

int http_acceptor_open(const struct http_options *opt, MHD_AccessHandlerCallback handler, void *arg,
                       struct http_acceptor **out, uint16_t *port) {
  struct http_acceptor *d = calloc(1, sizeof *d);
  const int err = d ? uv_loop_init(&d->uv) : UV_ENOMEM;
  if (err) {
    free(d);
    return dw_fail_errno(-err, "HTTP: cannot create the event loop");
  }
  d->opt = *opt;
  d->worker = (struct thread_pool_job){.run = run_jobs, .arg = d};
  d->jobs_mu = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
  uv_idle_init(&d->uv, &d->soon);
  d->soon.data = d;
  open_lobby(d);
  int rc = start_listening(d, port);
  if (rc == DW_OK && !start_daemon(d, handler, arg))
    rc = dw_fail(DW_IO, "cannot start the HTTP server on %s", opt->listen);
  if (rc == DW_OK) rc = thread_start(&d->thread, run, d, "dw-http");
  if (rc == DW_OK) {
    *out = d;
    return DW_OK;
  }
  close_handles(d);
  run(d);
  uv_loop_close(&d->uv);
  free(d);
  return dw_fail_prefix(rc, "HTTP");
}

void http_acceptor_close(struct http_acceptor *d) {
  atomic_store(&d->stop, true);
  uv_async_send(&d->wake);
  pthread_join(d->thread, NULL);
  thread_pool_cancel(&d->worker);
  pthread_mutex_destroy(&d->jobs_mu);
  uv_loop_close(&d->uv);
  free(d);
}
