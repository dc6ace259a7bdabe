/* The engine's hold on delay.h: clocks, DIR/DELAY, and what else has to know that this node lags. */
#ifndef DW_DELAY_RUN_H
#define DW_DELAY_RUN_H

#include <stdatomic.h>

#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"

/* All under mu but what says so. */
struct delay_run {
  struct delay machine;
  struct delay_part part;        /* changed by who has the apply role, too */
  bool noted, note_failed;       /* the apply role's: DIR/DELAY is there; it could not be changed, and that was said */
  bool note_is_old;              /* the apply role's: delay_note_shown was of a store that a checkpoint has replaced */
  unsigned wanted;               /* so many wait for the apply role, to change the hold */
  bool holding, installing;      /* a hold is being changed, a checkpoint installed: not both */
  bool said_reached;             /* of this hold */
  uint64_t heard_ns;             /* a primary that was asked then has answered; 0: none has */
  atomic_uint_fast64_t shown_ms; /* the time that reads go by; without mu */
};

/* ---- opening: nobody else about ---- */
/* Before the store is opened. noted: DIR/DELAY is there. DW_INVALID: it is held, and no delay is set. */
int delay_open(dw_engine *, bool noted);
/* The role is decided, the store and the log are open. Raises *commit to what has been shown. DW_INVALID: a held primary. */
int delay_before_replay(dw_engine *, dw_lsn *commit);
int delay_after_open(dw_engine *); /* DIR/DELAY is as it should be */

/* ---- running ---- */
void delay_step(dw_engine *); /* the maint job, without mu: time has passed */
/* A batch is in the store. time: of its latest commit, 0: it has none. part: NULL if it ends with a whole block. mu held. */
void delay_took(dw_engine *, uint64_t time, const struct delay_part *part);
/* For who reads the directory, and for the next opening (applied_lsn_file.h): written before a batch shows, so that nobody who has seen a
 * hold reached finds less there. The apply role held, not mu. */
void delay_note_shown(dw_engine *, const struct wal_pos *applied, const struct delay_part *);
int delay_refuse_read(const dw_engine *, dw_consistency); /* DW_STALE where lagging rules that level out; without mu */
void delay_status(dw_engine *, dw_status *, size_t status_size); /* without mu */

/* For an engine without threads, without mu: applies what is committed and due. Unlike engine_step it runs no maintenance, which
 * would trim the log by the caller's options instead of the node's. dw_status shows how far it came. */
void delay_apply_due(dw_engine *);

/* ---- what ends it: mu held ---- */
/* Its log has parted from the primary's, and a checkpoint is to replace it: what it showed of that log now would be taken back. */
bool delay_awaits_checkpoint(const dw_engine *);
int delay_refuse_promotion(const dw_engine *); /* DW_INVALID: it is held */
void delay_lift(dw_engine *, bool lifted);     /* it is to become a primary; or it follows after all, or again */
int delay_before_epoch(dw_engine *);           /* lifted; the apply role held, NOT mu */
/* DW_UNSUPPORTED: it is held. Else no hold is taken until delay_install_end. */
int delay_install_begin(dw_engine *);
void delay_install_end(dw_engine *, bool installed);

/* DW_STALE: a store that stands at `pos` has a part of the next block, too, and so is no checkpoint. */
int delay_refuse_checkpoint(struct store *copy, const struct wal_pos *pos);

#endif
