/* Connections: bytes in, commands one after the other, replies out.
 *
 *   socket -> in -> parser -> resp_dispatch -> out -> socket
 *
 * Commands run until the input has no whole one left, one of them must wait (block), or the peer does not read its
 * replies (OUT_SOFT). Then the rest of the input stays where it is, and once there is more than a little of it the
 * socket is not read either: back-pressure down to the client. A client that does not read at all may be blocked in
 * sending, so its commands go on and its replies are buffered, up to a limit (conn_unread_replies.c).
 *
 * A command that is over a limit, or that there is no memory for, is answered and dropped as it comes: clients send all
 * of a command before they read. For the same reason a connection whose last word is said is not closed at once, which
 * would take back what the peer has yet to read: it hears that no more will come, and what it still sends is dropped
 * (BLOCK_END).
 *
 * A peer that has closed its side still gets its answers. It may be gone for good, which can't be told from that: so
 * nothing is waited for on its behalf any more (WAIT, DW.WAIT, BLPOP, a DW.READ that may wait), it hears how things
 * stand.
 *
 * How a connection comes about, and what holds until it has logged in: accept.c. What TLS adds: conn_encrypt.c.
 */
#include "replication/server/resp/conn.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "replication/server/resp/accept.h"
#include "replication/server/resp/admin/backup_commands.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/exec/reads/large_read.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/feed/feed_commands.h"
#include "replication/server/resp/shards/export_commands.h"
#include "replication/server/resp/links/link_commands.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/exec/closing.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/reply_mode.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

#define END_MS 10000u          /* how long a peer may take to hang up once all is said... */
#define END_BYTES (1ull << 30) /* ... and how much it may still send */
#define TURNED_AWAY 256u       /* of those that --max-clients keeps out so many are waited for, of each loop */

static void run_commands(struct conn *c);

void conn_unref(struct conn *c) {
  if (--c->refs) return;
  budget_update(&c->s->memory, &c->memory.held, 0);
  if (c->blocking.waiter) waiter_free(c->blocking.waiter);
  cold_keys_discard(c);
  large_read_discard(c);
  large_write_discard(c);
  large_command_free(c);
  backup_release_checkpoint(c);
  feed_reader_close(c);
  slot_export_close(c);
  link_sender_close(c);
  auth_free(c);
  tracker_release(c->tracker);
  for (size_t i = 0; i < CLIENT_LABELS; i++) free(c->labels[i]);
  buf_free(&c->current.noted);
  buf_free(&c->input.buf);
  buf_free(&c->output.buf);
  buf_free(&c->output.encrypted);
  tls_free(c->tls);
  buf_free(&c->txn.commands);
  watches_clear(&c->txn.watches);
  tokens_reset(&c->tokens);
  resp_parser_free(&c->input.parser);
  free(c);
}

static void on_closed(uv_handle_t *h) {
  struct conn *c = h->data;
  struct resp_loop *l = c->l;
  *(c->prev ? &c->prev->next : &l->conns) = c->next;
  if (c->next) c->next->prev = c->prev;
  atomic_fetch_sub(&l->load, 1);
  if (c->output.dirty) { /* rare: dropped between its reply and the end of the turn */
    struct conn **at = &l->dirty;
    while (*at != c) at = &(*at)->output.dirty_next;
    *at = c->output.dirty_next;
    c->output.dirty = false;
  }
  if (l->stopping) uv_async_send(&l->wake); /* the last one ends the loop */
  conn_unref(c);
}

void set_block(struct conn *c, enum block b) {
  if (c->blocking.reason >= BLOCK_WAIT) poll_end(c);
  c->blocking.reason = b;
}

void conn_drop(struct conn *c) {
  if (c->closing) return;
  c->closing = true;
  if (c->tls && !c->pubsub.wants_gaps) conn_tls_shutdown(c); /* a router must see whether the socket is reset */
  preauth_forget(&c->l->preauth, &c->unauthenticated);
  if (c->blocking.reason == BLOCK_END && !c->listed) c->l->turned_away--;
  set_block(c, BLOCK_NONE);
  admission_leave_line(c);
  unread_forget(c);
  clients_remove(c);
  if (c->blocking.work) atomic_store(&c->blocking.work->cancel, true);
  if (c->blocking.waiter) waiter_release(c, WAIT_DISCONNECTED);
  auth_cancel_password_check(c);
  delivery_leave(c);
  monitor_stop(c);
  if (c->tracker) tracking_close(c);
  uv_close((uv_handle_t *)&c->tcp, on_closed);
}

dw_read_options conn_default_read(const struct resp_server *s) {
  const uint64_t bound_ms = s->opt.max_staleness_ms;
  if (!bound_ms) return (dw_read_options){0}; /* a primary's data has no age: the bound holds there, too */
  return (dw_read_options){.consistency = DW_BOUNDED, .max_staleness_ms = bound_ms};
}

/* ---- output ------------------------------------------------------------------------------------ */

/* The kernel copies what it is given, and goes on as long as the peer reads as fast: so it gets no more at once. With a
 * quarter of it a large value takes half as much processor time again. */
#define OUT_CHUNK (256u << 10)

struct out_write {
  uv_write_t req;
  struct conn *c;
  struct out_write *next; /* in c->buffered */
  struct buf bytes;
  size_t given;    /* of them */
  struct buf wire; /* TLS: the last of those, sealed */
};

void conn_dirty(struct conn *c) {
  if (c->output.dirty || c->closing) return;
  c->output.dirty = true;
  c->output.dirty_next = c->l->dirty;
  c->l->dirty = c;
}

void conn_said(struct conn *c) {
  if (!resp_lost() || c->closing) return;
  server_log(c->s, DW_LOG_WARN, "RESP: closed the connection of %s: out of memory while building a reply", c->peer);
  conn_drop(c);
}

static uv_buf_t chunk(const struct buf *b, size_t from) {
  const size_t rest = b->len - from;
  return uv_buf_init((char *)b->data + from, rest < OUT_CHUNK ? (unsigned)rest : OUT_CHUNK);
}

static void on_written(uv_write_t *req, int status);

static bool send_more(struct out_write *w) {
  struct conn *c = w->c;
  uv_buf_t b;
  if (c->tls) {
    conn_tls_release_buffer(c->l, &w->wire);
    if (!conn_tls_encrypt(c, &w->bytes, &w->given)) return false;
    w->wire = c->output.encrypted;
    c->output.encrypted = (struct buf){0};
    c->output.sending = c->output.buffered.bytes + w->bytes.len + w->wire.len;
    b = chunk(&w->wire, 0);
  } else {
    b = chunk(&w->bytes, w->given);
    w->given += b.len;
  }
  return uv_write(&w->req, (uv_stream_t *)&c->tcp, &b, 1, on_written) == 0;
}

static void write_free(struct out_write *w) {
  buf_free(&w->bytes);
  conn_tls_release_buffer(w->c->l, &w->wire);
  free(w);
}

/* Moves the output buffer to the end of the buffered replies. Separate pieces are freed as they are sent, and never
 * copied to grow. A socket write must be in progress. False: there is no memory for that. */
static bool buffer_replies(struct conn *c) {
  if (!c->output.buf.len) return true;
  struct out_write *w = calloc(1, sizeof *w);
  if (!w) return false;
  memory_shrink(&c->output.buf);
  c->output.pushed = 0;
  w->c = c;
  w->bytes = c->output.buf;
  c->output.buf = (struct buf){0};
  *(c->output.buffered.head ? &c->output.buffered.tail->next : &c->output.buffered.head) = w;
  c->output.buffered.tail = w;
  c->output.buffered.bytes += w->bytes.len;
  c->output.sending += w->bytes.len;
  return true;
}

/* Frees the write that has ended and starts the next buffered one. False: none is in progress any more. */
static bool send_next(struct conn *c, struct out_write *w) {
  for (;;) {
    write_free(w);
    c->output.sending = c->output.buffered.bytes;
    if (!(w = c->output.buffered.head)) return false;
    c->output.buffered.head = w->next;
    c->output.buffered.bytes -= w->bytes.len;
    if (!c->closing && send_more(w)) return true;
    conn_drop(c);
  }
}

static void on_written(uv_write_t *req, int status) {
  struct out_write *w = (struct out_write *)req;
  struct conn *c = w->c;
  unread_progress(c);
  if (status == 0 && !c->closing && w->given < w->bytes.len) {
    memory_sent(&w->bytes, w->given - (w->given < OUT_CHUNK ? w->given : OUT_CHUNK), w->given);
    if (send_more(w)) return;
    status = UV_ENOMEM;
  }
  if (status < 0) conn_drop(c);
  conn_dirty(c); /* more to send, a command that waited for this, or the end */
  if (!send_next(c, w)) conn_unref(c);
}

/* What the socket does not take at once goes with libuv: all from `sent` on. */
static bool send_later(struct conn *c, size_t sent) {
  struct out_write *w = calloc(1, sizeof *w);
  if (!w) return false;
  w->c = c;
  w->bytes = c->output.buf;
  c->output.buf = (struct buf){0};
  c->output.sending = w->bytes.len;
  c->refs++;
  w->given = sent;
  if (send_more(w)) return true;
  conn_drop(c);
  send_next(c, w);
  c->refs--;
  return false;
}

static void set_reading(struct conn *c, bool on);

/* All is said. */
static void conn_end(struct conn *c) {
  uv_os_fd_t fd;
  if (c->blocking.reason == BLOCK_END) return;
  if (atomic_load(&c->killed)) conn_report_kill(c);
  if (c->tls) conn_tls_shutdown(c);
  if (c->input.eof || (!c->listed && c->l->turned_away == TURNED_AWAY) ||
      uv_fileno((const uv_handle_t *)&c->tcp, &fd) || shutdown(fd, SHUT_WR)) {
    conn_drop(c);
    return;
  }
  if (!c->listed) c->l->turned_away++;
  set_block(c, BLOCK_NONE);
  poll_begin(c, BLOCK_END);
  c->blocking.deadline_ns = server_now_ns() + END_MS * 1000000ull;
  buf_free(&c->input.buf);
  c->input.used = c->input.reserved = 0;
  set_reading(c, true);
}

/* What the socket takes at once. *done: so much of the output buffer is gone, or sealed. */
static bool send_now(struct conn *c, size_t *done) {
  if (c->tls) return conn_tls_encrypt(c, &c->output.buf, done) && conn_tls_try_send(c);
  const uv_buf_t b = chunk(&c->output.buf, 0);
  const int sent = uv_try_write((uv_stream_t *)&c->tcp, &b, 1);
  *done = sent > 0 ? (size_t)sent : 0;
  return sent >= 0 || sent == UV_EAGAIN;
}

void conn_report_kill(struct conn *c) {
  size_t done;
  if (!c->routed || c->closing || c->output.sending || c->blocking.reason == BLOCK_END) return;
  if (c->output.mode) reply_mode_discard(c);
  if (buf_append(&c->output.buf, (const char[]){ROUTED_KILLED, '\r', '\n'}, 3) == DW_OK) (void)send_now(c, &done);
  c->output.buf.len = 0;
}

/* True if the output has only the +OK and +QUEUED replies of a group that is being committed. The router has no use for
 * them before the reply to EXEC, and sending them now would cost both sides a system call and a wake-up. */
static bool only_acknowledges_group(const struct conn *c) {
  static const char ok[] = "+OK\r\n", queued[] = "+QUEUED\r\n";
  const struct pending_write *p = c->queue.head;
  if (!p || !p->group || c->output.stalled || c->output.encrypted.len) return false;
  return c->output.buf.len == strlen(ok) + p->job->count * strlen(queued) &&
         memcmp(c->output.buf.data, ok, strlen(ok)) == 0;
}

/* One write per burst. */
void flush_out(struct conn *c) {
  if (c->output.mode) reply_mode_discard(c);
  if ((c->pubsub.ticket && delivery_holds_replies(c)) || c->closing || c->output.sending) return;
  const bool has_output = c->output.buf.len || (c->output.encrypted.len && c->blocking.reason != BLOCK_END);
  if (has_output && !only_acknowledges_group(c)) {
    size_t done = 0;
    c->output.pushed = 0;
    if (!send_now(c, &done)) {
      conn_drop(c);
      return;
    }
    if (done == c->output.buf.len && !c->output.encrypted.len) {
      c->output.buf.len = 0;
    } else if (!send_later(c, done)) {
      conn_drop(c);
      return;
    }
    if (c->output.buf.cap > IN_CHUNK) buf_free(&c->output.buf); /* empty, and too large to keep */
  }
  if (c->pubsub.wants_gaps) delivery_note_unsent(c);
  clients_show(c);
  bool idle = c->blocking.reason == BLOCK_NONE && !c->input.parsed && c->input.buf.len == c->input.used;
  if ((c->quit || (c->leave && idle)) && !c->queue.count && !c->output.buf.len && !c->output.sending) conn_end(c);
}

/* Must the next command wait because too many replies are unsent? */
static bool replies_pile_up(const struct conn *c) {
  const size_t recent = c->output.buf.len + c->queue.bytes, limit = soft_limit(c, OUT_SOFT);
  return recent + c->output.sending > limit && (recent > limit || !unread_may_buffer(c));
}

/* After a flush. True: a stalled connection may run commands again. */
static bool make_reply_room(struct conn *c) {
  if (c->queue.bytes > soft_limit(c, OUT_SOFT)) return false; /* the write that they wait for makes it dirty again */
  return !c->output.sending || (unread_may_buffer(c) && buffer_replies(c));
}

/* The end of a turn of the loop. A connection that is flushed may find room to go on, and be dirty again: in the next
 * turn, so that one who asks for much and reads fast does not keep the others waiting. */
void flush_dirty(struct resp_loop *l) {
  struct conn *now = l->dirty, *held = NULL;
  l->dirty = NULL;
  for (struct conn *c; (c = now);) {
    now = c->output.dirty_next;
    if (c->tracker) tracking_deliver(c);
    c->output.dirty = false;
    flush_out(c);
    if (c->pubsub.ticket) {
      c->output.dirty = true;
      c->output.dirty_next = held;
      held = c;
      continue;
    }
    if (!c->closing) memory_update(c);
    if (!c->closing && c->output.stalled && c->blocking.reason == BLOCK_NONE && make_reply_room(c)) run_commands(c);
    if (!c->closing && c->output.sending) unread_watch(c);
  }
  if (l->dirty) uv_async_send(&l->wake);
  delivery_flushed(l);
  for (struct conn *c; (c = held);) { /* these stay dirty, and the loop that they wait for wakes this one */
    held = c->output.dirty_next;
    c->output.dirty_next = l->dirty;
    l->dirty = c;
  }
}

/* ---- input ------------------------------------------------------------------------------------- */

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *b) {
  struct conn *c = h->data;
  (void)suggested;
  if (!c->input.buf.data && !c->needs_login) {
    c->input.buf = c->l->spare_in;
    c->l->spare_in = (struct buf){0};
  }
  if (input_grow(c) != DW_OK) {
    *b = uv_buf_init(NULL, 0);
    return;
  }
  /* libuv reads on as long as it is given all it asked for, up to 32 times: of a large value not so much at once. */
  const size_t room = c->input.buf.cap - c->input.buf.len, most = c->input.reserved ? IN_CHUNK / 2 : 1u << 20;
  const size_t n = c->needs_login ? PREAUTH_COMMAND_BYTES - c->input.buf.len : room < most ? room : most;
  *b = c->tls ? conn_tls_read_buffer(c, n) : uv_buf_init((char *)c->input.buf.data + c->input.buf.len, (unsigned)n);
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *b);

static void set_reading(struct conn *c, bool on) {
  on = on && !c->input.eof && !c->l->finishing;
  if (c->input.reading == on || c->closing) return;
  c->input.reading = on;
  if (!on)
    uv_read_stop((uv_stream_t *)&c->tcp);
  else if (uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read))
    conn_drop(c);
}

void conn_hear_no_more(struct conn *c) {
  set_reading(c, false);
}

bool conn_ended(const struct conn *c) {
  uv_os_fd_t fd;
  if (c->input.eof || c->input.reading || uv_fileno((const uv_handle_t *)&c->tcp, &fd)) return c->input.eof;
  struct pollfd p = {.fd = fd, .events = POLLRDHUP};
  return poll(&p, 1, 0) > 0;
}

static bool backlog(const struct conn *c) {
  return c->input.buf.len - c->input.used > soft_limit(c, 4 * IN_CHUNK);
}

/* Answers the command that is arriving and drops it: what is there of it now, the rest as it comes. */
static void refuse_command(struct conn *c, const char *kind, const char *why) {
  struct buf before = {0}, said;
  if (c->queue.count) { /* in its turn */
    before = c->output.buf;
    c->output.buf = (struct buf){0};
  }
  server_log(c->s, DW_LOG_DEBUG, "RESP: refused a command from %s: %s", c->peer, why);
  conn_error(c, "%s %s", kind, why);
  if (c->queue.count) {
    said = c->output.buf;
    c->output.buf = before;
    queue_reply(c, &said);
  }
  size_t name_n = 0;
  const uint8_t *name = resp_partial_name(&c->input.parser, c->input.buf.data + c->input.used, &name_n);
  resp_refused_unread(c, name, name_n);
  if (c->output.mode) reply_mode_command_done(c);
  c->input.used += resp_skip_begin(&c->input.skip, &c->input.parser);
  resp_parser_free(&c->input.parser);
  c->input.reserved = 0;
  c->memory.wait_until_ns = 0; /* the next one may wait as long */
  c->input.parse_error = NULL;
}

/* False: there is more to come of it. */
static bool skip_rest(struct conn *c) {
  size_t used;
  enum resp_result r =
      resp_skip(&c->input.skip, c->input.buf.data + c->input.used, c->input.buf.len - c->input.used, &used);
  c->input.used += used;
  if (r == RESP_ERROR || (r == RESP_MORE && c->input.eof)) c->quit = true; /* it has been answered */
  return r == RESP_COMMAND;
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *b) {
  struct conn *c = stream->data;
  if (c->blocking.reason == BLOCK_END) {
    if (n > 0) c->input.dropped += (size_t)n;
    if (n < 0 || c->input.dropped > END_BYTES) conn_drop(c);
    return;
  }
  const size_t before = c->input.buf.len;
  if (n > 0 && c->tls) n = conn_tls_decrypt(c, b->base, (size_t)n);
  if (n > 0) c->input.buf.len += (size_t)n;
  c->input.since_strong += c->input.buf.len - before;
  if (c->write_stream.was_delayed && c->input.buf.len > before && before == c->input.used && !c->queue.count &&
      c->blocking.reason == BLOCK_NONE)
    c->write_stream.was_delayed = false; /* a new pipeline begins */
  if (!c->heard && n > 0 && accept_reject_tls(c)) c->input.used = c->input.buf.len;
  if (n == UV_ENOBUFS && c->blocking.reason == BLOCK_NONE && !c->input.parsed && c->input.parser.expect > 0) {
    refuse_command(
        c, "OOM",
        "out of memory while receiving the command; it was not run"); /* what there is of it will do for others */
    n = 0;
  }
  if (n == UV_EOF) {
    set_reading(c, false);
    c->input.eof = true; /* the timer answers it if it waits */
    if (c->blocking.work && c->blocking.work->waits) atomic_store(&c->blocking.work->cancel, true);
    if (c->blocking.waiter) waiter_release(c, WAIT_DISCONNECTED);
  }
  if (n < 0 && n != UV_EOF)
    conn_drop(c); /* reset, or no memory for input */
  else if (c->blocking.reason == BLOCK_NONE && !c->output.stalled)
    run_commands(c);
  else if (backlog(c))
    set_reading(c, false);
  if (!c->closing && c->output.stalled) unread_watch(c);
  if (!c->closing) memory_update(c);
}

/* Runs the command that the parser holds. */
static enum handled run_one(struct conn *c, const uint8_t *data) {
  const uint8_t *small_v[32];
  size_t small_l[32];
  struct cmd cmd = {.argc = c->input.parser.argc, .argv = small_v, .argl = small_l};
  if (cmd.argc == 0) return HANDLED;
  if (cmd.argc > 32) {
    cmd.argv = malloc(cmd.argc * sizeof *cmd.argv);
    cmd.argl = malloc(cmd.argc * sizeof *cmd.argl);
  }
  enum handled h = HANDLED;
  if (!cmd.argv || !cmd.argl) {
    conn_drop(c);
  } else {
    for (size_t i = 0; i < cmd.argc; i++) cmd.argv[i] = resp_arg_at(&c->input.parser, data, i, &cmd.argl[i]);
    if (!looks_like_http(&cmd)) {
      h = resp_dispatch(c, &cmd);
    } else {
      server_log(c->s, DW_LOG_WARN,
                 "RESP: closed the connection of %s because it sent an HTTP request to the Redis port. A web page may "
                 "be trying to attack this port through a browser",
                 c->peer);
      conn_drop(c);
    }
  }
  if (cmd.argv != small_v) free(cmd.argv);
  if (cmd.argl != small_l) free(cmd.argl);
  conn_said(c);
  return h;
}

/* Makes the parser hold the next command. False: there is none, or none that may run. */
static void begin_command(struct conn *c) {
  c->input.reserved = 0;
  c->blocking.deadline_ns = c->memory.wait_until_ns = c->current.first_try_ns = 0;
  c->current.strong_done = c->current.monitored = false;
}

static bool next_command(struct conn *c) {
  if (c->input.parsed) return true;
  if (c->input.skip.args && !skip_rest(c)) return false;
  enum resp_result r = c->input.parse_error ? RESP_ERROR : RESP_MORE;
  if (r == RESP_MORE && c->input.buf.len > c->input.used) /* an idle connection has no buffer to point into */
    r = resp_parse(&c->input.parser, c->input.buf.data + c->input.used, c->input.buf.len - c->input.used,
                   &c->input.parsed_bytes, &c->input.parse_error);
  if (c->needs_login && accept_reject_oversized(c, r)) return false;
  if (r == RESP_COMMAND) {
    c->input.parsed = true;
    begin_command(c);
  }
  c->input.parse_error = r == RESP_ERROR ? c->input.parse_error : NULL;
  if (r == RESP_MORE && c->input.eof) {
    c->quit = true;
  } else if (r == RESP_MORE) {
    if (memory_for_input(c) && !memory_later(c, DW_NO_MEMORY) && !memory_for_input_or_yield(c))
      refuse_command(c, "OOM", dw_last_error());
  } else if (r == RESP_ERROR && c->input.parser.skippable) {
    refuse_command(c, "ERR", c->input.parse_error);
  } else if (r == RESP_ERROR && c->queue.count) {
    set_block(c, BLOCK_WRITES); /* in its turn */
  } else if (r == RESP_ERROR) {
    conn_error(c, "ERR %s", c->input.parse_error);
    server_log(c->s, DW_LOG_DEBUG, "RESP: %s: %s", c->peer, c->input.parse_error);
    c->quit = true;
  }
  return r == RESP_COMMAND;
}

/* A connection that waits for the I/O threads keeps only its few bytes of input, and gives the buffer to the next one.
 * Otherwise each cold read would allocate and free a whole buffer. */
static void lend_input_buffer(struct conn *c) {
  struct buf rest = {0};
  if (c->input.buf.cap < IN_CHUNK || c->input.buf.cap > (1u << 20) || c->l->spare_in.data ||
      buf_append(&rest, c->input.buf.data + c->input.used, c->input.buf.len - c->input.used))
    return;
  c->l->spare_in = c->input.buf;
  c->l->spare_in.len = c->input.used = 0;
  c->input.buf = rest;
}

/* An input buffer without input goes to the next connection that needs one. */
static void tidy_input(struct conn *c) {
  if (c->input.pinned) return;
  if (c->input.used == c->input.buf.len) {
    c->input.used = c->input.buf.len = 0;
    c->blocking.delayed_since_ns = 0;
    if (c->input.parser.cap > 4096) resp_parser_free(&c->input.parser); /* once there was a command of many arguments */
    if (!c->l->spare_in.data && c->input.buf.cap >= IN_CHUNK && c->input.buf.cap <= (1u << 20) && !c->needs_login) {
      c->l->spare_in = c->input.buf;
      c->input.buf = (struct buf){0};
    } else {
      buf_free(&c->input.buf);
    }
  } else if (c->prefetch.begun_ns && c->input.buf.len - c->input.used < IN_CHUNK / 16) {
    lend_input_buffer(c);
  } else if (c->input.used > IN_CHUNK && c->input.used > c->input.buf.len / 2) {
    buf_consume(&c->input.buf, c->input.used);
    c->input.used = 0;
  }
}

/* As next_command and run_one, for a GET that was taken apart already. False: it has to wait, and is parsed, so that it
 * goes on with what it has waited for. */
static bool run_get(struct conn *c, const struct get_ahead *g) {
  static const uint8_t name[] = "get";
  const uint8_t *argv[2] = {name, g->key};
  size_t argl[2] = {3, g->n};
  const struct cmd cmd = {2, argv, argl};
  begin_command(c);
  c->input.parsed_bytes = g->bytes;
  if (resp_dispatch(c, &cmd) == HANDLE_LATER) {
    const uint8_t *data = c->input.buf.data + c->input.used;
    c->input.parsed =
        resp_parse(&c->input.parser, data, g->bytes, &c->input.parsed_bytes, &c->input.parse_error) == RESP_COMMAND;
    return false;
  }
  conn_said(c);
  c->input.used += g->bytes;
  return true;
}

/* After QUIT or a protocol error. The client may send the rest of its pipeline before it reads the last replies. */
static void discard_input(struct conn *c) {
  c->input.dropped += c->input.buf.len - c->input.used;
  c->input.used = c->input.buf.len;
  resp_parser_free(&c->input.parser);
  if (c->input.dropped <= END_BYTES) return;
  server_log(c->s, DW_LOG_WARN, "RESP: closed the connection of %s: it keeps sending after QUIT or a protocol error",
             c->peer);
  conn_drop(c);
}

static void run_commands(struct conn *c) {
  if (c->blocking.reason == BLOCK_END) return;
  struct get_ahead gets[LOOK_AHEAD];
  unsigned ahead = 0, at = 0;
  c->output.stalled = false;
  c->l->now_ns = server_now_ns();
  atomic_store_explicit(&c->shown.active_ns, c->l->now_ns, memory_order_relaxed);
  while (!c->closing && !c->quit && c->blocking.reason == BLOCK_NONE) {
    if (c->needs_login && !accept_admit(c)) break;
    if (c->output.mode && !reply_mode_ready(c)) break;
    c->output.stalled = replies_pile_up(c);
    if (c->output.stalled) break;
    if (at == ahead && !c->input.parsed && !c->input.skip.args && c->input.parser.expect < 0 &&
        c->input.buf.len > c->input.used && !c->needs_login) {
      ahead = gets_ahead(c, gets);
      at = 0;
    }
    if (at < ahead) {
      if (!run_get(c, &gets[at++])) break;
      continue;
    }
    if (!next_command(c)) {
      if (c->input.skip.args && c->input.buf.len > c->input.used) continue; /* refused just now */
      break;
    }
    if (run_one(c, c->input.buf.data + c->input.used) == HANDLE_LATER) break;
    c->input.used += c->input.parsed_bytes;
    c->input.parsed = false;
  }
  const bool discards = c->quit && !c->needs_login;
  if (discards) discard_input(c);
  if (c->closing) return;
  if (c->needs_login)
    accept_watch_login(c);
  else
    c->l->preauth.served = true;
  if (c->blocking.reason != BLOCK_ADMISSION) c->blocking.has_turn = false;
  tidy_input(c);
  bool stuck = c->blocking.reason != BLOCK_NONE || c->output.stalled;
  set_reading(c, discards ||
                     (!c->quit && !(stuck && backlog(c)) && c->blocking.reason != BLOCK_MEMORY && !c->input.pinned));
  memory_update(c);
  clients_show(c);
  conn_dirty(c);
  if (c->output.buf.len > OUT_SOFT) flush_out(c); /* not behind what other connections of this turn have to say */
}

void conn_resume(struct conn *c) {
  if (c->closing) return;
  set_block(c, BLOCK_NONE);
  run_commands(c);
}
