/* See repair_source.h. */
#include "replication/node/repair_source.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "replication/net/dns_cache.h"
#include "replication/stream/fetcher.h"
#include "replication/tls/tls.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define SLICE_MS 50

struct repair_source {
  struct env *env;
  uint32_t timeout_ms;
  size_t count;
  size_t kept; /* the peers before those of the last list */
  char peer[PEERS_MAX][ADDRESS_BYTES];
  struct tls_context *context; /* NULL: no TLS */
  bool tls_optional;
  /* the connection under way */
  int fd; /* -1: none */
  size_t at;
  struct fetcher *f;
  uint64_t heard_ns; /* a byte went or came */
  bool answered;     /* one has come */
  struct tls *tls;   /* NULL: it is plain */
  struct buf wire, plain;
};

/* ---- peers ---------------------------------------------------------------------------------------- */

static int add_list(struct repair_source *s, const char *list) {
  char name[ADDRESS_BYTES];
  while (list && address_next(&list, name)) {
    int rc = address_check_peer(name);
    if (rc) return rc;
    bool known = false;
    for (size_t i = 0; i < s->count; i++) known |= strcmp(s->peer[i], name) == 0;
    if (!known && s->count < PEERS_MAX) memcpy(s->peer[s->count++], name, sizeof name);
  }
  return DW_OK;
}

static const char *peer_name(void *ctx, size_t peer) {
  return ((struct repair_source *)ctx)->peer[peer];
}

/* ---- the connection ---------------------------------------------------------------------------------- */

static void hang_up(void *ctx) {
  struct repair_source *s = ctx;
  if (s->fd >= 0) close(s->fd);
  s->fd = -1;
  fetcher_destroy(s->f);
  s->f = NULL;
  tls_free(s->tls);
  s->tls = NULL;
  s->answered = false;
  buf_free(&s->wire), buf_free(&s->plain);
}

static uint64_t now_ns(const struct repair_source *s) {
  return s->env->ops->mono_ns(s->env);
}

/* Waits for the socket. DW_TIMEOUT after timeout_ms without anything, DW_CLOSED if told to stop. */
static int wait_for(struct repair_source *s, short events, const atomic_bool *stop, const char *what) {
  for (;;) {
    if (stop && atomic_load(stop)) return dw_fail(DW_CLOSED, "stopped");
    struct pollfd p = {.fd = s->fd, .events = events};
    int n = poll(&p, 1, SLICE_MS);
    if (n > 0) return DW_OK;
    if (n < 0 && errno != EINTR) return dw_fail_errno(errno, "poll");
    if (now_ns(s) - s->heard_ns >= s->timeout_ms * 1000000ull)
      return dw_fail(DW_TIMEOUT, "%s within %u ms", what, s->timeout_ms);
  }
}

static int connect_one(struct repair_source *s, const union dns_address *a, const atomic_bool *stop) {
  s->fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (s->fd < 0) return dw_fail_errno(errno, "socket");
  s->heard_ns = now_ns(s);
  if (connect(s->fd, &a->any, dns_address_size(a)) == 0) return DW_OK;
  if (errno != EINPROGRESS) return dw_fail_errno(errno, "cannot connect");
  int rc = wait_for(s, POLLOUT, stop, "no connection"), err = 0;
  socklen_t len = sizeof err;
  if (rc == DW_OK && getsockopt(s->fd, SOL_SOCKET, SO_ERROR, &err, &len) != 0) err = errno;
  return rc == DW_OK && err ? dw_fail_errno(err, "cannot connect") : rc;
}

static int dial(struct repair_source *s, size_t peer, const struct block_ask *ask, const atomic_bool *stop) {
  struct dns_answer found;
  int rc = dns_wait(s->peer[peer], DNS_FRESH, s->timeout_ms, stop, &found);
  if (rc) return dw_fail_prefix(rc == DW_INVALID ? DW_IO : rc, "cannot resolve the host name");
  rc = DW_IO;
  for (unsigned i = 0; rc && rc != DW_CLOSED && i < found.count; i++) {
    hang_up(s);
    rc = connect_one(s, &found.at[i], stop);
  }
  s->at = peer;
  struct fetcher_config cfg = {.node_id = ask->node_id, .cluster_id = ask->cluster_id, .incarnation = ask->incarnation};
  return rc ? rc : fetcher_create(&cfg, &s->f);
}

static int begin_tls(struct repair_source *s) {
  struct address a;
  (void)tls_context_refresh(
      s->context); /* where that fails the files of before hold, and the node's own context says so */
  int rc = address_parse(s->peer[s->at], &a);
  if (!rc) rc = tls_new(s->context, TLS_TO_NODE, a.host, a.host, &s->tls);
  return rc ? rc : tls_input(s->tls, NULL, 0, &s->plain, &s->wire);
}

/* Moves the question to `wire`, once the other end may have it. */
static int take_output(struct repair_source *s) {
  struct iovec iov;
  int rc = DW_OK;
  while (!rc && (!s->tls || tls_ready(s->tls)) && fetcher_output(s->f, &iov, 1) > 0) {
    size_t taken = iov.iov_len;
    rc = s->tls ? tls_encrypt(s->tls, &iov, 1, taken, &s->wire, &taken) : buf_append(&s->wire, iov.iov_base, taken);
    if (!rc) fetcher_drained(s->f, taken);
  }
  return rc;
}

static int write_some(struct repair_source *s) {
  while (s->wire.len) {
    ssize_t sent = send(s->fd, s->wire.data, s->wire.len, MSG_NOSIGNAL);
    if (sent < 0) return errno == EAGAIN || errno == EINTR ? 0 : errno;
    buf_consume(&s->wire, (size_t)sent);
    s->heard_ns = now_ns(s);
  }
  return 0;
}

static int take_input(struct repair_source *s, const uint8_t *in, size_t n) {
  s->answered = true;
  if (!s->tls) {
    fetcher_input(s->f, in, n);
    return DW_OK;
  }
  s->plain.len = 0;
  const int rc = tls_input(s->tls, in, n, &s->plain, &s->wire);
  if (rc) (void)write_some(s); /* the alert */
  if (!rc) fetcher_input(s->f, s->plain.data, s->plain.len);
  return rc == DW_CLOSED ? DW_IO : rc; /* which would mean that we were told to stop */
}

/* Writes what there is to write, reads what has come. Who has hung up may have said why. */
static int talk(struct repair_source *s) {
  uint8_t in[65536];
  int rc = take_output(s);
  if (rc) return rc;
  const int unwritten = write_some(s);
  ssize_t got = recv(s->fd, in, sizeof in, 0);
  if (got <= 0 && unwritten) return dw_fail_errno(unwritten, "the connection broke");
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return DW_OK;
  if (got < 0) return dw_fail_errno(errno, "the connection broke");
  s->heard_ns = now_ns(s);
  if (got > 0) return take_input(s, in, (size_t)got);
  fetcher_eof(s->f, s->tls && !s->answered ? "the peer does not use TLS on this port, or is shutting down" : NULL);
  return DW_OK;
}

static int converse(struct repair_source *s, const atomic_bool *stop) {
  s->heard_ns = now_ns(s);
  while (fetcher_state(s->f) == PEER_REQUEST_ASKED) {
    int rc = talk(s);
    if (rc) return rc;
    if (fetcher_state(s->f) != PEER_REQUEST_ASKED) break;
    rc = take_output(s); /* the handshake may be over by now */
    if (!rc) rc = wait_for(s, s->wire.len ? POLLIN | POLLOUT : POLLIN, stop, "no answer");
    if (rc) return rc;
  }
  const char *text;
  int rc = fetcher_state(s->f) == PEER_REQUEST_FAILED ? fetcher_error(s->f, &text) : DW_OK;
  return rc ? dw_fail(rc, "%s", text) : DW_OK;
}

static int ask_peer(struct repair_source *s, size_t peer, const struct block_ask *ask, const atomic_bool *stop,
                    bool with_tls) {
  int rc = DW_OK;
  if (s->fd < 0 && (rc = dial(s, peer, ask, stop)) == DW_OK && with_tls) rc = begin_tls(s);
  if (rc) return rc;
  fetcher_ask(s->f, &ask->from, ask->upto);
  return converse(s, stop);
}

/* As on the node's links: only where it has not begun with TLS at all. */
static bool plain_will_do(const struct repair_source *s, int rc) {
  return s->tls && s->tls_optional && ((rc == DW_IO && !s->answered) || tls_failure(s->tls) == TLS_PEER_IS_PLAIN);
}

static int fetch(void *ctx, size_t peer, const struct block_ask *ask, const atomic_bool *stop,
                 struct wal_block ***blocks, size_t *n) {
  struct repair_source *s = ctx;
  if (s->fd >= 0 && (s->at != peer || (s->tls && tls_recheck(s->tls)))) hang_up(s);
  int rc = ask_peer(s, peer, ask, stop, s->context != NULL);
  if (rc && plain_will_do(s, rc)) {
    hang_up(s);
    rc = ask_peer(s, peer, ask, stop, false);
  }
  if (rc == DW_OK) {
    fetcher_take(s->f, blocks, n);
    return DW_OK;
  }
  const struct dw_message why = dw_error_keep();
  hang_up(s);
  return dw_fail_again(rc, &why);
}

static size_t set_members(void *ctx, const char *const *addresses, size_t n) {
  struct repair_source *s = ctx;
  hang_up(s);
  s->count = s->kept;
  for (size_t i = 0; i < n; i++) (void)add_list(s, addresses[i]); /* a bad address only leaves that member out */
  return s->count;
}

/* ---- life ------------------------------------------------------------------------------------------- */

static void destroy(void *ctx) {
  struct repair_source *s = ctx;
  hang_up(s);
  tls_context_close(s->context);
  free(s);
}

int repair_source_create(struct env *env, const char *const *lists, size_t n, uint32_t timeout_ms,
                         struct block_source *out) {
  struct repair_source *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->env = env;
  s->timeout_ms = timeout_ms;
  s->fd = -1;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    s->kept = s->count;
    rc = add_list(s, lists[i]);
  }
  if (rc) {
    free(s);
    return rc;
  }
  *out = (struct block_source){.ctx = s,
                               .count = s->count,
                               .name = peer_name,
                               .fetch = fetch,
                               .set_members = set_members,
                               .rest = hang_up,
                               .destroy = destroy};
  return DW_OK;
}

int repair_source_secure(struct block_source *source, const dw_options *opt) {
  struct repair_source *s = source->ctx;
  const struct tls_settings settings = tls_settings_of(opt);
  s->tls_optional = opt->tls == DW_TLS_OPTIONAL;
  return tls_is_enabled(opt) ? tls_context_open(&settings, &s->context) : DW_OK;
}

void repair_source_free(struct block_source *s) {
  if (s->ctx) destroy(s->ctx);
  *s = (struct block_source){0};
}
