/* Holds client connections until they have finished the TLS handshake and authenticated. Each RESP event loop has
 * one instance, and the HTTP server has one. That server is called the owner below.
 *
 *   preauth_accept -> SILENT -> HELLO -> HANDSHAKE <-> DUE -> admitted -> LOGIN <-> PASSWORD -> preauth_forget
 *                       |  \------------- no TLS -----------------^
 *                       \--> LEAVING: has been told why it is refused
 *
 * MEMORY. The first TLS message stays in the kernel until it is complete, so a connection uses a few hundred bytes.
 * A handshake uses 60 KiB, so only PREAUTH_HANDSHAKES run at once. The newest ClientHello gets the next slot: an old
 * client may have given up, and an earlier flood delays no one. While others wait, a slot is lost after
 * PREAUTH_SLOT_MS.
 *
 * CPU. Handshakes run in the owner's loop for one millisecond at a time. Established connections then get the same
 * amount of time, if they need it.
 *
 * CONNECTIONS. The owner decides when there are too many. The oldest connection of the longest queue is then closed,
 * so a flood of silent or stalled connections evicts only its own kind.
 *
 * Call all functions from the loop's thread.
 */
#ifndef DW_SECURITY_PREAUTH_H
#define DW_SECURITY_PREAUTH_H

#include <stdatomic.h>
#include <uv.h>

#include "dabbawal.h"
#include "replication/tls/tls.h"
#include "replication/util/audit.h"

#define PREAUTH_HANDSHAKES 256u
#define PREAUTH_SLOT_MS 2000u

enum preauth_queue {
  PREAUTH_NONE,
  PREAUTH_SILENT,    /* has sent nothing, or part of its ClientHello */
  PREAUTH_HELLO,     /* waits for a handshake slot */
  PREAUTH_HANDSHAKE, /* has a slot, and waits for the client */
  PREAUTH_DUE,       /* has a slot, and waits for CPU time */
  PREAUTH_LEAVING,
  PREAUTH_LOGIN,    /* admitted; waits for the client to log in */
  PREAUTH_PASSWORD, /* admitted; waits for the password check */
  PREAUTH_QUEUES
};

struct unauthenticated {
  struct unauthenticated *prev, *next;
  enum preauth_queue line;
  uint64_t since_ns; /* start of the timeout, by monotonic_ns */
  /* Closes the connection, which has already left its queue. `late` means that it timed out; otherwise it is
   * evicted. */
  void (*expel)(struct unauthenticated *, bool late);
};

struct admitted_conn { /* the callee takes ownership of all fields */
  int fd;
  struct tls *tls;  /* NULL without TLS; otherwise the handshake has finished */
  struct buf plain; /* data that arrived with the end of the handshake */
  uint64_t since_ns;
};

struct preauth_options {
  const char *name, *via;       /* "RESP" for the log, "resp" for the audit log */
  struct tls_context *tls;      /* if NULL, TLS clients are refused */
  bool tls_required;            /* refuse clients without TLS */
  const char *wants_tls;        /* the reply to such clients */
  _Atomic uint32_t patience_ms; /* timeout from accept to preauth_forget */
  atomic_uint *total;           /* counts queued connections across instances; may be NULL */
  struct audit *audit;
  dw_log_fn log; /* may be NULL */
  void *log_arg;
  void *ctx;
  void (*admitted)(void *ctx, struct admitted_conn *);
  void (*left)(void *ctx); /* a connection was closed without being admitted; may be NULL */
};

struct preauth {
  struct preauth_options opt;
  struct {
    struct unauthenticated *head, *tail;
    unsigned count;
  } lines[PREAUTH_QUEUES];
  unsigned count;
  uv_idle_t turn;
  uv_timer_t sweep;
  bool served; /* the owner sets this whenever it serves a client */
  uint64_t yields_until_ns;
  uint64_t expelled;
  uint64_t said_since_ns; /* start of the current log rate limit window */
  unsigned said, unsaid;  /* refusals logged in this window, and refusals suppressed */
};

void preauth_open(struct preauth *, uv_loop_t *, const struct preauth_options *);
void preauth_close(struct preauth *); /* closes all connections; the struct must stay valid until the loop ends */

/* Takes ownership of a newly accepted non-blocking socket. Calls `admitted` or `left`, possibly before it returns. */
void preauth_accept(struct preauth *, int fd);
/* For admitted connections: preauth_watch moves one into a queue, and preauth_forget removes it from its queue. */
void preauth_watch(struct preauth *, struct unauthenticated *, enum preauth_queue);
void preauth_forget(struct preauth *, struct unauthenticated *);
void preauth_evict(struct preauth *); /* closes one queued connection, if there is any */

/* Logs and audits a TLS failure or mismatch with `peer`. `tls` may be NULL. */
void preauth_refused(struct preauth *, const char *peer, const struct tls *, const char *why);
void preauth_refused_tls(struct preauth *, const char *peer); /* the same, for a TLS client on a port without TLS */

#endif
