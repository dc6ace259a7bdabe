/* The module that makes a cluster a shard. It keeps the shard map (shard_map.h) as a system record, and lets the
 * cluster serve only the keys of its own slots. Other keys get DW_WRONG_SHARD, with the slot in dw_error()->slot. Keys
 * of the databases 1 to 15 get DW_INVALID. Any thread may call these functions, unless a comment says otherwise. */
#ifndef DW_ENGINE_SHARD_SHARD_H
#define DW_ENGINE_SHARD_SHARD_H

#include "engine/conditional/conditional_write.h"
#include "engine/shard/shard_rules.h"

/* ---- according to this node's log; these take no lock ------------------------------------------------ */

bool shard_in_use(const dw_engine *);
bool shard_is_confirmed(dw_engine *);
uint64_t shard_changes(const dw_engine *);  /* rises whenever another map takes effect */
uint64_t shard_releases(const dw_engine *); /* rises whenever this shard stops serving a slot */

/* `changed` is called whenever another map takes effect, and at once if the cluster is a shard. It runs with the
 * engine's locks held, so it may only start or wake a thread. The caller owns the struct until shard_unlisten has
 * returned. */
struct shard_listener {
  void (*changed)(void *arg);
  void *arg;
  struct shard_listener *next; /* private */
};
void shard_listen(dw_engine *, struct shard_listener *);
void shard_unlisten(dw_engine *, struct shard_listener *); /* accepts one that is not listening */

enum slot_service {
  SLOT_SERVED,
  SLOT_ARRIVING,  /* a hand-over or this node's start (start.h) is not finished; a client should wait */
  SLOT_ELSEWHERE, /* another shard is its owner */
  SLOT_UNSERVED   /* the map names this shard, but it is unconfirmed or has lost the slot */
};
enum slot_service shard_slot_service(dw_engine *, uint16_t slot); /* SLOT_SERVED if the cluster is not a shard */

/* ---- the map ----------------------------------------------------------------------------------------- */

struct shard_history shard_own_history(dw_engine *); /* takes the commit mutex */
/* Copies the newest map in this node's log, which may be uncommitted. It is the one for redirecting clients. Takes a
 * short lock. `count` is 0 if the cluster is not a shard. */
void shard_map_copy(dw_engine *, struct shard_map *out);
dw_lsn shard_last_gain(dw_engine *); /* `last_gain` of that map, or 0 */
/* Reads the applied map, which is the one for other shards and for operators. Has the errors of dw_get, except for
 * DW_NOT_FOUND. */
int shard_map_read(dw_engine *, struct shard_map *out);

/* If another shard's map shows that this cluster has been replaced, or removed by force, this node stops serving at
 * once. It needs no commit, so it also works on a follower, but it lasts only until the engine closes. */
void shard_notice_map(dw_engine *, const struct shard_map *other);

/* Commits a step on the primary, and blocks until no failover can lose it. SHARD_LEARN and SHARD_ANNOUNCE wait for that
 * only with `force`, and SHARD_RESOLVE and SHARD_CLEANED never do, because they can be repeated. `lsn` may be NULL, and
 * is 0 if nothing was written. It has the errors of shard_map_step and of dw_write, and DW_UNSUPPORTED until all nodes
 * support sharding. SHARD_INIT and SHARD_JOIN also return DW_INVALID for data or settings that a shard cannot have. */
int shard_change(dw_engine *, const struct shard_step *, dw_lsn *lsn);
uint64_t shard_primary_epoch(dw_engine *); /* for the `epoch` of a step; 0 unless this node is an unfenced primary */
/* Syncs the log, and waits until no failover can lose what is applied now. Has the errors of failover_safety_await. */
int shard_await_safety(dw_engine *);
/* The decide function of shard_change. Its argument is the struct shard_step. */
int shard_decide(void *step, struct write_view *, dw_batch *out);

/* For a decide function whose write must not be missed by a copy that is in progress, such as an erasure. Every attempt
 * to move slots to or from this shard then starts again. During a hand-over, it returns an error to pass on, and the
 * write waits. */
int shard_restart_moves(struct write_view *);
/* Makes each export that is open now fail at its next read, unless it has sent its whole snapshot. Its target then
 * starts again. A hand-over begins only after the snapshot, so none is affected. */
void shard_end_export_snapshots(dw_engine *);

#endif
