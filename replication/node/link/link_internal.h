/* What link.c (bytes), link_handshake.c (until the other end is known) and trust.c (whom to believe) share. Loop thread, unless stated.
 *
 * A node without TLS has no `trust`: its links are in no list, and are freed when they are closed. With it they stay in its list until
 * the next sweep, so that no callback and no worker loses its footing.
 */
#ifndef DW_REPLICATION_NODE_LINK_INTERNAL_H
#define DW_REPLICATION_NODE_LINK_INTERNAL_H

#include "replication/node/node.h"
#include "replication/protocol/claimed_id.h"
#include "replication/tls/cert_binding.h"
#include "replication/tls/tls.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

enum link_phase { LINK_PLAIN, LINK_MEETING, LINK_SEALED };

/* One step of a handshake. While `running` it and the link's `tls` are a worker's. */
struct link_step {
  bool due, running;
  struct buf in, plain, said;
  int rc;
  struct dw_message why;
};

struct node_link {
  struct node_link *next;
  struct node *n;
  struct tp_conn *conn;         /* NULL: closed */
  const struct conn_events *ev; /* NULL: a stranger, of whom no owner knows */
  void *owner;
  enum link_phase phase;
  bool dialled, up, ended; /* up: TCP stands; ended: the owner was told */
  bool answered;           /* meeting: its hello was whole, and we have computed for it */
  size_t heard;            /* bytes, before it was sealed */
  uint64_t deadline_ns;    /* of the meeting; 0: it has not begun */
  struct link_step step;
  struct tls *tls;
  struct claims claims;
  uint64_t node_id; /* that it has claimed; 0: none yet */
  struct buf wire;  /* ciphertext on its way out; stays in place while the transport writes */
  struct buf later; /* what TLS has said meanwhile */
  size_t wire_sent;
  size_t owed; /* plain bytes that count as sent when `wire` is out */
  char address[ADDRESS_BYTES];
};

struct trust {
  struct tls_context *tls;
  bool required;
  struct node_link *links; /* the newest first */
  unsigned steps;          /* that run */
  struct buf plain;        /* of one read, for all links */
  uint64_t review_ns, reviewed_trust, warned_ns;
  struct repeats told;
  uint64_t lines_ns;
  unsigned lines; /* about refusals, in this second */
  char *dir;
  struct {
    bool running, failed;
    uint64_t changes, saved;
    struct buf bytes;
    int rc;
    struct dw_message why;
  } save;

  pthread_mutex_t mu;
  struct bound_ids bound; /* mu */
  struct audit *_Atomic audit;
  _Atomic uint64_t refused;
  _Atomic uint32_t plain_links;
};

/* ---- link.c --------------------------------------------------------------------------------- */

extern const struct conn_events link_events;
struct node_link *link_new(struct node *, const char *address);
void link_sweep(struct trust *);
int link_push(struct node_link *, const char **why); /* writes on at `wire` and `later`. DW_IO */
void link_deliver(struct node_link *, const void *plain, size_t n);
/* With a sentence for the owner, who closes it; a stranger is closed here. */
void link_end(struct node_link *, const char *why);
/* The same, by this thread's message, and on record. tell: in a REFUSE to the other end, too; only between two frames. */
void link_refuse(struct node_link *, int code, bool tell);

/* ---- link_handshake.c ---------------------------------------------------------------------------- */

void meet_accepted(struct node_link *);
void meet_connected(struct node_link *);
void meet_input(struct node_link *, const void *, size_t n);
void meet_eof(struct node_link *, const char *why);
uint64_t meet_pump(struct node *, uint64_t now_ns); /* when the next one runs out of time */

/* ---- trust.c -------------------------------------------------------------------------------- */

int trust_guest(struct node_link *); /* DW_OK: it is none, or may follow */
int trust_claim(void *link, enum msg_type, uint64_t node_id);
void trust_refused(struct node_link *, const char *why); /* log, count, audit */
void trust_note(struct node_link *, const char *why);    /* the log alone */

#endif
