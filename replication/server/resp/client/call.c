#include "replication/server/resp/client/call.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/protocol/codec.h"
#include "replication/util/error_reply.h"
#include "replication/util/text.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define TEXT_MAX (16u << 20)

struct resp_client {
  struct dial dial;
  unsigned timeout_ms;
  struct resp_reader reader;
  resp_reply_fn reply;
  void *arg;
  size_t read_at;                  /* for resp_client_read: the bytes of the input that it has used */
  bool answered;                   /* once at least */
  bool bulk;                       /* the next reply is that of DW.BULK, and is not for the caller */
  struct resp_transport transport; /* all zero: none */
};

void resp_client_set_transport(struct resp_client *c, struct resp_transport transport) {
  c->transport = transport;
}

static int use_transport(struct resp_client *c) {
  struct connection *io = &c->dial.io;
  if (!io->out.len) return dw_fail(DW_INVALID, "no command awaits a reply");
  const int rc = c->transport.exchange(c->transport.self, &io->out, &io->in, c->timeout_ms);
  io->out.len = 0;
  return rc;
}

int resp_client_queue(struct resp_client *c, const void *p, size_t n) {
  return buf_append(&c->dial.io.out, p, n);
}

size_t resp_client_queued(const struct resp_client *c) {
  return c->dial.io.out.len - c->dial.io.sent;
}

/* If the first answer turns the connection away, it is no answer to a command. */
static int take_reply(struct resp_client *c) {
  const struct buf *text = &c->reader.text;
  const bool first = !c->answered;
  c->answered = true;
  if (first && c->reader.kind == '-' && text->len) {
    const enum error_reason reason = error_reply_parse(text->data, text->len).reason;
    const char *advice = dial_advice(&c->dial, reason);
    const int n = text->len < 300 ? (int)text->len : 300;
    if (*advice)
      return dw_fail_reason(dw_fail(DW_INVALID, "%s: %.*s%s", c->dial.io.name, n, (const char *)text->data, advice),
                            reason);
  }
  if (!c->bulk) return c->reply(c->arg, &c->reader);
  c->bulk = false; /* an error is harmless: a server that lacks the command never refuses for overload */
  return DW_OK;
}

static int take_replies(struct resp_client *c, const struct buf *in) {
  for (size_t at = 0; at < in->len;) {
    size_t used;
    bool complete;
    int rc = resp_reader_feed(&c->reader, in->data + at, in->len - at, &used, &complete);
    if (rc) return dw_fail_prefix(rc, "%s", c->dial.io.name);
    at += used;
    if (complete && (rc = take_reply(c)) != DW_OK) return rc;
  }
  return DW_OK;
}

int resp_client_pump_or(struct resp_client *c, const int fds[2], bool idle, bool *ready) {
  struct connection *io = &c->dial.io;
  struct connection_events events;
  io->in.len = 0;
  if (c->transport.self && (io->out.len || !idle)) {
    const int exchanged = use_transport(c), taken = take_replies(c, &io->in);
    *ready = false;
    return taken ? taken : exchanged;
  }
  int received = connection_wait(io, !c->transport.self, fds, idle ? -1 : (int)c->timeout_ms, &events);
  *ready = events.woken;
  if (events.timed_out) return dw_fail(DW_TIMEOUT, "%s has not answered for %u s", io->name, c->timeout_ms / 1000);
  if (received == DW_CLOSED && io->in.len) received = DW_OK; /* the socket's end follows that of TLS */
  int rc = take_replies(c, &io->in);
  if (rc == DW_OK) rc = received;
  return rc == DW_OK && events.writable ? connection_send(io) : rc;
}

int resp_client_pump(struct resp_client *c) {
  bool ready;
  return resp_client_pump_or(c, (const int[2]){-1, -1}, false, &ready);
}

void resp_client_patience(struct resp_client *c, unsigned timeout_ms) {
  c->timeout_ms = timeout_ms;
}

/* ---- replies on demand ------------------------------------------------------------------------------- */

struct connection *resp_client_connection(struct resp_client *c) {
  buf_consume(&c->dial.io.in, c->read_at);
  c->read_at = 0;
  return &c->dial.io;
}

int resp_client_read(struct resp_client *c, const struct resp_reader **reply) {
  struct buf *in = &c->dial.io.in;
  int rc = DW_OK;
  *reply = &c->reader;
  for (bool complete = false; rc == DW_OK && !complete;) {
    size_t used = 0;
    if (c->read_at == in->len) {
      in->len = c->read_at = 0;
      rc = c->transport.self ? use_transport(c) : dial_move(&c->dial, c->timeout_ms);
    } else if ((rc = resp_reader_feed(&c->reader, in->data + c->read_at, in->len - c->read_at, &used, &complete))) {
      dw_fail_prefix(rc, "%s", c->dial.io.name);
    }
    c->read_at += used;
  }
  if (rc || c->reader.kind != '-') return rc;
  const struct buf *text = &c->reader.text;
  char error[240];
  snprintf(error, sizeof error, "%.*s", (int)least(text->len, sizeof error), text->len ? (const char *)text->data : "");
  text_printable(error);
  rc = dw_fail(error_reply_parse(text->data, text->len).rc, "%s: %s", c->dial.io.name, error);
  return error_reply_attach(rc, text->data, text->len);
}

int resp_client_send(struct resp_client *c, const char *const *words) {
  size_t count = 0;
  while (words[count]) count++;
  int rc = resp_array(&c->dial.io.out, count);
  for (size_t i = 0; rc == DW_OK && i < count; i++) rc = resp_bulk_str(&c->dial.io.out, words[i]);
  return rc;
}

int resp_client_ask(struct resp_client *c, const char *const *words, dw_bytes *text) {
  const struct resp_reader *reply;
  int rc = resp_client_send(c, words);
  if (rc == DW_OK) rc = resp_client_read(c, &reply);
  if (rc == DW_OK && text) *text = (dw_bytes){reply->text.data, reply->text.len};
  return rc;
}

/* ---- one command, and its answer --------------------------------------------------------------------- */

struct resp_words {
  size_t argc;
  const void *const *argv;
  const size_t *argl;
};

struct call {
  bool done;
  char kind;
  struct buf *text;
};

static int call_reply(void *arg, const struct resp_reader *r) {
  struct call *c = arg;
  if (c->done) return DW_OK;
  c->done = true;
  c->kind = r->kind;
  c->text->len = 0;
  int rc = buf_append(c->text, r->text.data, r->text.len);
  return rc ? rc : buf_append(c->text, "", 1); /* terminated, for people who print */
}

/* On a connection that has nothing under way. The answer is due timeout_ms after began_ms. */
static int call(struct resp_client *c, const struct resp_words *w, uint64_t began_ms, unsigned timeout_ms, char *kind,
                struct buf *text) {
  struct call call = {.text = text};
  const uint64_t until_ms = began_ms + timeout_ms;
  c->reply = call_reply;
  c->arg = &call;
  int rc = resp_command_append(&c->dial.io.out, w->argc, w->argv, w->argl);
  while (rc == DW_OK && !call.done) {
    const uint64_t now_ms = monotonic_ms();
    c->timeout_ms = until_ms > now_ms ? (unsigned)(until_ms - now_ms) : 0;
    rc = resp_client_pump(c);
  }
  c->arg = NULL;
  if (rc == DW_TIMEOUT) return dw_fail(rc, "%s has not answered within %.1f s", c->dial.io.name, timeout_ms / 1000.0);
  if (rc) return rc;
  if (call.kind == '-') {
    dw_fail(DW_INVALID, "%s: %.300s", c->dial.io.name, (const char *)text->data);
    return error_reply_attach(DW_INVALID, text->data, text->len - 1);
  }
  text->len--;
  *kind = call.kind;
  return DW_OK;
}

static int log_in(struct resp_client *c, uint64_t began_ms, unsigned timeout_ms) {
  const struct dial_access *a = &c->dial.access;
  const char *user = a->user ? a->user : "default";
  const struct resp_words auth = {3, (const void *[]){"AUTH", user, a->password},
                                  (size_t[]){4, strlen(user), strlen(a->password)}};
  struct buf text = {0};
  char kind;
  int rc = call(c, &auth, began_ms, timeout_ms, &kind, &text);
  buf_free(&text);
  return rc;
}

/* *began_ms: since when it has waited for the node; what a person takes to type a password is not of that. */
static int client_open(const char *address, const struct dial_access *access, unsigned timeout_ms, uint64_t *began_ms,
                       struct resp_client **out) {
  struct resp_client *c = calloc(1, sizeof *c);
  if (!c) {
    dw_fail_nomem(sizeof *c);
    return DW_NO_MEMORY;
  }
  c->reader.text_max = TEXT_MAX;
  int rc = dial_open(&c->dial, address, access, timeout_ms);
  *began_ms = c->dial.began_ms;
  if (rc == DW_OK && c->dial.access.password) rc = log_in(c, *began_ms, timeout_ms);
  if (rc)
    resp_client_close(c);
  else
    *out = c;
  return rc;
}

int resp_client_open_as(const char *address, const struct dial_access *access, unsigned timeout_ms,
                        struct resp_client **out) {
  uint64_t began_ms;
  const int rc = client_open(address, access, timeout_ms, &began_ms, out);
  if (rc) return rc;
  (*out)->timeout_ms = timeout_ms;
  (*out)->reader.text_max = SIZE_MAX;
  (*out)->dial.io.in.len = 0;
  return DW_OK;
}

int resp_client_open(const char *address, unsigned timeout_ms, size_t text_max, resp_reply_fn reply, void *arg,
                     struct resp_client **out) {
  const int rc = resp_client_open_as(address, NULL, timeout_ms, out);
  if (rc) return rc;
  (*out)->reader.text_max = text_max;
  (*out)->reply = reply;
  (*out)->arg = arg;
  return DW_OK;
}

int resp_client_open_bulk(const char *address, unsigned timeout_ms, size_t text_max, resp_reply_fn reply, void *arg,
                          struct resp_client **out) {
  static const char bulk[] = "*1\r\n$7\r\nDW.BULK\r\n";
  const int rc = resp_client_open(address, timeout_ms, text_max, reply, arg, out);
  if (rc) return rc;
  (*out)->bulk = true;
  return resp_client_queue(*out, bulk, sizeof bulk - 1);
}

void resp_client_close(struct resp_client *c) {
  if (!c) return;
  if (c->transport.self) c->transport.close(c->transport.self);
  dial_close(&c->dial);
  resp_reader_free(&c->reader);
  free(c);
}

static int call_once(const char *address, const struct dial_access *access, unsigned timeout_ms,
                     const struct resp_words *w, char *kind, struct buf *text) {
  struct resp_client *c = NULL;
  uint64_t began_ms = 0;
  int rc = client_open(address, access, timeout_ms, &began_ms, &c);
  if (rc == DW_OK) rc = call(c, w, began_ms, timeout_ms, kind, text);
  resp_client_close(c);
  return rc;
}

int resp_call_argv(const char *address, unsigned timeout_ms, size_t argc, const void *const *argv, const size_t *argl,
                   char *kind, struct buf *text) {
  return call_once(address, NULL, timeout_ms, &(struct resp_words){argc, argv, argl}, kind, text);
}

int resp_call_as(const char *address, const struct dial_access *access, unsigned timeout_ms, const char *words,
                 char *kind, struct buf *text) {
  const void *argv[8];
  size_t argl[8], argc = 0;
  for (const char *w = words; *w && argc < 8; w += *w == ' ') {
    argv[argc] = w;
    argl[argc] = strcspn(w, " ");
    w += argl[argc++];
  }
  return call_once(address, access, timeout_ms, &(struct resp_words){argc, argv, argl}, kind, text);
}

int resp_call(const char *address, unsigned timeout_ms, const char *words, char *kind, struct buf *text) {
  return resp_call_as(address, NULL, timeout_ms, words, kind, text);
}
