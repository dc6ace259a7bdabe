/* Handles a link until the peer is authenticated. See link.h.
 *
 * The loop only collects bytes. Workers run the TLS computations, at most LINK_HANDSHAKES at once, and the
 * connection is not read meanwhile. Bytes from an unauthenticated peer reach only tls_sniff and tls_input. */
#include <stdio.h>

#include "replication/node/link/link_internal.h"

static bool is_handshaking(const struct node_link *l) {
  return l->conn && !l->ended && l->phase == LINK_HANDSHAKING;
}

/* Messages show only the host, because the source port differs for each connection. */
static struct address address_of(const struct node_link *l) {
  struct address a;
  if (address_parse(l->address, &a) || !a.host[0]) snprintf(a.host, sizeof a.host, "localhost");
  return a;
}

static bool begin_tls(struct node_link *l) {
  const struct address a = address_of(l);
  const enum tls_role role = l->dialled ? TLS_TO_NODE : l->n->opt->may_follow ? TLS_FROM_FOLLOWER : TLS_FROM_NODE;
  if (tls_new(l->n->trust->tls, role, a.host, l->dialled ? a.host : NULL, &l->tls) == DW_OK) return true;
  link_end(l, "out of memory for TLS");
  return false;
}

/* ---- outcomes ------------------------------------------------------------------------------ */

static void hand_over(struct node_link *l, enum link_phase phase, struct buf *first) {
  l->phase = phase;
  if (l->dialled)
    l->ev->connected(l->owner, NULL);
  else
    serve_accepted(l->n, l, l->address);
  link_deliver(l, first->data, first->len);
  buf_free(&l->step.in), buf_free(&l->step.plain), buf_free(&l->step.said);
}

/* Called only if the peer never started TLS. A rejected certificate never leads to an unencrypted link. */
static void peer_is_plain(struct node_link *l, const char *why) {
  if (l->n->trust->required) {
    trust_note(l, why);
    link_end(l, why);
    return;
  }
  struct tp_conn *again = transport_connect(l->n->t, l->address, &link_events, l);
  if (!again) {
    link_end(l, "out of memory for a connection");
    return;
  }
  conn_close(l->conn);
  l->conn = again;
  l->phase = LINK_PLAIN;
  l->up = false;
}

void link_handshake_eof(struct node_link *l, const char *why) {
  const struct address a = address_of(l);
  char text[500];
  if (!is_handshaking(l)) return;
  if (l->dialled && !l->heard) { /* Releases without TLS support close the connection like this. */
    snprintf(text, sizeof text, "%s does not use TLS on this port, or is shutting down: %s", a.host, why);
    peer_is_plain(l, text);
    return;
  }
  snprintf(text, sizeof text, "%s aborted the TLS handshake: %s", a.host, why);
  link_end(l, text);
}

static void failed(struct node_link *l) {
  const enum tls_failure how = tls_failure(l->tls);
  const char *why = l->step.why.text;
  if (l->dialled && how == TLS_PEER_IS_PLAIN) {
    peer_is_plain(l, why);
    return;
  }
  (how == TLS_PEER_REFUSES || how == TLS_PEER_CLOSED ? trust_note : trust_refused)(l, why);
  link_end(l, why);
}

/* ---- steps ---------------------------------------------------------------------------------- */

static void step_run(void *link) { /* worker */
  struct node_link *l = link;
  struct link_step *s = &l->step;
  s->rc = tls_input(l->tls, s->in.data, s->in.len, &s->plain, &s->said);
  s->in.len = 0;
  if (s->rc) s->why = dw_error_keep();
}

static void step_done(void *link) {
  struct node_link *l = link;
  struct link_step *s = &l->step;
  const char *why = "out of memory for TLS";
  s->running = false;
  l->n->trust->steps--;
  transport_pump_again(l->n->t);
  if (!is_handshaking(l)) return;
  l->answered |= s->said.len > 0;
  conn_read(l->conn, true); /* Enable reading first, so that the peer's alert can still be read if the write fails. */
  const bool pushed = buf_append(&l->later, s->said.data, s->said.len) == DW_OK && link_push(l, &why) == DW_OK;
  s->said.len = 0;
  if (s->rc && !(tls_ready(l->tls) && tls_failure(l->tls) == TLS_PEER_CLOSED)) {
    failed(l);
  } else if (!pushed) {
    link_end(l, why);
  } else if (tls_ready(l->tls)) {
    int rc = tls_recheck(l->tls); /* The CA and revocation lists may have changed during the handshake. */
    if (!rc) rc = trust_guest(l);
    if (rc)
      link_refuse(l, rc, true);
    else
      hand_over(l, LINK_ENCRYPTED, &s->plain);
  }
}

/* Prefers outgoing links, then handshakes in progress, then the longest wait. */
static struct node_link *next_due(const struct trust *t) {
  struct node_link *best = NULL;
  for (struct node_link *l = t->links; l; l = l->next)
    if (is_handshaking(l) && l->step.due &&
        (!best || 2 * l->dialled + l->answered >= 2 * best->dialled + best->answered))
      best = l;
  return best;
}

static void start_steps(struct node *n) {
  struct node_link *l;
  while (n->trust->steps < LINK_HANDSHAKES && (l = next_due(n->trust))) {
    l->step.due = false;
    l->step.running = transport_work(n->t, step_run, step_done, l) == DW_OK;
    n->trust->steps += l->step.running;
    if (!l->step.running) link_end(l, "out of memory for TLS");
  }
}

/* ---- events --------------------------------------------------------------------------------- */

static void set_deadline(struct node_link *l) {
  l->deadline_ns = node_now(l->n) + l->n->opt->peer_timeout_ms * 1000000ull;
}

/* Evicts the oldest link of the larger group: silent links or started handshakes. A flood of either kind then cannot
 * evict a node that completes its handshake quickly. */
static void evict_unauthenticated(struct trust *t) {
  struct node_link *oldest[2] = {0};
  unsigned count[2] = {0};
  for (struct node_link *l = t->links; l; l = l->next) {
    if (!is_handshaking(l) || l->dialled) continue;
    const bool begun = l->answered || l->step.due || l->step.running;
    oldest[begun] = l;
    count[begun]++;
  }
  if (count[0] + count[1] <= LINK_MAX_UNAUTHENTICATED) return;
  t->refused++;
  link_close(oldest[count[1] > count[0]]);
}

void link_handshake_accepted(struct node_link *l) {
  set_deadline(l);
  conn_read(l->conn, true);
  evict_unauthenticated(l->n->trust);
}

void link_handshake_connected(struct node_link *l) {
  set_deadline(l);
  l->step.due = begin_tls(l);
}

/* Returns true if the bytes should be passed to TLS. */
static bool look_at_first_bytes(struct node_link *l) {
  const enum tls_sniffed speaks = tls_sniff(l->step.in.data, l->step.in.len);
  if (speaks != TLS_IS_PLAIN) return speaks == TLS_IS_TLS && begin_tls(l);
  if (l->n->trust->required)
    link_refuse(
        l,
        dw_fail(DW_INVALID,
                "%s sent unencrypted data to a port that requires TLS; give that node a certificate (--tls-dir)",
                address_of(l).host),
        true);
  else
    hand_over(l, LINK_PLAIN, &l->step.in);
  return false;
}

void link_handshake_input(struct node_link *l, const void *bytes, size_t n) {
  l->heard += n;
  if (buf_append(&l->step.in, bytes, n)) {
    link_end(l, "out of memory for TLS");
    return;
  }
  if (!l->tls && !look_at_first_bytes(l)) return;
  if (l->heard > TLS_HANDSHAKE_BYTES) {
    link_refuse(l, dw_fail(DW_INVALID, "the TLS handshake from %s is longer than 64 KiB", address_of(l).host), false);
    return;
  }
  conn_read(l->conn, false);
  l->step.due = true;
}

static void too_slow(struct node_link *l) {
  char why[400];
  snprintf(why, sizeof why, "%s did not finish the TLS handshake within %u ms", address_of(l).host,
           l->n->opt->peer_timeout_ms);
  (l->dialled ? trust_note : trust_refused)(l, why);
  link_end(l, why);
}

uint64_t link_handshake_pump(struct node *n, uint64_t now_ns) {
  uint64_t next = UINT64_MAX;
  for (struct node_link *l = n->trust->links; l; l = l->next) {
    if (!is_handshaking(l) || !l->deadline_ns) continue;
    if (n->stopping && !l->dialled)
      link_close(l);
    else if (now_ns >= l->deadline_ns)
      too_slow(l);
    else if (l->deadline_ns < next)
      next = l->deadline_ns;
  }
  start_steps(n);
  return next;
}
