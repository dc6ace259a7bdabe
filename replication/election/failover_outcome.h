/* Works out what a failover has cost: the recovery time (RTO) and the lost LSNs. No I/O; times are monotonic.
 * docs/operations/role-change-hook.md defines both figures. Start with a zeroed struct. */
#ifndef DW_REPLICATION_ELECTION_FAILOVER_OUTCOME_H
#define DW_REPLICATION_ELECTION_FAILOVER_OUTCOME_H

#include <stdbool.h>

#include "dabbawal.h"
#include "wal/format.h"

struct failover_outcome {
  dw_failover report;             /* of the latest promotion */
  uint64_t heard_epoch, heard_ns; /* the last sign of life of a primary; 0 if there was none */
  dw_point longest;               /* the most advanced log end that another node has reported */
  uint64_t old_epoch, started_ns;
  bool handover, sync; /* as given to outcome_elected */
  bool old_log_lost;   /* a node with the old primary's id may not have that primary's log */
};

enum log_end_kind {
  LOG_END_MAY_GROW,
  LOG_END_FINAL,    /* the node does not write to its log any more */
  LOG_END_OF_A_COPY /* the node may once have had a longer log */
};

/* The primary of `epoch` was alive at `at_ns`. */
void outcome_primary_alive(struct failover_outcome *, uint64_t epoch, uint64_t at_ns);
/* Another node's log ends at `end`. Returns true if this changes the report of a completed promotion. */
bool outcome_log_end(struct failover_outcome *, uint64_t node_id, dw_point end, enum log_end_kind);

void outcome_start(struct failover_outcome *, const dw_promote_options *, uint64_t old_primary, uint64_t wall_ms,
                   uint64_t now_ns);
/* The promotion has its promises. It may have turned into a handover, or may no longer be forced. `sync`: writes wait
 * until followers have them on disk. */
void outcome_elected(struct failover_outcome *, bool handover, bool forced, bool sync);
/* Call this after outcome_elected if the election relied on a copied data directory. */
void outcome_from_copy(struct failover_outcome *);
/* `previous` is the last epoch before `begun`; all zero if it is unknown. If another node began it, that node is the
 * old primary. */
void outcome_complete(struct failover_outcome *, const struct epoch_record *begun, const struct epoch_record *previous,
                      uint64_t now_ns);
void outcome_verify(struct failover_outcome *, dw_lsn probe_lsn, uint64_t committed_ns);

const char *failover_cause_name(dw_failover_cause); /* "automatic", "manual", "switchover" or ""; static */

/* Says what was lost, as a sentence without a full stop. Returned by value for use in printf arguments. */
struct loss_text {
  char text[160];
};
struct loss_text failover_loss_text(const dw_failover *);

#endif
