/* Answers the question "may this node's history be incomplete?". docs/operations/backup/copying.md describes what the
 * answer is used for.
 *
 * A node that runs on a copied directory is "unverified": it may lack writes that its cluster has confirmed. The file
 * DIR/UNVERIFIED keeps that state over restarts. It ends in one of two ways:
 *
 *   - The node catches up with a primary. Its history is then complete.
 *   - The node becomes the primary. Its epoch record then marks a "gap", as does that of a restore or of a forced
 *     promotion. Epoch records reach every follower, checkpoint and backup, so no later failover forgets a gap.
 *
 * Any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_ROLE_HISTORY_H
#define DW_ENGINE_ROLE_HISTORY_H

#include <stdatomic.h>

#include "dabbawal_admin.h"
#include "engine/core/engine.h"

struct history_state {
  dw_history_gap opening_gap;    /* engine_config.gap */
  atomic_bool unverified;        /* changes with node_mu held */
  atomic_uint_fast64_t since_ns; /* monotonic time from which a primary can end that */
  bool opened_declared;          /* history_declared was true at open */
  atomic_uint_fast64_t declared_epoch;
  atomic_bool has_had_primary;
};

dw_history history_get(dw_engine *);
/* Returns the last gap before the epoch, and sets *epoch to its first epoch. Both are 0 if none is known. */
dw_history_gap history_gap_before(dw_engine *, uint64_t *epoch);
uint64_t history_last_epoch(dw_engine *); /* 0 if the node has no data */
/* Returns the last epoch that has begun on a copy. Its number is 0 if none is known. */
struct epoch_record history_last_copy(dw_engine *);
bool history_unverified(dw_engine *);          /* takes no lock */
uint64_t history_gap_epoch(const dw_engine *); /* as in dw_history; takes no lock */
/* True if the node is unverified, or if any of its epochs has begun on a copy. */
bool history_runs_on_copy(dw_engine *);
/* True if the node is unverified, or began the last epoch of its log in a directory that has since been replaced. */
bool history_may_lack_writes(dw_engine *);
const char *history_gap_text(dw_history_gap); /* such as "a forced promotion"; static */

/* Creates DIR/UNVERIFIED durably. The caller holds the directory's lock. */
int history_file_write(struct env *, const char *dir);
/* At open: reads that file. */
int history_open(dw_engine *);
/* True if the node is unverified because of dw_declare_copy_dir. Reads the file. */
bool history_declared(dw_engine *);
bool history_opened_declared(const dw_engine *); /* the same, as it was at open */
/* Returns the last epoch that dw_declare_copy has begun since open, or 0. */
uint64_t history_declared_epoch(const dw_engine *);
/* Makes the node unverified. If the file cannot be written, that lasts only until the engine closes. */
int history_suspect(dw_engine *);
int history_suspect_for(dw_engine *, uint64_t least_ns); /* the same, and no primary ends it before that much time */
/* True if this node has streamed from a primary, or has been one, since it was opened. Takes no lock. */
bool history_has_had_primary(const dw_engine *);
void history_note_primary(dw_engine *); /* reports that this follower streams from a primary */
/* Reports that this follower has everything that its primary had committed at that monotonic time. */
void history_caught_up(dw_engine *, uint64_t as_of_ns);
/* Call this after an epoch record with this `gap` is durable. */
void history_epoch_begun(dw_engine *, dw_history_gap);

/* Like engine_promote, which marks a gap only if this node is unverified. */
int engine_promote_with_gap(dw_engine *, uint64_t epoch, dw_history_gap);
/* Makes a running primary begin an epoch that marks a gap. Has the errors of engine_begin_above. */
int engine_begin_after_gap(dw_engine *);
int engine_begin_without_gap(dw_engine *); /* the same, with an epoch like that of a restart */

#endif
