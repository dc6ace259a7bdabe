/* A primary that learns that it holds data which its cluster has removed for good "withholds" its data: it is fenced,
 * and refuses reads of keys, followers and promotions. That ends when it has caught up with another primary,
 * or with a restart unless the state was saved. Its followers suspend their keys if they have the same data.
 *
 * If the cluster can remove that data itself, a node only "suspends" its keys until that is done. It refuses reads and
 * writes of keys, except for those of the repair, but it keeps its role, serves followers and can be promoted. Its
 * followers have the same data, so they suspend their keys too. A copy also suspends its keys while it cannot read the
 * archive that would show such data. DIR/UNCHECKED makes a restart wait for the archive again.
 *
 * Any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_ROLE_WITHHOLD_H
#define DW_ENGINE_ROLE_WITHHOLD_H

#include "engine/core/engine.h"

/* A later cause is worse. */
enum suspension_cause { CAUSE_NONE, CAUSE_UNREAD_ARCHIVE, CAUSE_MISSING_ERASURE };

/* Is zero while a node has no suspension of its own. */
struct suspension {
  const char *why; /* static */
  enum suspension_cause cause;
  bool awaits_archive;
};

#define NODE_KEYS_SUSPENDED 0x1u /* is reported along with the features that a node supports */
/* Says that the cause is CAUSE_UNREAD_ARCHIVE. It is reported along with the shared features, because the others have
 * no free flag. Older releases omit and ignore it. */
#define SHARED_ARCHIVE_UNREAD 0x1u

/* `lsn` is where the history that this node lacks has removed the data. `why` tells clients and the log the cause and
 * the remedy. Does nothing on a follower, or if the node withholds its data already. */
void withhold_begin(dw_engine *, dw_lsn lsn, const char *why);
/* The same, but `lsn` is only the position of a follower that has removed the data. That follower does not come back
 * once it is the primary, so this saves the state in DIR/WITHHELD. Blocks, and logs a failure. */
void withhold_begin_for_follower(dw_engine *, dw_lsn lsn, const char *why);
dw_lsn withhold_lsn(const dw_engine *);             /* 0 unless the data is withheld */
bool withhold_has_exact_lsn(dw_engine *);           /* true if that LSN comes from withhold_begin */
int withhold_open(dw_engine *);                     /* at open: restores both states */
int withhold_forget(struct env *, const char *dir); /* deletes it durably, if it exists */

/* Suspends the keys for an erasure that this node lacks. `why` must be static. The log leader refuses writes from its
 * next group on. This and the next four functions may wait for the disk, and they leave withheld data withheld. */
void withhold_suspend(dw_engine *, const char *why);
/* Suspends the keys of a node that could not read its archive. A follower that streams from a primary then goes on as
 * if it had inherited that suspension. */
void withhold_await_archive(dw_engine *);
/* Reports that the node has dealt with all erasures that it has found. If it may not have found all, a node that has a
 * suspension of its own or is unchecked awaits its archive. */
void withhold_resume(dw_engine *, bool has_found_all);
/* An operator lets this primary serve keys that may have been erased. That ends an inherited suspension, and the wait
 * for the archive unless an erasure is known to be missing. */
void withhold_overrule(dw_engine *);
void withhold_note_copy(dw_engine *);    /* this node has begun an epoch on a copy */
bool withhold_is_unchecked(dw_engine *); /* true if DIR/UNCHECKED exists; reads that file */
bool withhold_has_lacked(dw_engine *);   /* true if that file says that an erasure was missing */
bool withhold_is_suspended(const dw_engine *);
enum suspension_cause withhold_cause(dw_engine *); /* for followers, so withheld data counts too */
bool withhold_is_inherited(dw_engine *); /* true if an upstream node's suspension still applies to this node */
/* A copy refuses followers while it does not know whether it must suspend its keys. A suspension ends that too. */
void withhold_refuse_followers(dw_engine *, bool refuses);
bool withhold_refuses_followers(const dw_engine *);
/* A node that begins with a checkpoint lacks the log that it would need to suspend or repair its keys. A suspended node
 * can therefore refuse to create checkpoints, with DW_STALE, until it resumes. A primary that awaits its archive does.
 */
void withhold_refuse_checkpoints(dw_engine *, bool refuses);
int withhold_check_checkpoint(dw_engine *);

/* Returns DW_STALE while the data is withheld or suspended. Takes no lock, so the engine's mutex may be held. */
int withhold_check(const dw_engine *);
int withhold_check_role(const dw_engine *); /* the same, but a suspension does not count */
/* The same for a read in a namespace. System records stay readable, so that an operator can log in and act. */
int withhold_check_read(const dw_engine *, uint8_t ns);
/* Reports why the upstream node has suspended its keys. This follower resumes once it has applied what the primary has
 * committed after that has ended. If it becomes the primary first, it waits for withhold_end_upstream, or for its own
 * archive if no erasure was missing. DIR/SUSPENDED keeps this state over a restart, so a call blocks if it changes it.
 */
void withhold_note_upstream(dw_engine *, enum suspension_cause);
/* Suspends the keys in the same way, also on a primary, for an erasure that no start in its history has lost. */
void withhold_suspect_rollback(dw_engine *);
bool withhold_may_lack_erasure(dw_engine *); /* true if such a suspension applies, with CAUSE_MISSING_ERASURE */
void withhold_note_own_epoch(dw_engine *);   /* this node has begun an epoch */
void withhold_end_upstream(dw_engine *);
/* Reports that this follower streams from a primary that had this commit LSN at that monotonic time or later. */
void withhold_note_primary(dw_engine *, dw_lsn commit_lsn, uint64_t as_of_ns);

/* ---- between withhold.c and suspension.c ---- */

#define WITHHELD_LSN_SUSPENDED UINT64_MAX /* in place of the LSN, so that a read needs only one test */
int suspension_open(dw_engine *);
void suspension_note_primary(dw_engine *, dw_lsn commit_lsn, uint64_t as_of_ns);
void suspension_end_withholding(dw_engine *); /* requires node_mu; the keys may stay suspended */

#endif
