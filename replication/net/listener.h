/* Taking connections: a socket at an address, and its turns in a libuv loop.
 *
 * It is a plain socket behind uv_poll: an accept that fails for want of descriptors or memory must pause and be tried
 * again, while who comes waits in the kernel's queue; libuv's own listener then closes whom it could not take, or
 * spins.
 */
#ifndef DW_REPLICATION_LISTENER_H
#define DW_REPLICATION_LISTENER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <uv.h>

struct listener_events {
  void *ctx;
  /* Somebody came. 0: `fd` is the callee's now. Else an error of libuv's: it is closed here, and accepting pauses. */
  int (*taken)(void *ctx, int fd, const struct sockaddr *from);
  void (*failed)(void *ctx, const char *why); /* accepting pauses for a while */
};

struct listener {
  uv_poll_t poll;
  uv_timer_t retry;
  struct listener_events ev;
  int fd;
  bool open;
};

/* A socket that has the address ("host:port"; no host: any, IPv4 and IPv6), and nobody yet gets through to: listen()
 * does that. *port: the bound one. DW_INVALID: not an address. DW_IO: can't have it; the message names it. */
int listener_bind(const char *address, int *fd, uint16_t *port);
int listener_port(int fd, uint16_t *port); /* of a socket that is bound already; DW_IO */
/* Listens at `fd`, which is the listener's if this succeeds. `l` is all 0. Returns 0 or an error of libuv's. */
int listener_open(struct listener *l, uv_loop_t *, int fd, const struct listener_events *);
/* No event comes any more. `l` stays in place until the loop has ended. Closed, or never opened: fine. */
void listener_close(struct listener *l);

#endif
