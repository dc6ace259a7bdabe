/* Decides on a primary which regions are in sync, and keeps the coordinator's record of them. No I/O.
 * engine/membership/REGIONS.md explains the protocol.
 *
 *   STEADY --a region is lost or back--> TIGHTENED --> CATCHING_UP --> WRITING --done--> STEADY
 *     ^                                                    |            |   ^
 *     +------------- too slow, or no longer wanted --------+    unclear v   | not done yet
 *     +------------------------------------------------------------- CHECKING
 *
 * From TIGHTENED on, writes need a quorum of the recorded regions and one of the wanted regions (ack_quorum.in_sync).
 */
#ifndef DW_REPLICATION_REGION_SYNC_H
#define DW_REPLICATION_REGION_SYNC_H

#include "replication/stream/ack_quorum.h"

/* Measures how long a region takes to reach the end of the log, again and again. */
struct region_watch {
  char name[DW_REGION_BYTES]; /* "": unused */
  dw_lsn awaited;
  uint64_t awaited_ns; /* when `awaited` was the end of the log */
  uint64_t good_ns;    /* the region has kept up since this time, ... */
  dw_lsn good_lsn;     /* ... when this was the end of the log */
  bool lost;
};

/* Zero it when the node becomes the primary, as the ack_quorum is. */
struct region_sync {
  enum { SYNC_STEADY, SYNC_TIGHTENED, SYNC_CATCHING_UP, SYNC_WRITING, SYNC_CHECKING } step;
  uint64_t since;            /* voters_since, for which the rest holds */
  bool may_write;            /* the key was read since it last changed, and has no higher term */
  bool intact;               /* in that read, the key listed the regions that the quorum takes as recorded */
  int64_t revision;          /* of that read */
  struct region_record next; /* what is being recorded */
  uint64_t began_ns;
  struct region_watch watch[REGION_IDS];
};

struct region_sync_input {
  uint64_t now_ns, timeout_ns;
  struct wal_pos tail; /* the end of the log, read after the engine got the marks of the previous step */
  dw_lsn durable_lsn, commit_lsn;
};

/* For a promoted primary, which has claimed this record. `answered` are the regions from which a voter answered. */
void region_sync_promoted(struct region_sync *, struct ack_quorum *, const struct voters *,
                          const struct region_record *, const struct region_names *answered);

/* These two return true if the quorum's marks may have changed. The engine must get them before the next step. */
bool region_sync_step(struct region_sync *, struct ack_quorum *, const struct voters *,
                      const struct region_sync_input *);
/* `epoch` is the primary's. Only pass the reply to the current request. */
bool region_sync_reply(struct region_sync *, struct ack_quorum *, const struct voters *, uint64_t epoch,
                       const struct region_reply *);

/* Returns what to ask the coordinator now, without an id. Requires `since`. */
struct region_request region_sync_request(const struct region_sync *);

#endif
