/* See preauth.h. */
#include "replication/server/security/preauth.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "replication/util/address.h"
#include "wal/base/env.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define MS 1000000ull
#define SLICE_NS MS
#define SWEEP_MS 100u
#define READ_BYTES 4096u
#define RECORD_HEAD_BYTES 5  /* TLS record header: type, version, length */
#define LOG_WINDOW_LINES 20u /* maximum refusals logged per LOG_WINDOW_NS */
#define LOG_WINDOW_NS (10000 * MS)

/* A connection that has not been handed to the owner yet. */
struct pending_conn {
  struct unauthenticated s;
  struct preauth *preauth;
  uv_poll_t poll;
  int fd;
  int awaited; /* the socket's SO_RCVLOWAT in bytes; 0 for the default */
  uint64_t placed_ns;
  struct tls *tls;
  struct buf plain, wire;
  char peer[ADDRESS_SOCKET_BYTES];
};

static void on_turn(uv_idle_t *);
static void on_sweep(uv_timer_t *);
static void on_ready(uv_poll_t *, int status, int events);

/* ---- logging --------------------------------------------------------------------------------------- */

static void say(const struct preauth *l, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void say(const struct preauth *l, const char *fmt, ...) {
  char line[700];
  va_list ap;
  const int n = snprintf(line, sizeof line, "%s: ", l->opt.name);
  va_start(ap, fmt);
  vsnprintf(line + n, sizeof line - (size_t)n, fmt, ap);
  va_end(ap);
  if (l->opt.log) l->opt.log(l->opt.log_arg, DW_LOG_WARN, line);
}

/* Removes the client's port, which differs for each connection. Otherwise the audit rate limiter could not group the
 * refusals (audit_rate_limit.h), and one retrying client would crowd out all others. */
static void without_port(const char *why, const char *peer, char *out, size_t cap) {
  const char *at = strstr(why, peer), *port = strrchr(peer, ':');
  if (at && port)
    snprintf(out, cap, "%.*s%s", (int)(at - why + (port - peer)), why, at + strlen(peer));
  else
    snprintf(out, cap, "%s", why);
}

void preauth_refused(struct preauth *l, const char *peer, const struct tls *tls, const char *why) {
  const uint64_t now = monotonic_ns();
  char reason[500];
  without_port(why, peer, reason, sizeof reason);
  audit_record(l->opt.audit,
               &(struct audit_event){.kind = AUDIT_REFUSAL,
                                     .event = "tls-refused",
                                     .via = l->opt.via,
                                     .address = peer,
                                     .certificate = tls && tls_peer(tls)->who.name[0] ? tls_peer(tls)->who.name : NULL,
                                     .why = reason});
  if (now - l->said_since_ns > LOG_WINDOW_NS) l->said_since_ns = now, l->said = 0;
  if (l->said == LOG_WINDOW_LINES) {
    l->unsaid++;
    return;
  }
  if (l->unsaid)
    say(l, "%u more connections were refused because of TLS errors; they were not logged individually", l->unsaid);
  l->said++, l->unsaid = 0;
  say(l, "%s; connection closed", why);
}

void preauth_refused_tls(struct preauth *l, const char *peer) {
  char why[160];
  snprintf(why, sizeof why, "%s tried to use TLS, but TLS is not enabled on this port (--tls)", peer);
  preauth_refused(l, peer, NULL, why);
}

/* ---- queues ---------------------------------------------------------------------------------------- */

void preauth_forget(struct preauth *l, struct unauthenticated *s) {
  if (s->line == PREAUTH_NONE) return;
  *(s->prev ? &s->prev->next : &l->lines[s->line].head) = s->next;
  *(s->next ? &s->next->prev : &l->lines[s->line].tail) = s->prev;
  l->lines[s->line].count--;
  l->count--;
  if (l->opt.total) atomic_fetch_sub(l->opt.total, 1);
  s->line = PREAUTH_NONE;
}

void preauth_watch(struct preauth *l, struct unauthenticated *s, enum preauth_queue line) {
  if (s->line == line) return;
  preauth_forget(l, s);
  s->line = line;
  s->prev = l->lines[line].tail;
  s->next = NULL;
  *(s->prev ? &s->prev->next : &l->lines[line].head) = s;
  l->lines[line].tail = s;
  l->lines[line].count++;
  l->count++;
  if (l->opt.total) atomic_fetch_add(l->opt.total, 1);
  if (!uv_is_active((uv_handle_t *)&l->sweep)) uv_timer_start(&l->sweep, on_sweep, SWEEP_MS, SWEEP_MS);
}

static void expel(struct preauth *l, struct unauthenticated *s, bool late) {
  preauth_forget(l, s);
  s->expel(s, late);
}

static void crowd_out(struct preauth *l, struct unauthenticated *s) {
  const uint64_t so_far = ++l->expelled; /* logged at 1, 2, 4, 8... */
  if (!(so_far & (so_far - 1)))
    say(l, "too many connections (%u) are not authenticated yet; closed %llu such connections so far to admit new ones",
        l->count, (unsigned long long)so_far);
  expel(l, s, false);
}

void preauth_evict(struct preauth *l) {
  unsigned longest = PREAUTH_SILENT;
  for (unsigned i = longest; i < PREAUTH_QUEUES; i++)
    if (l->lines[i].count > l->lines[longest].count) longest = i;
  if (l->count) crowd_out(l, l->lines[longest].head);
}

/* ---- admitting and closing ------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *h) {
  free(h->data);
}

/* Stops polling the socket, which may then be closed or handed over. */
static void release(struct pending_conn *g) {
  preauth_forget(g->preauth, &g->s);
  buf_free(&g->wire);
  uv_close((uv_handle_t *)&g->poll, on_closed);
}

static void leave(struct pending_conn *g) {
  const struct preauth_options *o = &g->preauth->opt;
  release(g);
  close(g->fd);
  tls_free(g->tls);
  buf_free(&g->plain);
  if (o->left) o->left(o->ctx);
}

static void admit(struct pending_conn *g) {
  struct admitted_conn e = {.fd = g->fd, .tls = g->tls, .plain = g->plain, .since_ns = g->s.since_ns};
  release(g);
  g->preauth->opt.admitted(g->preauth->opt.ctx, &e);
}

static void await(struct pending_conn *g, enum preauth_queue line, int events) {
  preauth_watch(g->preauth, &g->s, line);
  uv_poll_start(&g->poll, events, on_ready);
}

/* Closing a socket with unread input would discard the last message, so this waits for the peer to disconnect. */
static void send_away(struct pending_conn *g, const void *word, size_t n) {
  if (n) (void)send(g->fd, word, n, MSG_NOSIGNAL);
  shutdown(g->fd, SHUT_WR);
  tls_free(g->tls);
  g->tls = NULL;
  buf_free(&g->plain);
  buf_free(&g->wire);
  await(g, PREAUTH_LEAVING, UV_READABLE);
}

static void expel_pending(struct unauthenticated *s, bool late) {
  struct pending_conn *g = (struct pending_conn *)s;
  char why[160];
  if (late && g->tls) {
    snprintf(why, sizeof why, "%s did not finish the TLS handshake within %u ms", g->peer, g->preauth->opt.patience_ms);
    preauth_refused(g->preauth, g->peer, NULL, why);
  }
  leave(g);
}

/* ---- the first bytes ------------------------------------------------------------------------------- */

static bool gone(ssize_t n) {
  return n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR);
}

static void wake_at(struct pending_conn *g, int bytes) {
  g->awaited = bytes;
  setsockopt(g->fd, SOL_SOCKET, SO_RCVLOWAT, &(int){bytes ? bytes : 1}, sizeof(int));
}

/* Returns true if the first record has arrived. A wake-up with fewer bytes than awaited means that the peer has
 * disconnected, which the handshake will detect. */
static bool hello_is_whole(struct pending_conn *g, const uint8_t *head, ssize_t n) {
  int there = 0, need = RECORD_HEAD_BYTES + (n == RECORD_HEAD_BYTES ? head[3] << 8 | head[4] : 0);
  const bool whole = ioctl(g->fd, FIONREAD, &there) || there >= need || need == g->awaited ||
                     need > RECORD_HEAD_BYTES + (int)TLS_RECORD_BYTES;
  if (!whole || g->awaited) wake_at(g, whole ? 0 : need);
  return whole;
}

static void plain_has_come(struct pending_conn *g) {
  const struct preauth_options *o = &g->preauth->opt;
  char why[160];
  if (g->awaited) wake_at(g, 0);
  if (!o->tls_required) {
    admit(g);
    return;
  }
  snprintf(why, sizeof why, "%s sent unencrypted data to a port that requires TLS", g->peer);
  preauth_refused(g->preauth, g->peer, NULL, why);
  send_away(g, o->wants_tls, strlen(o->wants_tls));
}

static void look(struct pending_conn *g) {
  struct preauth *l = g->preauth;
  uint8_t head[RECORD_HEAD_BYTES];
  const ssize_t n = recv(g->fd, head, sizeof head, MSG_PEEK);
  if (gone(n)) leave(g); /* typical of a load balancer's health check */
  if (n <= 0) return;
  if (tls_sniff(head, (size_t)n) == TLS_IS_PLAIN) {
    plain_has_come(g);
  } else if (!l->opt.tls) {
    preauth_refused_tls(l, g->peer);
    send_away(g, TLS_NOT_HERE, TLS_NOT_HERE_BYTES);
  } else if (hello_is_whole(g, head, n)) {
    await(g, PREAUTH_HELLO, 0);
    uv_idle_start(&l->turn, on_turn);
  }
}

static void on_ready(uv_poll_t *h, int status, int events) {
  struct pending_conn *g = h->data;
  uint8_t dropped[READ_BYTES];
  (void)events;
  if (status < 0) {
    leave(g);
  } else if (g->s.line == PREAUTH_SILENT) {
    look(g);
  } else if (g->s.line == PREAUTH_LEAVING) {
    if (gone(recv(g->fd, dropped, sizeof dropped, 0))) leave(g);
  } else {
    await(g, PREAUTH_DUE, 0);
    uv_idle_start(&g->preauth->turn, on_turn);
  }
}

void preauth_accept(struct preauth *l, int fd) {
  struct sockaddr_storage from = {0};
  socklen_t n = sizeof from;
  struct pending_conn *g = calloc(1, sizeof *g);
  if (!g || getpeername(fd, (struct sockaddr *)&from, &n) || uv_poll_init(l->turn.loop, &g->poll, fd)) {
    free(g);
    close(fd);
    if (l->opt.left) l->opt.left(l->opt.ctx);
    return;
  }
  g->s = (struct unauthenticated){.since_ns = monotonic_ns(), .expel = expel_pending};
  g->preauth = l;
  g->fd = fd;
  g->poll.data = g;
  address_format((struct sockaddr *)&from, g->peer, sizeof g->peer);
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  await(g, PREAUTH_SILENT, UV_READABLE);
}

/* ---- handshakes ------------------------------------------------------------------------------------ */

static int hear(struct pending_conn *g) {
  uint8_t bytes[READ_BYTES];
  int rc = g->tls ? DW_OK : tls_new(g->preauth->opt.tls, TLS_FROM_CLIENT, g->peer, NULL, &g->tls);
  if (rc || g->wire.len) return rc;
  const ssize_t n = recv(g->fd, bytes, sizeof bytes, 0);
  if (gone(n))
    return dw_fail(
        DW_IO, "%s disconnected during the TLS handshake, perhaps because it does not accept this node's certificate",
        g->peer);
  rc = n > 0 ? tls_input(g->tls, bytes, (size_t)n, &g->plain, &g->wire) : DW_OK;
  return rc == DW_CLOSED && tls_ready(g->tls) ? DW_OK : rc; /* the client sent its data and closed at once */
}

static void step(struct pending_conn *g) {
  if (hear(g)) {
    preauth_refused(g->preauth, g->peer, g->tls, dw_last_error());
    send_away(g, g->wire.data, g->wire.len);
    return;
  }
  const ssize_t sent = g->wire.len ? send(g->fd, g->wire.data, g->wire.len, MSG_NOSIGNAL) : 0;
  if (sent > 0) buf_consume(&g->wire, (size_t)sent);
  if (sent < 0 && gone(sent))
    leave(g);
  else if (!g->wire.len && tls_ready(g->tls))
    admit(g);
  else
    await(g, PREAUTH_HANDSHAKE, g->wire.len ? UV_WRITABLE : UV_READABLE);
}

static bool place_is_free(struct preauth *l, uint64_t now) {
  if (l->lines[PREAUTH_HANDSHAKE].count < PREAUTH_HANDSHAKES) return true;
  for (struct unauthenticated *s = l->lines[PREAUTH_HANDSHAKE].head; s; s = s->next)
    if (now - ((struct pending_conn *)s)->placed_ns > PREAUTH_SLOT_MS * MS) {
      crowd_out(l, s);
      return true;
    }
  return false;
}

/* Handshakes in progress come before new ones. */
static struct pending_conn *next_pending(struct preauth *l, uint64_t now) {
  if (l->lines[PREAUTH_DUE].head) return (struct pending_conn *)l->lines[PREAUTH_DUE].head;
  struct pending_conn *g = (struct pending_conn *)l->lines[PREAUTH_HELLO].tail;
  if (!g || !place_is_free(l, now)) return NULL;
  g->placed_ns = now;
  return g;
}

static void on_turn(uv_idle_t *h) {
  struct preauth *l = h->data;
  const uint64_t began = monotonic_ns();
  const bool yields = l->served && began < l->yields_until_ns;
  uint64_t now = began;
  l->served = false;
  if (yields) return;
  for (struct pending_conn *g; now - began < SLICE_NS; now = monotonic_ns()) {
    if (!(g = next_pending(l, now))) {
      uv_idle_stop(h);
      break;
    }
    step(g);
  }
  l->yields_until_ns = now + (now - began);
}

/* ---- time ------------------------------------------------------------------------------------------ */

/* This may be an idle client without TLS, such as a pooled connection. The owner decides whether that is allowed. */
static bool may_stay_silent(const struct preauth *l, const struct unauthenticated *s) {
  return s->line == PREAUTH_SILENT && !l->opt.tls_required && !((const struct pending_conn *)s)->awaited;
}

static void on_sweep(uv_timer_t *h) {
  struct preauth *l = h->data;
  const uint64_t now = monotonic_ns();
  for (unsigned i = PREAUTH_SILENT; i < PREAUTH_QUEUES; i++)
    for (struct unauthenticated *s = l->lines[i].head, *next; s; s = next) {
      next = s->next;
      if (now < s->since_ns + l->opt.patience_ms * MS) continue;
      if (may_stay_silent(l, s))
        admit((struct pending_conn *)s);
      else
        expel(l, s, true);
    }
  if (l->lines[PREAUTH_HELLO].count) uv_idle_start(&l->turn, on_turn); /* a handshake slot may have become free */
  if (!l->count) uv_timer_stop(h);
}

void preauth_open(struct preauth *l, uv_loop_t *loop, const struct preauth_options *o) {
  *l = (struct preauth){.opt = *o};
  l->opt.tls_required &= o->tls != NULL;
  uv_idle_init(loop, &l->turn);
  uv_timer_init(loop, &l->sweep);
  l->turn.data = l->sweep.data = l;
}

void preauth_close(struct preauth *l) {
  for (unsigned i = PREAUTH_SILENT; i < PREAUTH_QUEUES; i++)
    while (l->lines[i].head) expel(l, l->lines[i].head, false);
  uv_close((uv_handle_t *)&l->turn, NULL);
  uv_close((uv_handle_t *)&l->sweep, NULL);
}
