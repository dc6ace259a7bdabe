/* What the files of engine/erasure/ share. */
#ifndef DW_ENGINE_ERASURE_INTERNAL_H
#define DW_ENGINE_ERASURE_INTERNAL_H

#include <pthread.h>

#include "engine/collections/collection.h"
#include "engine/core/access.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/later_writes.h"
#include "engine/erasure/progress.h"
#include "engine/erasure/recent.h"
#include "wal/base/thread_pool.h"

/* The state of this node's purge. Only the job uses it. */
struct purge {
  unsigned step;       /* an index into purge.c's steps */
  bool asked;          /* the current step has made its request */
  uint32_t generation; /* of the data directory; a bootstrap begins the purge again */
  dw_lsn target_lsn;   /* 0 if no purge is running */
  dw_lsn end_lsn;      /* of the log segments that must go */
  uint64_t ready_ns;   /* when the step that trims the log began */
};

/* The result of erasures_kept_keys for one state of the records. */
struct kept_cache {
  uint32_t generation;
  dw_lsn changed_lsn;
  struct buf list;
};

struct erasures {
  struct thread_pool_job job;
  atomic_uint_fast64_t purged_lsn, trim_lsn;
  atomic_uint purged_generation;       /* of the data directory that purged_lsn describes */
  atomic_uint_fast64_t oldest_open_ms; /* the earliest recorded_ms at the job's last run; 0 on a follower */
  bool accepts_damage;                 /* see erasure_filter_accept_damage */
  uint64_t opened_epoch, opened_ms;    /* at the end of the open; the time is monotonic */

  /* Only the log leader uses these two. */
  struct unchecked_writes unchecked;
  struct recent_erasures recent;

  pthread_mutex_t mu; /* guards the next fields; taken after all other locks */
  struct erasure_reason cleaning, purging;
  uint64_t slowest_follower; /* the node that held erasures_report back the most, or 0 */
  struct roster *roster;     /* a copy of the logged one; it is set before purged_lsn */
  struct kept_cache kept;
  size_t report_count;
  struct {
    uint64_t node_id;
    dw_lsn purged_lsn;
  } reports[KNOWN_NODES_MAX];

  /* Only the job uses the rest. */
  struct purge purge;
  dw_lsn seen_lsn; /* summary.changed_lsn at the last run */
  uint64_t due_ns, changed_ns, commit_ns, clean_ns;
  uint64_t pass_ns;       /* the length of the last cleaning pass */
  uint64_t checked_epoch; /* in which it has looked for missed replies */
};

static inline struct erasures *erasures_of(const dw_engine *e) {
  return MODULE_STATE(e, erasures);
}

/* ---- table.c: the records in NS_ERASURES ----------------------------------------------------------- */

struct erasure_summary {
  uint8_t secret[CIPHER_KEY_BYTES]; /* for this cluster's own erasures; all zero until the first one */
  uint64_t total, open, last_ms;
  dw_lsn changed_lsn, cleaned_lsn; /* the highest ones of all records */
  struct hash128 last_id; /* of the erasure that was recorded at last_ms; all zero if an older release wrote this */
  bool without_integers;  /* the last cleaning removed integer replies too; a release that keeps them drops this */
};
int erasure_summary_get(const struct keyspace *, struct erasure_summary *); /* all zero if there is no erasure */
int erasure_summary_put(dw_batch *out, const struct erasure_summary *);
/* Reads the summary from this node's store. */
int erasure_summary_applied(dw_engine *, struct erasure_summary *);
#define ERASURE_KEY_BYTES 17u
enum erasure_kind { RECORD_OPEN = 'o', RECORD_CLOSED = 'c', RECORD_INHERITED = 'i' }; /* the first byte of the key */
struct slice erasure_key(enum erasure_kind, const struct hash128 *id, uint8_t key[ERASURE_KEY_BYTES]);
int erasure_get(const struct keyspace *, const struct hash128 *id, struct erasure *, bool *closed);
/* Logs a new or changed record. A change of `closed` closes or reopens it. */
int erasure_put(struct write_view *, dw_batch *out, struct erasure *, bool closed);
/* Adds the open or the closed erasures to the set. */
int erasure_load(dw_snapshot *, bool closed, struct erasure_set *);
/* Adds at most `limit` open erasures. They are in the order of their ids, so they are a random sample. */
int erasure_load_some_open(dw_snapshot *, size_t limit, struct erasure_set *);

/* Calls `visit` for each key of the namespace that begins with `prefix`, also if it has expired. */
typedef int (*erasure_visit_fn)(void *arg, struct slice key, struct slice value);
int erasure_scan(dw_snapshot *, uint8_t ns, struct slice prefix, erasure_visit_fn, void *arg);

/* ---- cleanup.c ------------------------------------------------------------------------------------- */

/* One pass over a snapshot. It queues keys, and a conditional write then calls `decide` for each of them. */
struct cleanup {
  dw_engine *e;
  dw_snapshot *snapshot;
  const dw_write_options *options;
  struct erasure_set *set;
  bool restoring;             /* nothing is worth waiting for */
  bool offline;               /* no link will remove anything later */
  struct later_writes *later; /* set if `restoring` */
  uint64_t repair_epoch;      /* if not 0, it repairs suspended keys, which it may do only in this epoch */
  uint64_t kept;              /* the number of keys that stay because of those */
  uint64_t now_ms;
  dw_lsn unfinished_bound; /* from long_writes_bound, before the snapshot */
  /* If the pass has left something for later, the erasures that were recorded from waiting_lsn on must wait. */
  struct erasure_reason waiting;
  dw_lsn waiting_lsn;

  uint8_t ns; /* of the queued keys */
  int (*decide)(struct cleanup *, struct write_view *, dw_batch *out, struct slice key);
  int (*finish)(struct write_view *, dw_batch *out); /* ends each write; may be NULL */
  struct buf queued;
  uint32_t queued_count;
  uint64_t queued_cost;  /* see linked_make_room */
  bool may_have_written; /* a write was done or is in doubt */
};
void cleanup_postpone(struct cleanup *, dw_lsn recorded_lsn, const char *reason);
int cleanup_begin_repair(const struct cleanup *, struct write_view *); /* for each write, if repair_epoch is set */
int cleanup_queue(struct cleanup *, struct slice key);
/* Scans c->ns, and writes what `visit` queues. `visit` gets the cleanup as its argument. */
int cleanup_scan(struct cleanup *, struct slice prefix, erasure_visit_fn visit);
int cleanup_flush(struct cleanup *);
int cleanup_decide_delete(struct cleanup *, struct write_view *, dw_batch *out, struct slice key);
/* Returns DW_CONFLICT if c->set covers a key, or may cover one of a prepared transaction. It changes nothing. */
int cleanup_check_no_keys(struct cleanup *);
/* The passes for ERASURE_DELETE and ERASURE_CLEAN. They take their own snapshot. The first counts the keys in c->set.
 */
int cleanup_delete_older(struct cleanup *);
int cleanup_other_records(struct cleanup *);
/* Looks for a token that still has a reply from before the erasure. */
int cleanup_find_missed_reply(dw_snapshot *, struct erasure *, bool *found);

/* ---- linked_keys.c --------------------------------------------------------------------------------- */

int linked_delete_older(struct cleanup *);
/* A cluster removes its own older values when it learns of an erasure. This does it for forgotten clusters,
 * and for those whose own links do not carry the keys. */
int linked_delete_older_of_others(struct cleanup *);
int linked_clean(struct cleanup *);
/* Call it before queueing the delete of a key, so that its merge records fit into the commit. It may write. */
int linked_make_room(struct cleanup *, struct slice key);
/* Sets `linked` and requested_ms of a new erasure. That time is not before any write that this cluster has seen,
 * and not after any that it makes later. */
int linked_describe(struct write_view *, dw_batch *out, struct slice name, struct erasure *);
/* A decide function for a struct erasure_set. It makes all later writes to linked keys newer than those requests. */
int linked_decide_clock(void *erasures, struct write_view *, dw_batch *out);
/* Gets the other clusters whose confirmations can arrive here. */
int linked_clusters(dw_engine *, dw_snapshot *, struct erasure_cluster others[ERASURE_MAX_CLUSTERS], size_t *count);
/* Removes the values that are older than the erasure, unless their cluster was new to `names` (merge_knew) or the
 * erasure spares them. Returns true if there were any. */
struct merge_record;
struct merge_rows;
struct merge_state;
bool linked_drop_older(const struct merge_state *, const struct merge_rows *names, const struct erasure *,
                       struct slice key, struct merge_record *);

/* ---- shards.c -------------------------------------------------------------------------------------- */

bool erasure_key_is_copy(dw_engine *, struct slice key); /* true if this shard does not serve the key */
int erasure_check_only_shard(dw_engine *);               /* returns DW_INVALID if erasure_get_shard finds a name */
/* Deletes those of the queued keys that are copies, in a commit that feeds report as `slot_out`. They stay queued. */
int erasure_delete_copies(struct cleanup *);

/* ---- purge.c and diverged_files.c ------------------------------------------------------------------ */

/* Advances this node's purge for the erasures up to cleaned_lsn. Sets *reason if it is not complete. */
void purge_run(dw_engine *, dw_lsn cleaned_lsn, struct erasure_reason *);
int erasure_flush_store(dw_engine *); /* waits for the flush */
/* Removes the commits that name erased keys from the files in DIR/diverged. */
int diverged_files_erase(dw_engine *);

/* ---- job.c ----------------------------------------------------------------------------------------- */

/* The facts of progress.h with their arrays. The caller frees it. */
struct gathered_facts {
  struct erasure_facts facts;
  struct erasure_cluster clusters[ERASURE_MAX_CLUSTERS];
  struct erasure_node nodes[ROSTER_MAX];
  struct roster roster; /* on the primary, the logged roster with the additions of its own */
  bool roster_changed;  /* there are such additions */
};
int erasure_gather_facts(dw_engine *, dw_snapshot *, struct gathered_facts **);

/* ---- nodes.c --------------------------------------------------------------------------------------- */

int erasure_gather_nodes(dw_engine *, uint64_t slowest_follower, struct gathered_facts *);
/* Finds a node of `peers` whose id this node does not know. It may hold data: a crash can lose a new known node. */
bool erasure_find_unknown_peer(dw_engine *, char address[KNOWN_ADDRESS_BYTES]);
/* Reads the logged roster from this node's store. */
int erasure_roster_applied(dw_engine *, struct roster *);
int erasure_roster_cache(dw_engine *); /* updates the module's copy */
/* Logs the additions. No erasure that was cleaned up to finished_lsn still waits for a node. */
int erasure_roster_log(dw_engine *, struct gathered_facts *, dw_lsn finished_lsn);

/* ---- filter.c and strip_commit.c ------------------------------------------------------------------- */

bool erasure_ns_holds_user_data(uint8_t ns); /* for a namespace that is not a database */
int erasure_each_key_of_op(const struct wal_op *, int (*visit)(void *arg, struct slice key), void *arg);
int erasure_append_empty_commit(struct buf *out); /* one that changes nothing; errors: DW_NO_MEMORY */

#endif
