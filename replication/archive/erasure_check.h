/* A thread that searches the archive for erasures that a start from older data has lost (engine/erasure/lost.h). It
 * searches when the node becomes the primary, when the node learns that it is a copy, and at each gap in the history.
 *
 * A node that lacks such an erasure suspends its keys (engine/role/withhold.h). A primary then applies the erasure
 * again, and a follower waits for it. If another copy of the cluster may have stored the erasure, or if the log
 * cannot show which keys were written since, both wait for an operator. A primary that opens and does not know that it
 * is a copy withholds its data instead. A copy that cannot read its archive suspends its keys until it can, and so does
 * a node that has restarted while it lacked an erasure.
 *
 * Any thread may call the functions between erasure_check_init and erasure_check_free. */
#ifndef DW_ARCHIVE_ERASURE_CHECK_H
#define DW_ARCHIVE_ERASURE_CHECK_H

#include "dabbawal_admin.h"
#include "replication/archive/log/lost_erasures.h"
#include "wal/base/service/service.h"

enum erasure_check_phase { CHECK_IDLE, CHECK_ASKING, CHECK_READING, CHECK_ACTING };

struct erasure_check {
  dw_engine *engine;
  struct bucket *bucket;
  struct service thread;
  atomic_bool is_opening;          /* the engine has no users yet */
  atomic_bool is_promoting;        /* a promotion is running */
  atomic_bool is_candidate;        /* a promotion with a copy's gap is running */
  atomic_bool has_served, is_cold; /* as in struct node_start */

  /* Only the thread uses these. */
  uint64_t opened_epoch, first_epoch; /* as in struct node_start */
  struct buf missing;                 /* what the last search has found, until nothing is left to do */
  uint64_t searched;                  /* the last request that a search has answered */
  bool is_incomplete;                 /* that search could not decode a record, or the archive has lost objects */
  bool checks_opening;                /* it opened as the primary, and has not yet acted on a search */
  bool has_found_erasure;             /* the node has suspended its keys for a record in this archive */
  bool was_unverified; /* it was unverified while a search failed or was slow, and no search has been complete since */
  bool watches;        /* it has searched on a copy, whose archive may still be arriving */
  uint64_t names_hash; /* of the records' names, at the last search that has succeeded */
  bool has_used_archive;               /* before it was opened */
  struct marker_absence saved_absence; /* as in the file */
  bool has_logged_failure;             /* the last attempt to apply erasures has failed */
  dw_lsn resume_lsn;                   /* the suspension ends when this is applied; 0 if that is not known yet */
  struct erasure_set asked;   /* those that the log has named to the operator, while a dispute is open; sorted by id */
  struct erasure_set skipped; /* those whose keys may all stay once the operator has answered; sorted by id */
  uint64_t asked_epoch;       /* the node's epoch when it last named one */
  uint64_t declared_epoch;    /* history_declared_epoch before the last search that has succeeded */

  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t changed;
  uint64_t requested, tried; /* count the requests for a search */
  enum erasure_check_phase phase;
  uint64_t asked_ns;  /* when the last search began */
  uint64_t gap_epoch; /* this and the next two are as at the last request */
  uint64_t term;
  bool is_unverified;
  bool has_failed; /* the last attempt has not read all records, or has not dealt with them */
};

/* Call it while the engine opens. It takes the bucket, which may be NULL if erasure_check_start does not follow. */
void erasure_check_init(struct erasure_check *, dw_engine *, struct bucket *);
/* Waits for the archive for a bounded time, and then until a primary has tried to apply what it has lost. Ends
 * withhold_refuse_followers. Has the errors of service_start. */
int erasure_check_start(struct erasure_check *);
void erasure_check_poll(struct erasure_check *); /* begins a search if one is due, and does not wait for it */
/* Call it when a running node learns that it is a copy. Suspends the keys unless a search succeeds within 3 seconds. */
void erasure_check_running_copy(struct erasure_check *);
/* Call them around a promotion. The first waits up to 3 seconds if the promotion may lose an erasure. */
void erasure_check_before_promotion(struct erasure_check *, dw_history_gap);
void erasure_check_after_promotion(struct erasure_check *);
void erasure_check_stop(struct erasure_check *);
void erasure_check_free(struct erasure_check *);

#endif
