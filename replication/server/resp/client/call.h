/* A small RESP client for the command line: one connection, pipelining, both directions moved at once, so that neither
 * side can wait for the other for ever. Not thread-safe. Connections are made by dial.h, and log in if its access has a
 * password. */
#ifndef DW_RESP_CLIENT_H
#define DW_RESP_CLIENT_H

#include "replication/client/request.h"
#include "replication/server/resp/client/dial.h"
#include "replication/server/resp/protocol/reply.h"

struct resp_client;

/* Called for each reply, in the order of the commands. Non-zero stops with that code. */
typedef int (*resp_reply_fn)(void *arg, const struct resp_reader *);

/* timeout_ms: to connect, and without any progress later. text_max: bytes kept of a reply. */
int resp_client_open(const char *address, unsigned timeout_ms, size_t text_max, resp_reply_fn, void *arg,
                     struct resp_client **);
/* Likewise, for a tool that pipelines many writes: under overload or a rate limit they wait instead of being refused. */
int resp_client_open_bulk(const char *address, unsigned timeout_ms, size_t text_max, resp_reply_fn, void *arg,
                          struct resp_client **);
void resp_client_close(struct resp_client *);

/* Answers the commands in place of the client's own connection, for example by sending them to several nodes. */
struct resp_transport {
  void *self;
  /* Blocks until it has appended one reply for each of the commands. After an error it may have appended the first few. */
  int (*exchange)(void *self, const struct buf *commands, struct buf *replies, unsigned timeout_ms);
  void (*close)(void *self); /* called by resp_client_close */
};
void resp_client_set_transport(struct resp_client *, struct resp_transport); /* only whole commands may then be queued */

/* Queues bytes of one or more commands; does not send. */
int resp_client_queue(struct resp_client *, const void *, size_t);
size_t resp_client_queued(const struct resp_client *);
/* Sends and receives until something has moved. DW_OK, DW_TIMEOUT, DW_IO, DW_CLOSED, DW_CORRUPT, or the callback's. */
int resp_client_pump(struct resp_client *);
/* As resp_client_pump, but also comes back, with *ready, once one of the two descriptors can be read; -1: none. idle: no answer is
 * awaited, so silence is no error. */
int resp_client_pump_or(struct resp_client *, const int fds[2], bool idle, bool *ready);
void resp_client_patience(struct resp_client *, unsigned timeout_ms); /* from now on */

/* Opens a client without a callback, whose replies are taken one at a time by the functions below. A NULL access means
 * the default. */
int resp_client_open_as(const char *address, const struct dial_access *, unsigned timeout_ms, struct resp_client **);
/* Sends and receives until the next reply is complete. It is valid until the next call. An error reply gives its result
 * code and reason (error_reply.h). Also has the errors of resp_client_pump. */
int resp_client_read(struct resp_client *, const struct resp_reader **);
int resp_client_send(struct resp_client *, const char *const *words); /* queues a command; `words` ends with NULL */
int resp_client_ask(struct resp_client *, const char *const *words, dw_bytes *text); /* both; `text` may be NULL */
/* For a protocol that follows the replies. The connection's input begins after the last reply that was read. */
struct connection *resp_client_connection(struct resp_client *);

/* One command of words, one reply, on a connection of its own: for status and checksum. timeout_ms: to connect, and for
 * the whole answer from the call on. What was sent may be carried out all the same after DW_TIMEOUT. The reply's kind and
 * text; text is the caller's to free. An error reply is DW_INVALID with its text as the message; `text` also holds it,
 * with a terminating 0. The message carries the reply's reason and outcome (error_reply.h). */
int resp_call(const char *address, unsigned timeout_ms, const char *words, char *kind, struct buf *text);
/* Likewise with an access of its own; with arguments of any bytes. */
int resp_call_as(const char *address, const struct dial_access *, unsigned timeout_ms, const char *words, char *kind, struct buf *text);
int resp_call_argv(const char *address, unsigned timeout_ms, size_t argc, const void *const *argv, const size_t *argl, char *kind,
                   struct buf *text);

#endif
