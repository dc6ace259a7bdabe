/* Decides what a delayed follower may apply. See docs/operations/backup/delayed-follower.md.
 *
 *   log   | applied | has waited long enough | committed, too young | not committed |
 *                   ^ shown                  ^ due: the cluster's time minus the delay
 *
 * The applier checks each committed block in turn, and stops at the first one that must wait. Only that block's
 * header is kept in memory.
 *
 * The estimate of the cluster's time errs toward applying late, because a commit that is applied early cannot be
 * undone. It is the primary's time as this node last heard it (primary_clock.h). A format 1 primary reports only its
 * wall clock, and then the earlier of that and this node's wall clock is used.
 *
 * A hold is a stop point: nothing after a given LSN or time is applied. All commits of a block have the same time,
 * but an LSN may fall inside a block, which is then applied in part.
 *
 * Pure: clock readings are events. All times are in ns. All zeros is a node without a delay. delay_run.c is the
 * driver. */
#ifndef DW_ENGINE_APPLY_DELAY_H
#define DW_ENGINE_APPLY_DELAY_H

#include "dabbawal.h"
#include "wal/format.h"

/* The header of a block with commits. An epoch record is applied with the block that follows it. */
struct delay_block {
  dw_lsn first_lsn, last_lsn;
  uint64_t time;
};

struct delay {
  uint64_t delay_ns;
  bool lifted;  /* the delay is off because this node is, or is becoming, a primary */
  dw_hold hold; /* never DW_HOLD_HERE */

  dw_lsn shown_lsn;
  uint64_t shown_ns, latest_ns; /* lower and upper bound on the time of the last applied commit */
  dw_lsn shown_before;          /* applied before this open; commits up to here do not wait again */
  bool met;                     /* the applier has stopped at `next` */
  struct delay_block next;

  uint64_t now_ns;             /* the cluster's time */
  uint64_t wall_ns, wall_mono; /* the primary's wall clock and when it was heard; 0 if not reported */
};

static inline bool delay_lags(const struct delay *d) {
  return d->delay_ns && !d->lifted;
}

/* A delayed follower should not be promoted, so its failover priority is 0 unless the user has chosen another one. */
#define DEFAULT_PRIORITY 100u
static inline uint32_t delay_priority(const dw_options *o) {
  return o->apply_delay_ms && o->priority == DEFAULT_PRIORITY ? 0 : o->priority;
}

/* ---- events ---- */
/* A primary has answered. wall_ns is its wall clock, or 0 if it reports its log's time instead. */
void delay_heard(struct delay *, uint64_t wall_ns, uint64_t mono);
/* Updates the cluster's time. log_ns comes from primary_clock_now. wall_ns is this node's wall clock. */
void delay_tick(struct delay *, uint64_t log_ns, uint64_t wall_ns, uint64_t mono);
/* Commits up to `lsn` are applied. `time` is that of the latest one, or 0 if the batch had no commits. */
void delay_applied(struct delay *, dw_lsn lsn, uint64_t time);
void delay_stopped_at(struct delay *, const struct delay_block *);
void delay_log_cut(struct delay *, dw_lsn end);
/* An open or a checkpoint has replaced the store. The time of its last commit is between least_ns and most_ns. */
void delay_replaced(struct delay *, dw_lsn lsn, uint64_t least_ns, uint64_t most_ns);

/* ---- decisions ---- */
enum delay_verdict { DELAY_WAIT, DELAY_WHOLE, DELAY_PART /* up to LSN hold.at */ };
enum delay_verdict delay_check_block(const struct delay *, const struct delay_block *);
/* Returns false if the applier must wait, however much is committed. */
static inline bool delay_lets_apply(const struct delay *d) {
  return !d->met || delay_check_block(d, &d->next) != DELAY_WAIT;
}
/* Validates the requested hold and resolves DW_HOLD_HERE. Returns DW_INVALID, or DW_STALE if the node is already
 * past that point. The message then gives the node's position. */
int delay_check_hold(const struct delay *, const dw_hold *asked, dw_hold *out);

/* ---- queries ---- */
bool delay_hold_reached(const struct delay *, dw_lsn commit_lsn);
/* Returns the time until the applied data is as old as the delay. This is nonzero after a checkpoint was installed. */
uint64_t delay_short_ns(const struct delay *);
/* "LSN 64112" or "2026-12-19T08:35:00Z" */
struct hold_text {
  char text[40];
};
struct hold_text delay_hold_text(const dw_hold *);

#endif
