/* The engine as replication sees it: what the layer above may ask, tell and hook into.
 *
 * The engine owns the log, the store, the commit gate and the appliers of one directory. It knows nothing of
 * sockets or peers: replication reports follower marks (engine_acks), feeds a follower's log
 * (engine_replica_*), and answers, through struct replication_ops, the few questions that only it can.
 *
 * All functions are thread-safe unless stated. Hooks are called from engine threads and from writers, possibly
 * at once and with an engine lock held: they must return at once, must not block and must not call back into
 * the engine, except strong_point, which is called without locks and blocks.
 */
#ifndef DW_ENGINE_INTERNAL_H
#define DW_ENGINE_INTERNAL_H

#include <stdatomic.h>
#include <stdbool.h>

#include "dabbawal.h"
#include "engine/commit/commit_gate.h"
#include "engine/commit/recent_acks.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/commit_mutex.h"
#include "engine/core/diagnostics/commit_watchdog.h"
#include "engine/core/daemon_hooks.h"
#include "engine/format/format_upgrade_policy.h"
#include "engine/format/value_header.h"
#include "engine/maintenance/repair.h"
#include "engine/role/diverged.h"
#include "engine/role/known_nodes.h"
#include "engine/role/quorum.h"
#include "engine/store/store.h"
#include "wal/base/env.h"
#include "wal/wal.h"

struct replication_ops {
  /* Blocks were appended (already readable through a cursor). awaited: somebody waits for followers to have them. */
  void (*log_grew)(void *ctx, bool awaited);
  /* In place of log_grew(true), in the call of a writer that waits for followers, before it syncs; called without locks. A
   * little time is what it may take: to send the blocks, if that can be done at once. */
  void (*ship)(void *ctx);
  /* commit_lsn rose. awaited: over a block that somebody waits for followers to have applied. */
  void (*commit_moved)(void *ctx, bool awaited);
  void (*applied_moved)(void *ctx); /* applied LSN rose */
  /* Another membership record took effect, or the write of one has its result. May be NULL. */
  void (*membership_changed)(void *ctx);
  /* Follower: asks the primary for its commit_lsn, waits for the answer. DW_OK or DW_STALE. */
  int (*strong_point)(void *ctx, uint32_t wait_ms, dw_lsn *lsn);
  void (*stopping)(void *ctx); /* dw_stop: strong_point is to end its waiting. NULL: nothing waits there */
  /* Fills followers[], members[] and their counts, primary_node, primary_client, primary_state, primary, listen_port,
   * bootstraps. */
  void (*status)(void *ctx, dw_status *);
  void (*delayed)(void *ctx, dw_status *); /* fills delayed_nodes[] and their count. May be NULL */
  void (*last_failover)(void *ctx, dw_failover *); /* May be NULL. */
};

struct key_source;
struct engine_config {
  struct env *env;               /* NULL: env_posix() */
  const struct store_ops *store; /* NULL: store_front(), without threads store_rocksdb() */
  const struct block_source *source; /* whom a damaged log is repaired from; copied. NULL: nobody. On any error of
                                        engine_open it stays the caller's, else engine_close calls its destroy */
  const char *const *own_files; /* in a new directory: what the program keeps there itself, by name, ended by NULL; or NULL */
  const struct daemon_hooks *host; /* borrowed until it is closed; or NULL */
  bool threads; /* false: no thread is started; the simulator calls engine_step() and uses dw_write_async */
  bool read_only; /* as dw_open_read_only; without threads. Of `env` it calls nothing that writes */
  uint8_t reads;  /* the newest format that it reads, to play an earlier release in a cluster of several; 0: ENGINE_READS */
  uint32_t features; /* likewise the BLOCK_FEATURE_* flags that it supports, if it reads format 3; 0: those of this release */
  size_t replay_bytes; /* of the log, that a replay at open puts into the store at once, about; 0: 64 MiB */
  const struct key_source *key_source; /* of the master key; copied. NULL: the one of `host`, or none */
  uint16_t gap; /* a dw_history_gap that a primary records in the epoch that it opens with; 0: the engine decides */
};

/* Formats of log, store and checkpoints together; docs/operations/deploy/upgrading.md. 1: the first release. */
#define ENGINE_READS 3u
uint8_t engine_reads(const dw_engine *);  /* the newest that this node reads */
uint8_t engine_format(const dw_engine *); /* what its log and store hold. Any thread */
/* To be called before the first write of what only format 2 has: what batch_v2.h adds, values with a header included. DW_OK: log
 * and store hold it already, or from now on. Then a primary has written the step into the log, as a commit of its own that has waited
 * for followers as the engine's settings ask; there is no way back. finish: without asking whether all nodes read it.
 * lsn (may be NULL) as dw_write's. Errors: DW_UNSUPPORTED (names the node that holds it up; nothing was written), DW_STALE (earlier
 * writes are in doubt, the step may be among them: ask again), and dw_write's. Blocks, but for DW_OK where it is done already. */
int engine_upgrade(dw_engine *, bool finish, dw_lsn *lsn);
/* Upgrades before another write. After an error that write was not done, even if the upgrade itself is in doubt. */
int engine_upgrade_before_write(dw_engine *);
/* Likewise for who can't wait, as without threads. DW_OK: `fn` is called once, as dw_write_async's. Any other code: it is not;
 * DW_INVALID: there is nothing to be done, DW_STALE: also while a step is under way. */
int engine_upgrade_async(dw_engine *, bool finish, dw_commit_fn fn, void *arg);
/* The same for an exact write: with DW_OK the step is done, or in the queue in front of what is queued next, which is decided once it is
 * applied. Waits only if it may, and only where earlier writes are in doubt. DW_TIMEOUT, DW_WOULD_BLOCK (it may not wait): they still
 * are, nothing was done. */
int engine_format_ahead(dw_engine *, bool may_wait);
/* dw_outcome for who can't wait, as without threads: `fn` gets what that returns, with DW_NOT_FOUND the LSN with which the token was given
 * up. Any code but DW_OK: `fn` is not called. */
int engine_outcome_async(dw_engine *, const dw_write_options *, const dw_token *, dw_commit_fn fn, void *arg);
/* What this node's store has of a write with this token: DW_OK and its LSN, DW_NOT_FOUND, DW_CONFLICT (it was given up), DW_STALE (too old),
 * DW_TIMEOUT (a replay has made it pending). */
int engine_token_look(dw_engine *, const dw_token *, dw_lsn *lsn);
/* Who reads what, and who holds the step up; where it is done, nobody. Never blocks on disk or network. */
void engine_upgrade_look(dw_engine *, struct upgrade_decision *);

/* What a program has handed over as `size` bytes, with the defaults of fields that it does not know. DW_INVALID, DW_UNSUPPORTED. */
int options_whole(dw_options *whole, const dw_options *given, size_t size);
size_t options_first_bytes(void); /* of programs that hand over no size */

/* Opens the directory and recovers. The engine of a follower whose directory is new has no cluster yet: it
 * waits for engine_adopt_cluster or engine_install. Errors as dw_open. */
int engine_open(const char *dir, const dw_options *, const struct engine_config *, dw_engine **);
/* Installs the hooks; once, before the first write. NULL detaches (before engine_close). */
void engine_attach(dw_engine *, const struct replication_ops *, void *ctx);
void *engine_replication(dw_engine *); /* the ctx */
/* Replication's background services, which also exist without the hooks; NULL if there are none. Any thread; no lock. */
struct node_services;
void engine_set_services(dw_engine *, struct node_services *);
struct node_services *engine_services(const dw_engine *);
int engine_refuse_read_only(const dw_engine *); /* DW_READ_ONLY if it was opened for that, else DW_OK */
int engine_close(dw_engine *);
/* DW_INVALID: the engine was open when this process was forked, and is the parent's. */
int engine_ours(const dw_engine *);
/* Without threads: does the next piece of background work (log, sync, apply, housekeeping). False: idle. */
bool engine_step(dw_engine *);
/* Without threads, from inside a call of the environment that takes long: what goes on while the disk does not answer, that
 * is, time-outs and answers. */
void engine_tick(dw_engine *);

struct engine_identity {
  dw_role role; /* now: see engine_promote */
  bool has_cluster;
  struct hash128 cluster_id;
  struct hash128 incarnation; /* random, made with the directory */
  uint64_t node_id;
  char region[DW_REGION_BYTES];
};
void engine_identity(dw_engine *, struct engine_identity *);
dw_role engine_role(dw_engine *); /* now; takes no lock */
struct env *engine_env(dw_engine *);
const dw_options *engine_options(dw_engine *); /* as it was opened: live_options.h. Strings in it are the engine's copies */
/* printf to the embedder's log function. level: dw_log_level. Never waits for it: logger_queue.h. */
void engine_log(dw_engine *, int level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
uint64_t engine_log_lost(dw_engine *); /* lines that the log function did not take, since open */
/* Waits until it has taken all of them, but no longer than that. */
void engine_log_flush(dw_engine *, uint32_t timeout_ms);

struct engine_positions {
  struct wal_pos tail;    /* end of the log */
  struct wal_pos applied; /* what reads see */
  struct wal_pos touched; /* the same, or the end of the next block if a hold has let them see a part of it */
  dw_lsn durable_lsn, commit_lsn, persisted_lsn;
  dw_lsn strong_lsn;      /* primary: nothing above it has ever been committed. commit_lsn, but after a restart at least
                             the end of the log that was found: what a strong read must wait for */
  struct wal_pos oldest;  /* boundary before the first block held */
  dw_lsn lost_lsn;        /* up to here there is log that can't be read, and that no peer could give back; 0: none */
  uint64_t epoch;
  uint64_t staleness_ms;  /* age of the data; 0 on a primary, UINT64_MAX: unknown */
  dw_role role;
  bool fenced;            /* a primary that has stopped acknowledging: it confirms nothing any more. One that has become
                             a follower is not fenced: read it together with the role */
  uint64_t end_bytes;     /* logical size of the log, for lag in bytes */
  bool lacks;             /* a checkpoint has taken back commits that it had and that others count on: until they are
                             here again it must promise nothing */
};
void engine_positions(dw_engine *, struct engine_positions *);

/* The log, for cursors. NULL for a follower without a cluster. Replaced only by engine_install and
 * engine_adopt_cluster (both called by the follower's driver, so it knows when); close cursors before. */
struct wal *engine_wal(dw_engine *);

/* ---- whom this node has met (known_nodes_run.c) ------------------------------------------------------- */

/* The list of known_nodes.h, as DIR/KNOWN held it at open and as it was told since. Any thread, also with engine locks
 * held; nobody waits for the disk: the file follows within about a second (times alone: within minutes), and a crash
 * before that only means that nodes are met again. */
/* It follows this node: say so when it connects, and now and then while it is there. `address`: where it came from. */
void engine_known_follower(dw_engine *, uint64_t node_id, const struct hash128 *incarnation, const char *address);
/* It has answered at `address`, which is an entry of `peers`. incarnation: NULL if it was not told. */
void engine_known_peer(dw_engine *, uint64_t node_id, const struct hash128 *incarnation, const char *address);
/* It is in the cluster that this node follows: if this one is promoted it comes here. Say so now and then while it is. */
void engine_known_member(dw_engine *, uint64_t node_id, const char *address);
/* A node that is known has said which formats are read by itself, and by it and all who follow it. */
void engine_known_reads(dw_engine *, uint64_t node_id, uint8_t reads, uint8_t all_read);
void engine_known_features(dw_engine *, uint64_t node_id, uint32_t features, uint32_t shared); /* likewise its features */
void engine_known_applied(dw_engine *, uint64_t node_id, dw_lsn); /* a follower is there, and has so much */
/* Who is to follow the primary, there or not: known_node_expected. Returns how many were copied. */
size_t engine_known_expected(dw_engine *, struct known_node *out, size_t cap);
/* It is expected no more, and no log is kept for it. DW_NOT_FOUND; DW_INVALID: `peers` names it. */
int engine_known_forget(dw_engine *, uint64_t node_id);
/* Forgets all nodes for which `gone` returns true, peers included. `gone` must not call the engine. Returns true if there
 * were any. */
bool engine_known_forget_if(dw_engine *, bool (*gone)(void *arg, const struct known_node *), void *arg);
/* What a peer says of its settings; of others, and of a peer that does not say, nothing is noted. What it said before counts
 * on where that is more careful, unless `only`: say that once this node has, durably, all that may have been acknowledged
 * under the old ones. False: it does count on. */
bool engine_known_settings(dw_engine *, uint64_t node_id, const struct node_settings *, bool only);
void engine_known_careful(dw_engine *, struct node_settings *all); /* joins what is noted of all peers: node_settings_join */
/* It is none any more; who is neither is forgotten. */
void engine_known_no_follower(dw_engine *, uint64_t node_id);
void engine_known_no_peer(dw_engine *, uint64_t node_id);
void engine_known_count(dw_engine *, uint32_t *followers, uint32_t *peers); /* either may be NULL */
void engine_known_nodes(dw_engine *, struct known_nodes *out);              /* a copy, about 30 KiB */

/* ---- time (commit_clock.h) -------------------------------------------------------------------- */

/* Another node's wall clock said wall_ns between round_trip_ns ago (0: unknown, but hardly more than a second) and now. Say so
 * with each message that brings it: this node's own clock, and so the time that its blocks carry, is judged by it. Any thread,
 * also with engine locks held; cheap. Kept when the role changes. */
void engine_clock_heard(dw_engine *, uint64_t node_id, uint64_t wall_ns, uint64_t round_trip_ns);
/* The time that deadlines are judged by, for a primary to tell its followers; 0: there can be none yet. And what they do with it. */
uint64_t engine_log_time(dw_engine *);
void engine_log_time_heard(dw_engine *, uint64_t time_ns, uint64_t round_trip_ns);

/* ---- primary ------------------------------------------------------------------------------- */

/* struct ack_marks: see commit_gate.h. Copied. Call on every change of a mark or a connection: raises commit_lsn,
 * wakes writers. */
void engine_acks(dw_engine *, const struct ack_marks *);
/* The same in two steps. Who is woken takes the processor at once, and may need what the caller holds: so engine_wake is
 * called behind that, soon and in any case. */
struct sleeper {
  atomic_uint *bell; /* NULL: nobody sleeps */
  uint32_t bits;
};
struct sleeper engine_take_acks(dw_engine *, const struct ack_marks *);
void engine_wake(struct sleeper);

/* Lowest LSN boundary that a connected follower or a running bootstrap still needs (it will read lsn + 1 next);
 * UINT64_MAX: none. Segments above it are not recycled. Returns 0 or, where the disk is full and nothing else of
 * the log can go, the end of its oldest segment: whoever needs what is before that is to be let go. */
dw_lsn engine_pin_log(dw_engine *, dw_lsn lsn);

/* ---- roles and epochs (role.c, epochs.c) ---------------------------------------------------- */

/* The high half of an epoch: promotions so far. docs/internals/decisions/0007. */
static inline uint64_t epoch_term(uint64_t epoch) {
  return epoch >> 32;
}
/* An epoch of the next term; draw: random, so that no two candidates begin the same one. Room for openings above it. */
static inline uint64_t epoch_next_term(uint64_t above, uint32_t draw) {
  return (epoch_term(above) + 1) << 32 | 0x10000u | (draw & 0x7fffffffu);
}

/* The epoch of a primary that is opened again: a random step further in the term of `last`, so that a directory and an
 * older copy of it, each opened by itself, do not begin the same one. draw: random. 0: the term has none left. Never the
 * next term: it is claimed by a promotion, and would fence whoever was promoted.
 *
 * With r numbers left in the term a step is one of 1 to r^2 / 2^40: of 2^24 at first, of 2^22 or more behind any
 * promotion, and fewer the less room there is. So two first openings of copies take the same number once in 4 million
 * times or less (what HELLO says of epochs finds it out even then), and a primary that is opened again every second
 * has steps of hundreds after a day, of 1 after 16 days, and comes to the end after 33. */
uint64_t epoch_next_opening(uint64_t last, uint32_t draw);

/* Whoever asks for a term that far above what is known here is broken: promised, it would leave no numbers to those who
 * come after. One promotion a second for half a year gets there. */
#define EPOCH_TERMS_AHEAD (1u << 24)
static inline bool epoch_plausible(uint64_t epoch, uint64_t known) {
  return epoch_term(epoch) <= epoch_term(known) + EPOCH_TERMS_AHEAD;
}

struct engine_promise {
  uint64_t epoch, node_id; /* 0: none */
  bool fenced;             /* a primary whose own epoch is lower: it has stopped acknowledging */
  char primary[DW_ADDRESS_BYTES]; /* whom to ask instead, "" if unknown */
};
void engine_promised(dw_engine *, struct engine_promise *);

/* Promises candidate `node_id`, durably, to follow and acknowledge nothing below `epoch`. `address`: of the candidate,
 * for messages, may be "". When it returns DW_OK a primary of a lower epoch is fenced: what was queued is not done, what
 * was logged is in doubt, commit_lsn stands still. In a switchover, queued writes are held until engine_demote, for 2 s
 * at most. A follower's stream is the caller's to end, before it reads the
 * log's end for an answer. DW_FENCED: our log's epoch or another candidate's promise is as high already; the message says
 * which. DW_INVALID: an epoch that can't be (epoch_plausible). DW_IO, DW_NO_SPACE: nothing is promised. Blocks on disk. */
int engine_promise(dw_engine *, uint64_t epoch, uint64_t node_id, const char *address);

/* Takes back what this node promised itself as a candidate that has failed: what it had promised `before` holds again. Nobody
 * else has ever followed that promise, and the epoch is never begun, so it protects nothing; kept, it would fence whoever
 * was faster. DW_INVALID: the promise is another one by now, or its epoch may have begun. DW_IO, DW_NO_SPACE: it stands.
 * Blocks on disk. */
int engine_unpromise(dw_engine *, uint64_t epoch, const struct engine_promise *before);

/* A primary logs nothing until `until_ns` (monotonic; 0: goes on now): writes wait in the queue. *writing: a write is being
 * logged, or is logged and not answered yet. Fencing the primary now would leave that write in doubt. */
void engine_pause(dw_engine *, uint64_t until_ns, bool *writing);

/* True if this node is a follower, or a primary that was fenced by a switchover and is about to follow. Any thread. */
bool engine_stepped_aside(dw_engine *);

/* Until `until_ns` (monotonic), a sync write that finds too few followers waits in the queue instead of being refused.
 * Call it before engine_promote: the followers need a moment to connect to the new primary. Any thread. */
void engine_expect_followers(dw_engine *, uint64_t until_ns);

/* Could this node begin an epoch, as far as its own disk is concerned? DW_CLOSED: its log has stopped; another code: its
 * store takes no writes just now, or waits for a repair of the log. Ask before others are asked for a promise. */
int engine_sound(dw_engine *);

/* Follower -> primary, in place: readers and iterators stay. The caller has ended the stream (no engine_replica_* call
 * runs or follows) and the engine has promised `epoch` to itself. Everything in the log is kept; what is not known
 * committed waits by its own needs, as after a restart. On an error the node is a follower as before. Blocks. */
int engine_promote(dw_engine *, uint64_t epoch);

/* An unfenced primary begins one more epoch of its term, above `above`: one that this node has begun, too, but that its log
 * does not know, because the directory is an older copy that was put back. So who has that epoch finds a newer one here.
 * Writes wait meanwhile; nothing else changes. DW_OK also where its epoch is above it already. DW_INVALID: it is no such
 * primary, or the term has too little room above it (then only a promotion helps); DW_LOCKED, only without threads: a
 * step is under way, try again; DW_IO, DW_NO_SPACE. Blocks on disk. */
int engine_begin_above(dw_engine *, uint64_t above);

/* Primary -> follower, in place. Unanswered writes end in doubt (logged) or not done, with DW_FENCED. Blocks until log
 * leader and appliers stand still. DW_LOCKED, only without threads: a step is under way, try again. */
int engine_demote(dw_engine *);

/* A primary that could not be demoted or fenced, because NODE can't be written, acknowledges nothing all the same: as fenced,
 * until it is demoted or opened again. */
void engine_cease(dw_engine *);

/* Epochs of this history, as far as the log goes, oldest first: copies up to cap, returns how many there are. */
size_t engine_epochs(dw_engine *, struct epoch_record *, size_t cap);
uint64_t engine_epoch_hash(dw_engine *, uint64_t epoch); /* epoch_record_hash() of one of them; 0: it is none */
/* The last ones, newest first; returns how many were copied. */
size_t engine_last_epochs(dw_engine *, struct epoch_record *, size_t cap);

/* Primary: does a read now miss nothing that was committed? For those that must not block. */
bool engine_strong_now(dw_engine *);

/* Primary: may a write stand on what is read now? DW_STALE: not yet. Writes that were answered in doubt, and the tail that was
 * found at open or promotion (of which nobody knows what was answered OK), come before any new write, and are not seen before
 * they are committed. Likewise while there is no lease. Then also what such a write would be refused with at once. */
int engine_settled(dw_engine *, const dw_write_options *);

/* For who writes where others are served: as dw_write_async, which may take its time for a large batch. What it does then can be done
 * before, by any thread: the commit's block is made (large_write.c), and the batch can only be written or cleared from there on. It
 * should wait until engine_takes_now says true, or all writes may have to wait for it. */
int engine_write_async(dw_engine *, const dw_write_options *, const dw_batch *, dw_commit_fn, void *arg);
void engine_write_ahead(dw_engine *, dw_batch *);
bool engine_takes_now(dw_engine *, const dw_batch *);
/* As engine_write_async, without a copy: with DW_OK the batch is empty afterwards. */
int engine_write_taking(dw_engine *, const dw_write_options *, dw_batch *, dw_commit_fn, void *arg);

/* Around each call of dabbawal.h, so that whoever closes the engine can wait for those that run (engine_await_calls); reads that
 * need not wait are counted by themselves. */
unsigned engine_call_begin(dw_engine *);
void engine_call_end(dw_engine *, unsigned);
/* For a call that takes long: DW_CLOSED once dw_stop or dw_close wants it to end, else DW_OK. */
int engine_goes_on(dw_engine *);
/* Ends the waiting of calls that run, if there are any, as dw_stop, and returns once there are none. */
void engine_await_calls(dw_engine *);

/* As dw_get, without a copy: `see` gets the value where it stands, and what it returns is returned. The bytes are valid until then;
 * it must not come back to the engine, and not take long, for it holds up who would reuse their memory. */
typedef int (*engine_see_fn)(void *arg, const char *val, size_t n);
int engine_look(dw_engine *, const dw_read_options *, uint8_t ns, const void *key, size_t klen, engine_see_fn see, void *arg);
/* As dw_iter_create_range, of any namespace. stored: it shows what is past its deadline and not deleted yet, too. Who serves others
 * passes those himself (deadline_passed): one step may else have to pass a million. */
int engine_iter(dw_engine *, const dw_read_options *, uint8_t ns, const dw_range *, bool stored, dw_iter **);
int engine_snapshot_iter(dw_snapshot *, uint8_t ns, const dw_range *, bool stored, dw_iter **); /* likewise dw_snapshot_iter */
/* Unlike public iterators, those two also show collections, with their metadata as the value. This returns the VALUE_*
 * type of the current key. */
uint8_t engine_iter_type(const dw_iter *);
struct value_head engine_iter_head(const dw_iter *); /* the type and the expiry times; zeroed if it is not valid */
/* Like engine_point_look_any, in a snapshot. Sets *head, which is all zero for a value without a header. */
int engine_snapshot_look(dw_snapshot *, uint8_t ns, const void *key, size_t klen, struct value_head *head, engine_see_fn see,
                         void *arg);
/* With `stored`, it also finds a key that has expired and is not deleted yet. */
int engine_snapshot_look_stored(dw_snapshot *, uint8_t ns, const void *key, size_t klen, bool stored, struct value_head *head,
                                engine_see_fn see, void *arg);

/* Rises before and behind whatever may change what the store of the open engine has in NS_USERS: it is odd in between. So who has read
 * anything that came with such a change, or later, finds that it has risen. Valid until the engine is closed. */
const atomic_uint_fast64_t *engine_users_changes(dw_engine *);
bool engine_has_users(dw_engine *); /* looks into the store; true if that can't tell */

/* These keys are about to be looked up, one after the other: what is in memory of them is fetched into the processor's cache, for
 * up to LOOK_AHEAD of them at once. Nothing else comes of it, whatever happens to the keys meanwhile. */
#define LOOK_AHEAD 32u
struct engine_key {
  const void *data;
  size_t n;
};
void engine_look_ahead(dw_engine *, uint8_t ns, const struct engine_key *, size_t n);

/* About how large the key's value is, if it is so large that whoever serves others should not read it himself: that may take a tenth
 * of a second. 0: it is small, as far as is known. Looks into no file. */
size_t engine_large_value(dw_engine *, uint8_t ns, const void *key, size_t klen);
bool engine_any_large_value(dw_engine *); /* is there one, or has there been? */

/* Before a read on which an exact write is to rest (conditional_write.h): it will see all up to there, and may see more. */
dw_point engine_read_point(dw_engine *);

/* Several looks, one after the other, at one consistent point. Most often nothing is applied meanwhile: so they go to the store
 * as it is, and all of them again if something was. `reads` is called for that once or a few times, and begins anew each time;
 * what it returned last is returned. It must not wait for anything, nor for the engine. keys: so many it reads, about. The
 * consistency is met by the first look, and only if there is one. */
struct engine_point;
int engine_at_point(dw_engine *, const dw_read_options *, size_t keys, int (*reads)(struct engine_point *, void *arg),
                    void *arg);
int engine_point_look(struct engine_point *, uint8_t ns, const void *key, size_t klen, engine_see_fn see, void *arg); /* as engine_look */
/* The same, but passes the metadata of a collection to `see` instead of returning DW_WRONG_TYPE. */
int engine_point_look_any(struct engine_point *, uint8_t ns, const void *key, size_t klen, engine_see_fn see, void *arg);
struct value_head engine_point_head(const struct engine_point *); /* of the value that `see` has, or had last */
/* Call after each read of `bytes` if the number of reads was not known in advance, and pass on its error. Returns
 * DW_WOULD_BLOCK if the reads take too long for this kind of point. They then start again on a snapshot or, if the
 * thread may read only from memory (prefetch_set.h), engine_at_point returns that error. */
int engine_point_charge(struct engine_point *, size_t bytes);
uint64_t engine_point_now_ms(struct engine_point *);         /* the one time by which all its looks are judged */

/* A primary confirms nothing (STRONG and BOUNDED reads, probes) from until_ns (monotonic) on, and from writes_until_ns
 * on takes no writes (DW_FENCED) but those that wait for at least `acks` followers to have them on disk, if that is not 0.
 * UINT64_MAX: it does for ever, as if this is never called. */
void engine_lease(dw_engine *, uint64_t until_ns, uint64_t writes_until_ns, uint32_t acks);
/* While its coordinator is out of reach a primary takes only writes that at least `acks` followers confirm, as above; others are
 * refused with DW_NOT_ENOUGH_FOLLOWERS. 0: all again. */
void engine_restrict(dw_engine *, uint32_t acks);
bool engine_lease_holds(dw_engine *);
bool engine_has_lease(dw_engine *); /* unlike engine_lease_holds, it is false without a coordinator */
bool engine_lease_over(dw_engine *); /* a primary whose lease has ended: it refuses every write, whatever its role says */
/* Has the disk not answered some call for so long that it hangs (disk_watchdog.h)? dw_status.failed says so, too. Never waits for it. */
bool engine_disk_hangs(dw_engine *);

/* What is wrong with the log, the store and the writes, in facts; replication/health/health.h decides what they mean. Never waits for the
 * disk. */
struct engine_condition {
  bool stopped;  /* the log or the store, for good: until the engine is opened anew */
  bool hangs;    /* the disk does not answer */
  int store_rc;  /* the store refuses writes with it, and is tried again; DW_OK: it takes them */
  bool damaged;  /* applying waits for the log to be repaired */
  char why[256]; /* of the four above */
  char no_space[256]; /* how much has to be freed before the log can grow; "": it can */
  bool lease_over;    /* engine_lease_over */
  uint32_t lacking;   /* sync mode: so many more followers must connect before a write by the engine's settings is taken */
  char unnamed[GATE_UNNAMED_BYTES]; /* then: why those that are connected do not count, or "" */
  dw_lsn doubt_lsn; /* unfenced primary: up to here there are writes that ended in doubt, or of which nobody knows how they ended,
                       and that are not committed yet; 0: none */
  dw_lsn commit_lsn;
  bool read_only; /* it is to follow nobody */
  bool newer;     /* applying has met what a newer release has written, see `why`; reads go on */
  char store_damage[256]; /* what the store has found in a damaged file, or "" */
  struct commit_stall stall;
  const char *suspended; /* why the keys are suspended (engine/role/withhold.h), or NULL; static */
  char clock[300]; /* primary: why commits do not go by this node's clock, or "" */
};
void engine_condition(dw_engine *, struct engine_condition *);
/* What writes have asked for of late; a degraded primary's have waited for nobody. */
struct acks_required engine_acks_asked(dw_engine *);

/* How long commit `lsn` has been waiting, in ns: the age of the oldest commit above `applied` (0: none).
 * Coarse (about a heartbeat). */
uint64_t engine_commit_age_ns(dw_engine *, dw_lsn applied);

/* A consistent copy of the store under DIR/checkpoints/NAME, with its boundary. Blocks (flushes): not from a
 * loop thread. Leftovers are removed at open. */
struct engine_checkpoint {
  char path[4096];
  struct wal_pos pos;
};
int engine_checkpoint_create(dw_engine *, const char *name, struct engine_checkpoint *);
void engine_checkpoint_drop(dw_engine *, const char *name);

/* ---- follower ------------------------------------------------------------------------------ */

/* A new follower learns its cluster and starts an empty log at the genesis boundary. DW_DIVERGED if it has
 * another cluster already; DW_OK if it is this one. */
int engine_adopt_cluster(dw_engine *, const struct hash128 *cluster_id);

/* Blocks from the wire in order (wal_block_parse'd). Written to the log when it returns; counted as received.
 * DW_DIVERGED if they do not continue the log. One thread at a time, with the two below. While somebody waits for them to be
 * acknowledged no applier is woken, also not for what they say is committed: engine_replica_commit does that afterwards. */
int engine_replica_append(dw_engine *, struct wal_block **, size_t n);
/* fdatasync; *durable gets the durable LSN. */
int engine_replica_sync(dw_engine *, dw_lsn *durable);
/* Raises commit_lsn (never lowers it; what the log does not hold yet is remembered): the applier follows. */
void engine_replica_commit(dw_engine *, dw_lsn commit_lsn);

/* Where this node's history and that of the node it wants to follow part. */
struct engine_parting {
  struct wal_pos at;       /* last boundary that both have */
  uint64_t peer_id;        /* 0: unknown */
  const char *peer;        /* its address, NULL: unknown */
  bool rejoin;             /* what is applied goes, too */
  bool incomplete_will_do; /* go on although the log was trimmed behind `at` already */
};
struct engine_parted {
  uint64_t commits; /* kept; 0: there was none */
  bool complete;
  struct wal_pos common; /* the last boundary that both histories have, as far as this node can tell */
};

/* Drops the log's tail beyond p->at, after the commits in it were kept in DIR/diverged. DW_DIVERGED if that reaches
 * below what is applied, DW_NOT_FOUND if p->at is not a boundary of this log. When they can't be kept (DW_NO_SPACE,
 * DW_IO) nothing is cut. */
int engine_replica_truncate(dw_engine *, const struct engine_parting *p);
/* Keeps what lies behind p->at in DIR/diverged, durably: then a checkpoint may be installed that lacks it. Changes
 * nothing else, so it may be repeated. DW_NOT_FOUND: p->at is no boundary of this log, so histories part before it;
 * DW_DIVERGED: not all of it can be kept (see incomplete_will_do); DW_NO_SPACE, DW_IO. Blocks on disk. Not beside engine_replica_append. */
int engine_part(dw_engine *, const struct engine_parting *p, struct engine_parted *out);
/* What DIR/diverged holds, see diverged_list(). Reads the disk. */
int engine_diverged(dw_engine *, diverged_fn, void *arg);
/* What reads see now, or later, holds everything that the primary had committed at this monotonic time (UINT64_MAX:
 * unknown): waiting bounded reads look again. Call it after what makes it true is applied; again when the link changed.
 * Detaching the hooks makes it unknown. */
void engine_fresh_as_of(dw_engine *, uint64_t mono_ns);
/* The age of a delayed follower's data says nothing of its link (delay.h). So it is told of each answer to a probe; wall_ns: the
 * primary's clock if that came without the log's time, else 0. And it says when the last such probe was sent; UINT64_MAX: never. */
void engine_primary_answered(dw_engine *, uint64_t wall_ns, uint64_t round_trip_ns);
uint64_t engine_primary_heard(dw_engine *);
int engine_takes_checkpoint(dw_engine *); /* DW_UNSUPPORTED: it is held, engine_install would refuse */

/* Bootstrap: files are put into DIR/incoming (engine_incoming gives the path; made if missing; survives
 * restarts for resumption), then engine_install checks that the store in DIR/incoming/store opens and that its marker
 * equals pos, and switches over atomically: after a crash at any moment the directory opens in the old state or the new
 * one. Readers go on with the old data until the switch; existing iterators keep their point. Not while
 * another engine_replica_* call runs. DW_DIVERGED: it lacks what is applied here, and engine_part has not kept that. */
int engine_incoming(dw_engine *, char *path, size_t cap);
int engine_store_dir(dw_engine *, char *path, size_t cap); /* of the present generation; not beside engine_install */
int engine_install(dw_engine *, const struct hash128 *cluster_id, const struct wal_pos *pos);

#endif
