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
 */
#ifndef DW_ENGINE_INTERNALS_H
#define DW_ENGINE_INTERNALS_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/apply/delay_run.h"
#include "engine/apply/far_behind.h"
#include "engine/clock/clock_file.h"
#include "engine/clock/commit_clock.h"
#include "engine/clock/primary_clock.h"
#include "engine/commit/batch.h"
#include "engine/commit/commit_gate.h"
#include "engine/commit/group_hold.h"
#include "engine/commit/in_doubt_timer.h"
#include "engine/commit/recent_acks.h"
#include "engine/commit/request.h"
#include "engine/core/disk_watchdog.h"
#include "engine/core/engine.h"
#include "engine/core/latency_stats.h"
#include "engine/core/live_options.h"
#include "engine/core/logger_queue.h"
#include "engine/lifecycle/identity.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/maintenance/disk_reserve.h"
#include "engine/maintenance/forecast.h"
#include "engine/maintenance/repair.h"
#include "engine/maintenance/retention.h"
#include "engine/maintenance/scrub.h"
#include "engine/read/key_count.h"
#include "engine/read/open_handles.h"
#include "engine/store/readers.h"
#include "engine/txn/conditional_write.h"
#include "wal/base/thread_pool.h"

/* ---- the store, shared with readers --------------------------------------------------------- */

/* Counted: iterators keep the store they were made on when a bootstrap replaces it, or store_reopen.c. */
struct store_ref {
  atomic_uint refs;
  struct store *store;
  struct env *env;
  bool doomed; /* its directory is removed with the last reference */
  char dir[];
};
struct store_ref *store_ref_create(struct env *, struct store *, const char *dir); /* NULL: no memory; takes the store */
struct store_ref *store_ref_get(dw_engine *);                     /* the current one, referenced */
void store_ref_put(struct store_ref *);
/* The current store, which stays until store_leave(same ticket); without a lock or a counter that readers share. */
struct store *store_enter(dw_engine *, unsigned *ticket);
void store_leave(dw_engine *, unsigned ticket);
/* Puts another in its place and returns the old one, which readers may still be inside: store_retire. mu held. */
struct store_ref *store_replace(dw_engine *, struct store_ref *);
/* store_ref_put, once nobody is inside it. WITHOUT mu: a reader may wait for a disk that hangs. NULL is fine. */
void store_retire(dw_engine *, struct store_ref *replaced);

/* ---- the engine ------------------------------------------------------------------------------ */

/* scrub_run.c's; `done` and what follows under mu. */
struct scrub {
  struct scrub_pace pace;
  struct scrub_list list;
  struct wal_scrub *pass;
  uint64_t done, total, passes, pass_damaged;
  uint64_t found, repaired, repaired_blocks, damaged_now;
  dw_lsn lost_lsn;  /* mu; scrub_given_up() */
  char result[200]; /* of the last pass or repair, "" if none */
};

/* store_reopen.c's; mu. */
struct reopen {
  uint64_t since_ns;       /* the store's present error, if there is one */
  uint64_t well_ns;        /* the end of the last one */
  uint64_t pause_ns, next_ns;
  uint32_t number;         /* of the store's directory */
  bool keeps;              /* the log is not trimmed beyond `keep` */
  struct wal_pos keep;
};

/* key_count.c's; mu. */
struct key_count {
  bool known;
  uint64_t keys; /* of all databases */
  struct database_count databases[DATABASES];
  dw_lsn applied;  /* as it was when they were counted... */
  const void *of;  /* ... in this store; only compared */
  uint64_t next_ns;
};

/* token_gc.c's; mu, but that `to` stays while some are taken off. */
struct token_table {
  uint64_t count, floor_ms; /* as they were when it was last looked at, ... */
  dw_lsn applied;           /* ... with so much applied */
  uint64_t next_ns, count_ns;
  uint32_t taking; /* so many are being taken off, */
  dw_token to;     /* all before this one; 0: none are */
};

#define EPOCHS_MAX 4096u
struct epoch_list {
  struct epoch_record *records; /* sorted by epoch */
  size_t count, cap;
};
#define LAG_SAMPLES 512u
#define BELLS 8u

struct lag_sample {
  uint64_t at_ns;
  dw_lsn commit;
};

/* known_nodes_run.c's; all but `failed` under a lock that is taken last and never held over I/O. */
struct known {
  pthread_mutex_t mu;
  struct known_nodes list;
  bool changed, moved; /* since it was saved: who is who; only when they were seen */
  uint64_t saved_ns;   /* 0: not since open */
  uint64_t unsure_ns;  /* when a directory was opened that does not say whom it has met; 0: it does */
  bool failed;         /* to save it, and said so; the maint job's */
};

/* cluster_time.c's, under a lock that is taken last and never held over I/O. */
struct block_time {
  pthread_mutex_t mu;
  struct block_clock clock;
  struct primary_clock primary;
  uint64_t stands; /* the time at which a restored cluster stands (time_freeze.h); 0: it goes on */
  uint64_t noted; /* blocks that were not seen, of a checkpoint, are no later */
  atomic_uint_fast64_t now_ms, now_until_ns; /* what readers go by, without the lock, until that monotonic time */
  uint64_t stored; /* the apply role's: no block that the store has is later */
  struct clock_note saved; /* the maintenance job's: what DIR/LOCK holds */
  bool note_loaded;        /* an opening that failed before that must not replace the note */
};

/* disk_space.c's */
struct disk_room {
  struct room_in in;            /* mu; when it was last looked at */
  struct retention_share share; /* mu */
  uint64_t left;                /* mu; forecast.c's, as the next */
  struct disk_trend trend;
  struct reserve reserve;
  bool log_refused;             /* mu; to make room for a write */
  uint64_t refused_ns;          /* mu; when it last was */
  char text[256];               /* mu; while it is refused: what is needed */
  char why[200];                /* mu; the last refusal in the system's words */
  /* The maint job's: where the log ended when, when it last grew, and how fast it does. */
  uint64_t end_bytes, looked_ns, grew_ns, bytes_per_s;
  dw_lsn asked_lsn; /* likewise: the store was asked to persist so much */
  uint64_t asked_ns;
};

/* background.c's */
struct background {
  bool manned; /* mu; jobs may be called */
  struct standby {
    struct crew_job job;
    pthread_cond_t cond;
    bool there; /* mu; a thread looks for work, or is about to */
  } log, apply;
  struct crew_job tick, maint, scrub, sweep;
  atomic_uint rests; /* BACKGROUND_*: which of them look again only when they are called, or much later */
  dw_lsn quiet_lsn;  /* the maint job's: the log's end when it last looked */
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
  struct drain *drains;          /* drain.c's, as the next two */
  uint64_t accepted, unanswered; /* writes */
  bool log_busy, apply_busy;
  bool log_wanted;               /* for something else than a group: no writer takes the role next */
  bool held_back;                /* nobody does: writes come faster than the sweep evicts */
  struct group_hold hold;        /* the log role rests until the queue is fuller */
  const struct write_request *hold_timer; /* the writer who sees to it that the hold ends in time; only compared */
  struct gathering gathering;    /* of synchronous writers that wait for no disk */
  pthread_cond_t space_cond;     /* asynchronous ones: the queue has room again */
  const struct write_request *waiting; /* the queue's head can't be decided before this is applied: */
  dw_lsn waits_for;
};

/* conditional_write.c's. The log role's, without mu, but for the first. */
struct exact {
  atomic_bool asked; /* somebody has read what a write will rest on */
  bool on; /* `logged` knows all that is in the log and not in the store, up to here: */
  dw_lsn end;
  uint64_t epoch;
  struct changes *logged; /* NULL: none were needed lately */
  uint64_t used_ns;       /* when they were */
  dw_batch out;           /* what is being decided */
  struct buf bodies, scratch;
  uint32_t hinted[256]; /* by a key's first byte: the namespaces, as bits, for which the log has a hint (ttl.h) */
};

/* reservations_expire.c's; times are the log's blocks'. */
struct reservations {
  atomic_uint_fast64_t lsn;     /* the last one that was about to be logged */
  atomic_uint_fast64_t next_ms; /* nothing is due before, as far as is known; UINT64_MAX: ever */
  atomic_uint_fast64_t again_ns; /* monotonic: not sooner, after a failure */
  atomic_bool busy;             /* some are on their way back */
  /* The maint job's: nothing that is due is older than `from`; nor than the mark, once that LSN is applied. */
  uint64_t epoch, from_ms, mark_ms;
  dw_lsn mark_lsn;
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
  struct doubt_watch doubt_watch;       /* forecast.c */
};

/* What is wrong. All under mu. */
struct trouble {
  int failed_rc;            /* log or store stopped for good */
  char failed[256];
  int store_error_rc;       /* the store refuses writes, until one succeeds */
  bool store_retry;         /* it is time to try one */
  uint64_t errors_outlived; /* background errors of the store after which it took a write */
  struct reopen reopen;
  struct store_health health;
  bool flushing;            /* the maint job asks the store for a flush, and sees nothing of its health meanwhile */
  bool disk_hung;           /* and said so */
  bool log_damaged;         /* the applier met damage in an old segment and waits for its repair */
  bool log_newer;           /* it met what a newer release has written: waits until that opens the directory, or the log is replaced */
};

/* The maint job's own, but what says mu. */
struct upkeep {
  uint64_t last_sync_ns, last_poll_ns;
  uint64_t touched_ns; /* as the two below: lease_end.c */
  dw_lsn touched_lsn;
  bool touch_failed;
  struct wal_pos noted;                           /* applied_lsn_file.h */
  bool flush_failed, prepare_failed, trim_failed; /* said so already */
  uint64_t next_prepare_ns;                       /* not sooner after a failure */
  bool disk_full;                                 /* no room for the next segment */
  bool maint_busy, scrub_busy;                    /* mu; these jobs run */
  unsigned installing; /* mu; so many keep maint away from the log or the store that they replace */
  unsigned syncers;    /* mu; so many threads sync the log for the program, or read it for the archive: it is not replaced */
  dw_lsn persisted_lsn;        /* mu */
  dw_lsn pin_lsn, crowded_lsn; /* mu; see engine_pin_log */
  struct disk_room room;
  struct key_count key_count;
  struct token_table tokens;
  struct scrub scrub;
};

/* What lies behind a parting of histories (parting.c). All under mu. */
struct parting {
  uint64_t diverged_files, diverged_commits; /* in DIR/diverged */
  bool parted;                               /* what lies behind it, as far as parted_end, was kept */
  struct wal_pos parted_end, parted_at;      /* parted_at: the last boundary that both histories have */
  bool parted_will_do;                       /* the log may have been trimmed behind it, or before */
};

struct dw_engine {
  /* Constant after engine_open. */
  struct env *env;
  const struct store_ops *sops;
  bool threads;
  unsigned forks; /* forked_times then */
  bool read_only; /* dw_open_read_only: a follower of nobody, without a log, whose store never moves */
  char *name; /* of the directory, as it was given */
  char *dir;  /* the way to it: struct env_ops' hold_dir. Messages show the name in place of it */
  bool held;
  char copy_of[256]; /* copy_detect.h */
  struct log_queue *log; /* NULL, without threads: lines go straight to opt.log */
  dw_options opt; /* strings are ours; opt.role is what it was opened as */
  struct tuning tuned; /* not constant: holds in place of the same fields of `opt` */
  struct env_file *lock;
  struct block_source source_copy;
  const struct block_source *source; /* NULL: nobody to repair from */
  const struct engine_host *host;    /* NULL: none */
  uint8_t reads;                     /* the newest format */
  size_t replay_bytes;               /* of a batch at open */

  atomic_int role; /* dw_role; changes with mu held */
  pthread_mutex_t node_mu; /* held while NODE is replaced; taken before mu */
  struct node_file node; /* mu; changes at adopt, install and promise */
  uint64_t noted_epoch;  /* stands in NODE as taken, for this opening to begin; 0: none */
  bool log_named;        /* at open: durable are the names in the log's folder, or that of the folder, if it is new */

  struct store_ref *_Atomic store; /* after open, store_replace alone changes it; see store_ref.c */
  atomic_uint_fast64_t users_changes; /* engine_users_changes */
  struct readers readers;          /* of it */
  struct held_list *holders;       /* of it, by iterators and snapshots */
  struct readers calls;            /* see engine_call_begin */
  struct large_values *large;      /* in it */
  pthread_mutex_t retire_mu;       /* one at a time waits for them; taken without mu */

  struct wal *wal; /* see engine_wal */
  struct wal_cursor *apply_cursor; /* the apply leader's */
  struct disk_calls disk; /* what it owes an answer to */

  pthread_mutex_t mu;
  const struct replication_ops *rops; /* mu */
  void *rctx;
  bool stopping; /* mu; dw_stop: nobody waits any more */
  bool closing;  /* mu */

  struct writers writers;
  struct tenure tenure;
  struct trouble trouble;
  struct upkeep upkeep;
  struct archiving archiving;
  struct parting parting;
  struct exact exact;
  struct reservations reservations;
  struct sweep *sweep; /* sweep.h */
  struct background background;
  struct known known;
  struct block_time time;
  struct delay_run delay;
  struct meters meters;

  /* How far the log is committed and applied: mu. */
  struct commit_gate gate;
  struct wal_pos applied;     /* boundary that the store holds */
  struct acks_lately acks_lately; /* of what was applied */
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
  pthread_cond_t moved_cond;  /* readers and dw_wait: applied, marks or freshness moved */
  unsigned moved_waiters;
  /* What reads without mu go by (read.c), set under mu. */
  atomic_uint_fast64_t applied_lsn; /* == shown_lsn() */
  atomic_uint_fast64_t applied_epoch;
  atomic_uint_fast64_t commit_lsn;  /* primary: == gate.commit; fenced, or no primary: UINT64_MAX */
  atomic_uint_fast64_t fresh_as_of; /* follower: see engine_fresh_as_of */

  /* What log and store hold, from the first block of version 2 on; set when it is opened and as it is applied. */
  atomic_uint format;             /* 1 or 2 */
  atomic_uint_fast64_t value_tag; /* value_header.h; 0: none yet */
  pthread_mutex_t upgrade_mu;     /* format_upgrade.c: who makes the step, and waits for it; taken without mu */
  atomic_int upgrading;           /* UPGRADE_*: it is under way */
  /* Peers: the engine closes, or its log is about to be replaced. Not beside flags of mu's: compilers read those together,
   * and it with them. */
  atomic_bool stop_asking;
};

#define QUEUE_MAX_BYTES (64u << 20)
#define QUEUE_MAX_COUNT 65536u
#define GROUP_MAX_BYTES (4u << 20)
#define GROUP_MAX_COUNT 4096u
#define UNAPPLIED_MAX_BYTES (256u << 20)
/* Of one store write: its writers are answered together, and a part of the front has room for several (engine/store/write_buffer/front.c). */
#define APPLY_MAX_BYTES (4u << 20)
#define REPLAY_MAX_BYTES (64u << 20) /* at open and far behind, when nobody waits: see engine/store/rocksdb/bulk.h */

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

/* conditional_write.c */
static inline void exact_ask(dw_engine *e) { /* before the read */
  if (!atomic_load_explicit(&e->exact.asked, memory_order_relaxed)) atomic_store(&e->exact.asked, true);
}
void exact_forget(dw_engine *);               /* nobody has the log role, nor will */
void exact_rest(dw_engine *, uint64_t now_ns); /* mu held: gives memory back that nobody needs */

/* pipeline.c: all with mu held unless said */
/* `done` collects the writers that are answered: they are woken when mu is released. */
void pipeline_finish(dw_engine *, struct write_request *, int rc, struct request_list *done); /* answers one */
void pipeline_complete(dw_engine *, struct request_list *done); /* answers all that are applied and acked */
void pipeline_decided(dw_engine *, struct write_request *, struct request_list *done); /* answers one of which nothing is logged */
void pipeline_fail_all(dw_engine *, int rc, const char *why, struct request_list *done);
void pipeline_advance(dw_engine *);             /* gate_advance with log lines and hooks */
void pipeline_await(dw_engine *, const struct block_header *); /* it is in the log: who waits for it. mu held */
bool pipeline_full(const dw_engine *); /* dw_write_async has to wait */
bool pipeline_can_log(const dw_engine *);
bool pipeline_can_apply(const dw_engine *);
void pipeline_kick(dw_engine *);                /* wakes somebody for each free role that has work */
struct sleeper pipeline_call(dw_engine *);      /* the same, but who is to apply is woken by engine_wake, without mu */
void pipeline_moved(dw_engine *);               /* wakes readers and dw_wait */
bool pipeline_wait_moved(dw_engine *, uint64_t until_ns); /* waits for that; UINT64_MAX: for ever. False: the time has come */
void pipeline_wake(struct request_list *done);  /* WITHOUT mu: wakes the writers that were answered */
void pipeline_deliver(dw_engine *e);            /* drops and retakes mu: calls back what is answered; background threads */
void pipeline_deliver_once(dw_engine *e);       /* what is answered now: for a thread that has more to do */
bool pipeline_in_callback(void);                /* does this thread call back just now? */
void engine_stop(dw_engine *, int rc, struct request_list *done); /* the log or the store failed: message of this thread */

/* consistency.c, read.c */
int read_consistent(dw_engine *, const dw_read_options *); /* waits for it; then what is read is as fresh as that */
bool read_holds_now(dw_engine *, const dw_read_options *); /* does it hold already, as far as can be told without waiting? */
static inline bool read_holds(dw_engine *e, const dw_read_options *ro) {
  return !ro || ro->consistency == DW_EVENTUAL || read_holds_now(e, ro);
}
/* Likewise; with DW_OK the current store stays until store_leave. */
int read_enter(dw_engine *, const dw_read_options *, struct store **, unsigned *ticket);
void read_give(dw_value *, const struct store_copy *); /* the copy becomes the caller's */
/* Every look at a user's value goes through it: a store_see_fn that hands on what is behind the header, if there is one, and
 * answers DW_NOT_FOUND past its deadline. */
struct read_plain {
  const struct store *store; /* where it stands */
  engine_see_fn see;
  void *arg;
  dw_engine *asks; /* for now_ms, at the first deadline; NULL: that is known */
  uint64_t now_ms;
  uint64_t deadline_ms, first_reserved; /* of the value, if it has a header */
};
int read_see_plain(void *plain, const char *val, size_t n);
/* A user's key as the store has it: with the namespace before it. */
struct read_key {
  uint8_t *internal, small[512];
};
int read_key(struct read_key *, uint8_t ns, const void *key, size_t klen); /* DW_INVALID, DW_NO_MEMORY: nothing to free */
void read_key_free(struct read_key *);

/* iterator.c */
int range_check(const dw_range *, dw_range *out); /* DW_INVALID; NULL is all, and no end before its beginning */
int iter_adopt(struct held_list *, struct store_ref *, struct store_iter *, const dw_point *, uint64_t now_ms,
               dw_iter **); /* takes both, also on an error */

/* snapshot.c: one point of the store. */
struct snap_point {
  struct store_ref *ref; /* NULL: not taken */
  struct store_snap *snap;
  dw_point point;
  uint64_t now_ms;
  dw_engine *e;
};
int snap_point_take(dw_engine *, const dw_read_options *, struct snap_point *); /* waits for the consistency */
void snap_point_drop(struct snap_point *);                                      /* where it was taken */
int snap_point_get(const struct snap_point *, const struct read_key *, size_t klen, struct store_copy *);
/* iter_adopt of one that was made at the point. */
int snap_point_adopt(const struct snap_point *, struct held_list *, struct store_iter *, dw_iter **out);

/* drain.c; mu held. */
void drain_accepted(dw_engine *, struct write_request *);
/* So many writes up to this number are answered; 0: all of them older than any dw_drain that waits. */
void drain_answered(dw_engine *, uint64_t number, size_t n);
void settle_synced(dw_engine *, int rc, struct request_list *done); /* the log was, or could not be: rc of wal_sync */

/* lease_end.c: the time has come from which writes need followers, or are refused. mu held. */
bool lease_writes_over(dw_engine *);
void lease_touch_disk(dw_engine *); /* maint job, without mu: does the disk answer, though nobody writes? */
uint64_t lease_next_touch(const dw_engine *); /* likewise, mu held: when it is to be asked; UINT64_MAX: never */

/* write.c */
int write_refuse_few(const dw_engine *, const struct block_need *); /* DW_NOT_ENOUGH_FOLLOWERS; mu held */
/* With the lease over. A write that is answered without followers must not be begun any more, for they answer for no
 * more than one primary: DW_FENCED. DW_OK: it waits for enough of them. mu held. */
int write_refuse_past_lease(const dw_engine *, const struct block_need *);
/* Answers asynchronous requests whose deadline has passed. mu held. */
void write_time_outs(dw_engine *, uint64_t now_ns, struct request_list *done);

/* large_write.c, without mu: before a request with so large a body is queued, or about to be. */
#define WRITE_AHEAD_BYTES ((size_t)256 << 10)
void write_ahead(dw_engine *, struct write_request *);
/* log_step.c, without mu: one block of so many requests, which follow one another. What they need is entered later. */
int log_build(dw_engine *, const struct write_request *first, uint32_t commits, struct wal_block **out);
/* The same of a payload (wal/format.h), for each commit a head and its body, that stands in memory as wal_block_take wants it. */
int log_block(dw_engine *, uint8_t *memory, size_t n, uint32_t commits, struct wal_block **out);
#define COMMIT_HEAD_BYTES 14u /* of all that is before the body, but for the extension */
uint32_t write_user(dw_engine *); /* write.c: whose a write is that this thread asks for now (write_user.h) */
size_t commit_head(uint8_t out[COMMIT_HEAD_BYTES], uint32_t ops, uint32_t body_bytes); /* of a plain one; how many it takes */

/* log_step.c, apply.c: called with mu held and the role free; drop and retake it. */
void log_step(dw_engine *, bool in_call, struct request_list *done); /* in_call: of a writer, who is let out before dw_close */
void apply_step(dw_engine *, struct request_list *done);
void apply_works(dw_engine *); /* mu held: nothing is known against the store any more */
void apply_refused(dw_engine *, int rc); /* mu held: the store has refused a write, with this thread's message */
/* A follower's log goes on with what this release can't apply, which this thread's message names: it shows what it has. mu held, or
 * nobody else about. */
void apply_newer_release(dw_engine *);
void format_shown(dw_engine *); /* another store is there, or it has gone over to format 2: format and value_tag follow it */
/* Replay at open, nobody else about: applies everything up to `limit`, but no more than so many batches of
 * REPLAY_MAX_BYTES. */
int apply_until(dw_engine *, dw_lsn limit, uint64_t batches);
/* Applies to a store that nobody reads yet what the log has from *at to `end`, both boundaries; *at follows. The apply role
 * held, not mu. DW_CLOSED: stop_asking. */
int apply_anew(dw_engine *, struct store *, struct wal_pos *at, const struct wal_pos *end);
/* Waits for the apply role and keeps it: nobody applies until it is released. mu held. */
void apply_role_take(dw_engine *);
void apply_role_release(dw_engine *);

/* store_reopen.c: mu held */
void reopen_refused(dw_engine *); /* the store's first refusal after it worked */
void reopen_works(dw_engine *);   /* ... and it works again */
bool reopen_due(dw_engine *);
void reopen_step(dw_engine *); /* drops and retakes it; blocks on disk, for as long as a replay takes */

/* background.c */
int background_start(dw_engine *);
void background_log(dw_engine *);   /* mu held: there is something to log that no writer does */
void background_apply(dw_engine *); /* mu held: likewise to apply, to call back or to open anew */
/* The same, but a thread that stands by is woken when the caller signals this, without mu, so that it need not wait for that at
 * once. NULL: there is nothing to signal. */
pthread_cond_t *background_apply_soon(dw_engine *);
void background_scrub(dw_engine *); /* any thread: the log is damaged, or there is another one */
void background_stop(dw_engine *);
void background_tick(dw_engine *, struct request_list *done); /* mu held: time-outs, degrade, samples, health */
/* Without mu: sync, prepare, trim, flush. has_log: as it was under mu. */
void background_maintain(dw_engine *, bool has_log);

/* known_nodes_run.c */
int known_open(dw_engine *);                /* DW_NO_MEMORY; a damaged file is a warning */
void known_save(dw_engine *, bool closing); /* if it is time; without mu, one thread at a time */
bool known_unsaved(dw_engine *);            /* it is about to be time: somebody has changed */
bool known_followers(dw_engine *);          /* is, or may there be, anyone who has followed this node? */
void known_judge(dw_engine *, bool finish, struct upgrade_verdict *); /* of the newest format that is written */

/* cluster_time.c; any thread */
void block_time_begin(dw_engine *); /* an opening as primary, or a promotion: the next block is its first one */
uint64_t block_time_go_on(dw_engine *); /* a primary's time stands no more. Returns where it stood; 0: it did not */
void block_time_seen(dw_engine *, uint64_t wall_ns); /* a block with this time stands in the log */
void block_time_noted(dw_engine *, uint64_t upto);   /* no block of the store is later, see below */
uint64_t block_time_now_ms(dw_engine *);             /* dw_now_ms */
uint64_t block_time_judge(dw_engine *);              /* the same, or 0 where there can be no deadlines */
uint64_t block_time_last(dw_engine *);               /* of the last block; 0: there is none */
uint64_t block_time_about(dw_engine *);              /* what the next one will hardly be ahead of; changes nothing */
uint64_t block_time_stamp(dw_engine *, uint64_t mono_ns); /* of a block that is written now */
void block_time_trouble(dw_engine *, char *why, size_t cap); /* a primary's: its clock does not count; "": it does */
/* What the store notes of it, for a log that has no block yet: of a checkpoint, or after a power cut. So much ahead, that few
 * writes have to say it. */
#define STORE_TIME_AHEAD_NS 10000000000ull
void block_time_system_op(uint64_t upto, uint8_t val[8], struct wal_op *);
int block_time_load(dw_engine *, struct store *, uint64_t *upto); /* 0: it notes none */

/* scrub_run.c */
void scrub_init(dw_engine *);
void scrub_run(void *engine); /* the crew's job */
void scrub_step(dw_engine *); /* without mu: one small step of checking or repairing */
void scrub_drop(dw_engine *); /* mu held or alone, no step under way: forgets the log */
void scrub_count(dw_engine *, uint64_t found, uint64_t repaired, uint64_t blocks);
void scrub_log_damage(dw_engine *, const struct wal_damage *);
void scrub_log_repair(dw_engine *, const struct wal_damage *, const struct repair_result *);

/* key_count.c */
void key_count_step(dw_engine *);  /* without mu: counts, if it is time to */
uint64_t key_count_next(const dw_engine *); /* when that is; UINT64_MAX: nothing was written since. mu held */
void key_count_few(dw_engine *);   /* at open, before there are threads: counts at once where that takes no time */
void key_count_await(dw_engine *); /* at open, a moment at most: of a small store the number is known at once */

/* token_gc.c */
void token_table_step(dw_engine *); /* without mu: looks and takes off what is too old, if it is time to */
uint64_t token_table_next(const dw_engine *); /* when that is; UINT64_MAX: nothing was written since. mu held */
void token_table_status(dw_engine *, dw_status *);

/* epochs.c */
int epochs_load(dw_engine *, struct store *, struct epoch_list *); /* replaces what the list holds */
int epochs_reserve(struct epoch_list *, size_t more);              /* DW_NO_MEMORY; so that adding can't fail */
void epochs_add(struct epoch_list *, const struct epoch_record *);
void epochs_cut(struct epoch_list *, uint64_t above); /* their blocks have left the log, or were never applied */
/* Adds what a log has behind `from`, which the store does not know yet. Reads the log from there, unless its end is of an
 * epoch that the list has. */
int epochs_read(struct wal *, const struct wal_pos *from, struct epoch_list *);
bool epochs_of_block(const struct wal_block *, struct epoch_record *); /* false: it begins none, or can't be read */
/* Did two histories take one number, up to this one? */
bool epochs_contradict(const struct epoch_list *, const struct epoch_list *, uint64_t upto);
/* Without mu: appends and syncs its first block. */
int epoch_start(dw_engine *, uint64_t epoch, uint32_t reason, dw_lsn commit_lsn);
uint64_t epochs_last(const dw_engine *); /* highest that the log or the history knows */
uint64_t epochs_last_taken(const dw_engine *); /* also one that this node took and did not come to begin */
int epoch_system_op(const struct epoch_record *, uint8_t key[32], uint8_t val[WAL_EPOCH_RECORD_BYTES], struct wal_op *);

/* role.c */
int role_decide(dw_engine *, const struct wal_recovery *); /* with peers: who this is, by its history */
/* Durable before the epoch begins: its number is taken. And before a primary follows. Without mu. own_epoch 0: none. */
int role_save(dw_engine *, uint64_t own_epoch, bool follows);
/* An epoch was not begun, because of rc: a log that failed then has stopped for good. Keeps this thread's message. mu held. */
void role_not_begun(dw_engine *, int rc, struct request_list *done);
int role_open(dw_engine *, const struct wal_recovery *); /* a primary that opens starts its epoch, or is fenced */
int role_queue_tail(dw_engine *);                        /* what is above commit_lsn waits by its own needs */
bool role_succeeded(dw_engine *); /* successor_check.c, at open: does a peer have what a newer primary wrote? Blocks on the network */
int role_save_node(dw_engine *, const struct node_file *); /* NODE, then the engine's copy; node_mu held, not mu */
int role_refuse_fenced(const dw_engine *, const char *what); /* DW_FENCED; mu held */
/* For the tick: refuses the writes that a switchover still holds if the new primary is overdue. mu held. */
void role_release_held(dw_engine *, uint64_t now_ns, struct request_list *done);
/* True if a write that lacks followers should stay queued instead of being refused (engine_expect_followers). mu held. */
bool role_awaits_followers(const dw_engine *, const struct block_need *);
/* Does a log that ends here still lack what this node once had (identity.h)? */
bool role_lacks(const struct node_file *, const struct wal_pos *end);
void role_forget_lack(dw_engine *, const struct wal_pos *end); /* at open: `end` is on disk */

/* parting.c */
int parting_count(dw_engine *);                                                          /* what DIR/diverged holds */
/* lacks: if not all of it is here any more, the last boundary of what is missing; else as it was. */
int parting_carry(dw_engine *, const struct wal_pos *pos, struct wal *to, uint64_t *bytes, struct wal_pos *lacks);
int parting_keep(dw_engine *, const struct engine_parting *, struct engine_parted *out); /* out may be NULL */
int parting_check_install(dw_engine *, const struct wal_pos *); /* DW_DIVERGED: it would lose what was not kept */
int parting_check_history(dw_engine *, const struct epoch_list *theirs); /* likewise, by what a checkpoint brings */

/* logger.c */
int log_open(dw_engine *);
void log_close(dw_engine *);

/* No other node, and no coordinator, goes by what NODE says of this one's epochs. */
static inline bool engine_alone(const dw_engine *e) { return !e->opt.peers && !e->opt.stay_follower; }

/* open_parallel_sync.c, at open: from when NODE is known until the log is opened */
struct open_beside {
  dw_engine *e;
  char *log;
  struct node_file node; /* as it is to be; own_epoch 0: it stays as it is */
  bool has_log, made, threaded; /* made: the folders of store and log are, just now */
  bool named, log_named, noted; /* what is durable: DIR's name, those in the log, `node` */
  pthread_t thread;
};
int open_beside_begin(dw_engine *, struct open_beside *);
/* there: DIR was, before this opening. rc: of what was done meanwhile; returned if it is an error. */
int open_beside_end(struct open_beside *, bool there, int rc);

/* read_only.c */
int open_to_read(dw_engine *);

/* open.c */
int engine_hold_directory(dw_engine *); /* itself, whatever is done to its name later: sets `dir` */
int engine_open_store(dw_engine *, const char *dir, bool must_exist, struct store **);
int engine_open_wal(dw_engine *, const struct node_file *of, const struct wal_pos *base, const struct wal_pos *must_reach,
                    struct wal_recovery *, struct wal **);
/* Applies what is known committed, queues the rest; sets applied, gate, epoch. */
int engine_replay(dw_engine *, const struct wal_recovery *);
int options_settle(dw_options *);                         /* checks, and fills 0s in */
int options_copy(dw_options *dst, const dw_options *src); /* likewise, and copies strings */
void options_free(dw_options *);

/* disk_space.c, without mu */
void room_prepare(dw_engine *); /* the next segment's file */
uint64_t room_segment_bytes(dw_engine *, uint64_t *most); /* of a log that is about to be opened */
void room_keep(dw_engine *, struct store *, const struct store_health *, const struct wal_pos *persisted);
/* DW_NO_SPACE, met by the log or by the store: this thread's message says instead how much room is needed, and what
 * takes it. Any other rc: nothing. Returns rc. */
int room_refused(dw_engine *, int rc, bool by_log);

#endif
