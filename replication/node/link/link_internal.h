/* State shared by link.c (I/O), link_handshake.c (handshakes) and trust.c (authorization). Loop thread only, unless
 * stated otherwise.
 *
 * A node without TLS has no `trust`, and its links are freed when they are closed. With TLS, a closed link stays in
 * trust->links until the next sweep, so that callbacks and workers never see a freed link. */
#ifndef DW_NODE_LINK_LINK_INTERNAL_H
#define DW_NODE_LINK_LINK_INTERNAL_H

#include "replication/node/node.h"
#include "replication/protocol/claimed_id.h"
#include "replication/tls/cert_binding.h"
#include "replication/tls/tls.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

enum link_phase { LINK_PLAIN, LINK_HANDSHAKING, LINK_ENCRYPTED };

/* One step of a handshake. While `running` is set, a worker owns the step and the link's `tls`. */
struct link_step {
  bool due, running;
  struct buf in, plain, said;
  int rc;
  struct dw_message why;
};

struct node_link {
  struct node_link *next;
  struct node *n;
  struct tp_conn *conn;         /* NULL once closed. */
  const struct conn_events *ev; /* NULL for an unauthenticated link that has no owner yet. */
  void *owner;
  enum link_phase phase;
  bool dialled, up, ended; /* up: TCP is connected. ended: the owner has been notified of the end. */
  bool answered;           /* The peer's TLS hello was complete and has been answered. */
  size_t heard;            /* Bytes received before the link was encrypted. */
  uint64_t deadline_ns;    /* The handshake deadline, or 0 if the handshake has not begun. */
  struct link_step step;
  struct tls *tls;
  struct claims claims;
  uint64_t node_id; /* The id that the peer has claimed, or 0. */
  struct buf wire;  /* Outgoing ciphertext. It must not move while the transport writes it. */
  struct buf later; /* TLS output produced while `wire` is being written. */
  size_t wire_sent;
  size_t owed; /* Plaintext bytes to report as sent once `wire` has been written. */
  char address[ADDRESS_BYTES];
};

struct trust {
  struct tls_context *tls;
  bool required;
  struct node_link *links; /* Newest first. */
  unsigned steps;          /* The number of running handshake steps. */
  struct buf plain;        /* The plaintext of one read; shared by all links. */
  uint64_t review_ns, reviewed_trust, warned_ns;
  struct log_dedup told;
  uint64_t lines_ns;
  unsigned lines; /* Refusals logged in the current second. */
  char *dir;
  bool started;                /* trust_pump has run. */
  uint64_t membership_changes; /* The membership record whose removals have been handled, */
  struct hash128 last_removed; /* and the incarnation of its newest removed node. */
  struct {
    bool running, failed;
    uint64_t changes, saved;
    struct buf bytes;
    int rc;
    struct dw_message why;
  } save;

  pthread_mutex_t mu;
  struct cert_bindings bound; /* Guarded by mu. */
  struct audit *_Atomic audit;
  _Atomic uint64_t refused;
  _Atomic uint32_t plain_links;
};

/* ---- link.c --------------------------------------------------------------------------------- */

extern const struct conn_events link_events;
void link_sweep(struct trust *);
int link_push(struct node_link *,
              const char **why); /* Continues writing `wire` and `later`. Returns DW_IO on failure. */
void link_deliver(struct node_link *, const void *plain, size_t n);
/* Reports the end and its reason to the owner, which closes the link. A link without an owner is closed here. */
void link_end(struct node_link *, const char *why);
/* Like link_end, but uses this thread's error message and records the refusal. If `tell` is set, also sends a REFUSE
 * to the peer; this is allowed only between frames. */
void link_refuse(struct node_link *, int code, bool tell);

/* ---- link_handshake.c ---------------------------------------------------------------------------- */

void link_handshake_accepted(struct node_link *);
void link_handshake_connected(struct node_link *);
void link_handshake_input(struct node_link *, const void *, size_t n);
void link_handshake_eof(struct node_link *, const char *why);
uint64_t link_handshake_pump(struct node *, uint64_t now_ns); /* Returns the earliest handshake deadline. */

/* ---- trust.c -------------------------------------------------------------------------------- */

int trust_guest(struct node_link *); /* Returns DW_OK if the peer is a node, or a client that may follow. */
int trust_claim(void *link, enum msg_type, uint64_t node_id);
void trust_refused(struct node_link *, const char *why); /* Logs, counts and audits a refusal. */
void trust_note(struct node_link *, const char *why);    /* Only logs it. */

#endif
