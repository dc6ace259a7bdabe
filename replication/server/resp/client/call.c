#include "replication/server/resp/client/call.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/error_reply.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define TEXT_MAX (16u << 20)

struct resp_client {
  struct dial dial;
  unsigned timeout_ms;
  struct buf in, out;
  size_t sent; /* bytes of out that are gone */
  struct resp_reader reader;
  resp_reply_fn reply;
  void *arg;
  bool answered; /* once at least */
  bool bulk;     /* the next reply is that of DW.BULK, and is not for the caller */
};

int resp_client_queue(struct resp_client *c, const void *p, size_t n) {
  if (c->sent && c->sent >= c->out.len / 2) {
    buf_consume(&c->out, c->sent);
    c->sent = 0;
  }
  return buf_append(&c->out, p, n);
}

size_t resp_client_queued(const struct resp_client *c) {
  return c->out.len - c->sent;
}

static int send_some(struct resp_client *c) {
  size_t taken;
  int rc = dial_send(&c->dial, c->out.data ? c->out.data + c->sent : NULL, resp_client_queued(c), &taken);
  c->sent += taken;
  if (c->sent == c->out.len) c->out.len = c->sent = 0;
  return rc;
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
      return dw_fail_reason(dw_fail(DW_INVALID, "%s: %.*s%s", c->dial.address, n, (const char *)text->data, advice),
                            reason);
  }
  if (!c->bulk) return c->reply(c->arg, &c->reader);
  c->bulk = false; /* an error is harmless: a server that lacks the command never refuses for overload */
  return DW_OK;
}

static int receive_some(struct resp_client *c) {
  c->in.len = 0;
  const int received = dial_receive(&c->dial, &c->in);
  for (size_t at = 0; at < c->in.len;) {
    size_t used;
    bool complete;
    int rc = resp_reader_feed(&c->reader, c->in.data + at, c->in.len - at, &used, &complete);
    if (rc) return dw_fail_prefix(rc, "%s", c->dial.address);
    at += used;
    if (complete && (rc = take_reply(c)) != DW_OK) return rc;
  }
  return received == DW_CLOSED && c->in.len ? DW_OK : received; /* the socket's end follows that of TLS */
}

int resp_client_pump_or(struct resp_client *c, const int fds[2], bool idle, bool *ready) {
  const bool unsent = resp_client_queued(c) || c->dial.wire.len;
  struct pollfd p[3] = {{.fd = c->dial.fd, .events = (short)(POLLIN | (unsent ? POLLOUT : 0))},
                        {.fd = fds[0], .events = POLLIN},
                        {.fd = fds[1], .events = POLLIN}};
  int n = poll(p, 3, idle ? -1 : (int)c->timeout_ms);
  *ready = n > 0 && (p[1].revents || p[2].revents);
  if (n < 0) return errno == EINTR ? DW_OK : dw_fail_errno(errno, "poll() failed while waiting for the server");
  if (n == 0) return dw_fail(DW_TIMEOUT, "%s has not answered for %u s", c->dial.address, c->timeout_ms / 1000);
  int rc = DW_OK;
  if (p[0].revents & (POLLIN | POLLERR | POLLHUP)) rc = receive_some(c);
  if (rc == DW_OK && (p[0].revents & POLLOUT)) rc = send_some(c);
  return rc;
}

int resp_client_pump(struct resp_client *c) {
  bool ready;
  return resp_client_pump_or(c, (const int[2]){-1, -1}, false, &ready);
}

void resp_client_patience(struct resp_client *c, unsigned timeout_ms) {
  c->timeout_ms = timeout_ms;
}

int resp_command_append(struct buf *out, size_t argc, const void *const *argv, const size_t *argl) {
  char head[32];
  size_t old = out->len;
  int rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "*%zu\r\n", argc));
  for (size_t i = 0; rc == DW_OK && i < argc; i++) {
    rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "$%zu\r\n", argl[i]));
    if (rc == DW_OK) rc = buf_append(out, argv[i], argl[i]);
    if (rc == DW_OK) rc = buf_append(out, "\r\n", 2);
  }
  if (rc) out->len = old;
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

static uint64_t mono_ms(void) {
  return env_posix()->ops->mono_ns(env_posix()) / 1000000;
}

/* On a connection that has nothing under way. The answer is due timeout_ms after began_ms. */
static int call(struct resp_client *c, const struct resp_words *w, uint64_t began_ms, unsigned timeout_ms, char *kind,
                struct buf *text) {
  struct call call = {.text = text};
  const uint64_t until_ms = began_ms + timeout_ms;
  c->reply = call_reply;
  c->arg = &call;
  int rc = resp_command_append(&c->out, w->argc, w->argv, w->argl);
  while (rc == DW_OK && !call.done) {
    const uint64_t now_ms = mono_ms();
    c->timeout_ms = until_ms > now_ms ? (unsigned)(until_ms - now_ms) : 0;
    rc = resp_client_pump(c);
  }
  c->arg = NULL;
  if (rc == DW_TIMEOUT) return dw_fail(rc, "%s has not answered within %.1f s", c->dial.address, timeout_ms / 1000.0);
  if (rc) return rc;
  if (call.kind == '-') {
    dw_fail(DW_INVALID, "%s: %.300s", c->dial.address, (const char *)text->data);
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

int resp_client_open(const char *address, unsigned timeout_ms, size_t text_max, resp_reply_fn reply, void *arg,
                     struct resp_client **out) {
  struct resp_client *c = NULL;
  uint64_t began_ms;
  int rc = client_open(address, NULL, timeout_ms, &began_ms, &c);
  if (rc) return rc;
  c->timeout_ms = timeout_ms;
  c->reader.text_max = text_max;
  c->reply = reply;
  c->arg = arg;
  *out = c;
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
  dial_close(&c->dial);
  buf_free(&c->in);
  buf_free(&c->out);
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
