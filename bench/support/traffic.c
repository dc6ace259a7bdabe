/* See traffic.h. */
#include "bench/support/traffic.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "replication/server/resp/protocol/codec.h"
#include "wal/base/status.h"

#define MAX_CLIENTS 64
#define REPLY_TIMEOUT_MS 120000
#define REPLY_TEXT_BYTES 4096 /* enough for the keys of one scan; the reader skips the rest of a reply */
#define NEVER UINT64_MAX

struct client {
  struct stream *stream;
  int fd, missing; /* `missing` counts the replies that have not arrived */
  bool followed_up, awaits_writable;
  uint64_t start_ns;
  struct buf out;
  struct resp_reader reader;
};

struct run {
  const struct server *server;
  int epoll, timer, count;
  uint64_t timer_ns;
  struct client clients[MAX_CLIENTS];
};

static void watch(const struct run *r, int operation, int fd, uint32_t events, struct client *c) {
  if (epoll_ctl(r->epoll, operation, fd, &(struct epoll_event){.events = events, .data.ptr = c}))
    bench_die("epoll_ctl: %s", strerror(errno));
}

static void connect_clients(struct run *r, struct stream *s) {
  for (int i = 0; i == 0 || i < s->clients; i++) {
    if (r->count == MAX_CLIENTS) bench_die("more than %d clients", MAX_CLIENTS);
    struct client *c = &r->clients[r->count++];
    *c = (struct client){.stream = s, .fd = server_connect(r->server), .reader.text_max = REPLY_TEXT_BYTES};
    watch(r, EPOLL_CTL_ADD, c->fd, EPOLLIN, c);
  }
}

static void flush(const struct run *r, struct client *c) {
  if (resp_lost()) bench_die("out of memory");
  const ssize_t n = send(c->fd, c->out.data, c->out.len, MSG_DONTWAIT | MSG_NOSIGNAL);
  if (n < 0 && errno != EAGAIN) server_die(r->server, "closed a connection");
  if (n > 0) buf_consume(&c->out, (size_t)n);
  if (c->awaits_writable == (c->out.len > 0)) return;
  c->awaits_writable = c->out.len > 0;
  watch(r, EPOLL_CTL_MOD, c->fd, c->awaits_writable ? EPOLLIN | EPOLLOUT : EPOLLIN, c);
}

static bool exhausted(const struct stream *s) {
  return s->limit && s->sent >= s->limit;
}

/* Sends the batches that are due. Returns the time at which the client needs another call, unless a reply comes. */
static uint64_t send_due(const struct run *r, struct client *c) {
  struct stream *s = c->stream;
  while (c->missing <= s->overlap && !exhausted(s)) {
    const uint64_t now = bench_ns(), before = s->sent;
    if (now < s->due_ns) return s->due_ns;
    for (int i = 0; (i == 0 || i < s->batch) && !exhausted(s); i++) c->missing += s->next(&c->out, s->sent++);
    c->start_ns = s->rate > 0 ? s->due_ns : now;
    c->followed_up = false;
    if (s->rate > 0) s->due_ns += (uint64_t)((double)(s->sent - before) * 1e9 / s->rate);
    flush(r, c);
  }
  return NEVER;
}

static void handle_reply(const struct run *r, struct client *c) {
  struct stream *s = c->stream;
  if (c->reader.has_error)
    bench_die("%s replied: %.*s", server_names[r->server->kind], (int)c->reader.text.len, (char *)c->reader.text.data);
  s->nils += c->reader.kind == '_';
  if (--c->missing || s->overlap) return;
  if (s->follow_up && !c->followed_up && s->follow_up(&c->out, &c->reader)) {
    c->followed_up = true;
    c->missing = 1;
    flush(r, c);
    return;
  }
  const uint64_t now = bench_ns();
  histogram_add(&s->latency, now - c->start_ns);
  if (s->pause_s > 0) s->due_ns = now + (uint64_t)(s->pause_s * 1e9);
}

static void receive(const struct run *r, struct client *c) {
  static uint8_t data[256 << 10];
  const ssize_t n = recv(c->fd, data, sizeof data, MSG_DONTWAIT);
  if (n < 0 && errno == EAGAIN) return;
  if (n <= 0) server_die(r->server, "closed a connection");
  for (size_t at = 0, used; at < (size_t)n; at += used) {
    bool complete;
    if (resp_reader_feed(&c->reader, data + at, (size_t)n - at, &used, &complete) != DW_OK)
      server_die(r->server, "sent an invalid reply");
    if (complete) handle_reply(r, c);
  }
}

/* Handles one round of socket events, and waits for them until `wake_ns` at the latest. */
static void poll_clients(struct run *r, uint64_t wake_ns) {
  struct epoll_event events[MAX_CLIENTS];
  if (wake_ns != r->timer_ns && wake_ns != NEVER) {
    const struct itimerspec at = {.it_value = {(time_t)(wake_ns / 1000000000), (long)(wake_ns % 1000000000)}};
    timerfd_settime(r->timer, TFD_TIMER_ABSTIME, &at, NULL);
    r->timer_ns = wake_ns;
  }
  const int n = epoll_wait(r->epoll, events, MAX_CLIENTS, REPLY_TIMEOUT_MS);
  if (n == 0) server_die(r->server, "stopped replying");
  for (int i = 0; i < n; i++) {
    struct client *c = events[i].data.ptr;
    if (!c) continue; /* the timer */
    if (events[i].events & EPOLLOUT) flush(r, c);
    if (events[i].events & ~(uint32_t)EPOLLOUT) receive(r, c);
  }
}

static bool replies_missing(const struct run *r) {
  for (int i = 0; i < r->count; i++)
    if (r->clients[i].missing) return true;
  return false;
}

static void run_until(struct run *r, const struct stream *load, uint64_t end_ns) {
  do {
    uint64_t wake_ns = end_ns;
    for (int i = 0; i < r->count; i++) {
      const uint64_t due_ns = send_due(r, &r->clients[i]);
      if (due_ns < wake_ns) wake_ns = due_ns;
    }
    poll_clients(r, wake_ns);
  } while (!exhausted(load) && bench_ns() < end_ns);
}

double traffic_run(const struct server *server, const struct traffic *t) {
  struct run r = {
      .server = server, .epoll = epoll_create1(EPOLL_CLOEXEC), .timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC)};
  watch(&r, EPOLL_CTL_ADD, r.timer, EPOLLIN | EPOLLET, NULL); /* edge-triggered, so the timer needs no read */
  connect_clients(&r, t->load);
  if (t->probe) connect_clients(&r, t->probe);

  const uint64_t start_ns = t->load->due_ns = bench_ns();
  const int intervals = t->intervals ? t->intervals : 1;
  for (int i = 0; i < intervals; i++) {
    run_until(&r, t->load, t->seconds > 0 ? start_ns + (uint64_t)(t->seconds * 1e9 * (i + 1) / intervals) : NEVER);
    if (t->intervals) t->on_interval(t->arg, i);
  }
  while (replies_missing(&r)) poll_clients(&r, NEVER);
  const double elapsed = (double)(bench_ns() - start_ns) / 1e9;

  for (int i = 0; i < r.count; i++) {
    close(r.clients[i].fd);
    buf_free(&r.clients[i].out);
    resp_reader_free(&r.clients[i].reader);
  }
  close(r.timer);
  close(r.epoll);
  return elapsed;
}
