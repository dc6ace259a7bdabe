/* Updates an open engine's commit gate (commit_gate.h). Other folders read the gate, but change it only through these
 * functions. They require the engine's mutex, except at open. */
#ifndef DW_ENGINE_COMMIT_COMMIT_GATE_RUN_H
#define DW_ENGINE_COMMIT_COMMIT_GATE_RUN_H

#include "engine/core/engine.h"

/* Empties the gate and restarts it with everything up to `commit` committed. */
void commit_reset(dw_engine *, dw_lsn commit);
/* Reports how far the local log is written and durable. A value below the current one is ignored. */
void commit_log_reached(dw_engine *, dw_lsn written, dw_lsn durable, uint64_t now_ns);
/* Reports that a follower's log was cut back to `lsn`. */
REQUIRES_MU void commit_log_truncated(dw_engine *, dw_lsn lsn);
/* Moves a follower's commit LSN up to what the primary has announced, but not beyond the end of the local log. */
REQUIRES_MU void commit_follow(dw_engine *);
/* Moves the entries of `tail` into the empty gate and commits those that are ready. The acknowledgement timeout starts
 * now. `answered` is described at struct gate_entry. */
void commit_take_tail(dw_engine *, struct commit_gate *tail, bool answered);
/* See gate_force. */
void commit_force_membership(dw_engine *, dw_lsn lsn, uint16_t default_acks, uint16_t most_acks);
/* Applies a changed acknowledgement timeout. */
REQUIRES_MU void commit_update_timeout(dw_engine *);
/* For the tick. After the mode has changed from sync, writes in doubt that got that mode from the settings would block
 * all later writes. Once their writers have been answered they use the current mode, as they would after a restart. */
REQUIRES_MU void commit_release_in_doubt(dw_engine *, uint64_t now_ns);

#endif
