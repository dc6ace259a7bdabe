/* The simulator's world: one thread, one seed, virtual time. tests/sim/README.md says what it does and checks.
 *
 *   sim_main.c       command line, many seeds, sums
 *   sim_world.c      events in order of virtual time; nodes: opening, stepping, crashing, closing
 *   sim_disk*.c      a machine's disk and clocks (struct env)
 *   sim_transport.c  replication/net/transport.h over a simulated network
 *   sim_plan.c       what a seed draws: topology, settings, rates
 *   sim_workload.c   writers and readers
 *   sim_faults.c     crashes, power cuts, wipes, partitions, and the operator who clears up
 *   sim_roles.c      promotions, handovers, nodes pointed elsewhere, and the operator's part in them
 *   sim_lease*.c     automatic failover: sim_lease.h
 *   sim_calm.c       how soon somebody leads when nothing else goes wrong
 *   sim_restore.c    older copies of disks are put back
 *   sim_rejoin.c     what a node has that the history it joins has not: is it in the node's files?
 *   sim_releases.c   nodes that play an older release until they are opened again
 *   sim_newer.c      the step to format 2, and what is written only behind it
 *   sim_exact.c      writes that are decided in the log's order
 *   sim_token.c      writes that are sent again under the same name
 *   sim_count.c      counters with bounds
 *   sim_expiry.c     values that end, and the time by which they do
 *   sim_collections.c  hashes, lists and sorted sets, and the cleanup of their records
 *   sim_feed.c       a reader that rebuilds the data from the change feed
 *   sim_news.c       messages that are published
 *   sim_archive*.c   archivers, and readings of what they wrote: sim_archive.h
 *   sim_delay.c      a follower that lags on purpose, and is held
 *   membership/      changes of the members: sim_members.h
 *   erasure/         erasures within one cluster: sim_erasure.h
 *   regions/         the loss of regions: sim_regions.h
 *   sim_model.c      what was written: every block ever made, as a tree of histories
 *   sim_epochs.c     who began which epoch, and what a promotion must not lose
 *   sim_check.c      the invariants
 *
 * Nodes are production code from the WAL up to the drivers (replication/node*.c); only libuv's transport is replaced.
 */
#ifndef DW_SIM_H
#define DW_SIM_H

#include "replication/node/node.h"
#include "tests/sim/disk/sim_disk.h"
#include "tests/sim/sim_rand.h"

#define SIM_NODES 5
#define SIM_KEYS 48u     /* users' */
#define SIM_ALL_KEYS 56u /* the others are of another namespace, and only where newer things are written */
#define SIM_COUNTERS 2u
#define SIM_ENDING 6u
#define SIM_COLLECTIONS 6u
#define SIM_NEVER_MS (1ull << 60) /* the deadlines of other keys are behind it */
#define SIM_DIR "/d"

#define MS 1000000ull
#define SEC 1000000000ull

struct world;
struct sim_node;
struct rec;
struct wreq;
struct sim_exact;
struct sim_adds;
struct sim_config;
struct sim_change;
struct sim_items;

/* ---- what a seed draws ------------------------------------------------------------------------ */

struct sim_plan {
  unsigned nodes; /* with the primary */
  unsigned named; /* the first so many are in everybody's `peers`; the others follow, and are never promoted */
  int upstream[SIM_NODES];
  dw_options opt;
  uint16_t more_acks; /* nodes whose own setting asks for one follower more */
  uint16_t older;     /* nodes that play an older release at first, sim_releases.c; bit: node */
  uint64_t run_ns;       /* faults and load go on so long */
  uint64_t write_gap_ns; /* between writes, on average */
  uint64_t read_gap_ns;
  uint32_t value_max, batch_max, burst;
  bool even;             /* all values are of that size */
  uint32_t big_ppm;      /* values larger than a segment */
  uint32_t default_pct;  /* writes that say nothing */
  uint32_t delay_ns_max; /* network */
  uint32_t job_ns_max, step_ns_max, pause_pct;
  uint64_t fault_gap_ns; /* between events of sim_faults.c; 0: none */
  uint64_t disk_bytes; /* of each node's disk; 0: large enough */
  bool crashes, power, wipes, partitions, cuts, disk_errors, full, rot, stalls, wall_jumps, failover;
  bool lost_clocks; /* wall clocks stand in 1970, 2038 or at another day */
  bool promotions; /* sim_roles.c */
  uint64_t role_gap_ns;
  bool newer;           /* somebody makes the step to format 2, sim_newer.c */
  bool exact;           /* sim_exact.c */
  bool tokens;          /* sim_token.c */
  bool counters;        /* sim_count.c */
  bool expiry;          /* sim_expiry.c */
  uint32_t element_bytes; /* sim_collections.c; 0: there are no collections */
  bool long_writes;
  uint32_t cleanup_work;  /* the size of the cleanup's steps */
  bool feed;            /* sim_feed.c */
  bool news;            /* sim_news.c */
  bool tuned;           /* sim_settings.c */
  bool archive;         /* sim_archive.c */
  uint32_t delay_ms;    /* of the last node, sim_delay.c; 0: none */
  bool hangs;           /* disks that do not answer */
  bool rejoins;         /* sim_rejoin.c */
  uint32_t auto_rejoin; /* nodes whose settings say so; bit: node */
  uint32_t rejoin_trouble_pct;
  bool restores, same_luck; /* sim_restore.c */
  struct disk_rates rates; /* while disk errors are on */
};
uint64_t plan_pick(struct rng *, const uint64_t *of, size_t n);
#define PICK(r, ...)                                                                                                   \
  plan_pick((r), (const uint64_t[]){__VA_ARGS__}, sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))
void plan_draw(struct world *);
void plan_churn(struct sim_plan *, struct rng *); /* a log that turns over all the time */
uint32_t plan_acks(const struct world *, int node); /* its own setting */
uint16_t plan_named(const struct world *); /* the nodes that are in `peers`; bit: node */
void plan_print(const struct world *);

/* ---- the model -------------------------------------------------------------------------------- */

/* A block that some primary made, behind its parent. Equal chain hash: equal history. */
struct rec {
  struct rec *parent, *child, *sibling, *hash_next, *all_next;
  struct hash128 chain;
  uint64_t bytes_hash;
  dw_lsn first_lsn, last_lsn;
  uint64_t epoch, wall_ns;
  uint32_t depth, branch, commits, life; /* life: node_life of the primary that made it */
  uint8_t version;
  uint64_t tag;                       /* the value tag of the history up to it; 0: still of format 1 */
  struct sim_config *config;          /* the newest membership record up to it; NULL if there is none */
  struct block_need need;
  struct wreq **who;                  /* per commit */
  uint16_t written, durable, applied; /* nodes that ever had it so; bit: node */
  uint16_t kept;         /* nodes whose log has it still: neither lost with the power, nor with the disk, nor dropped */
  uint16_t away;         /* nodes that had it, and let it go by command: they promise nothing before it is there again */
  uint16_t saved, given; /* nodes that have it in a diverged file; that gave it up in their logs */
  uint32_t held;         /* stamp of the last look at a log that found it */
  bool committed, archived;
  uint32_t state[SIM_ALL_KEYS]; /* value ids after it; 0: no such key */
  uint64_t ends[SIM_ENDING]; /* deadlines; 0: no such key */
  int64_t count[SIM_COUNTERS];
  uint8_t counted; /* bit: counter that is there */
  const struct sim_items *items[SIM_COLLECTIONS]; /* NULL or empty: no such key */
};

enum wreq_state { WRITE_PENDING, WRITE_OK, WRITE_NOT_DONE, WRITE_DOUBT };
struct sim_op {
  uint8_t key, to; /* to: not 0: deletes the keys from `key` on, before `to` */
  bool headed;     /* the value has a header */
  uint32_t value;  /* 0: delete */
};
struct wreq {
  struct world *w;
  struct wreq *next, *hash_next, *next_pending;
  uint32_t id, life;
  int node;
  uint64_t body_hash, at_ns, at_mono;
  dw_write_options wo;
  struct sim_op op[8];
  unsigned ops;
  uint32_t ext_bytes; /* of the commit's extension; 0: it has none */
  uint64_t tag;       /* the value tag that its node had; 0: none */
  bool newer;         /* it can't be said in format 1 */
  bool step, finish;  /* it is the step to format 2; without asking whether all can read it */
  bool has_put;
  bool lost; /* acknowledged, then lost by a primary that had not promised more and went on */
  uint64_t relied; /* not 0: it is committed, and a primary of this epoch was the first to answer somebody by it */
  uint64_t fenced_for; /* not 0: it was left in doubt when its primary was fenced for this epoch */
  uint64_t sent;           /* number, in the order in which they were queued */
  struct sim_exact *exact; /* NULL: it asks for nothing */
  struct sim_adds *adds;   /* NULL: none */
  struct sim_change *change; /* of a collection; NULL: none */
  uint32_t life_ms;        /* of what it puts besides, sim_expiry.c; 0: for ever */
  bool locks;              /* only if that is not there */
  bool named;
  dw_token token; /* its name */
  bool asks;      /* what became of that name, and brings nothing itself */
  enum wreq_state state;
  dw_lsn lsn;
  struct rec *rec;
};

struct sim_value {
  uint32_t bytes, salt;
  uint64_t tag; /* not 0: the user's bytes begin with it */
};

void model_init(struct world *);
void model_free(struct world *);
struct rec *model_find(const struct world *, const struct hash128 *chain);
bool model_before(const struct world *, const struct rec *a, const struct rec *b); /* a is b or one of its ancestors */
struct rec *model_common(const struct world *, struct rec *a, struct rec *b);
uint32_t model_value_new(struct world *, uint32_t bytes);
void model_value_bytes(const struct world *, uint32_t value, uint8_t *out);
void model_ext(const struct wreq *, uint8_t *out); /* the only item of its extension */
size_t model_key(unsigned key, char out[8]);                    /* with its namespace */
void model_request(struct world *, struct wreq *);              /* hashes and remembers it */
void model_mark(struct rec *, size_t offset_of_mask, int node); /* it and what is before it */
void model_holds(struct rec *, int node);                       /* it is written in this node's log */
void model_lets_go(struct world *, struct rec *tail, const struct rec *upto, int node); /* behind upto; NULL: all */
void model_lost_unsynced(struct sim_node *); /* the log ends where it was synced */
/* Watchers of a node's log files, see sim_disk.h; ctx: struct sim_node. */
void model_attempt(void *ctx, struct inode *, uint64_t off, const struct iovec *, int n);
void model_wrote(void *ctx, struct inode *, uint64_t off, const struct iovec *, int n);
void model_synced(void *ctx, struct inode *);
void model_gone(void *ctx, struct inode *);
void model_mark_held(struct inode *, uint32_t stamp); /* what this log file was made to hold */
void model_copied(struct inode *from, struct inode *to);

/* ---- epochs ----------------------------------------------------------------------------------- */

struct begun {
  uint64_t epoch, at;
  struct rec *rec;
  uint32_t reason;
  int node;
  int from; /* handed over by this node; -1: not */
  bool forced;
  bool by_hand;  /* an operator asked for the promotion */
  bool outside;  /* a removed node began it in async mode, and the cluster must ignore it */
  uint32_t acks; /* promoted: the fewest that it knew of */
  uint64_t acked_ns; /* in region worlds, when a sync write of this epoch was first acknowledged; else 0 */
};
/* A block that begins an epoch is about to be written for the first time. */
void epochs_begun(struct world *, struct sim_node *, struct rec *, uint32_t reason);
const struct begun *epochs_find(const struct world *, uint64_t epoch);
void epochs_acked(struct world *, struct sim_node *, struct wreq *); /* answered OK just now */
void epochs_fenced_in_doubt(struct world *, struct sim_node *, struct wreq *); /* answered DW_FENCED with an LSN */
void epochs_relied(struct world *, struct sim_node *, struct wreq *); /* an answer to somebody else stands on it */
bool epochs_twice(const struct world *, uint64_t epoch);             /* two histories have an epoch of this number */
/* This node's log gives up what is not before `to`. */
void epochs_dropped(struct world *, struct sim_node *, struct rec *tail, const struct rec *to);
void epochs_reopened(struct world *, struct sim_node *); /* a primary that goes on with what its disk has */

/* ---- nodes ------------------------------------------------------------------------------------ */

enum node_state { NODE_DOWN, NODE_OPENING, NODE_UP, NODE_CLOSING };

struct sim_iter {
  struct sim_iter *next;
  dw_iter *it;
  struct rec *at;
};
struct sim_strong {
  struct sim_strong *next;
  struct strong_wait wait;
  uint64_t until_ns, began_ns; /* true time */
  struct rec *goal;            /* the primary's commit when it began */
};

struct sim_node {
  struct world *w;
  int idx;
  struct sim_disk *disk;
  enum node_state state;
  dw_role role;
  int upstream; /* -1: none */
  char listen[16], primary[16], peers[64];
  dw_engine *e;
  struct transport *t;
  uint32_t life;     /* events of an earlier one are void */
  uint64_t logged;   /* the last write that it made a commit of: wreq.sent */
  unsigned on_stack; /* its code is running below us */
  bool in_sync;      /* others run while it waits for its disk: of its own, only what does not wait for that, too */
  bool in_engine, in_job, step_due, cutting; /* cutting: the crash under way is a power cut */
  uint64_t step_at_ns;

  int32_t rate_ppm; /* of the monotonic clock */
  uint64_t boot_ns, mono_base;
  int64_t wall_off_ns;
  struct sim_time { /* that deadlines go by, as last seen in this life */
    uint32_t life;
    uint64_t followed_ms;
    struct {
      uint64_t at, ms;
    } said[2]; /* as primary */
  } time;

  /* ground truth, from the disk */
  struct rec *tail, *durable;
  struct inode *tail_inode;
  struct rec *cut_to; /* it follows a primary that does not have the tail: so far it may be cut */
  bool damaged;       /* bytes have rotted since it was last made good */
  uint64_t stall_ns;  /* its threads do not run until then */
  uint64_t freeze_ns; /* the whole process does not, as after SIGSTOP */
  uint64_t hang_ns;   /* the next sync of its log takes so long */
  uint64_t hung_ns;   /* until then its disk does not answer, and whoever called waits */
  uint64_t answers_ns; /* since when it does again */
  uint32_t wipes;
  uint8_t reads; /* the newest format, of the release that it was opened with last; 0: never */
  bool upgrade;  /* it is opened with today's the next time */

  /* as last seen */
  struct rec *applied, *commit;
  dw_lsn oldest; /* boundary that its log begins with */
  dw_lsn idle_pin; /* what its followers needed before the current engine step */
  uint64_t semi_unacked; /* commits of this life without the acks that semi-sync asks for */
  uint64_t refused_ns, failed_ns, down_ns;
  unsigned open_failures;
  unsigned openings; /* since it was last up, this one included */

  /* its role: as last seen, and what somebody has asked of it */
  uint64_t promised, forgot; /* epochs: promised; promised and lost with the disk */
  uint64_t promised_for_good; /* the highest that another node, or an epoch that has begun, relies on */
  uint64_t role_ns;          /* since when it has its role */
  uint64_t ceased_ns;        /* when it last became one that acknowledges nothing: fenced, or a follower */
  bool fenced;
  bool asking;
  struct role_request ask;
  uint64_t ask_ns, ask_limit_ns, astray_ns, astray_wait_ns;

  /* rejoining, sim_rejoin.c */
  int dial_to;                   /* whom it asked last to be let in, and when */
  uint64_t dial_ns, replaced_ns; /* replaced: when its log became another one, or lost its end */
  uint32_t held_stamp;           /* of the look at what its log held before any of it went */
  uint64_t told_ns;
  bool told_rejoin, keeping, switching, sealed, rotted, miscounted;
  bool rewritten; /* an erasure has changed a file in diverged/, so its blocks are no longer those of the model */

  struct sim_disk *backup; /* NULL: none; up to backup_tail */
  struct rec *backup_tail;
  bool relived; /* its disk was put back with its random numbers: it draws epochs again that it had begun */

  bool lowered;          /* its mode was changed to another than sync, ... */
  uint32_t lowered_life; /* ... in this life */

  uint64_t heard_ns[SIM_NODES]; /* when the last message of each was published */
  struct sim_iter *iters;
  struct sim_strong *strongs;
};

/* ---- the world -------------------------------------------------------------------------------- */

struct event {
  uint64_t at, seq;
  void (*fn)(struct world *, struct sim_node *, void *arg);
  struct sim_node *node; /* NULL: the world's */
  uint32_t life;
  void *arg;
};

struct sim_stats {
  uint64_t seeds, virtual_ns, events, crashes, power_cuts, wipes, failovers, restarts, faults, rots, writes, acked,
      doubt, not_done, reads, stale, iterators, bytes_sent, cuts, partitions, bootstraps, refusals, repairs, blocks;
  uint64_t promotions_asked, promotions, handovers_asked, handovers, begun, fencings, demotions, forced, freezes,
      refollows, leases_taken, lease_failovers, etcd_cuts, by_hand, partings, partial, rejoined, kept_commits,
      rejoin_trouble, restores, trims, trims_for_room, stores_mended, hangs, steps, finished, held_up, newer, stepped,
      conflicts, named, repeats, never, added, ending, swept, heard, archived, merged, restored, two_histories, archive_gaps,
      delayed, holds, held_inside, changes_asked, records, changes, changes_forced, votes, removals, replacements,
      acks_changes, mode_changes, promoted_pending, promoted_removed, region_losses, reductions, region_returns,
      region_promotions, reduced_writes, region_writes, keys_deleted, survivals, collection_writes, cleaned,
      feed_comparisons, feed_undos, feed_snapshots, linked_writes, linked_conflicts, linked_sales, linked_snapshots,
      linked_failovers, linked_lost, linked_restores, linked_rebuilds, linked_twins, linked_unlinks,
      transfers, transfers_committed, callers_died, resolved,
      shard_attempts, shard_moves, shard_claims,
      erasures, erasures_acked, erasures_complete, erasure_rewrites,
      guarded; /* acknowledged sync writes that a promotion had to have, each counted with each promotion */
};

struct committed_at {
  uint64_t at;
  struct rec *rec;
  int by; /* node */
};

struct link;
struct sim_lease;
struct sim_archive;
struct sim_members;
struct sim_regions;

#define SIM_NAMES 6

struct world {
  uint64_t seed, now, step;
  struct sim_plan plan;
  struct rng r_plan, r_net, r_sched, r_work, r_fault, r_role, r_lease, r_rejoin, r_restore, r_named, r_store, r_hang, r_clock, r_newer, r_exact, r_token, r_count, r_expiry, r_news, r_settings, r_collections;
  struct event *heap;
  size_t heap_n, heap_cap;
  uint64_t seq;
  struct sim_node node[SIM_NODES];
  int primary;                         /* the newest that the operator knows of */
  uint64_t primary_epoch, headless_ns; /* headless: since when nobody could serve */
  uint64_t topology_ns;                /* when a node last changed its role, or whom it follows */
  bool healing;                        /* no faults any more */
  bool newer_seen;                     /* what only format 2 has was written after the last fault */
  bool hanging;                        /* somebody's disk does not answer */
  bool rot_reported;                   /* a node that is up has said that it met damage */
  uint64_t heal_ns;
  uint64_t time_ahead; /* sim_expiry.c */
  unsigned pause_depth;
  uint32_t stamp; /* sim_rejoin.c */

  /* network: byte streams */
  struct link *links;
  uint64_t blocked_until[SIM_NODES][SIM_NODES];
  uint32_t next_port;

  /* model */
  struct rec **rec_hash, *recs, *genesis;
  struct rec **branch_fork; /* per branch: where it leaves its parent branch */
  uint32_t branches, branch_cap;
  struct wreq **req_hash, *reqs, *pending;
  uint32_t next_req;
  uint64_t sent;
  dw_token name[SIM_NAMES]; /* payments under way */
  struct sim_value *values;
  uint32_t values_n, values_cap;
  struct committed_at *history;
  size_t history_n, history_cap;
  struct begun *begun;
  size_t begun_n, begun_cap;

  struct sim_archive *archive; /* NULL: there is none */
  struct sim_feed *feed;       /* likewise */
  struct sim_members *members; /* NULL if the members never change */
  struct sim_regions *regions; /* NULL if the nodes have no regions */
  struct sim_erasures *erasures; /* NULL if nothing is erased */
  struct sim_lag {
    struct rng r;
    dw_hold hold; /* that it was told, and has noted */
    bool unsure;  /* whether it has */
    uint32_t wipes, generation;
    dw_lsn allowed; /* so much it may show, whatever the time */
    uint64_t ahead; /* as time_ahead, with the primaries' wall clocks */
  } lag; /* sim_delay.c */

  struct sim_lease *lease; /* NULL: nodes have no coordinator */
  struct {
    int leader; /* who is lost */
    bool stops, waits;  /* waits: for somebody else who leads */
    bool idle;          /* and nobody writes meanwhile */
    uint32_t failovers; /* on record before */
    uint64_t since_ns, until_ns;
  } calm; /* sim_calm.c */

  bool trace, quiet;
  uint64_t trace_hash;
  struct sim_stats st;
};

extern const char *sim_label; /* printed before a violation: mutants */

void world_run(struct world *, uint64_t seed, bool trace, struct sim_stats *sum);
void world_at(struct world *, uint64_t at, struct sim_node *, void (*fn)(struct world *, struct sim_node *, void *),
              void *arg);
void world_trace(struct world *, const struct sim_node *, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* An invariant does not hold: says everything and ends the process. */
_Noreturn void world_violation(struct world *, const struct sim_node *, const char *invariant, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));

uint64_t node_mono(void *node);
uint64_t node_wall(void *node);
uint64_t node_true_after(const struct sim_node *, uint64_t mono_ns); /* true time at which its clock shows this */
void node_start(struct world *, struct sim_node *);
void node_stop_cleanly(struct world *, struct sim_node *);
void node_kill(struct world *, struct sim_node *, bool power); /* torn down once nothing of it is on the stack */
void node_reap(struct world *, struct sim_node *);
void node_kick(struct world *, struct sim_node *); /* an engine step soon */
bool node_up(const struct sim_node *);
uint32_t node_life(const struct sim_node *); /* unique over all nodes */
struct node *node_driver(const struct sim_node *);

/* sim_releases.c */
void releases_plan(struct world *);
uint8_t releases_opens(struct world *, struct sim_node *); /* what it reads from now on */
bool releases_upgrades(const struct world *, const struct sim_node *); /* the operator is to restart it for that */
void releases_check(struct world *, struct sim_node *);
bool releases_converged(struct world *);
void releases_may_step(struct world *, struct sim_node *); /* it was told that everybody reads format 2 */

/* sim_newer.c */
void newer_plan(struct world *);
void newer_start(struct world *);
void newer_draw(struct world *, struct sim_node *, struct wreq *); /* makes a part of it what only format 2 has */
dw_batch *newer_batch(const struct world *, const struct wreq *);
/* A block that was just met and read, and its commits: may they be written there? */
void newer_block(struct world *, struct sim_node *, const struct rec *);
struct wreq *newer_step_of(struct world *, const struct sim_node *); /* that it was asked for last; NULL: nobody did */
void newer_check(struct world *, struct sim_node *);
bool newer_converged(struct world *);
void newer_check_store(struct world *, struct sim_node *); /* keys that no user sees */

/* sim_exact.c */
void exactly_plan(struct world *);
void exactly_start(struct world *);
void exactly_free(struct sim_exact *); /* after its engine was closed */
/* Commit i of a block that is just read; its state is still that before the commit. */
void exactly_commit(struct world *, struct sim_node *, const struct rec *, uint32_t i);
void exactly_refused(struct world *, struct sim_node *, struct wreq *, dw_lsn); /* answered DW_CONFLICT just now */

/* sim_token.c */
void token_plan(struct world *);
void token_start(struct world *);
void token_opened(struct sim_node *);
bool token_is(const struct wal_op *); /* the record of a name: nobody knows its LSN before */
void token_commit(struct world *, struct sim_node *, const struct rec *, uint32_t i); /* as exactly_commit */
bool token_repeats(struct world *, struct sim_node *, struct wreq *, dw_lsn); /* it was answered OK; false: it was logged itself */
void token_never(struct world *, struct sim_node *, struct wreq *, dw_lsn); /* answered DW_NOT_FOUND */
bool token_refused(struct world *, struct sim_node *, struct wreq *); /* answered DW_CONFLICT; false: it has no name */

/* sim_count.c */
void count_plan(struct world *);
void count_start(struct world *);
bool count_is(const struct wal_op *); /* a sum: nobody knows it before */
void count_commit(struct world *, struct sim_node *, struct rec *, uint32_t i, const struct wal_commit *); /* as exactly_commit */
void count_acked(struct world *, struct sim_node *, const struct wreq *);
bool count_refused(struct world *, struct sim_node *, const struct wreq *); /* as token_refused */
bool count_shown(struct world *, struct sim_node *, const struct rec *at, const char *key, size_t klen, const char *val, size_t vlen);

/* sim_expiry.c */
void expiry_plan(struct world *);
void expiry_start(struct world *);
bool expiry_is(const struct wal_op *); /* nobody knows its bytes before */
struct wreq *expiry_swept(struct world *, const struct wal_commit *); /* one for the primary's own deletes; NULL: it is none */
void expiry_commit(struct world *, struct sim_node *, struct rec *, uint32_t i, const struct wal_commit *); /* as exactly_commit */
void expiry_time_said(struct world *, uint64_t time, uint64_t true_ns); /* by a primary */
void expiry_look(struct world *, struct sim_node *);                    /* after anything it did */
bool expiry_converged(struct world *);

/* sim_collections.c */
void collections_plan(struct world *);
void collections_start(struct world *);
bool collections_is(const struct wal_op *); /* the primary builds the operation, so the writer does not know it */
struct wreq *collections_cleaned(struct world *, const struct wal_commit *); /* for a commit of the cleanup, or a staged one; else NULL */
void collections_commit(struct world *, struct sim_node *, struct rec *, uint32_t i, const struct wal_commit *); /* as exactly_commit */
void collections_look(struct world *, struct sim_node *); /* after anything it did */
bool collections_converged(struct world *);
void workers_start(struct world *); /* sim_workers.c; NULL if the seed has no long writes */
void workers_node_gone(struct sim_node *); /* before its engine is closed */

/* sim_feed.c */
void feed_start(struct world *);
bool feed_converged(struct world *);
void feed_free(struct world *);

/* sim_news.c */
void heard_plan(struct world *);
void heard_start(struct world *);
void heard_opened(struct sim_node *);
void heard_look(struct world *, struct sim_node *); /* after anything it did */

/* sim_settings.c */
void settings_plan(struct world *);
void settings_start(struct world *);
void settings_change(struct world *, struct sim_node *); /* gives the node a random mode */
bool settings_lowered(const struct sim_node *); /* what goes by its settings may be committed without followers */
void settings_acked(struct world *, struct sim_node *, const struct wreq *, unsigned holders); /* answered OK just now */

/* sim_archive.c */
void archive_plan(struct world *);
void archive_start(struct world *);
bool archive_converged(struct world *);
void archive_end(struct world *); /* reads it to 20 points, and frees it */

/* sim_delay.c */
void lag_plan(struct world *);
void lag_start(struct world *);
uint64_t lag_of(const struct sim_node *);           /* its apply_delay_ms */
void lag_watch_sample(struct world *, struct sim_node *);   /* after anything it did */
bool lag_inside_block(const struct sim_node *);     /* it shows a state that the model has no record of */

/* sim_transport.c */
void net_init(struct world *);
void net_free(struct world *);
void net_node_died(struct sim_node *, bool silently); /* before its transport is destroyed */
void net_unblocked(struct world *);
bool net_cut_one(struct world *); /* some connection breaks at any byte */

/* sim_workload.c */
void workload_start(struct world *);
void workload_write(struct world *, struct sim_node *); /* one more, there */
struct sim_node *workload_target(struct world *, struct rng *); /* whom a client takes for the primary */
/* A write without operations, which may be sent later: then comes workload_expect, and workload_refused if nothing is to
 * be heard of it. */
struct wreq *workload_request(struct world *, struct rng *needs);
int workload_add(const struct world *, const struct sim_op *, unsigned ops, dw_batch *); /* users' puts and deletes */
void workload_expect(struct world *, struct sim_node *, struct wreq *);
void workload_refused(struct world *, struct sim_node *, struct wreq *, int rc);
void workload_answered(void *wreq, int rc, dw_lsn);
void workload_node_gone(struct world *,
                        struct sim_node *); /* iterators and strong reads end, pending writes are in doubt */
void workload_poll(struct world *, struct sim_node *);
bool workload_idle(const struct world *);

/* sim_faults.c */
void faults_start(struct world *);
void faults_open_failed(struct world *, struct sim_node *, int rc, const char *why);
void faults_operate(struct world *); /* the operator looks at all nodes */
void faults_end(struct world *);
void faults_wipe(struct world *, struct sim_node *);
void faults_disk(struct world *, struct sim_node *, bool full); /* errors for a while */
void faults_disk_ends(struct world *, struct sim_node *);       /* some time later its disk is well again */
void faults_rot(struct world *, struct sim_node *);
void faults_clock(struct sim_node *); /* in seeds with lost clocks: its wall clock is set */

/* sim_roles.c */
void roles_start(struct world *);
void roles_operate(struct world *);
void roles_look(struct world *, struct sim_node *); /* takes in its role, its promise and whom it follows */
void roles_poll(struct world *, struct sim_node *); /* is what was asked of it done? */
void roles_gone(struct sim_node *);
void roles_primary_lost(struct world *);
bool roles_take_over(struct world *, struct sim_node *, uint32_t timeout_ms); /* from a primary that asks for it */
bool roles_promote(struct world *, struct sim_node *, bool handover);
bool roles_promote_within(struct world *, struct sim_node *, uint32_t timeout_ms);
bool roles_follow(struct world *, struct sim_node *, const struct sim_node *primary); /* NULL: no node */
bool roles_has_more(const struct sim_node *a, const struct sim_node *b);              /* a's log is longer than b's */
void roles_kill(struct world *, struct sim_node *);
void roles_isolate(struct world *, const struct sim_node *);
dw_role roles_configured(struct world *, const struct sim_node *); /* what its settings say when it starts */
void roles_wiped(struct world *, struct sim_node *);
bool roles_may_wipe(const struct world *, const struct sim_node *);
bool roles_may_promise(const struct sim_node *); /* it has data, and lacks none that it once had */
/* Is this the newest primary, so that who has something else may be wiped? */
bool roles_newest(const struct world *, const struct sim_node *);
struct sim_node *roles_root(struct world *, struct sim_node *); /* the primary above it (or itself); NULL: none */

bool roles_rejoin(struct world *, struct sim_node *, const struct sim_node *whom); /* `dabbawal rejoin` */
void roles_promote_soon(struct world *, uint64_t within_ns);
void roles_hand_over(struct world *);

/* sim_rejoin.c */
void rejoin_plan(struct world *);
void rejoin_start(struct world *);
void rejoin_step(void *node, enum disk_step, const char *path); /* a watcher of the disk */
void rejoin_dialled(struct sim_node *, int whom);
/* Whoever it asked to be let in, and who may have told it what to cut, has lost what he had, or a part of it, since. */
bool rejoin_source_lost(const struct world *, const struct sim_node *);
/* Its log was up to `had` and is now up to `to`; applied: what was, before. */
void rejoin_gave_up(struct world *, struct sim_node *, struct rec *had, struct rec *to, const struct rec *applied);
void rejoin_looked(struct world *, struct sim_node *); /* after each of its events */
void rejoin_opened(struct world *, struct sim_node *);
void rejoin_wiped(struct world *, struct sim_node *);
void rejoin_operate(struct world *, struct sim_node *, const struct sim_node *primary); /* it was refused for a while */
void rejoin_check_files(struct world *, struct sim_node *);                             /* at the end */

/* sim_restore.c */
void restore_plan(struct world *);
void restore_start(struct world *);
void restore_end(struct world *);

/* sim_calm.c: everybody has caught up. False: that was all */
bool calm_begin(struct world *);
/* sim_switchover.c: likewise, with a planned change of primary; and a write was refused for lack of followers. */
bool switchover_begin(struct world *);
void switchover_refused(struct world *, const struct wreq *);

/* sim_lease*.c: nothing happens in these without a coordinator */
void lease_draw(struct world *);
void lease_print(const struct world *);
void lease_print_node(const struct sim_node *);
void lease_start(struct world *);
void lease_faults_start(struct world *);
void lease_cut_off(struct world *, const struct sim_node *, uint64_t until_ns); /* from the coordinator */
void lease_faults_end(struct world *);
void lease_end(struct world *); /* all processes, but for their engines */
void lease_free(struct world *);
bool lease_may_open(struct world *, struct sim_node *, dw_options *); /* false: it waits for its role */
void lease_opened(struct world *, struct sim_node *, int rc);
bool lease_stops_first(struct world *, struct sim_node *); /* the lease is given back before the engine closes */
void lease_gone(struct world *, struct sim_node *);        /* its process is */
void lease_poll(struct world *, struct sim_node *);
void lease_stood_still(struct world *, uint64_t since_ns); /* everybody has, while some node was closed */
void lease_begun(struct world *, struct sim_node *, const struct rec *, uint32_t reason);
void lease_acked(struct world *, struct sim_node *, const struct wreq *);
bool lease_converged(struct world *);
bool lease_leaves_it_to_hands(const struct world *); /* may the operator promote somebody? */

/* sim_check.c */
void check_opened(struct world *, struct sim_node *);
void check_node(struct world *, struct sim_node *); /* after anything it did */
void check_answer(struct world *, struct wreq *, int rc, dw_lsn lsn);
void check_pending(struct world *);
struct rec *check_applied(struct world *, struct sim_node *); /* the record that reads see */
void check_iterator(struct world *, struct sim_node *, dw_iter *, const struct rec *at);
bool check_converged(struct world *);
void check_files(struct world *, struct sim_node *);

/* sim_outlook.c */
void outlook_doubted(struct world *, struct sim_node *, const struct wreq *, dw_lsn);

#endif
