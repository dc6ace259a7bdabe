/* A buffered connection with optional TLS, on top of transport.h. Use it on the loop thread only. */
#ifndef DW_ROUTER_WIRE_H
#define DW_ROUTER_WIRE_H

#include "replication/net/transport.h"
#include "replication/tls/tls.h"

struct wire {
  struct tp_conn *conn; /* NULL: closed */
  struct tls *tls;
  struct buf in, out;            /* plain text */
  struct buf encrypted, sending; /* `sending` stays in place while the socket writes it */
  size_t sent;                   /* bytes of `sending` */
  bool connected, out_of_memory, send_failed;
  bool ended_cleanly; /* all that the peer has written to its socket has arrived */
  char error[200];    /* not empty: the connection has ended, and the owner must close it after using `in` */
  /* Called after every event. It must not free the wire. */
  void (*changed)(void *owner);
  void *owner;
};

/* Set `changed` and `owner` in a zeroed or closed wire first. A NULL context means no TLS. Failures set `error`. */
void wire_dial(struct wire *, struct transport *, const char *address, struct tls_context *);
void wire_accept(struct wire *, struct tp_conn *, const char *peer, struct tls_context *);
/* Turns reading on or off. The wire turns it off itself after a large read, so call this after each `changed`. */
void wire_read(struct wire *, bool on);
void wire_put(struct wire *, const void *, size_t n);
/* Appends a command whose words are separated by single spaces. The text must be shorter than 128 bytes. */
void wire_command(struct wire *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void wire_flush(struct wire *);
/* Stays true after `error` is set if the peer may have shut down only its sending side. */
bool wire_can_send(const struct wire *);
void wire_drop_unsent(struct wire *);
void wire_end_sending(struct wire *); /* shuts down the sending side; nothing may be unsent */
size_t wire_unsent(const struct wire *);
size_t wire_memory(const struct wire *);
void wire_trim(struct wire *); /* frees large buffers that are empty */
void wire_close(struct wire *);

#endif
