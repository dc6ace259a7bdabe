/* A primary that learns that it holds data which its cluster has removed for good "withholds" its data: it is fenced,
 * and refuses reads of keys, followers and promotions. That ends when it has caught up with another primary,
 * or with a restart unless the state was saved.
 *
 * If the cluster can remove that data itself, a node only "suspends" its keys until that is done. It refuses reads and
 * writes of keys, except for those of the repair, but it keeps its role, serves followers and can be promoted. Its
 * followers have the same data, so they suspend their keys too.
 *
 * Any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_ROLE_WITHHOLD_H
#define DW_ENGINE_ROLE_WITHHOLD_H

#include "engine/core/engine.h"

#define NODE_KEYS_SUSPENDED 0x1u /* is reported along with the features that a node supports */

/* `lsn` is where the history that this node lacks has removed the data. `why` tells clients and the log the cause and
 * the remedy. Does nothing on a follower, or if the node withholds its data already. */
void withhold_begin(dw_engine *, dw_lsn lsn, const char *why);
/* Saves the state in DIR/WITHHELD, for evidence that a restart would not find again. Blocks, and logs a failure. */
void withhold_save(dw_engine *);
int withhold_open(dw_engine *);                     /* at open: restores both states */
int withhold_forget(struct env *, const char *dir); /* deletes it durably, if it exists */

/* `why` must be static. The log leader refuses writes from its next group on. These two leave withheld
 * data withheld. */
void withhold_suspend(dw_engine *, const char *why);
void withhold_resume(dw_engine *);
bool withhold_is_suspended(const dw_engine *);
/* A copy refuses followers while it does not know whether it must suspend its keys. The two calls above end that too.
 */
void withhold_refuse_followers(dw_engine *, bool refuses);
bool withhold_refuses_followers(const dw_engine *);
/* A node that begins with a checkpoint lacks the log that it would need to suspend or repair its keys. A suspended node
 * can therefore refuse to create checkpoints, with DW_STALE, until it resumes. */
void withhold_refuse_checkpoints(dw_engine *, bool refuses);
int withhold_check_checkpoint(const dw_engine *);

/* Returns DW_STALE while the data is withheld or suspended. Takes no lock, so the engine's mutex may be held. */
int withhold_check(const dw_engine *);
int withhold_check_role(const dw_engine *); /* the same, but a suspension does not count */
/* The same for a read in a namespace. System records stay readable, so that an operator can log in and act. */
int withhold_check_read(const dw_engine *, uint8_t ns);
/* Reports whether the upstream node has NODE_KEYS_SUSPENDED. This follower resumes once it has applied what the primary
 * has committed after that has ended. If it becomes the primary first, it waits for withhold_end_upstream.
 * DIR/SUSPENDED keeps this state over a restart, so a call blocks if it begins or ends it. */
void withhold_note_upstream(dw_engine *, bool is_suspended);
void withhold_note_own_epoch(dw_engine *); /* this node has begun an epoch */
void withhold_end_upstream(dw_engine *);
/* Reports that this follower streams from a primary that had this commit LSN at that monotonic time or later. */
void withhold_note_primary(dw_engine *, dw_lsn commit_lsn, uint64_t as_of_ns);

#endif
