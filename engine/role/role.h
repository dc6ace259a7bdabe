/* Leadership: promises, fencing, promotion and demotion. Other folders read the engine's `tenure`, but change it only
 * through these functions. `mu` and `node_mu` are the engine's mutexes (core/internal.h). */
#ifndef DW_ENGINE_ROLE_ROLE_H
#define DW_ENGINE_ROLE_ROLE_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"

/* ---- At open, before other threads use the engine. ---- */

/* Starts without a lease limit. */
void role_init(dw_engine *);
/* If the node has peers, chooses its role from its epoch history. */
int role_decide(dw_engine *, const struct wal_recovery *);
/* Records the epoch and, on a primary, the LSN at which the recovered log ends. */
void role_log_recovered(dw_engine *, const struct wal_pos *end);
/* Puts the blocks above the commit LSN into the commit gate, each with its own acknowledgement policy. */
int role_queue_tail(dw_engine *);
/* Starts a primary's epoch, or fences the primary. */
int role_open(dw_engine *, const struct wal_recovery *);
/* Clears NODE's record of missing data if the log, which is durable up to `end`, has that data again. */
void role_forget_lack(dw_engine *, const struct wal_pos *end);

/* ---- Call these without mu. ---- */

/* Updates NODE durably, before an epoch begins or a primary starts to follow. own_epoch 0 keeps the saved epoch. */
int role_save(dw_engine *, uint64_t own_epoch, bool follows);
/* Writes NODE, then updates the engine's copy. Requires node_mu. */
int role_save_node(dw_engine *, const struct node_file *);

/* ---- These require mu. ---- */

/* Handles the error `rc` from beginning an epoch: stops the engine if the log has failed. Keeps this thread's error
 * message. */
REQUIRES_MU void role_not_begun(dw_engine *, int rc, struct request_list *done);
/* Returns DW_FENCED with a message that starts with `what`. */
REQUIRES_MU int role_refuse_fenced(const dw_engine *, const char *what);
/* Answers all unanswered writes with DW_FENCED and the message of role_refuse_fenced. */
REQUIRES_MU void role_fail_writes(dw_engine *, const char *what, struct request_list *done);
/* Makes a primary stop acknowledging writes for good if this node was removed from the cluster. */
REQUIRES_MU void role_cease_if_removed(dw_engine *, struct request_list *done);
/* Fences this primary until it becomes a follower or is restarted. Its writes fail with `what`. */
REQUIRES_MU void role_cease(dw_engine *, const char *what, struct request_list *done);
/* Records that the write with this LSN was answered as in doubt. */
REQUIRES_MU void role_note_in_doubt(dw_engine *, dw_lsn);
/* For the tick: refuses the writes that a switchover still holds if the new primary is overdue. */
REQUIRES_MU void role_release_held(dw_engine *, uint64_t now_ns, struct request_list *done);
/* For the tick: ends a pause (engine_pause) whose time is over. */
REQUIRES_MU void role_expire_pause(dw_engine *, uint64_t now_ns);
/* Returns true if a write that lacks followers should stay queued instead of being refused (engine_expect_followers).
 */
REQUIRES_MU bool role_awaits_followers(const dw_engine *, const struct block_need *);

/* Returns true if a log that ends at `end` still lacks data that this node once had (identity.h). Needs no lock. */
bool role_lacks(const struct node_file *, const struct wal_pos *end);

#endif
