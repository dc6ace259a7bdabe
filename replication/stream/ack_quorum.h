/* What all followers together have acknowledged: the table behind engine_acks().
 *
 * One entry per follower known since this primary was opened, by node id. An entry speaks for one incarnation (one
 * data directory) of the node:
 *   - a connection of the same incarnation takes the entry over, marks included: its disk still holds what it
 *     acknowledged; but never more than the log that it comes back with (quorum_located cuts marks to it);
 *   - another incarnation starts from nothing: a wiped disk does not speak for what its predecessor had;
 *   - a disconnected follower keeps its marks (they count: the data is there) but not its connection.
 * New marks come from ACKs only, clamped by the shipper to what was sent on that very connection.
 *
 * Where peers are named only the entries of those count that a promotion asks: peer_ids.h judges (quorum_judge).
 *
 * Bounds: QUORUM_MAX connected followers; of the absent ones the QUORUM_ABSENT seen last.
 * `conn` is the driver's handle of a connection (its struct's address); never dereferenced here. Pure.
 */
#ifndef DW_REPLICATION_ACK_QUORUM_H
#define DW_REPLICATION_ACK_QUORUM_H

#include "engine/commit/commit_gate.h"
#include "replication/membership/peer_ids.h"
#include "replication/protocol/message.h"
#include "replication/stream/follower_reasons.h"
#include "replication/stream/position_on_reconnect.h"

#define QUORUM_MAX 256u
#define QUORUM_ABSENT 64u

struct quorum_follower {
  uint64_t node_id;
  struct hash128 incarnation;
  char region[MSG_REGION_BYTES];
  char address[DW_ADDRESS_BYTES];
  void *conn;          /* NULL: absent */
  dw_peer_state state; /* DW_PEER_DISCONNECTED when absent */
  dw_lsn received, durable, applied;
  bool delayed; /* it lags on purpose: no write waits for it to apply */
  uint64_t staleness_ms; /* as last reported; UINT64_MAX: unknown */
  uint64_t last_seen_ns;
  enum ack_standing word; /* as last judged */
  uint8_t sets;           /* with a membership record: bit s is set if it counts as a voter of set s */
  uint8_t region_of[VOTER_SETS]; /* its region's id in those sets */
  bool learner;           /* with a membership record: it is a member, but counts in no set */
  bool stands_in;         /* it counts for an old voter that is among ack_quorum.excused */
  uint64_t came_ns;    /* when it last said HELLO */
  unsigned rivals;     /* how often another connection took over from one that was alive, ... */
  uint64_t rival_ns;   /* ... the last time here */
  bool guest;          /* it has a client's certificate: its word never counts */
  bool told;           /* somebody was told that its word does not count */
  enum link_end end; /* valid while `why` is set */
  char why[FOLLOWER_WHY_BYTES]; /* its last connection ended, "" once it is at the live tail again */
};

/* The regions that a primary takes to be in sync (region_sync.h). */
struct region_list {
  enum { LIST_UNKNOWN, LIST_ALL, LIST_NAMED } kind;
  struct region_names names;
};
enum { LIST_RECORDED, LIST_WANTED, REGION_LISTS };

struct ack_quorum {
  struct quorum_follower *followers;
  size_t count, cap;
  size_t peers; /* addresses that are named: no more followers can ever count; 0: any number */

  /* The membership record, as of the last quorum_judge (ack_voters.h). */
  unsigned sets; /* 0 if there is none */
  struct voter_set set[VOTER_SETS];
  dw_lsn pending_lsn;
  uint8_t excused[REGION_IDS]; /* old voters that a pending record does not wait for, by region */
  bool changing;               /* writes need a quorum of the wanted list, too */
  struct region_list in_sync[REGION_LISTS];
  region_mask mask[REGION_LISTS]; /* the same by id */
};

void quorum_init(struct ack_quorum *);
void quorum_free(struct ack_quorum *);

/* A HELLO came on `conn` (call again for each HELLO of the same connection). DW_OK; *superseded gets an older
 * connection of the same incarnation that the driver must drop (half-open, most likely; quorum_gone for it then
 * changes nothing), or NULL. DW_LOCKED with a message for a REFUSE: another incarnation of that node id is connected
 * and alive, or the same one is, and they have taken turns: then one's data directory is a copy of the other's. DW_NO_SPACE: QUORUM_MAX are connected. DW_NO_MEMORY. */
int quorum_admit(struct ack_quorum *, void *conn, const struct msg_hello *, const char *address, uint64_t now_ns,
                 void **superseded);
/* After quorum_admit: is it a guest? Marks do not pass from a guest to a node of the same id. */
void quorum_guest(struct ack_quorum *, const void *conn, bool guest);
/* The position was decided: marks are cut to what the follower will hold. REFUSE DW_DIVERGED: what it holds is not ours,
 * its entry goes. */
void quorum_located(struct ack_quorum *, void *conn, const struct position_decision *);
void quorum_state(struct ack_quorum *, void *conn, dw_peer_state, uint64_t now_ns);
/* From SHIP_MARKS. True: something changed. */
bool quorum_marks(struct ack_quorum *, void *conn, const struct msg_ack *, uint64_t now_ns);
/* The connection ended; why: quorum_ended, before it. */
void quorum_gone(struct ack_quorum *, void *conn, uint64_t now_ns);
void quorum_ended(struct ack_quorum *, const void *conn, enum link_end, const char *why);
/* Drops the entry of a removed node, also if its connection is still closing. Returns true if there was one. */
bool quorum_forget(struct ack_quorum *, uint64_t node_id, const struct hash128 *incarnation);

/* Whose word counts by now; call it when the answers of peers have changed, when somebody came, and at ticks. True:
 * something changed. */
bool quorum_judge(struct ack_quorum *, const struct peer_ids *, uint64_t now_ns);
bool quorum_open(const struct ack_quorum *, const void *conn); /* this one's word is not decided yet */
/* A connected follower whose word does not count, and of which nobody was told; once each. NULL: none. */
const struct quorum_follower *quorum_untold(struct ack_quorum *);

/* The table boiled down, for engine_acks(): marks of those whose word counts. Connected are those that are catching up
 * or streaming, and whose word counts or may turn out to; never more than there are peers, or a write would be let in that
 * holds up the log for ever. */
void quorum_boil(const struct ack_quorum *, struct ack_marks *);
/* Adds a follower's positions to the marks. */
void quorum_add_marks(const struct quorum_follower *, struct ack_marks *);

static inline bool quorum_is_streaming(const struct quorum_follower *f) {
  return f->state == DW_PEER_CATCHING_UP || f->state == DW_PEER_STREAMING;
}

#endif
