/* What links need from the merge layer. The merge records are the keys and values of NS_MERGE_STATE, exactly as the log
 * and snapshots have them. A link sends the puts and ignores the deletes, which are garbage collection. A change of
 * NS_MERGE_RULES may have changed a rule, or the summary's `skipped`. */
#ifndef DW_ENGINE_MERGE_EXCHANGE_H
#define DW_ENGINE_MERGE_EXCHANGE_H

#include "dabbawal_merge.h"
#include "engine/collections/collection.h"
#include "engine/conditional/conditional_write.h"
#include "engine/merge/rules/linked_clock.h"

/* The value of this key of NS_CLUSTER begins with the number of this cluster's links, in one byte. */
#define MERGE_LINK_COUNT_KEY "link-count"

/* Borrowed prefixes, which apply to all databases. The empty prefix includes all keys. */
struct merge_prefixes {
  const dw_bytes *at;
  size_t count;
};

/* record key := database:u8 key field size:u16be      size is 0 for a string, or 1 plus the field's length
 *
 * So the records of a prefix are among those that begin with the database's number and the prefix. */
struct merge_key {
  unsigned database;
  struct slice key, field;
  bool has_field;
};
bool merge_key_parse(struct slice record_key, struct merge_key *); /* the key has no namespace byte */
bool merge_prefixes_match(struct merge_prefixes, struct slice key);

/* Returns true if the commit has a write of this cluster's own to a linked key. A commit that merges can have one. */
bool merge_commit_has_own_write(const struct wal_commit *);

/* ---- what a cluster tells the other side ----------------------------------------------------------- */

/* The content of a summary's `origin`. */
struct merge_origin_bytes {
  uint8_t cluster[8], id[8]; /* a restore keeps `cluster`, which comes from the name */
};

/* Zero-initialize it. */
struct merge_summary {
  char name[DW_CLUSTER_NAME_BYTES];
  struct buf origin, rules, progress; /* `progress` does not change while all clusters are idle */
  struct buf skipped;                 /* the deletes that this cluster has, but its log does not */
  struct buf support;                 /* changes when the source must see a new HELLO for merge_note_puller */
  uint64_t incarnation;
  bool has_rights; /* the cluster is a home, a seller or the resolver of linked keys */
  bool has_restored_rights;
  bool has_keys_of_lost_link; /* and those keys may be from before an earlier link of theirs */
  bool awaits_others;         /* another cluster may have writes that this one has lost */
  uint64_t relations;         /* a hash of its direct pullers and of the replacements that it has accepted */
  uint64_t rules_hash;        /* a hash that changes when a prefix gets another home, or a rule of another family */
};
/* Replaces the summary with the cluster's state at the snapshot, within the prefixes. Returns DW_NOT_FOUND, with a
 * message for the operator, unless the prefixes are linked and all of their keys have records. The name and the
 * rules are valid even then. A NULL snapshot means the current state. */
int merge_summary_read(dw_engine *, dw_snapshot *, struct merge_prefixes, struct merge_summary *);
void merge_summary_free(struct merge_summary *);
/* Returns DW_CONFLICT, with a message that names both clusters, if their rules differ, their names are equal, or one
 * has forgotten the other. In the first case it also sets *disagreement, unless that pointer is NULL. */
struct merge_disagreement;
int merge_rules_compare(const char *name, dw_bytes rules, const char *other_name, dw_bytes other_rules,
                        struct merge_disagreement **disagreement);
bool merge_disagreement_covers(const struct merge_disagreement *, struct slice key);
void merge_disagreement_destroy(struct merge_disagreement *); /* accepts NULL */

/* These note the present time of a link's source, and return the time that the linked clusters share. Any thread. */
void merge_note_time(dw_engine *, uint64_t source, struct linked_time);
struct linked_time merge_time(dw_engine *, uint64_t wall_ms);
/* Notes the own clock of a cluster that pulls from this one, or 0 if it does not send that. It only delays the deletion
 * of expired keys, so a puller cannot change what this cluster shows or accepts. Any thread. */
void merge_note_puller_time(dw_engine *, uint64_t puller, uint64_t own_ms);
/* Stops counting a cluster as a slow clock, until its time is noted again. Any thread. */
void merge_forget_time(dw_engine *, uint64_t source);
/* A time that no idempotency token of a write to a linked key has exceeded in any cluster, or 0. A source reads it
 * after the records that it sends, and the puller notes it before it merges them. Any thread. */
uint64_t merge_latest_token_ms(dw_engine *);
void merge_note_token_time(dw_engine *, uint64_t ms);
/* Returns the time by which this cluster expires keys. It stays ahead of a wall clock that has been set back. */
uint64_t merge_own_ms(dw_engine *);

/* Returns DW_INVALID, with a message that names the key, if linking the prefixes would include a key that its rule
 * cannot merge. Call it first, because linking would refuse all writes to that key. It also refuses an unlinked prefix.
 * It blocks, and accepts the keys that it has not reached after 2 seconds. */
int merge_check_existing_keys(dw_engine *, struct merge_prefixes);

/* Takes the progress of a source and of its puller. Returns true if the source once sent the puller writes that it now
 * lacks. */
bool merge_progress_shows_loss(dw_bytes of_source, uint64_t incarnation, dw_bytes of_puller);

/* Returns true if the sender of the progress knows that the cluster pulls from it, and does not pull from it in turn.
 */
bool merge_progress_lists_puller(dw_bytes progress, uint64_t cluster);

/* The names of the clusters that this one knows and has not forgotten, with commas between them. */
struct merge_clusters {
  struct buf sharing;   /* this cluster pulls their keys, directly or through others */
  struct buf pulling;   /* they only pull some of its keys */
  struct buf unrelated; /* they share no key with it */
  struct buf awaited;   /* a recovery waits for them. These can also be links */
};
/* Zero-initialize the lists. The caller frees them, unless this fails. Reads the store. */
int merge_list_clusters(dw_engine *, struct merge_clusters *);
void merge_clusters_free(struct merge_clusters *);

/* Tells which records a puller lacks, from the origin and the progress of its summary. Errors: DW_CORRUPT. */
struct merge_filter;
int merge_filter_create(dw_bytes origin, dw_bytes progress, struct merge_filter **);
void merge_filter_destroy(struct merge_filter *); /* accepts NULL */
bool merge_filter_knows(const struct merge_filter *, const char *cluster);
bool merge_filter_needs(struct merge_filter *, struct slice key, dw_bytes record); /* `key` is the user's key */
/* Returns true if `accept` does so for each write in the record that the puller lacks. */
typedef bool (*merge_write_fn)(void *arg, struct merge_origin_bytes, dw_lsn);
bool merge_filter_all_lacking(struct merge_filter *, struct slice key, dw_bytes record, merge_write_fn accept,
                              void *arg);
/* Sets *needed if the puller lacks any of the deletes in a summary's `skipped`. */
int merge_filter_needs_snapshot(const struct merge_filter *, dw_bytes skipped, bool *needed);
/* Sets *found if this cluster has added to a summary's `skipped` after this LSN of its log, as relinking does. */
int merge_skipped_after(dw_engine *, dw_bytes skipped, dw_lsn, bool *found);
/* Sets *found if the puller has writes that this cluster made and has lost. Reads the store. */
int merge_filter_has_lost_writes(dw_engine *, const struct merge_filter *, bool *found);

enum merge_puller_state {
  MERGE_PULLER_NOTED,
  MERGE_PULLER_PENDING,      /* call the function again later */
  MERGE_PULLER_KNOWS_ANOTHER /* it knew another incarnation of this cluster, so only a new HELLO can end the wait */
};
/* Notes in the background that the cluster of this HELLO pulls the prefixes, what it knows of other pullers, and
 * whether it may have writes that this cluster has lost. Reads the store. */
enum merge_puller_state merge_note_puller(dw_engine *, const struct merge_filter *, struct merge_prefixes,
                                          bool has_lost_writes);

/* ---- collections with the rule `home` -------------------------------------------------------------- */

/* The record of such a key holds only the collection's metadata. A link sends the elements in pieces before the record:
 * either the changes of one commit, or a copy. A piece is borrowed for the call. */
typedef int (*merge_piece_fn)(void *arg, dw_bytes piece);
bool merge_record_has_collection(dw_bytes record);

/* The first indexes the changes of a commit, which must outlive the index. The second visits those of one record's key.
 */
int merge_index_changes(const struct wal_commit *, uint64_t tag, struct buf *index);
/* `needs_copy` is set if the commit does not show how the collection has got its elements. Nothing is visited then. */
int merge_each_change(const struct buf *index, uint64_t tag, dw_bytes record_key, merge_piece_fn, void *arg,
                      bool *needs_copy);

/* Reads a large collection at a snapshot, which must outlive the copy. Zero-initialize it. */
struct merge_copy {
  bool is_open;
  dw_iter *it; /* NULL if the key is missing or has expired */
  size_t id_n;
  uint64_t cost; /* roughly its size in bytes */
};
/* Leaves the copy closed unless the record shows a large collection. */
int merge_copy_open(struct merge_copy *, dw_snapshot *, dw_bytes record_key, dw_bytes record);
/* Passes one piece of about this size to the function, and closes the copy after the last. */
int merge_copy_next(struct merge_copy *, size_t bytes, merge_piece_fn, void *arg);
void merge_copy_close(struct merge_copy *);

/* ---- for decide functions -------------------------------------------------------------------------- */

/* A write that calls these must not change users' keys in any other way. */

/* The decide functions of dw_merge_set_name and dw_merge_set_rule, for callers that cannot block. They need format 2.
 */
struct merge_rule_change {
  dw_bytes prefix; /* at most DW_MAX_PREFIX_BYTES */
  const char *rule;
  unsigned flags;
  dw_point scanned;
  bool needs_scan; /* the write has failed, and may succeed after merge_scan_for_rule */
};
/* Returns DW_INVALID if a linked key does not fit the new rule. Call it outside a decide function. */
int merge_scan_for_rule(dw_engine *, struct merge_rule_change *);
int merge_decide_name(void *name, struct write_view *, dw_batch *out);
int merge_decide_rule(void *merge_rule_change, struct write_view *, dw_batch *out);

/* Returns the shared time of the write. Use it for every time that is compared with one of another cluster. */
uint64_t merge_write_ms(struct write_view *);
/* Makes this cluster keep merge records for the prefixes. Adds nothing if it already does. `first_lost_lsn` is 0,
 * unless the prefixes were linked in a history that this cluster has lost. It is then the first LSN that may differ. */
int merge_link_prefixes(struct write_view *, dw_batch *out, struct merge_prefixes, dw_lsn first_lost_lsn);
/* Returns DW_INVALID on a shard. Every change of the settings checks this in log order. Any thread. */
int merge_check_not_shard(const dw_engine *);
/* Call these in the write that adds or removes a link. The first also links the prefixes. */
int merge_add_link(struct write_view *, dw_batch *out, const char *name, struct merge_prefixes);
int merge_remove_link(struct write_view *, dw_batch *out, const char *name);
/* A recovery waits for each new link until this is called. Call it after merge_incoming_progress. */
int merge_link_caught_up(struct write_view *, dw_batch *out, const char *name, struct merge_prefixes);
/* Returns DW_CONFLICT if this cluster has forgotten the source of a link, or knows another cluster by its name. Call it
 * first in each write of the link, without `out`, because a worker needs an empty batch. Call it again after the
 * records and before the progress, to record the incarnation. */
struct merge_source {
  struct merge_origin_bytes origin;
  uint64_t incarnation; /* 0 for an older release */
  bool has_restored_rights;
  bool has_rights, has_keys_of_lost_link; /* as in its summary */
  bool succeeds;                          /* the link has pulled from an earlier incarnation at the same addresses */
  bool may_be_twin;                       /* from merge_may_be_twin, in the source; false for an older release */
  bool has_replaced_puller;               /* from merge_find_replacement, in the source */
};
int merge_check_source(struct write_view *, dw_batch *out, const struct merge_source *);
/* Call it in the first write of each connection, before the progress. */
int merge_note_connection(struct write_view *, dw_batch *out, const struct merge_source *);
/* Returns false if only forced promotions lead from the incarnation that the puller knows to the present one. `cluster`
 * is this one, and `prefix` is any of the link's. Takes the engine's mutex. */
bool merge_may_be_twin(dw_engine *, const struct merge_filter *puller, uint64_t cluster, dw_bytes prefix);
/* Sets *found if the cluster of the progress has accepted a replacement of that incarnation. Errors: DW_CORRUPT. */
int merge_find_replacement(dw_bytes progress, uint64_t cluster, uint64_t incarnation, dw_bytes prefix, bool *found);
/* Stores the receipts of a merge_content if the source does not pull from this cluster. The source may lose those
 * writes before it has sent their progress. It also stores merge_latest_token_ms. Call it after
 * merge_incoming_progress. */
int merge_incoming_receipts(struct write_view *, dw_batch *out, struct merge_prefixes, const struct merge_source *,
                            const struct buf *receipts);
/* The decide functions of dw_merge_replace, dw_merge_stop_waiting, dw_merge_confirm_starts, dw_merge_unlink and
 * dw_merge_relink. The last needs an epoch that began after the prefix was unlinked. */
struct merge_replacement {
  const char *name;
  uint64_t incarnation;
};
int merge_decide_replace(void *merge_replacement, struct write_view *, dw_batch *out);
int merge_decide_stop_waiting(void *name, struct write_view *, dw_batch *out);
struct merge_rows;
struct merge_start_setting {
  bool is_on;
  const struct merge_rows *pullers; /* from merge_list_direct_pullers; may be NULL */
};
int merge_decide_confirm_starts(void *merge_start_setting, struct write_view *, dw_batch *out);
struct merge_unlinking {
  dw_bytes prefix;
  unsigned flags;
};
int merge_check_unlinking(const char *function, const dw_engine *, const struct merge_unlinking *); /* the arguments */
int merge_decide_unlink(void *merge_unlinking, struct write_view *, dw_batch *out);
int merge_decide_relink(void *merge_unlinking, struct write_view *, dw_batch *out);
/* Returns DW_STALE unless this cluster still has the `rules_hash` of the summary that the source has compared. */
int merge_check_rules_hash(struct write_view *, struct merge_prefixes, uint64_t rules_hash);
/* Sees the merge's `joined` before it replaces the loaded record. It may remove versions, and then sets *cancelled. It
 * returns DW_NOT_FOUND to discard the record. */
struct merge;
typedef int (*merge_check_fn)(void *arg, struct merge *, const struct merge_key *, bool *cancelled);
/* Joins another cluster's record. Adds nothing if this cluster has all of it. Returns DW_STALE while the key's prefix
 * is not ready (merge_summary_read).
 *
 * `source` may be NULL. Otherwise it has the source's progress at a snapshot that is not newer than the record, and the
 * record is empty if the source has none. What the source had seen by then and no longer has is cancelled here.
 * `check` may be NULL. */
int merge_incoming(struct write_view *, dw_batch *out, dw_bytes record_key, dw_bytes record,
                   const struct merge_filter *source, merge_check_fn check, void *arg);
/* The pieces that have come before a record. If they are not enough, merge_incoming sets `needs_copy` and returns
 * DW_STALE. */
struct merge_content {
  struct buf pieces; /* of dw_bytes */
  bool needs_copy;
  struct buf receipts; /* merge_incoming notes the last write of each origin here. The caller empties and frees it */
};
/* Makes the write's later calls of merge_incoming use the content, which the caller updates for each. */
int merge_offer_content(struct write_view *, struct merge_content *);
/* Call it once, after the write's last merge_incoming. */
int merge_incoming_end(struct write_view *, dw_batch *out);
/* Notes the clusters in the progress of a snapshot. An erasure covers only the values of clusters that were known when
 * it was requested, so call it before the snapshot's records. */
int merge_incoming_names(struct write_view *, dw_batch *out, const struct merge_filter *source);
/* Notes that this cluster has the writes of a summary's origin up to the LSN. */
int merge_incoming_origin(struct write_view *, dw_batch *out, struct merge_prefixes, struct merge_origin_bytes, dw_lsn);
/* A snapshot brings no tombstone that its source has dropped or pruned, so this cluster's log cannot pass those deletes
 * on. This function notes them for the summary. Call it in the last write of a snapshot, before
 * merge_incoming_progress. Sets *any if there are such deletes. */
int merge_note_skipped(struct write_view *, dw_batch *out, dw_bytes progress, bool *any);
/* Notes that this cluster has everything that the source had when its summary had this progress. Call it after the
 * records. Adds nothing if that is known. */
int merge_incoming_progress(struct write_view *, dw_batch *out, struct merge_prefixes, dw_bytes progress);

#endif
