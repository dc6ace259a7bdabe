/* See transport.h. libuv's part of it in one file, but for the listener.
 *
 * Memory: a connection has one uv_tcp_t per dialling attempt, freed in its close callback; the struct tp_conn itself
 * goes when it is closed and nothing of libuv refers to it any more (`holds`).
 */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "replication/net/dns_cache.h"
#include "replication/net/listener.h"
#include "replication/net/transport.h"
#include "replication/util/address.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define READ_BYTES 262144u
#define REST_BYTES 65536u /* of one asynchronous write: its end is the sign of progress that time-outs look at */
#define SEND_IOVECS 256
#define SILENT_SOCKETS 128u /* held open during an isolation; a new one replaces the oldest */
#define ISOLATED_TEXT "this node is isolated by a drill"

struct transport {
  uv_loop_t loop;
  uv_poll_t
      wake; /* on wake_fd. Not a uv_async_t: whom that wakes spins until the waker has come back from the kernel */
  int wake_fd;
  uv_prepare_t prepare;
  uv_check_t check;
  uv_timer_t timer;
  uv_idle_t again;
  struct listener listener;
  bool started, finished;
  pthread_t thread;
  atomic_bool woken;    /* a wake-up is under way */
  pthread_mutex_t turn; /* the loop holds it while it is awake */
  bool awake;           /* the loop's own: it does */
  struct transport_events ev;
  uint64_t armed_ns; /* what the timer is set to */
  char *read_buf;    /* READ_BYTES, shared: input is handed over before the next read */
  struct {
    uv_async_t changed; /* separate from `wake`, so that ordinary wake-ups check nothing */
    atomic_bool on;
    int fd[SILENT_SOCKETS];
    size_t count; /* of all that were put into fd */
  } isolation;
};

struct tp_conn {
  struct transport *t;
  uv_tcp_t *tcp; /* NULL: closed, or between attempts */
  const struct conn_events *ev;
  void *owner;
  int fd;                              /* of tcp */
  bool closed, reading, writing, dead; /* dead: eof was said */
  bool established;
  bool half_open; /* the peer has only ended its output, as far as is known */
  unsigned holds; /* libuv requests under way */
  size_t rest;    /* bytes of the write under way */
  uv_write_t write;
  uv_connect_t connect;
  uv_timer_t resolve; /* polls the DNS cache */
  char *address;      /* NULL: accepted, or resolved */
  struct dns_answer found;
  unsigned tried; /* addresses of `found` */
  char why[200];
};

struct job {
  uv_work_t req;
  void (*run)(void *);
  void (*done)(void *);
  void *arg;
};

static int fail_uv(int err, const char *what) {
  return dw_fail_errno(-err, "%s", what); /* libuv's errors are the system's, negative */
}

static void on_isolation_changed(uv_async_t *);
static void close_silent_sockets(struct transport *);
static void hold_silent_socket(struct transport *, int fd);

/* ---- the loop ------------------------------------------------------------------------------ */

/* What libuv calls while it polls begins with this: the loop is awake. */
static void wake_up(struct transport *t) {
  if (t->awake) return;
  pthread_mutex_lock(&t->turn);
  t->awake = true;
}

static void fall_asleep(struct transport *t) {
  if (!t->awake) return;
  t->awake = false;
  pthread_mutex_unlock(&t->turn);
}

bool transport_turn(struct transport *t) {
  return pthread_mutex_trylock(&t->turn) == 0;
}

void transport_turn_end(struct transport *t) {
  pthread_mutex_unlock(&t->turn);
}

static void pump(struct transport *t) {
  if (t->finished) return;
  t->ev.pump(t->ev.ctx);
  fall_asleep(t);
  if (t->ev.rest) t->ev.rest(t->ev.ctx);
}
static void on_wake(uv_poll_t *h, int status, int events) {
  struct transport *t = h->data;
  eventfd_t count;
  wake_up(t);
  (void)status, (void)events;
  (void)eventfd_read(t->wake_fd, &count);
  atomic_store(&t->woken, false); /* the pump that follows in this round sees what the waker did before */
}
static void on_prepare(uv_prepare_t *h) {
  struct transport *t = h->data;
  wake_up(t);
  uv_idle_stop(&t->again);
  pump(t);
}
static void on_check(uv_check_t *h) {
  wake_up(h->data);
  pump(h->data);
}
static void on_again(uv_idle_t *h) {
  (void)h;
}
static void on_timer(uv_timer_t *h) {
  struct transport *t = h->data;
  t->armed_ns = UINT64_MAX; /* the pump before the poll does what is due */
}

/* The first loop of a process makes a pipe for signals, and libuv ends the process where that fails. So there have to
 * be as many descriptors as a loop begins with. */
static int find_descriptors(void) {
  int pair[4][2], n = 0, err = 0;
  while (n < 4 && !err)
    if (pipe2(pair[n], O_CLOEXEC))
      err = -errno;
    else
      n++;
  while (n--) close(pair[n][0]), close(pair[n][1]);
  return err;
}

int transport_create(const struct transport_events *ev, struct transport **out) {
  struct transport *t = calloc(1, sizeof *t);
  if (!t) return dw_fail_nomem(sizeof *t);
  t->ev = *ev;
  t->armed_ns = UINT64_MAX;
  pthread_mutex_init(&t->turn, NULL);
  t->read_buf = malloc(READ_BYTES);
  int err = t->read_buf ? find_descriptors() : UV_ENOMEM;
  if (!err) err = uv_loop_init(&t->loop);
  if (err) {
    free(t->read_buf);
    free(t);
    return fail_uv(err, "cannot start the network event loop");
  }
  t->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  err = t->wake_fd < 0 ? -errno : uv_poll_init(&t->loop, &t->wake, t->wake_fd);
  if (!err && (err = uv_async_init(&t->loop, &t->isolation.changed, on_isolation_changed))) {
    uv_close((uv_handle_t *)&t->wake, NULL);
    uv_run(&t->loop, UV_RUN_DEFAULT); /* finishes that close */
  }
  if (err) {
    if (t->wake_fd >= 0) close(t->wake_fd);
    uv_loop_close(&t->loop);
    free(t->read_buf);
    free(t);
    return fail_uv(err, "cannot start the network event loop");
  }
  uv_prepare_init(&t->loop, &t->prepare);
  uv_check_init(&t->loop, &t->check);
  uv_timer_init(&t->loop, &t->timer);
  uv_idle_init(&t->loop, &t->again);
  t->loop.data = t->wake.data = t->prepare.data = t->check.data = t->timer.data = t->again.data = t;
  uv_poll_start(&t->wake, UV_READABLE, on_wake);
  uv_prepare_start(&t->prepare, on_prepare);
  uv_check_start(&t->check, on_check);
  *out = t;
  return DW_OK;
}

/* libuv writes to sockets without MSG_NOSIGNAL: SIGPIPE, which goes to the writing thread, must not find it willing
 * (nor may a library change what the process does with it). thread_start has seen to that. libuv's workers inherit it
 * from here. */
static void *loop_main(void *arg) {
  struct transport *t = arg;
  uv_run(&t->loop, UV_RUN_DEFAULT);
  fall_asleep(t);
  return NULL;
}

int transport_start(struct transport *t) {
  int rc = thread_start(&t->thread, loop_main, t, "dw-loop");
  t->started = rc == DW_OK;
  return rc;
}

void transport_wake(struct transport *t) {
  if (!atomic_exchange(&t->woken, true)) (void)eventfd_write(t->wake_fd, 1);
}

void transport_pump_at(struct transport *t, uint64_t at_ns, uint64_t now_ns) {
  if (at_ns == t->armed_ns || t->finished) return;
  t->armed_ns = at_ns;
  if (at_ns == UINT64_MAX) {
    uv_timer_stop(&t->timer);
    return;
  }
  uv_update_time(&t->loop); /* now_ns is younger than the loop's own reading */
  uv_timer_start(&t->timer, on_timer, at_ns > now_ns ? (at_ns - now_ns + 999999) / 1000000 : 0, 0);
}

void transport_prefetch(const char *address) {
  dns_prefetch(address);
}

void transport_pump_again(struct transport *t) {
  if (!t->finished) uv_idle_start(&t->again, on_again);
}

void transport_finish(struct transport *t) {
  if (t->finished) return;
  t->finished = true;
  transport_stop_listening(t);
  uv_handle_t *handles[] = {(uv_handle_t *)&t->wake,  (uv_handle_t *)&t->prepare, (uv_handle_t *)&t->check,
                            (uv_handle_t *)&t->timer, (uv_handle_t *)&t->again,   (uv_handle_t *)&t->isolation.changed};
  for (size_t i = 0; i < sizeof handles / sizeof *handles; i++) uv_close(handles[i], NULL);
}

void transport_destroy(struct transport *t) {
  if (!t) return;
  if (t->started) {
    pthread_join(t->thread, NULL);
  } else { /* never ran: close the handles here */
    transport_finish(t);
    uv_run(&t->loop, UV_RUN_DEFAULT);
    fall_asleep(t);
  }
  uv_loop_close(&t->loop);
  close_silent_sockets(t);
  close(t->wake_fd);
  pthread_mutex_destroy(&t->turn);
  free(t->read_buf);
  free(t);
}

/* ---- jobs ---------------------------------------------------------------------------------- */

static void job_run(uv_work_t *req) {
  struct job *j = req->data;
  j->run(j->arg);
}

static void job_done(uv_work_t *req, int status) {
  struct job *j = req->data;
  wake_up(req->loop->data);
  (void)status; /* never cancelled */
  j->done(j->arg);
  free(j);
}

int transport_work(struct transport *t, void (*run)(void *), void (*done)(void *), void *arg) {
  struct job *j = malloc(sizeof *j);
  if (!j) return dw_fail_nomem(sizeof *j);
  *j = (struct job){.run = run, .done = done, .arg = arg};
  j->req.data = j;
  int err = uv_queue_work(&t->loop, &j->req, job_run, job_done);
  if (err) {
    free(j);
    return fail_uv(err, "cannot queue a background job");
  }
  return DW_OK;
}

/* ---- listening ----------------------------------------------------------------------------- */

static int conn_open(struct transport *t, struct tp_conn **out) {
  struct tp_conn *c = calloc(1, sizeof *c);
  if (!c) return UV_ENOMEM;
  c->t = t;
  c->write.data = c->connect.data = c;
  *out = c;
  return 0;
}

static int conn_socket(struct tp_conn *c) {
  uv_tcp_t *tcp = malloc(sizeof *tcp);
  if (!tcp) return UV_ENOMEM;
  int err = uv_tcp_init(&c->t->loop, tcp);
  if (err) {
    free(tcp);
    return err;
  }
  tcp->data = c;
  c->tcp = tcp;
  return 0;
}

static void conn_tune(struct tp_conn *c) {
  if (uv_fileno((const uv_handle_t *)c->tcp, &c->fd)) c->fd = -1;
  c->established = true;
  fork_guard_add_fd(c->fd); /* a child that kept it would hide this process's death from the peer */
  uv_tcp_nodelay(c->tcp, 1);
  uv_tcp_keepalive(c->tcp, 1, 30);
}

static int take_over(struct transport *t, int fd, struct tp_conn **out) {
  struct tp_conn *c;
  int err = conn_open(t, &c);
  if (err) return err;
  err = conn_socket(c);
  if (err) {
    free(c);
    return err;
  }
  err = uv_tcp_open(c->tcp, fd);
  if (err) {
    conn_close(c);
    return err;
  }
  conn_tune(c);
  *out = c;
  return 0;
}

static int on_taken(void *ctx, int fd, const struct sockaddr *from) {
  struct transport *t = ctx;
  wake_up(t);
  struct tp_conn *c;
  char name[ADDRESS_SOCKET_BYTES];
  if (t->isolation.on) {
    hold_silent_socket(t, fd);
    return 0;
  }
  int err = take_over(t, fd, &c);
  if (err) return err;
  address_format(from, name, sizeof name);
  t->ev.accepted(t->ev.ctx, c, name);
  return 0;
}

static void on_accept_failed(void *ctx, const char *why) {
  struct transport *t = ctx;
  wake_up(t);
  t->ev.accept_failed(t->ev.ctx, why);
}

int transport_listen(struct transport *t, const char *address, uint16_t *port) {
  int fd, rc = listener_bind(address, &fd, port);
  if (rc) return rc;
  const struct listener_events ev = {.ctx = t, .taken = on_taken, .failed = on_accept_failed};
  int err = listener_open(&t->listener, &t->loop, fd, &ev);
  if (!err) return DW_OK;
  close(fd);
  return dw_fail_errno(-err, "can't listen on %s", address);
}

void transport_stop_listening(struct transport *t) {
  listener_close(&t->listener);
}

/* ---- connections --------------------------------------------------------------------------- */

static void conn_release(struct tp_conn *c) {
  if (!c->closed || c->holds) return;
  free(c);
}

static void on_tcp_closed(uv_handle_t *h) {
  struct tp_conn *c = h->data;
  free(h);
  c->holds--;
  conn_release(c);
}

static void drop_socket(struct tp_conn *c) {
  if (!c->tcp) return;
  if (c->established) fork_guard_remove_fd(c->fd);
  c->holds++;
  uv_close((uv_handle_t *)c->tcp, on_tcp_closed);
  c->tcp = NULL;
}

static void on_resolve_closed(uv_handle_t *h) {
  struct tp_conn *c = h->data;
  c->holds--;
  conn_release(c);
}

static void stop_resolving(struct tp_conn *c) {
  if (!c->address) return;
  free(c->address);
  c->address = NULL;
  uv_close((uv_handle_t *)&c->resolve, on_resolve_closed);
}

void conn_close(struct tp_conn *c) {
  if (!c || c->closed) return;
  c->closed = true;
  drop_socket(c);
  stop_resolving(c);
  conn_release(c);
}

static void say_eof(struct tp_conn *c, const char *why) {
  if (c->closed || c->dead) return;
  c->dead = true;
  conn_read(c, false);
  c->ev->eof(c->owner, why);
}

void conn_attach(struct tp_conn *c, const struct conn_events *ev, void *owner) {
  c->ev = ev;
  c->owner = owner;
}

static void on_alloc(uv_handle_t *h, size_t hint, uv_buf_t *buf) {
  struct tp_conn *c = h->data;
  (void)hint;
  wake_up(c->t);
  *buf = uv_buf_init(c->t->read_buf, READ_BYTES);
}

/* libuv reports a reset as the end of the input if it arrives together with data. */
static bool was_reset(const struct tp_conn *c) {
  int error = 0;
  return getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error}) == 0 && error == ECONNRESET;
}

static void on_read(uv_stream_t *s, ssize_t n, const uv_buf_t *buf) {
  struct tp_conn *c = s->data;
  wake_up(c->t);
  if (c->closed || n == 0) return;
  c->half_open = n == UV_EOF && !was_reset(c);
  if (n < 0)
    say_eof(c, n == UV_EOF ? "closed the connection" : uv_strerror((int)n));
  else
    c->ev->input(c->owner, buf->base, (size_t)n);
}

void conn_read(struct tp_conn *c, bool on) {
  if (!c->tcp || on == c->reading) return;
  if (on && (c->dead || c->closed)) return;
  c->reading = on;
  if (on)
    uv_read_start((uv_stream_t *)c->tcp, on_alloc, on_read);
  else
    uv_read_stop((uv_stream_t *)c->tcp);
}

static void on_written(uv_write_t *req, int status) {
  struct tp_conn *c = req->data;
  wake_up(c->t);
  c->writing = false;
  c->holds--;
  if (c->closed) {
    conn_release(c);
  } else if (status) {
    c->half_open = false;
    say_eof(c, uv_strerror(status));
  } else {
    c->ev->drained(c->owner, c->rest);
  }
}

/* The bytes behind the first `done` of iov, at most REST_BYTES. */
static int start_rest(struct tp_conn *c, const struct iovec *iov, int n, size_t done) {
  uv_buf_t bufs[SEND_IOVECS];
  unsigned count = 0;
  c->rest = 0;
  for (int i = 0; i < n && c->rest < REST_BYTES && count < SEND_IOVECS; i++) {
    if (done >= iov[i].iov_len) {
      done -= iov[i].iov_len;
      continue;
    }
    size_t len = iov[i].iov_len - done;
    if (len > REST_BYTES - c->rest) len = REST_BYTES - c->rest;
    bufs[count++] = uv_buf_init((char *)iov[i].iov_base + done, (unsigned)len);
    c->rest += len;
    done = 0;
  }
  int err = count ? uv_write(&c->write, (uv_stream_t *)c->tcp, bufs, count, on_written) : 0;
  if (err || !count) return err;
  c->writing = true;
  c->holds++;
  return 0;
}

bool conn_can_send(const struct tp_conn *c) {
  return c->tcp && (!c->dead || c->half_open);
}

bool conn_addresses(const struct tp_conn *c, char *local, char *remote, size_t cap) {
  struct sockaddr_storage here, there;
  int here_size = sizeof here, there_size = sizeof there;
  if (!c->tcp || uv_tcp_getsockname(c->tcp, (struct sockaddr *)&here, &here_size) ||
      uv_tcp_getpeername(c->tcp, (struct sockaddr *)&there, &there_size))
    return false;
  address_format((struct sockaddr *)&here, local, cap);
  address_format((struct sockaddr *)&there, remote, cap);
  return true;
}

void conn_end_sending(struct tp_conn *c) {
  if (c->tcp) (void)shutdown(c->fd, SHUT_WR); /* if the socket has failed, eof() follows */
}

ssize_t conn_send(struct tp_conn *c, const struct iovec *iov, int n, const char **why) {
  if (c->writing || !conn_can_send(c) || n <= 0) return 0;
  if (n > SEND_IOVECS) n = SEND_IOVECS;
  uv_buf_t bufs[SEND_IOVECS];
  size_t total = 0, budget = 64u << 20; /* an iovec's length is an unsigned int to libuv: whole blocks fit */
  for (int i = 0; i < n; i++) {
    size_t len = iov[i].iov_len < budget ? iov[i].iov_len : budget;
    bufs[i] = uv_buf_init(iov[i].iov_base, (unsigned)len);
    total += iov[i].iov_len;
    budget -= len;
    if (len < iov[i].iov_len) {
      n = i + 1;
      break;
    }
  }
  int did = uv_try_write((uv_stream_t *)c->tcp, bufs, (unsigned)n);
  /* Whoever hangs up with bytes of ours unread resets the connection, and may have said why: those last words are still
   * to be read, and the end comes behind them. */
  if (c->reading && (did == UV_EPIPE || did == UV_ECONNRESET)) return 0;
  if (did < 0 && did != UV_EAGAIN) {
    *why = uv_strerror(did);
    return -1;
  }
  size_t done = did < 0 ? 0 : (size_t)did;
  if (done == total) return did;
  int err = start_rest(c, iov, n, done);
  if (err) {
    *why = uv_strerror(err);
    return -1;
  }
  return (ssize_t)done;
}

size_t conn_send_now(struct tp_conn *c, const struct iovec *iov, int n) {
  const struct msghdr m = {.msg_iov = (struct iovec *)iov, .msg_iovlen = (size_t)n};
  if (c->writing || !c->tcp || c->dead || n <= 0) return 0;
  ssize_t did = sendmsg(c->fd, &m, MSG_DONTWAIT | MSG_NOSIGNAL);
  return did < 0 ? 0 : (size_t)did;
}

bool conn_writing(const struct tp_conn *c) {
  return c->writing;
}

/* ---- dialling ------------------------------------------------------------------------------ */

static void dial_next(struct tp_conn *c);

static void dial_failed(struct tp_conn *c, int err) {
  snprintf(c->why, sizeof c->why, "%s", uv_strerror(err));
  drop_socket(c);
  dial_next(c);
}

static void on_connect(uv_connect_t *req, int status) {
  struct tp_conn *c = req->data;
  wake_up(c->t);
  c->holds--;
  if (c->closed) {
    conn_release(c);
  } else if (status || c->t->isolation.on) {
    dial_failed(c, status ? status : UV_ENETUNREACH);
  } else {
    conn_tune(c);
    c->ev->connected(c->owner, NULL);
  }
}

static void dial_next(struct tp_conn *c) {
  const bool isolated = c->t->isolation.on;
  if (isolated) snprintf(c->why, sizeof c->why, ISOLATED_TEXT);
  if (isolated || c->tried == c->found.count) {
    c->dead = true;
    c->holds++; /* the owner closes it while it reads why */
    c->ev->connected(c->owner, c->why);
    c->holds--;
    conn_release(c);
    return;
  }
  const struct sockaddr *to = &c->found.at[c->tried++].any;
  int err = conn_socket(c);
  if (!err) err = uv_tcp_connect(&c->connect, c->tcp, to, on_connect);
  if (err)
    dial_failed(c, err);
  else
    c->holds++;
}

static void on_resolve(uv_timer_t *h) {
  struct tp_conn *c = h->data;
  wake_up(c->t);
  const int rc = dns_find(c->address, DNS_FRESH, &c->found);
  if (rc == DW_WOULD_BLOCK) {
    uv_timer_start(h, on_resolve, c->found.retry_ms, 0);
    return;
  }
  if (rc) dw_error_copy(c->why, sizeof c->why);
  stop_resolving(c);
  dial_next(c);
}

struct tp_conn *transport_connect(struct transport *t, const char *address, const struct conn_events *ev, void *owner) {
  struct address a;
  struct tp_conn *c;
  if (address_parse(address, &a) || conn_open(t, &c)) return NULL;
  conn_attach(c, ev, owner);
  c->address = strdup(address);
  if (!c->address) {
    free(c);
    return NULL;
  }
  uv_timer_init(&t->loop, &c->resolve);
  c->resolve.data = c;
  uv_timer_start(&c->resolve, on_resolve, 0, 0);
  c->holds++;
  return c;
}

/* ---- isolation ----------------------------------------------------------------------------- */

/* A closed socket would tell the peer at once, which a lost site does not. */
static void hold_silent_socket(struct transport *t, int fd) {
  int *slot = &t->isolation.fd[t->isolation.count % SILENT_SOCKETS];
  if (t->isolation.count++ >= SILENT_SOCKETS) close(*slot);
  *slot = fd;
}

static void close_silent_sockets(struct transport *t) {
  for (size_t i = 0; i < t->isolation.count && i < SILENT_SOCKETS; i++) close(t->isolation.fd[i]);
  t->isolation.count = 0;
}

static void cut_connection(uv_handle_t *h, void *transport) {
  if (h->type != UV_TCP || uv_is_closing(h)) return;
  struct tp_conn *c = h->data;
  if (!c->established) return;
  const int copy = fcntl(c->fd, F_DUPFD_CLOEXEC, 0);
  if (copy >= 0) hold_silent_socket(transport, copy);
  say_eof(c, ISOLATED_TEXT);
}

static void on_isolation_changed(uv_async_t *h) {
  struct transport *t = h->loop->data;
  wake_up(t);
  if (t->isolation.on)
    uv_walk(&t->loop, cut_connection, t);
  else
    close_silent_sockets(t);
}

void transport_isolate(struct transport *t, bool on) {
  t->isolation.on = on;
  (void)uv_async_send(&t->isolation.changed);
}
