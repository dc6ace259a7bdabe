/* Where connections of clients are until it is known who they are: one for each loop of the RESP server, and one for HTTP.
 *
 *   lobby_take -> SILENT -> HELLO -> HANDSHAKE <-> DUE -> admitted: the owner's -> LOGIN <-> PROOF -> lobby_forget
 *                   |  \------------- plain bytes -------------^
 *                   \--> LEAVING: told why it is refused
 *
 * MEMORY. Until the first message of TLS is whole it stays with the kernel, and a connection takes some hundred bytes. A handshake
 * takes 60 KiB, so there are LOBBY_HANDSHAKES places for them. The newest hello gets the next place: who came long ago may have given
 * up, and a crowd that came first keeps nobody waiting. While others wait, a place is lost after LOBBY_PLACE_MS.
 *
 * PROCESSOR. Handshakes compute in the owner's loop, a millisecond at a time. After that, connections that are served have as long
 * for themselves, if they use it.
 *
 * NUMBER. The owner says when there are too many. Then the oldest of the longest line goes: a crowd that is silent, or one that stops
 * half way, pushes out its own kind.
 *
 * All is for the loop's thread.
 */
#ifndef DW_CMD_LOBBY_H
#define DW_CMD_LOBBY_H

#include <stdatomic.h>
#include <uv.h>

#include "dabbawal.h"
#include "replication/tls/tls.h"
#include "replication/util/audit.h"

#define LOBBY_HANDSHAKES 256u
#define LOBBY_PLACE_MS 2000u

enum lobby_line {
  LOBBY_NONE,
  LOBBY_SILENT,    /* has said nothing, or a part of its hello */
  LOBBY_HELLO,     /* waits for a place */
  LOBBY_HANDSHAKE, /* has one, and we wait for it */
  LOBBY_DUE,       /* has one, and waits for the processor */
  LOBBY_LEAVING,
  LOBBY_LOGIN, /* the owner's: we wait for it */
  LOBBY_PROOF, /* the owner's: it waits for us */
  LOBBY_LINES
};

struct stranger {
  struct stranger *prev, *next;
  enum lobby_line line;
  uint64_t since_ns; /* its time runs from here (lobby_now_ns) */
  /* Closes it; it is in no line any more. late: its time is over; else room is needed. */
  void (*expel)(struct stranger *, bool late);
};

struct entrance { /* all of it is the callee's */
  int fd;
  struct tls *tls;  /* NULL: plain. Else the handshake is over */
  struct buf plain; /* what came with its end */
  uint64_t since_ns;
};

struct lobby_options {
  const char *name, *via; /* "RESP" for the log, "resp" for the record */
  struct tls_context *tls; /* NULL: who speaks TLS is refused */
  bool tls_required;       /* who does not is refused... */
  const char *wants_tls;   /* ... with these bytes */
  _Atomic uint32_t patience_ms; /* from arrival to lobby_forget */
  atomic_uint *total;      /* counts who is in a line, of several lobbies; may be NULL */
  struct audit *audit;
  dw_log_fn log; /* may be NULL */
  void *log_arg;
  void *ctx;
  void (*admitted)(void *ctx, struct entrance *);
  void (*left)(void *ctx); /* one of lobby_take is gone without that; may be NULL */
};

struct lobby {
  struct lobby_options opt;
  struct {
    struct stranger *head, *tail;
    unsigned count;
  } lines[LOBBY_LINES];
  unsigned count;
  uv_idle_t turn;
  uv_timer_t sweep;
  bool served; /* the owner sets it whenever it serves somebody */
  uint64_t yields_until_ns;
  uint64_t expelled;
  uint64_t said_since_ns; /* refusals in the log since then... */
  unsigned said, unsaid;  /* ... and those that were one too many */
};

void lobby_open(struct lobby *, uv_loop_t *, const struct lobby_options *);
void lobby_close(struct lobby *); /* expels everybody. It stays in place until the loop has ended */
uint64_t lobby_now_ns(void);

/* A socket that was just accepted, and does not block: `admitted` or `left` follows, perhaps at once. */
void lobby_take(struct lobby *, int fd);
/* The owner's connections: into a line, or another one; out of any. */
void lobby_watch(struct lobby *, struct stranger *, enum lobby_line);
void lobby_forget(struct lobby *, struct stranger *);
void lobby_make_room(struct lobby *); /* somebody is expelled, if there is anybody */

/* Into the log and on record: TLS with `peer` has failed, or is not spoken by both. `tls` may be NULL. */
void lobby_refused(struct lobby *, const char *peer, const struct tls *, const char *why);
void lobby_refused_tls(struct lobby *, const char *peer); /* likewise: it speaks TLS, and this port does not */

#endif
