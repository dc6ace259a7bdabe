/* The filter that keeps erased data from leaving a node or coming back. Every reader of old data asks it;
 * docs/operations/security/erasure.md lists them. This header has its own folder because the feed and the conflict log
 * are in layers below erasure. engine/erasure/filter.c has the code.
 *
 * One thread at a time uses a filter. It notices erasures that the engine applies while it is open. Unless a comment
 * says otherwise, the errors are those of reading the store, DW_NO_MEMORY, and those of cipher_load. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_FILTER_H
#define DW_ENGINE_ERASURE_INTERFACE_FILTER_H

#include "dabbawal_erasure.h"
#include "dabbawal_feed.h"
#include "dabbawal_merge.h"
#include "engine/collections/collection.h"
#include "wal/format.h"

struct change;
struct changed_element;
struct diverged_header;
struct env;
struct erasure_filter;

/* Without an engine, the filter knows only what erasure_filter_add_directory finds. The caller destroys it, also after
 * an error. A delayed follower or a read-only engine may have erasures in the part of its log that is not applied, so
 * this function reads that part. It returns DW_CORRUPT if it cannot read all of it. */
int erasure_filter_create(dw_engine *, struct erasure_filter **);
void erasure_filter_destroy(struct erasure_filter *); /* accepts NULL; does not use the engine */
/* Makes erasure_filter_create succeed with the erasures that it can find. Only for a read-only engine that no other
 * thread uses, and for a caller that has told its user of the damage. */
void erasure_filter_accept_damage(dw_engine *);
/* Adds the erasures in a data directory's store and log. `dir` is NULL if there is only a log. `from` is the first LSN
 * of this log that the caller reads, or 0 for data of another history. Returns DW_CORRUPT if damage may hide an
 * erasure. The filter then still works, with those that were found. */
int erasure_filter_add_directory(struct erasure_filter *, struct env *, const char *dir, const char *log_dir,
                                 dw_lsn from);

/* When data was written. LSNs of another history cannot be compared, so its data has an LSN of 0. */
struct data_age {
  dw_lsn lsn;
  uint64_t written_ms; /* for another history */
  dw_point shared;     /* likewise: the last commit that both histories have */
};
/* Returns the age of the commits in a block of a diverged file. */
struct data_age erasure_age_of_diverged(const struct diverged_header *, const struct block_header *);
/* Returns true if an erasure with this record counts as later than data of another history. */
bool erasure_follows_diverged(dw_point record, uint64_t recorded_ms, struct data_age);

enum erasure_verdict {
  DATA_KEPT,
  /* A linked key can keep newer values, fields and increments. What the store still has is not erased. */
  DATA_ERASED_UNLESS_STORED,
  DATA_ERASED /* a later commit deletes the key, or has done so */
};
int erasure_filter_key(struct erasure_filter *, struct slice key, struct data_age, enum erasure_verdict *);
/* A failover can drop an erasure and keep the data that a reader was not given. This makes the records that the filter
 * has used count as seen, so that the position then gets DW_DIVERGED. The filter must have an engine. */
void erasure_filter_extend_position(const struct erasure_filter *, dw_position *);
/* Sets *settled if an erasure that was cleaned before the filter was created covers this commit's change of the key.
 * The filter has then never let an erased value from before that commit pass. */
int erasure_filter_is_settled(struct erasure_filter *, struct slice key, dw_lsn, bool *settled);
/* Sets *any if a commit at this LSN may name a key for which erasure_filter_is_purged is true. It hashes nothing. */
int erasure_filter_any_purged(struct erasure_filter *, dw_lsn, bool *any);
/* Sets *purged if an erasure covers this commit's change of the key, and has stopped waiting for this node's readers.
 * Not even the name of the key may be given out then. The filter must have an engine. */
int erasure_filter_is_purged(struct erasure_filter *, struct slice key, dw_lsn, bool *purged);
/* These two are for DATA_ERASED_UNLESS_STORED. The first asks for a string with this value, or without one, for the
 * key. */
int erasure_filter_is_stored(struct erasure_filter *, uint8_t ns, struct slice key, const struct slice *value,
                             bool *stored);
int erasure_filter_has_element(struct erasure_filter *, const struct change *, const struct changed_element *,
                               bool *stored);

/* For a key in the snapshot at this LSN. If changes follow the snapshot, the store decides about a doubtful key, and
 * the verdict is never DATA_ERASED_UNLESS_STORED. */
int erasure_filter_snapshot_key(struct erasure_filter *, uint8_t ns, struct slice key, dw_lsn, bool changes_follow,
                                enum erasure_verdict *);
/* For an operation outside the databases. Most do not tell whose data they hold, so any later erasure counts. */
int erasure_filter_system_op(struct erasure_filter *, const struct wal_op *, struct data_age, bool *erased);
/* For a merge record in the log. If it is erased, a later record of the log replaces it. */
int erasure_filter_merge_record(struct erasure_filter *, struct slice record_key, struct slice record, dw_lsn,
                                bool *erased);
int erasure_filter_conflict(struct erasure_filter *, const dw_conflict *, bool *erased);

/* For data from outside this node: finds the last erasure that covers the key. `id` is empty if there is none. */
struct last_erasure {
  char id[DW_ERASURE_ID_BYTES];
  uint64_t recorded_ms;
};
int erasure_filter_last(struct erasure_filter *, struct slice key, struct last_erasure *);

/* Calls `visit` with each user's key that the commit names, also in its records, until that returns an error. */
int erasure_each_key_of(const struct wal_commit *, int (*visit)(void *arg, struct slice key), void *arg);

/* For a diverged commit that names an erased key. Appends it to `out`, encoded as in a block, with only the changes of
 * the other keys. `tag` is the cluster's value tag. Errors: DW_NO_MEMORY, and those of `is_erased`. */
typedef int erasure_key_test(void *arg, struct slice key, bool *erased);
int erasure_strip_commit(const struct wal_commit *, uint64_t tag, erasure_key_test *is_erased, void *arg,
                         struct buf *out);

/* Returns true if the operation stands for the rename of a large collection to an erased key. The next operation
 * deletes its old key. */
bool erasure_marks_lost_rename(const struct wal_op *);
bool erasure_is_placeholder(const struct wal_op *); /* it stands for any other removed operation */

#endif
