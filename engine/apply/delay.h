/* What a follower that lags on purpose may apply, and where it is held. docs/operations/backup/delayed-follower.md
 *
 *   log   | applied | has waited long enough | committed, too young | not committed |
 *                   ^ shown                  ^ due: the cluster's time less the delay
 *
 * The applier asks about each committed block in turn, and stops at the first that has to wait. So nothing is kept in
 * memory for what waits, but the head of that one block.
 *
 * The cluster's time errs late, for what is applied early can't be taken back: it is that of the primary as this node has
 * heard it (primary_clock.h). A primary of format 1 tells only its wall clock, which counts as far as this node's own agrees.
 *
 * A hold lets nothing behind an LSN or a time be applied. The commits of a block have one time, but an LSN may lie between
 * two of them: then the block is applied in part.
 *
 * Pure: readings of clocks are events. All times in ns. All zero is a node that does not lag. delay_run.c drives it. */
#ifndef DW_DELAY_H
#define DW_DELAY_H

#include "dabbawal.h"
#include "wal/format.h"

/* Of a block with commits. An epoch's record goes with the one behind it. */
struct delay_block {
  dw_lsn first_lsn, last_lsn;
  uint64_t time;
};

struct delay {
  uint64_t delay_ns;
  bool lifted;  /* this node is a primary, or becoming one */
  dw_hold hold; /* never DW_HOLD_HERE */

  dw_lsn shown_lsn;
  uint64_t shown_ns, latest_ns; /* the last commit that is shown is of the one at least, and of the other at most */
  dw_lsn shown_before;          /* so much had been shown before this opening: it does not wait again */
  bool met;                     /* the applier has stopped at `next` */
  struct delay_block next;

  uint64_t now_ns;             /* the cluster's time */
  uint64_t wall_ns, wall_mono; /* the primary's wall clock said so much then; 0: it tells its log's time, or nothing */
};

static inline bool delay_lags(const struct delay *d) { return d->delay_ns && !d->lifted; }

/* A node that is an hour behind is not meant to take over, unless somebody has chosen a priority for it. */
#define DEFAULT_PRIORITY 100u
static inline uint32_t delay_priority(const dw_options *o) {
  return o->apply_delay_ms && o->priority == DEFAULT_PRIORITY ? 0 : o->priority;
}

/* ---- events ---- */
/* A primary has answered. wall_ns: its clock, if it does not tell its log's time; else 0. */
void delay_heard(struct delay *, uint64_t wall_ns, uint64_t mono);
/* log_ns: primary_clock_now. wall_ns: this node's own. */
void delay_tick(struct delay *, uint64_t log_ns, uint64_t wall_ns, uint64_t mono);
/* Commits up to `lsn` are shown, of which the latest is of `time`; 0: there was none among what was applied. */
void delay_applied(struct delay *, dw_lsn lsn, uint64_t time);
void delay_stopped_at(struct delay *, const struct delay_block *);
void delay_log_cut(struct delay *, dw_lsn end);
/* Another store is there, of an opening or a checkpoint, whose last commit is of a time within these bounds. */
void delay_replaced(struct delay *, dw_lsn lsn, uint64_t least_ns, uint64_t most_ns);

/* ---- decisions ---- */
enum delay_verdict { DELAY_WAIT, DELAY_WHOLE, DELAY_PART /* its commits up to hold.at */ };
enum delay_verdict delay_judge(const struct delay *, const struct delay_block *);
/* False: whatever is committed, there is nothing for the applier. */
static inline bool delay_lets_apply(const struct delay *d) { return !d->met || delay_judge(d, &d->next) != DELAY_WAIT; }
/* The hold that `asked` comes to. DW_STALE: it is too late, the message says where the node stands. DW_INVALID. */
int delay_judge_hold(const struct delay *, const dw_hold *asked, dw_hold *out);

/* ---- looking ---- */
bool delay_hold_reached(const struct delay *, dw_lsn commit_lsn);
/* How long it takes until what is shown is as old as the delay: not 0 after a checkpoint. */
uint64_t delay_short_ns(const struct delay *);
/* "LSN 64112" or "2026-12-19T08:35:00Z" */
struct hold_text {
  char text[40];
};
struct hold_text delay_hold_text(const dw_hold *);

#endif
