/* Drives the state machine of delay.h in an engine: reads the clocks, maintains DIR/DELAY, and tells other modules
 * what a delayed follower must refuse. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_APPLY_DELAY_RUN_H
#define DW_ENGINE_APPLY_DELAY_RUN_H

#include <stdatomic.h>

#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"
#include "engine/core/commit_mutex.h"

/* Guarded by mu unless stated otherwise. */
struct delay_run {
  struct delay machine;
  struct delay_part part;        /* changing it also requires the apply role */
  bool noted, note_failed;       /* apply role: DIR/DELAY exists; a failure to write it has been logged */
  bool note_is_old;              /* apply role: a checkpoint has replaced the store since delay_publish_applied */
  unsigned wanted;               /* number of threads that wait for the apply role to change the hold */
  bool holding, installing;      /* a hold is being changed; a checkpoint is being installed; never both */
  bool reached_logged;           /* reaching the current hold has been logged */
  uint64_t heard_ns;             /* when the last request that a primary answered was sent; 0 if none */
  atomic_uint_fast64_t shown_ms; /* the time that reads use for expiry; read without mu */
};

/* ---- At open, before other threads use the engine. ---- */
/* Call before the store is opened. `noted` tells whether DIR/DELAY exists. Returns DW_INVALID if the node is held
 * but has no delay configured, or is opened as a primary without peers. */
int delay_open(dw_engine *, bool noted);
/* Call when the role is decided and the store and log are open. Raises *commit to cover a partly applied block.
 * Returns DW_INVALID if a held node would be primary. */
int delay_before_replay(dw_engine *, dw_lsn *commit);
int delay_after_open(dw_engine *); /* creates or removes DIR/DELAY to match the role and options */

/* ---- While running. ---- */
void delay_step(dw_engine *); /* periodic work for the maintenance job; call without mu */
/* Reports that a batch is in the store. `time` is that of its latest commit, or 0 if it has none. `part` is NULL if
 * the batch ends with a whole block. Requires mu. */
REQUIRES_MU void delay_batch_applied(dw_engine *, uint64_t time, const struct delay_part *part);
/* Publishes the applied position for read-only opens and for the next open (applied_lsn_file.h). Call it before the
 * batch becomes visible, so that a client that has seen the hold reached never finds less in the directory. Requires
 * the apply role; mu must not be held. */
void delay_publish_applied(dw_engine *, const struct wal_pos *applied, const struct delay_part *);
int delay_refuse_read(const dw_engine *, dw_consistency); /* DW_STALE if the delay rules out that level; no lock */
void delay_status(dw_engine *, dw_status *, size_t status_size); /* call without mu */

/* Applies what is committed and due, in an engine without threads. Call it without mu. Unlike engine_step it runs no
 * maintenance, which would trim the log by the caller's options instead of the node's. dw_status shows the progress. */
WITHOUT_MU void delay_apply_due(dw_engine *);

/* ---- Promotion and checkpoints. These require mu. ---- */
/* Returns true if the log has diverged from the primary's and a checkpoint will replace it. Commits applied from
 * that log now would be undone. */
bool delay_awaits_checkpoint(const dw_engine *);
int delay_refuse_promotion(const dw_engine *); /* DW_INVALID if the node is held */
void delay_lift(dw_engine *, bool lifted);     /* true when a promotion starts; false if it fails, or at demotion */
int delay_before_epoch(dw_engine *);           /* removes DIR/DELAY after delay_lift; requires the apply role, NOT mu */
/* Returns DW_UNSUPPORTED if the node is held. Otherwise no hold can be set until delay_install_end. */
int delay_install_begin(dw_engine *);
void delay_install_end(dw_engine *, bool installed);

/* Returns DW_STALE if the store at `pos` also contains a part of the next block, so that it cannot serve as a
 * checkpoint. */
int delay_refuse_checkpoint(struct store *copy, const struct wal_pos *pos);

#endif
