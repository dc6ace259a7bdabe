/* Erasures that a primary has lost because it started from an old copy of its directory, or with a log that lacks its
 * end. Its archive or a follower may still know them. Any thread may call these functions, without the engine's mutex.
 */
#ifndef DW_ENGINE_ERASURE_LOST_H
#define DW_ENGINE_ERASURE_LOST_H

#include "engine/core/engine.h"
#include "engine/erasure/record.h"

#define EPOCH_HASHES_MAX 32u

/* The epoch_record_hash of a history's last epochs, newest first. An older release gives none. */
struct epoch_hashes {
  size_t count;
  uint64_t at[EPOCH_HASHES_MAX];
};
/* Returns how many of these epochs the other history has too, or 0 if its hashes do not show that. No I/O. */
size_t shared_epoch_count(const struct epoch_record *epochs, size_t count, const struct epoch_hashes *other);

static inline bool epoch_is_in_last_term(const struct epoch_record *epochs, size_t count,
                                         const struct epoch_record *one) {
  return epoch_term(one->epoch) == epoch_term(epochs[count - 1].epoch);
}

/* Another history had an erasure from this time when it reached this position. The epoch is 0 if it is unknown. */
struct erasure_evidence {
  dw_point reached;
  uint64_t recorded_ms;
  uint64_t later_epoch; /* one of this node's that began after the erasure, whatever its time says; 0 if unknown */
  struct hash128 id;    /* of a follower's erasure; all zero if an older release has recorded or sent it */
};

/* Returns the erasure's age by this node's clock, or UINT64_MAX if that clock is before it. */
uint64_t erasure_age_ms(dw_engine *, uint64_t recorded_ms);
/* Compares the age with this node's uptime, so the wall clock that the node had at its start does not matter. */
struct erasure_evidence erasure_evidence_of(dw_engine *, dw_point reached, uint64_t recorded_ms, uint64_t age_ms);

/* For an erasure that the history with these epochs lacks. Returns the epoch that has left it behind, or NULL if the
 * erasure belongs to a history that has run beside this one, or that a later promotion has overruled. No promotion
 * overrules it if that epoch or a later one has begun on a copy. No I/O. */
const struct epoch_record *erasure_lost_by(const struct epoch_record *epochs, size_t count, struct erasure_evidence);

/* For a follower's HELLO: when its newest erasure was recorded, or 0 if no primary must have kept that one. It also
 * sets that erasure's id. */
uint64_t erasures_evidence_ms(dw_engine *, struct hash128 *id);
/* For a primary whose history differs from a follower's. Withholds the data (engine/role/withhold.h) if that shows
 * that a start of this node has lost an erasure. It only logs a claim that is in doubt or not trusted. Blocks. */
void erasures_check_follower(dw_engine *, const struct epoch_record *epochs, size_t count, uint64_t node_id,
                             bool trusted, struct erasure_evidence, const struct epoch_hashes *follower);

/* For a node that withholds its data, and a follower whose log ends at this LSN of another history. Returns true if
 * that follower cannot have the missing erasure either. Reads the store. */
bool erasures_follower_lacks_too(dw_engine *, dw_lsn tail_lsn, struct erasure_evidence);

/* Returns the last epoch that this node had when it was opened. A primary has begun that one itself. */
uint64_t erasures_opened_epoch(dw_engine *);
/* Sets *ms to the time of the commit at this LSN since the Unix epoch, or to UINT64_MAX if the log does not have it.
 * Blocks, and has the errors of reading the log. */
int erasures_commit_ms(dw_engine *, dw_lsn, uint64_t *ms);

/* Erasures to apply again. Zero-initialize it. */
struct erasure_repair {
  struct erasure_set set;
  struct buf starts; /* for each one, the struct epoch_record of the start that has lost it */
};
int erasure_repair_add(struct erasure_repair *, const struct erasure *, const struct epoch_record *start);
void erasure_repair_free(struct erasure_repair *);

/* Zero-initialize it, and free `skipped`. */
struct erasure_repair_result {
  size_t applied;
  uint64_t kept; /* the keys of the applied erasures that stay */
  struct erasure_set skipped;
};
/* For a primary whose keys are suspended (engine/role/withhold.h). Deletes each erasure's keys, apart from what was
 * written to them since its start, and records it again. If the log cannot show those writes, all keys must stay. It
 * then skips that start's erasures, unless they have no keys or `may_keep_all` has them; that set is sorted by id.
 * After an error, it can be called again. Blocks. */
int erasures_apply_lost(dw_engine *, struct erasure_repair *, const struct erasure_set *may_keep_all,
                        struct erasure_repair_result *);

#endif
