/* A candidate's way to a new epoch: a pure state machine. docs/internals/decisions/0007 says why it is safe.
 *
 *   ASKING ------------> PROMISING_SELF --> PROMISING ------------> BEGINNING --> BEGUN
 *     | everybody has      | our own          | nodes - acks promises   | the engine's
 *     | answered, or half  | promise is       | by nodes without more   | epoch record is
 *     | the time is over   | durable          | than we have            | durable
 *     v                    v                  v                         v
 *   (handover: DRAINING comes first: the primary that answered pauses, until we have all that it has. Then HANDING: it
 *    promises before anybody else does, ourselves included. Should its pause have run out, it has more than we by now: it
 *    refuses, nothing has changed anywhere, and we drain it again. All that only if enough nodes answer to promise
 *    something: a primary that is fenced for nothing is gone)
 *   FAILED: somebody has more, too few answer, too stale, another candidate was faster, out of time (also while the driver
 *           still ends this node's own stream)
 *
 * If only the regions that are in sync count (engine/membership/REGIONS.md), READING comes first: it waits for the
 * coordinator's record of them. CLAIMING then comes before BEGINNING, and writes the new term to that record.
 *
 * If a node that is not a running primary has the longest log, FETCHING gets the missing commits from it, and ASKING is
 * repeated. A promotion with a coordinator's term does this for any such node, because that node has had its turn to take
 * the lease. An operator's promotion does it only if the node reports priority 0, and otherwise names the better choice.
 *
 * A plain promotion turns into a handover if the primary answers and the cluster could take no writes without it.
 *
 * Until PROMISING_SELF nothing has changed anywhere: a promotion that can't succeed disturbs nobody. From then on those
 * who promised take no stream of an older epoch.
 *
 * Drive it: promotion_next says what to do now; tell what came of it; ask again. For each peer promotion_wants says
 * which question it should be asked, until it has been answered or could not be reached. The caller owns connections
 * and time.
 */
#ifndef DW_REPLICATION_PROMOTION_H
#define DW_REPLICATION_PROMOTION_H

#include "replication/membership/voters.h"
#include "replication/protocol/message.h"

#define PROMOTION_PEERS 64u
#define PROMOTION_PAUSE_NS 10000000ull /* between two questions to a primary that hands over */

struct promotion_config {
  uint64_t node_id;
  size_t peers; /* the others; with us they are the cluster */
  dw_mode mode; /* of this cluster's writes, and how many followers they wait for */
  uint32_t acks;
  bool handover;       /* by the primary itself, which must answer */
  bool force;          /* the operator's word: any promise will do, and who has more loses it */
  uint64_t max_lag_ms; /* 0: any */
  uint32_t min_term;   /* of the epoch; 0: the next one of what nodes know */
  bool was_last_primary; /* by the coordinator's record */
  uint64_t coordinator_epoch; /* the newest one in that record, or 0; a primary with an older epoch must step down */
  uint64_t timeout_ns;
  uint32_t draw; /* random, for the epoch */
  /* The voters of the membership record, or NULL without one. Peer i is then voters->other[i], and the record's acks
   * replace `acks`. Must stay valid and unchanged during the promotion. */
  const struct voters *voters;
  /* This node's region in the previous version, or "". The other voters may still count it there, and would then all
   * refuse to be promoted if it has the longest log. So it may be a candidate while that region is in sync. */
  char old_region[DW_REGION_BYTES];
};

/* What this node has. Before PROMISING_SELF it may still follow; after that the driver has ended the stream, synced,
 * and tells it again. */
struct promotion_self {
  struct wal_pos durable;
  uint64_t staleness_ms; /* UINT64_MAX: unknown */
  uint64_t promised_epoch;
  bool encrypted; /* its log has a key record */
  bool is_copy;   /* it may have forgotten what it has acknowledged (history_may_lack_writes) */
  bool lacks;     /* it has installed a checkpoint that is older than its log was */
};

enum promotion_step {
  PROMOTION_WAIT,         /* for answers or time */
  PROMOTION_READ_REGIONS, /* read the coordinator's record of the regions, promotion_regions_read */
  PROMOTION_CLAIM,        /* write `regions` to the coordinator, promotion_claimed */
  PROMOTION_FETCH,        /* get the log of peer `source`, promotion_fetched */
  PROMOTION_PROMISE_SELF, /* end the stream, promise promotion_epoch to ourselves durably, promotion_promised */
  PROMOTION_BEGIN,        /* begin promotion_epoch in the log, promotion_begun */
  PROMOTION_BEGUN,        /* tell the peers (promotion_wants: FENCE_BEGUN), then done */
  PROMOTION_FAILED        /* promotion_error */
};

struct promotion_peer {
  char name[MSG_ADDRESS_BYTES]; /* for people; "": it goes by its number */
  bool asked, answered, unreachable; /* of the present question */
  struct msg_fenced last;            /* if it ever answered */
  bool known;
  bool empty; /* it is unreachable only in that it has no data */
  bool silent;             /* it had not answered before a fetch, so it is not waited for again */
  unsigned failed_fetches;
  char why[120]; /* unreachable: why */
};

struct promotion {
  struct promotion_config cfg;
  struct promotion_self self;
  enum {
    PROMOTING_READING,
    PROMOTING_ASKING,
    PROMOTING_FETCHING,
    PROMOTING_DRAINING,
    PROMOTING_HANDING,
    PROMOTING_SELF,
    PROMOTING_PROMISING,
    PROMOTING_CLAIMING,
    PROMOTING_BEGINNING,
    PROMOTING_BEGUN,
    PROMOTING_FAILED
  } phase;
  uint64_t start_ns, asking_ns, now_ns, epoch;
  size_t primary;    /* from DRAINING on: the peer that hands over */
  uint64_t pause_ns; /* when it is asked again */
  size_t source;     /* the peer of the last fetch */
  unsigned fetches;
  char fetch_error[200]; /* of the last fetch, or "" */
  /* cfg.handover was not requested: the promotion tries one first, and goes on without it if the primary fails to
   * promise. Until then cfg.force is off, and was_forced holds it. */
  bool tries_handover, was_forced;
  struct region_record regions; /* as it was read, and from CLAIMING on with the new term; zero if there is none */
  region_mask in_sync;
  struct promotion_peer peer[PROMOTION_PEERS];
  int code;
  char text[400];
};

void promotion_start(struct promotion *, const struct promotion_config *, const struct promotion_self *,
                     uint64_t now_ns);

void promotion_name(struct promotion *, size_t i, const char *address); /* what messages call peer i */

/* How many promises it takes, ours among them: an acknowledged write is on acks + 1 nodes, and so many meet all such
 * sets. */
size_t promotion_need(const struct promotion_config *);
/* Returns the voters that count in one set of cfg->voters, or all nodes if there is no record. */
struct voter_set promotion_voters(const struct promotion_config *, unsigned set, region_mask in_sync);

/* The question that peer i should be asked now; false: none. promotion_asked once it is on its way. */
bool promotion_wants(const struct promotion *, size_t i, enum fence_what *what);
void promotion_asked(struct promotion *, size_t i);

/* ---- events -------------------------------------------------------------------------------- */
void promotion_answer(struct promotion *, size_t i, const struct msg_fenced *, uint64_t now_ns);
void promotion_unreachable(struct promotion *, size_t i, const char *why, uint64_t now_ns);
void promotion_peer_is_empty(struct promotion *, size_t i); /* call it before promotion_unreachable */
void promotion_regions_read(struct promotion *, const struct region_record *, uint64_t now_ns);
void promotion_claimed(struct promotion *, int rc, uint64_t now_ns); /* rc: as in struct region_reply */
/* The fetch has ended, complete or not. why: the error, if any. self: now. cfg.timeout_ns becomes the time that is left. */
void promotion_fetched(struct promotion *, const char *why, const struct promotion_self *self, uint64_t now_ns);
void promotion_tick(struct promotion *, uint64_t now_ns);
/* What this node has now; before each tick while it still follows. */
void promotion_self_now(struct promotion *, const struct promotion_self *);
void promotion_count_with(struct promotion *, dw_mode, uint32_t acks); /* as of now, instead of the configuration's */
/* rc: of the promise. self: now, without a stream. */
void promotion_promised(struct promotion *, int rc, const char *text, const struct promotion_self *self,
                        uint64_t now_ns);
void promotion_begun(struct promotion *, int rc, const char *text, uint64_t now_ns);
/* The node's membership record is no longer the one in the configuration. The promotion fails unless it is over. */
void promotion_members_changed(struct promotion *);
void promotion_beaten(struct promotion *, uint64_t epoch, uint64_t node_id); /* by another candidate */

/* ---- looking ------------------------------------------------------------------------------- */
enum promotion_step promotion_next(const struct promotion *);
bool promotion_settled(const struct promotion *);                          /* begun or failed */
bool promotion_has_more(const struct wal_pos *a, const struct wal_pos *b); /* a than b */
uint64_t promotion_epoch(const struct promotion *);
bool promotion_lonely(const struct promotion *); /* nobody else can have promised that epoch */
/* Returns true if too few verified voters (engine/role/history.h) have answered to show that nothing is lost. */
bool promotion_relies_on_unverified(const struct promotion *);
struct region_names promotion_regions_heard(const struct promotion *); /* those from which a voter has answered */
uint64_t promotion_next_tick(const struct promotion *);
int promotion_error(const struct promotion *, const char **text);

#endif
