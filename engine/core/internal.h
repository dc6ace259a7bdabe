/* The inside of struct dw_engine, shared by the files of engine/ only.
 *
 * The path of a commit through these files, and who may touch what:
 *
 *   write.c      a writer encodes its batch and enqueues a request          |
 *   large_write.c what is done for a large one before that                  |
 *   log_step.c   ONE log leader takes a group: blocks, append, sync         | `mu` guards the queue, the lists,
 *   commit_gate  commit_lsn moves                                           | the gate and the marks; it is never
 *   apply.c      ONE apply leader writes the store up to commit_lsn         | held over disk I/O or a store write
 *   apply_batch.c what goes into one such write                             |
 *   pipeline.c   answers the requests that are done                         |
 *   request.h    what a request is; request_wait.c: how its writer sleeps
 *   drain.c     whoever waits for all that came before
 *   background.c threads for what no writer does: async requests, time-outs, background sync
 *   disk_space.c       trimming the log, and what gives way when the disk gets full
 *   forecast.c    when it will be, and since when writes are in doubt
 *   scrub_run.c  a thread that reads old segments and repairs them from peers
 *   read_only.c  an engine that has none of all this, but a store
 *   consistency.c  may a read be answered now? No lock if nothing has to be waited for, else it waits on `mu`
 *   read.c       gets
 *   multi_get.c      several reads at one point
 *   iterator.c    iterators; snapshot.c: snapshots
 *   txn.c        transactions: reads at one point, and writes that rest on them
 *   store_reopen.c     replaces a store that takes no more writes
 *   replica.c    a follower's log, fed by replication
 *   delay_run.c  a follower that applies late on purpose, and its hold
 *   role.c       promises, fencing, promotion and demotion in place
 *   successor_check.c  asks peers whether it has changed while this node was away
 *   parting.c    keeps what only this node has, before it is cut or replaced
 *   known_nodes_run.c      whom this node has met
 *   token.c      writes with a name; token_gc.c: not too many of those
 *   format_upgrade.c    begins what older releases can't read
 *   cluster_time.c what time it is, for the log and for deadlines
 *   ttl.c   values that end; sweep.c deletes them, and what has no room
 *
 * A role (log leader, apply leader) is a flag under `mu`. Whoever waits and finds a role free takes it: a lone writer
 * runs the whole path in its own thread, without a wake-up; under contention one leader serves a group while the
 * next group forms, and applying overlaps the next sync.
 *
 * Lock order: node_mu, then mu, then the private locks of the known-nodes list and of cluster time. retire_mu and
 * upgrade_mu are taken without mu.
 *
 * Each module declares its functions in its own header. A file that needs only a few constant fields includes access.h
 * instead of this header.
 */
#ifndef DW_ENGINE_INTERNALS_H
#define DW_ENGINE_INTERNALS_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/apply/delay_run.h"
#include "engine/apply/far_behind.h"
#include "engine/commit/commit_gate.h"
#include "engine/commit/group_hold.h"
#include "engine/commit/in_doubt_timer.h"
#include "engine/commit/recent_acks.h"
#include "engine/commit/request.h"
#include "engine/commit/write_rules.h"
#include "engine/conditional/lock_waits.h"
#include "engine/core/diagnostics/disk_watchdog.h"
#include "engine/core/engine.h"
#include "engine/core/diagnostics/latency_stats.h"
#include "engine/core/live_options.h"
#include "engine/core/memory_plan.h"
#include "engine/core/diagnostics/store_damage.h"
#include "engine/lifecycle/identity.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/modules/modules.h"
#include "engine/role/epochs.h"
#include "engine/role/history.h"
#include "engine/role/withhold.h"
#include "engine/store/readers.h"
#include "engine/store/write_pacing.h"
#include "wal/base/thread_pool.h"

#define LAG_SAMPLES 512u
#define BELLS 8u

struct lag_sample {
  uint64_t at_ns;
  dw_lsn commit;
};

/* background.c's */
struct background {
  bool manned; /* mu; jobs may be called */
  struct standby {
    struct thread_pool_job job;
    pthread_cond_t cond;
    bool there; /* mu; a thread looks for work, or is about to */
  } log, apply;
  struct thread_pool_job tick, maint, scrub, sweep;
  atomic_uint rests; /* BACKGROUND_*: which of them look again only when they are called, or much later */
  /* Only the maintenance job uses the rest. */
  dw_lsn quiet_lsn; /* the log's end when it last looked */
  uint64_t last_sync_ns, last_poll_ns;
  struct wal_pos noted; /* applied_lsn_file.h */
};
enum { BACKGROUND_TICK = 1, BACKGROUND_MAINT = 2 };

/* Writes on their way. All under mu but what says so. */
struct writers {
  atomic_uint bells[BELLS];
  uint32_t group;                /* groups taken so far */
  struct request_list queue;     /* not yet logged */
  struct request_list pending;   /* logged, in LSN order, waiting for commit and apply */
  struct request_list lingering; /* applied here, waiting for applied acks */
  struct request_list answers;   /* asynchronous and answered, to be called back */
  atomic_size_t unheard_bytes;   /* of those that nobody has begun to call back; rises with mu held */
  bool delivering;               /* a thread calls back */
  uint32_t deliveries;           /* how often a thread has begun to */
  struct drain *drains;          /* drain.c's, as the next two */
  uint64_t accepted, unanswered; /* writes */
  bool log_busy;
  bool log_wanted;               /* for something else than a group: no writer takes the role next */
  bool held_back;                /* nobody does: writes come faster than the sweep evicts */
  struct group_hold hold;        /* the log role rests until the queue is fuller */
  const struct write_request *hold_timer; /* the writer who sees to it that the hold ends in time; only compared */
  struct gathering gathering;    /* of synchronous writers that wait for no disk */
  pthread_cond_t space_cond;     /* asynchronous ones: the queue has room again */
  const struct write_request *waiting; /* the queue's head can't be decided before this is applied: */
  dw_lsn waits_for;
  struct lock_waits lock_waits; /* not yet logged, and not in the queue */
  atomic_bool warned_of_acks;   /* a write has combined DW_ASYNC with acks */
};

/* By what right this node writes, and until when. All under mu but what says so. */
struct tenure {
  uint64_t epoch;
  bool fenced;                          /* primary: a newer epoch was promised; commit_lsn stands still */
  bool ceased;                          /* ... or it was told to stop, whether it could note why or not */
  char fence_address[DW_ADDRESS_BYTES]; /* of the node that was promised it, "" if unknown */
  uint64_t paused_until_ns;             /* primary: nothing is logged before; 0: not paused */
  bool handed_over;                     /* fenced by a switchover; writes are queued while it is still paused */
  uint64_t followers_due_ns;            /* engine_expect_followers */
  atomic_uint_fast64_t lease_until_ns;  /* lease_end.c; UINT64_MAX: for ever. Read without mu */
  uint64_t writes_until_ns;             /* likewise. From then on only with so many acks, if not 0: */
  uint32_t writes_acks;
  uint32_t restrict_acks;               /* engine_restrict */
  atomic_uint_fast64_t recovered_lsn;   /* primary: the log's end as it was found at open or promotion; 0 on a follower. Read without mu */
  atomic_uint_fast64_t doubt_lsn;       /* primary: the last one that was answered in doubt: it may be applied yet. Read without mu */
  atomic_uint tail_features;            /* the flags of the blocks that were not applied when this node became primary. Read without mu */
  atomic_uint_fast64_t withheld_lsn;    /* withhold.h; 0 unless the data is withheld or suspended. Read without mu */
  char withheld_why[400];               /* constant while it is withheld */
  bool withheld_lsn_is_exact;
  _Atomic(const char *) suspended_why;
  struct suspension own_suspension;
  enum suspension_cause upstream_cause; /* the worst one since the upstream node has caused a suspension */
  uint64_t upstream_resumed_ns; /* 0 unless the upstream node has caused a suspension; UINT64_MAX until it has resumed */
  dw_lsn upstream_resumed_lsn; /* the primary's commit LSN after that time, or UINT64_MAX while that is unknown */
  atomic_bool refuses_checkpoints, refuses_followers;
  /* The last disk check of lease_touch_disk. Only the maintenance job uses these. */
  uint64_t touched_ns;
  dw_lsn touched_lsn;
  bool touch_failed;
};

/* What is wrong. All under mu. */
struct trouble {
  int failed_rc;            /* log or store stopped for good */
  char failed[256];
  int store_error_rc;       /* the store refuses writes, until one succeeds */
  bool store_retry;         /* it is time to try one */
  uint64_t errors_outlived; /* background errors of the store after which it took a write */
  struct store_health health;
  bool flushing;            /* the maint job asks the store for a flush, and sees nothing of its health meanwhile */
  bool disk_hung;           /* and said so */
  enum commit_activity stall_logged; /* COMMIT_IDLE: none */
  struct commit_watchdog commit_watchdog;
  bool log_damaged;         /* the applier met damage in an old segment and waits for its repair */
  bool log_newer;           /* it met what a newer release has written: waits until that opens the directory, or the log is replaced */
};

/* Threads that use the log or the store without mu, and threads that wait to replace them. Guarded by mu. */
struct log_users {
  bool maint_busy, scrub_busy; /* the job is running */
  unsigned syncers;            /* threads that sync the log for the application or read it for the archive or a feed */
  unsigned installing;         /* threads that replace the log or the store; the jobs do not start meanwhile */
};

/* What lies behind a parting of histories (parting.c). All under mu. */
struct parting {
  uint64_t diverged_files, diverged_commits; /* in DIR/diverged */
  bool parted;                               /* what lies behind it, as far as parted_end, was kept */
  struct wal_pos parted_end, parted_at;      /* parted_at: the last boundary that both histories have */
  bool parted_will_do;                       /* the log may have been trimmed behind it, or before */
};

struct dw_engine {
  struct modules modules; /* must be first */

  /* Constant after engine_open. */
  struct env *env;
  const struct store_ops *sops;
  bool threads;
  unsigned forks; /* fork_guard_count then */
  bool read_only; /* dw_open_read_only: a follower of nobody, without a log, whose store never moves */
  char *name; /* of the directory, as it was given */
  char *dir;  /* the way to it: struct env_ops' hold_dir. Messages show the name in place of it */
  bool held;
  char copy_of[256]; /* copy_detect.h */
  struct logger_queue *log; /* NULL, without threads: lines go straight to opt.log */
  dw_options opt; /* strings are ours; opt.role is what it was opened as */
  struct live_options tuned; /* not constant: holds in place of the same fields of `opt` */
  struct env_file *lock;
  struct block_source source_copy;
  const struct block_source *source; /* NULL: nobody to repair from */
  const struct daemon_hooks *host;    /* NULL: none */
  uint8_t reads;                     /* the newest format */
  uint32_t supported_features;       /* BLOCK_FEATURE_* */
  struct memory_plan memory;         /* the sizes of caches, buffers and queues */

  atomic_int role; /* dw_role; changes with mu held */
  pthread_mutex_t node_mu; /* held while NODE is replaced; taken before mu */
  struct node_file node; /* mu; changes at adopt, install and promise */
  uint64_t noted_epoch;  /* stands in NODE as taken, for this opening to begin; 0: none */
  bool log_named;        /* at open: durable are the names in the log's folder, or that of the folder, if it is new */

  struct store_ref *_Atomic store; /* after open, store_replace alone changes it; see store_ref.c */
  atomic_uint_fast64_t users_changes; /* engine_users_changes */
  struct readers readers;          /* of it */
  struct handle_list *holders;       /* of it, by iterators and snapshots */
  struct readers calls;            /* see engine_call_begin */
  struct large_values *large;      /* in it */
  struct pacing pacing;            /* of bulk writers, while the store is behind */
  pthread_mutex_t retire_mu;       /* one at a time waits for them; taken without mu */

  struct wal *wal; /* see engine_wal */
  struct wal_cursor *apply_cursor; /* the apply leader's */
  struct disk_watchdog disk; /* what it owes an answer to */

  pthread_mutex_t mu;
  const struct replication_ops *rops; /* mu */
  void *rctx;
  struct node_services *_Atomic services;
  bool stopping; /* mu; dw_stop: nobody waits any more */
  bool closing;  /* mu */

  struct writers writers; /* only engine/commit/ changes it */
  struct tenure tenure;   /* only engine/role/ changes it */
  struct history_state history;
  bool apply_busy;        /* mu; a thread holds the apply role. Only engine/apply/ changes it */
  struct quorum_state quorum; /* only engine/role/ changes it */
  struct write_rules write_rules;
  _Atomic(const struct key_guard *) key_guard; /* conditional/key_guard.h; NULL: all keys may be used */
  atomic_uint key_restrictions;                /* conditional/key_restrictions.h */
  struct admission admission; /* mu */
  atomic_bool has_overload_target;
  struct trouble trouble;
  struct store_damage store_damage;
  struct log_users log_users;
  struct archiving archiving;
  struct parting parting;
  struct background background;
  struct delay_run delay;
  struct latency_stats latency_stats;
  struct in_doubt_timer in_doubt_timer; /* mu; forecast.c */

  /* State that is private to one module. The pointers are constant after engine_open. */
  struct cluster_time *time;           /* clock/cluster_time.h */
  struct sweep *sweep;               /* expiry/sweep.h */
  struct reopen *reopen;             /* lifecycle/store_reopen.h */
  struct disk_space_state *space;            /* maintenance/disk_space.h */
  struct scrub *scrub;               /* maintenance/scrub_run.h */
  struct key_count *key_count;       /* read/key_count.h */
  struct known *known;               /* role/known_nodes_run.h */
  struct conditional_writes *conditional_writes;               /* conditional/conditional_write.h */
  struct log_reader_list *log_readers; /* log_readers/log_readers.h */

  /* How far the log is committed and applied: mu. */
  struct commit_gate gate;    /* only engine/commit/ changes it */
  struct wal_pos applied;     /* boundary that the store holds */
  dw_lsn persisted_lsn;       /* the store's files hold everything up to here */
  uint64_t stored_time;       /* no block in the store is later; guarded by the apply role, not by mu */
  struct recent_acks recent_acks; /* of what was applied */
  uint64_t commits;           /* answered DW_OK or applied, since open */
  uint64_t unapplied_bytes;   /* stored bytes appended since open and not yet applied: bounded, then writers wait */
  uint64_t behind_since_ns;   /* while applied < commit: what is not applied was committed after this */
  dw_lsn awaited_lsn;         /* end of the last block in the log whose commit waits for followers to have it */
  dw_lsn awaited_applied_lsn; /* ... to have applied it: they have to hear of its commit */
  dw_lsn known_commit;        /* follower: commit_lsn heard, maybe beyond the log's end */
  struct far_behind far_behind; /* follower: who applies */
  struct epoch_list epochs;   /* a hole in it could take a stranger's log for ours, so adding must not fail */
  struct lag_sample lag[LAG_SAMPLES];
  unsigned next_lag;
  struct lag_sample long_lag[LAG_SAMPLES]; /* far fewer samples per second, for a lag that is older than `lag` */
  unsigned next_long_lag;
  pthread_cond_t moved_cond;  /* readers and dw_wait: applied, marks or freshness moved */
  unsigned moved_waiters;
  struct log_reader *waiting_log_readers; /* those that wait without a thread */
  /* What reads without mu go by (read.c), set under mu. */
  atomic_uint_fast64_t applied_lsn; /* == shown_lsn() */
  atomic_uint_fast64_t applied_epoch;
  atomic_uint_fast64_t commit_lsn;  /* primary: == gate.commit; fenced, or no primary: UINT64_MAX */
  atomic_uint_fast64_t fresh_as_of; /* follower: see engine_fresh_as_of */

  /* What log and store hold, from the first block of version 2 on; set when it is opened and as it is applied. */
  atomic_uint format;             /* 1 to 3 */
  atomic_uint features;           /* engine_features; not 0 if and only if the format is 3 */
  atomic_uint_fast64_t value_tag; /* value_header.h; 0: none yet */
  pthread_mutex_t upgrade_mu;     /* format_upgrade.c: who makes the step, and waits for it; taken without mu */
  atomic_int upgrading;           /* UPGRADE_*: it is under way */
  /* Peers: the engine closes, or its log is about to be replaced. Not beside flags of mu's: compilers read those together,
   * and it with them. */
  atomic_bool stop_asking;
};

_Static_assert(offsetof(struct dw_engine, modules) == 0, "MODULE_STATE relies on it");

ACQUIRES_MU static inline void engine_lock(dw_engine *e) { pthread_mutex_lock(&e->mu); }
RELEASES_MU static inline void engine_unlock(dw_engine *e) { pthread_mutex_unlock(&e->mu); }

static inline bool is_primary(const dw_engine *e) { return atomic_load_explicit(&e->role, memory_order_acquire) == DW_PRIMARY; }

static inline uint64_t engine_now_ns(dw_engine *e) { return e->env->ops->mono_ns(e->env); }

/* Age of a follower's data in ns; UINT64_MAX: unknown. */
static inline uint64_t follower_staleness(dw_engine *e, uint64_t now_ns) {
  uint64_t fresh = atomic_load_explicit(&e->fresh_as_of, memory_order_acquire);
  if (fresh == UINT64_MAX) return UINT64_MAX;
  return now_ns > fresh ? now_ns - fresh : 0;
}

/* Something happens that has to be looked after: time-outs, a sync later, a disk that may hang. Costs nothing but where the
 * engine was at rest. Any thread, with mu or without. */
void background_stir(dw_engine *);
static inline void stir(dw_engine *e) {
  if (atomic_load_explicit(&e->background.rests, memory_order_relaxed)) background_stir(e);
}

/* disk_watchdog.h */
static inline void disk_begin_at(dw_engine *e, enum disk_call call, uint64_t now_ns) {
  disk_call_begin(&e->disk, call, now_ns);
  stir(e);
}
static inline void disk_begin(dw_engine *e, enum disk_call call) { disk_begin_at(e, call, engine_now_ns(e)); }
static inline void disk_end(dw_engine *e, enum disk_call call) { disk_call_end(&e->disk, call); }
/* The store holds writes back to catch up, or may: then it lets a flush wait as well. mu held. */
static inline bool disk_hangs_now(dw_engine *e, char *why, size_t cap) {
  return disk_hangs(&e->disk, engine_now_ns(e), e->trouble.health.write_stopped || e->trouble.flushing, why, cap);
}

/* Nothing above it has ever been committed: what strong reads must see and probes are told. mu held. */
static inline dw_lsn ever_committed(const dw_engine *e) {
  return e->gate.commit > e->tenure.recovered_lsn ? e->gate.commit : e->tenure.recovered_lsn;
}

/* What reads see: a hold may lie inside a block. mu held. */
static inline dw_lsn shown_lsn(const dw_engine *e) { return e->delay.part.lsn ? e->delay.part.lsn : e->applied.lsn; }

/* `applied` has moved: readers see it. mu held, or nobody else about. */
static inline void applied_show(dw_engine *e) {
  /* Backwards the LSN goes first: no point may be of the new epoch and an LSN that this has not reached. */
  if (shown_lsn(e) < atomic_load_explicit(&e->applied_lsn, memory_order_relaxed))
    atomic_store_explicit(&e->applied_lsn, shown_lsn(e), memory_order_release);
  atomic_store_explicit(&e->applied_epoch, e->applied.epoch, memory_order_release);
  atomic_store_explicit(&e->applied_lsn, shown_lsn(e), memory_order_release);
}
/* To be asked before what is read is: it has all up to there, and may have more. */
static inline dw_point applied_point(const dw_engine *e) {
  dw_point p;
  do {
    p.epoch = atomic_load_explicit(&e->applied_epoch, memory_order_acquire);
    p.lsn = atomic_load_explicit(&e->applied_lsn, memory_order_acquire);
  } while (p.epoch != atomic_load_explicit(&e->applied_epoch, memory_order_acquire));
  return p;
}

/* No other node, and no coordinator, goes by what NODE says of this one's epochs. */
static inline bool engine_alone(const dw_engine *e) { return !engine_clustered(e) && !e->opt.stay_follower; }

#endif
