/* A node: one engine with its replication. The composition root: dw_open and dw_close are in node.c.
 *
 *   struct node
 *     transport     loop thread, sockets, timer, jobs                   transport.c
 *     links         its connections, with TLS or without; whom they believe   link.c, link_handshake.c, trust.c
 *     serve         connections of followers, one shipper each          serve.c, bootstrap.c
 *                   blocks for somebody who repairs his log             fetch.c
 *                   whose catch-up is rate limited                      catch_up_limit.c
 *     follow        the connection to the primary, one receiver         follow.c
 *     fence         answers to candidates                              fence.c
 *     role          becoming primary, or following somebody else       change_role.c, promote.c
 *     members       who is in the cluster, told and shown              members.c
 *     herald        what clients publish, to followers and from the primary   pubsub_relay.c
 *     formats       what this node and those behind it read            readable_formats.c
 *     ring          whom it must not follow                            follow_cycle_check.c
 *     look          who is the primary, if this node has lost it       look.c
 *     word          whose acknowledgements count                       peer_ids_run.c
 *     strong        readers that wait for an answer of the primary      strong.c
 *     report        what dw_status_get shows                            report.c
 *     outlook       why followers are behind, and for how long         forecast.c
 *     health        what is wrong with it, told in the log              health_log.c
 *
 * Everything runs in the loop thread, but for: the hooks that the engine calls (node.c; they set a bit and wake the
 * loop), serve_ship (a writer's, in a turn of its own while the loop sleeps: transport.h), strong_await (waits), the status hook (copies a snapshot), and jobs (locating a position, making and reading
 * checkpoints, checking and installing received ones), which touch nothing of the node but what their struct holds.
 *
 * The state machines decide; this layer only carries out. It keeps to the engine's locking rule by never holding a lock
 * of its own while it calls the engine: report_mu, strong_mu and herald.mu are leaves.
 */
#ifndef DW_REPLICATION_NODE_H
#define DW_REPLICATION_NODE_H

#include <pthread.h>
#include <stdatomic.h>

#include "dabbawal_admin.h"
#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "replication/checkpoint/checkpoint_recv.h"
#include "replication/checkpoint/checkpoint_send.h"
#include "replication/election/failover_readiness.h"
#include "replication/health/forecast.h"
#include "replication/health/quorum_report.h"
#include "engine/role/roster.h"
#include "replication/membership/members.h"
#include "replication/membership/settings_mismatch.h"
#include "replication/membership/uncounted_followers.h"
#include "replication/node/link/link.h"
#include "replication/node/link/trust.h"
#include "replication/node/membership/membership_run.h"
#include "replication/node/membership/removal.h"
#include "replication/node/regions/regions_run.h"
#include "replication/node/residency/residency_gate.h"
#include "replication/node/role/follow_file.h"
#include "replication/stream/ack_quorum.h"
#include "replication/stream/follower_reasons.h"
#include "replication/stream/receiver.h"
#include "replication/stream/shipper.h"
#include "replication/util/log_dedup.h"

#define NODE_MAX_FOLLOWERS 64u    /* connected at once; the next one is refused */
#define NODE_MAX_CONNECTIONS 160u /* with strangers that have said nothing yet: for the next one the oldest of them goes */
#define NODE_MAX_FETCHERS 2u      /* that repair their logs from ours at once; the next one is refused */
#define NODE_CKPT_KEEP_NS 60000000000ull /* a checkpoint waits so long for its follower to come back */
#define NODE_CKPT_KEPT 8u         /* so many wait at once; the oldest is dropped for the next one */
#define EXPECTED_MAX 64u          /* shown; of more the rest is not */
#define NODE_STEPS 64             /* actions of one machine before the others get their turn */

enum { WAKE_GREW = 1, WAKE_COMMIT = 2, WAKE_APPLIED = 4, WAKE_STRONG = 8, WAKE_STOP = 16, WAKE_NOW = 32, WAKE_ROLE = 64, WAKE_NEWS = 128 };

struct node;
struct follow;
struct candidate;
struct look;
struct asker;
struct cycle_check;
struct role_watch;
struct take_over;

/* ---- serving --------------------------------------------------------------------------------- */

/* A checkpoint that is being sent, or that waits for its follower to resume. */
struct node_ckpt {
  struct node_ckpt *next;
  struct ckpt_out *out;
  unsigned cuts;       /* of the node, when it was asked for: with another log comes another history */
  struct peer *user;   /* the connection that it goes to; NULL: none */
  uint64_t expires_ns; /* without one */
};

struct peer;

struct locate_job {
  struct peer *peer;
  struct msg_hello hello;
  struct wal *wal;
  struct engine_positions pos;
  dw_lsn lost; /* up to here the log may be unreadable for good */
  struct epoch_record *epochs;
  size_t epoch_count;
  struct hash128 cluster_id;
  bool relay;
  unsigned cuts; /* of the node, when it began */
  int rc;
  struct position_decision decision;
  bool has_withheld_data; /* the follower lacks the erasure for which this node withholds its data */
  struct wal_cursor *cursor;
  char why[MSG_TEXT_BYTES];
};

/* Reading blocks for somebody who repairs his log. */
#define FETCH_MAX_BLOCKS 4096u
struct fetch_job {
  struct peer *peer;
  struct wal *wal;
  struct msg_fetch ask;
  struct wal_cursor *cursor; /* kept for the next question, if that goes on where this one ended */
  struct wal_block **blocks;
  size_t count;
  int rc;
  char why[MSG_TEXT_BYTES];
};

/* Making a checkpoint, or reading a chunk of it. */
struct ckpt_job {
  struct peer *peer;
  dw_engine *engine; /* making, until it is done; else NULL */
  struct ckpt_out *out;
  const char *name; /* of the file; the shipper's, valid until its answer */
  uint64_t offset;
  uint32_t bytes;
  unsigned cuts; /* making: of the node, when it was asked for */
  bool hashes;   /* making: hash its files, too */
  uint8_t *data; /* MSG_CHUNK_BYTES, kept for the next one */
  int rc;
  char why[MSG_TEXT_BYTES];
};

/* A follower's connection. */
struct peer {
  struct peer *next;
  struct node *n;
  struct node_link *conn; /* NULL: closed, waits for its jobs */
  struct shipper *ship;
  struct wal_cursor *cursor;
  struct node_ckpt *ckpt;
  struct ack_stats *meter; /* ack_latency_stats.h; NULL: its acks are not timed */
  dw_lsn pin; /* the log is needed from this boundary on; UINT64_MAX: not */
  bool dirty, admitted, caught_up;
  bool guest;             /* link_is_guest */
  bool withheld;          /* the cursor has reached the record that removes this follower, so it gets no more blocks */
  bool spoke;             /* it has acknowledged something since its last HELLO */
  atomic_bool gone;       /* what a worker still does for it is of no use */
  bool fence_waits;       /* a FENCE, until the log was cut or a role change has ended */
  bool asked_pause;       /* a candidate that has asked this primary to pause for a switchover */
  bool asked_take_over;   /* a stopping primary whose request has started a switchover to this node */
  bool make_waits;        /* for the resumed checkpoint: the connection before this one still has a job on it; or for
                             the one that is being made for somebody else */
  struct hash128 make_id; /* then */
  bool make_hashes;
  unsigned jobs;
  struct locate_job locate;
  struct ckpt_job job;
  struct fetch_job fetch;
  struct lag_probe heard; /* forecast.c */
  struct lag_watch lag;
  char address[DW_ADDRESS_BYTES + 16];
};

/* Where an absent follower's log ended, in bytes of ours, for its lag. */
struct sent_mark {
  uint64_t node_id, end_bytes;
};

struct catch_up_limit {
  struct rate_limit limit;
  bool writes_wait;    /* writes are refused or delayed for lack of followers, as of the last tick */
  dw_lsn watched_lsn;  /* the write whose commit is being timed, ... */
  uint64_t watched_ns; /* ... and when that began */
};

/* ---- changing roles --------------------------------------------------------------------------- */

/* A requested role change; all but the first five fields under role_mu. The asker's, in place until it is done. */
struct role_request {
  bool promote; /* else follow */
  bool rejoin;  /* follow: what is applied gives way */
  bool fetch;   /* follow: see change_role_fetch */
  bool was_last_primary; /* promote: see change_role_promote */
  dw_promote_options opt;
  char primary[DW_ADDRESS_BYTES]; /* follow: "": nobody */
  uint64_t asked_ns;
  bool done;
  int rc;
  char why[400];
  pthread_cond_t cond;
};

/* One at a time. Loop thread. */
struct role_change {
  struct role_request *request; /* NULL: nobody waits for it (a new primary told us to follow it) */
  enum { ROLE_IDLE, ROLE_LOOKING_AHEAD, ROLE_ENDING_STREAM, ROLE_DEMOTING, ROLE_PROMOTING } step;
  char primary[DW_ADDRESS_BYTES]; /* to follow then */
  bool rejoin;
  bool job;                       /* demotion or promotion runs in a worker */
  struct node *n;
  uint64_t epoch;
  dw_history_gap gap;
  int rc;
  char why[400];
};

/* ---- the node -------------------------------------------------------------------------------- */

/* A strong read on its way. All fields under strong_mu. */
struct strong_wait {
  struct strong_wait *next;
  uint64_t probe; /* 0: none yet */
  bool done;
  dw_lsn lsn;
  pthread_cond_t cond;
};

struct node_report {
  uint32_t follower_count;
  dw_follower_status followers[DW_STATUS_MAX_FOLLOWERS];
  struct uncounted uncounted; /* of those */
  struct follower_reasons reasons;
  struct follower_forecasts outlooks; /* of those that are connected */
  dw_peer_state primary_state;
  enum link_end link_end;
  char primary[DW_ADDRESS_BYTES];
  uint32_t bootstraps;
  uint64_t bootstrap_bytes, bootstrap_reused;
  uint64_t catch_up_sent_bytes;
  uint32_t catch_up_limited;
  char error[256]; /* why it does not get what it needs from its primary, "" if it does */
};

struct node {
  dw_engine *e;
  struct env *env;
  const dw_options *opt;
  atomic_int role; /* dw_role; changes in the loop thread */
  struct transport *t;
  struct trust *trust; /* trust.c's; NULL: no TLS */
  uint16_t listen_port;

  atomic_uint wake;       /* WAKE_* */
  atomic_bool collecting; /* the loop looks by itself soon: what nobody waits for need not wake it (node.c) */
  atomic_bool serving; /* somebody is connected: a primary without followers wakes nobody */
  atomic_bool following; /* somebody: n->follow is there */
  atomic_bool hurry;     /* dw_stop: a change of role that waits is to end, and none begins any more */

  /* loop thread */
  bool stopping;
  uint64_t tick_ns, next_tick_ns;
  uint64_t collect_until_ns; /* while collecting */
  bool shipped;              /* by a writer, since the last turn */
  struct peer *peers;
  unsigned peer_count, locates; /* locates: jobs under way that use the log */
  bool serve_blocked;           /* the log is about to be replaced */
  dw_lsn crowded;               /* the disk is full, and nobody may hold the log before this boundary; else 0 */
  unsigned cuts;                /* how often the log was cut or replaced: positions found before that are void */
  struct ack_quorum quorum;
  struct node_membership membership;
  struct node_regions regions;
  struct peer_ids ids;          /* in the order of asker_peers */
  bool judge;                   /* whose word counts may have changed */
  uint64_t unnamed_primary;     /* node id; said already that no promotion here would ask it; 0: nobody */
  struct sleeper acked;         /* a writer who goes on when the turn has ended */
  bool acks_changed, pins_changed, report_changed, report_urgent;
  uint64_t reported_ns, stranger_log_ns;
  unsigned stranger_logs; /* lines about strangers in this second */
  struct log_dedup warned;  /* of followers, by node id */
  struct node_ckpt *ckpts;
  struct catch_up_limit catch_up;
  struct sent_mark sent[DW_STATUS_MAX_FOLLOWERS];
  unsigned sent_count;
  uint32_t bootstraps;
  struct roster departed; /* what the followers are told (departed.h) */
  uint64_t roster_version; /* at the last departed_tick */
  struct members members;
  bool members_changed;  /* somebody came, went or said something */
  uint64_t told_epoch;   /* of the log of who told us the members */
  bool settings_due;     /* theirs are to be noted */
  char settings_said[SETTINGS_TEXT_BYTES]; /* in the log: how they differ */
  uint64_t bootstrap_bytes, bootstrap_reused; /* of the last one installed here */
  struct known_node expected[EXPECTED_MAX]; /* as followers, there or not; as of the last report */
  size_t expected_count;
  uint64_t note_ns;            /* the next look at who is there */
  uint32_t problems, was_well; /* health_log.c's: DW_PROBLEM_* that were told, and those that were not there since ... */
  uint64_t role_since_ns;      /* ... it has its role */
  int judged_as;               /* this one */
  uint64_t alone_since_ns;     /* no other node could take over; 0: one could */
  char takeover_said[READINESS_TEXT_BYTES]; /* in the log: what stands in the way */
  bool rejoin;                                /* asked for, until it is done: what is applied here gives way */
  struct follow *follow; /* NULL: no primary */
  char primary[DW_ADDRESS_BYTES]; /* whom it follows, or followed before it became primary; "": nobody */
  struct role_change role_change; /* change_role.c's */
  struct cycle_check *cycle_check;              /* follow_cycle_check.c's; NULL: nobody is asked */
  struct follow_file settings_of_open;   /* role and `primary` as the program gave them */
  bool was_told;                  /* DIR/FOLLOW is there */
  bool moved;                     /* the cluster chose whom this node follows, so a relay will not do */
  uint64_t resume_ns;             /* not before that is it tried again to follow `primary` */
  uint64_t hands_over_to;         /* node id: we pause for it ... */
  uint64_t hands_over_until_ns;   /* ... so long */
  uint64_t handed_over_epoch;     /* we were fenced by this one during the pause, so nothing was logged since: when it
                                     begins we follow by ourselves. 0: none */
  bool alone;                     /* it was told to follow nobody */
  struct look *look;              /* look.c's; NULL: no peers are named */
  struct candidate *candidate;    /* promote.c's; NULL: no promotion is under way */
  struct take_over *take_over;    /* take_over.h */
  struct role_watch *role_watch;  /* role_watch.h; NULL without dw_options.on_role_change */

  pthread_mutex_t strong_mu;
  struct strong_wait *strong; /* strong_mu */
  bool strong_stopped;        /* strong_mu; nobody waits any more */

  struct {
    atomic_uint_fast64_t dropped;
    pthread_mutex_t mu;     /* guards those below */
    struct buf told, heard; /* items */
    void (*wake)(void *arg);
    void *arg;
  } pubsub_relay;

  pthread_mutex_t role_mu;
  struct role_request *asked; /* role_mu; not taken yet or under way */
  _Atomic uint64_t coordinator_epoch; /* change_role_note_coordinator_epoch */

  pthread_mutex_t report_mu;
  struct node_report report;          /* report_mu */
  atomic_uint forgotten_count;        /* how many nodes dw_forget has removed; changed only under report_mu */
  struct members members_report; /* report_mu; a copy of members */
  struct served_nodes served;    /* report_mu */
  struct served_nodes refused;   /* report_mu; by a residency rule, and not admitted since */
  struct ack_stats *ack_meters;  /* report_mu; those of all peers */
  struct anchors anchors;        /* report_mu; audit_anchor_relay.h */
  struct failover_readiness failover_readiness;      /* report_mu; could another node take over? */
  struct quorum_report quorum_report; /* report_mu */
  char settings_differ[SETTINGS_TEXT_BYTES]; /* report_mu; "": they do not */
};

static inline uint64_t node_now(const struct node *n) {
  return n->env->ops->mono_ns(n->env);
}

/* What the log calls a node. Loop thread. */
static inline struct node_label node_label(const struct node *n, uint64_t node_id) {
  return members_label(&n->members.known, node_id);
}

void node_wake(struct node *, unsigned bits); /* node.c; any thread */

/* serve.c */
void serve_accepted(struct node *, struct node_link *, const char *peer);
void serve_accept_failed(void *node, const char *why);
/* Tells shippers what moved, carries out what they want. Returns when the next one wants a tick. */
uint64_t serve_pump(struct node *, unsigned wake, uint64_t now_ns);
void serve_pin_log(struct node *);
/* Any thread, without locks: tells the shippers what moved and sends it, if the loop sleeps and that can be done at once. */
bool serve_ship(struct node *);
/* Ends all followers' connections with this reason; no cursor is left when it returns (jobs may still open one: wait
 * for n->locates to become 0). */
void serve_end_all(struct node *, int code, const char *why);
/* The log is about to be cut or replaced: the same for all but candidates, until serve_unblock. */
void serve_block(struct node *, const char *why);
void serve_unblock(struct node *); /* if it was blocked */

/* catch_up_limit.c: loop thread */
void catch_up_limit_pump(struct node *, uint64_t now_ns);   /* at ticks, before serve_pump */
void catch_up_limit_assign(struct peer *, uint64_t now_ns); /* before the first block or chunk for an admitted peer */

/* fetch.c */
void fetch_start(struct peer *, const struct msg_fetch *);
void fetch_drop_cursor(struct peer *); /* no job of it is running */

/* bootstrap.c: the checkpoint actions of a shipper */
void bootstrap_make(struct peer *, const struct hash128 *resume, bool hashes); /* call again while p->make_waits */
void bootstrap_read(struct peer *, const struct ship_action *);
void bootstrap_installed(struct peer *);
void bootstrap_gone(struct peer *);                    /* the connection ended */
void bootstrap_expire(struct node *, uint64_t now_ns); /* UINT64_MAX: all */

/* report.c: for when they are not there any more */
void report_note_followers(struct node *);

/* forecast.c: while a report is made. The peer is NULL if it is away */
void forecast_sample_follower(struct peer *, const dw_follower_status *, const struct engine_positions *, bool delayed,
                      struct follower_forecasts *);

/* health_log.c: at ticks */
void health_pump(struct node *, uint64_t now_ns);
/* Could the voters outside the primary's region promote one of themselves? Requires a membership record. */
bool health_survives_region_loss(struct node *);
bool health_elsewhere(const struct node *, uint64_t node_id); /* it follows, but somebody else: nobody misses it here */

/* follow.c */
int follow_create(struct node *);
/* Like follow_create, but fetches the log of `source` for a promotion. The stream stops by itself when it has the whole
 * log or loses its connection. */
int follow_create_fetch(struct node *, const char *source);
bool follow_fetches_from(const struct node *, const char *source); /* and has not stopped */
bool follow_is_of(const struct node *, const char *primary);       /* there is a stream for it, and it is not a fetch */
const char *follow_error(const struct node *);                     /* why the last connection ended, or "" */
void follow_destroy(struct node *);
uint64_t follow_pump(struct node *, unsigned wake, bool tick, uint64_t now_ns);
void follow_stop(struct node *);
void follow_formats(struct node *); /* members.self.formats have changed */
void follow_priority(struct node *); /* likewise; the primary hears of it with the next connection */
void follow_anchors(struct node *, const uint8_t *encoded, uint32_t count);
bool follow_idle(const struct node *); /* no connection and no job is left */
bool follow_stopped(const struct node *); /* follow_stop was called: it does nothing any more */
/* No stream below `epoch` from here on; what it held is in the log when this returns. */
void follow_fence(struct node *, uint64_t epoch, uint64_t node_id);
bool follow_bootstrapping(const struct node *);
bool follow_relayed(const struct node *); /* the log comes from another follower */
bool follow_cutting(const struct node *); /* the log is being cut */
uint64_t follow_fresh_as_of(const struct node *); /* UINT64_MAX: unknown */
void follow_report(struct node *, struct node_report *);
/* A probe on its way up for a cascaded follower; the answer goes to its shipper. */
void follow_relay(struct node *, struct peer *, const struct msg_probe *);
void follow_relays_gone(struct node *, struct peer *);
uint64_t follow_probe(struct node *); /* a fresh probe of our own, 0: not now */

/* node.c: dw_open with an environment, a store and threads of the caller's choosing. With config.threads = false the
 * engine moves by engine_step; the transport that is linked decides about the rest. dw_close ends it. */
int node_open_engine(const char *dir, const dw_options *, const struct engine_config *, dw_engine **);
/* dw_open beside files of the program's own: engine_config.own_files, and .host. */
int node_open_beside(const char *dir, const dw_options *, const char *const *own_files, const struct daemon_hooks *, dw_engine **);
int node_check_options(const dw_options *); /* the addresses and names, as opening does; accepts NULL */
int node_close_engine(dw_engine *);         /* dw_close without daemon_hooks.close */

/* follow_cycle_check.c: loop thread. May this node follow `primary`? While OPEN: cycle_check_pump again. FOUND: it may not, with this thread's
 * message. Then cycle_check_end. */
enum cycle_check_state { CYCLE_CHECK_OPEN, CYCLE_CHECK_NONE, CYCLE_CHECK_FOUND };
enum cycle_check_state cycle_check_begin(struct node *, const char *primary, uint64_t now_ns);
enum cycle_check_state cycle_check_pump(struct node *, uint64_t now_ns);
void cycle_check_end(struct node *);

/* change_role.c: any thread. begin: DW_LOCKED while another change is under way; poll until true, end in any case; `r` stays in
 * place from begin to end. */
int change_role_begin(struct node *, struct role_request *);
bool change_role_poll(struct node *, struct role_request *, int *rc); /* rc with this thread's message */
void change_role_end(struct node *, struct role_request *);
/* Loop thread. */
void change_role_pump(struct node *, uint64_t now_ns);
bool change_role_idle(const struct node *);                       /* no job is left */
bool change_role_follow_told(struct node *, const char *primary); /* by a new primary; false: another change is under way */
bool change_role_stream_ended(struct node *);                      /* ends it; false: its jobs are not back yet, ask again */
void change_role_begin_epoch(struct node *, uint64_t epoch, dw_history_gap); /* promote_begun follows */
void change_role_resume(struct node *);                           /* follows n->primary again, if anybody */
void change_role_answer(struct node *, int rc, const char *why);  /* the request is done */

/* promote.c: loop thread */
void promote_start(struct node *, const struct role_request *, uint64_t now_ns);
uint64_t promote_pump(struct node *, uint64_t now_ns);      /* when the next one is due */
void promote_begun(struct node *, int rc, const char *why); /* the engine's answer */
/* Another candidate is about to be promised `epoch`: ours gives up. False: it is too late, its epoch is being begun. */
bool promote_yield(struct node *, uint64_t epoch, uint64_t node_id);
void promote_stop(struct node *);
uint32_t promote_priority(struct node *); /* the failover priority, or 0 if this follower is unfit to be the primary */
const struct promotion *promote_current(const struct node *); /* NULL if none is under way */
void promote_end_news(struct node *); /* of an epoch that has begun; else nothing happens */
void promote_own_address(const struct node *, char out[MSG_ADDRESS_BYTES]);

/* look.c: loop thread */
int look_create(struct node *); /* call it again when the membership changes */
void look_destroy(struct node *);
void look_stop(struct node *);
bool look_asked_all(const struct node *); /* a round of questions has ended and none is running, or there are no peers */
uint64_t look_pump(struct node *, uint64_t now_ns); /* when the next one is due, besides ticks */

/* peer_ids_run.c: loop thread, but for peer_identity_setup. i: the peer, in the order of asker_peers */
void peer_identity_reset(struct node *); /* starts over with the members of the record, or with no addresses */
int peer_identity_setup(struct node *, const struct asker *peers, size_t count);
void peer_identity_answered(struct node *, size_t i, const struct msg_fenced *);
void peer_identity_learned(struct node *, size_t i, const struct msg_fenced *); /* by a promotion */
void peer_identity_failed(struct node *, size_t i, uint64_t refuser); /* node id; 0: nobody has refused */
void peer_identity_new_follower(struct node *, const struct peer *);      /* it said HELLO, or has acknowledged for the first time */
bool peer_identity_follows(const struct node *, uint64_t node_id); /* it is connected here as an admitted follower */
const struct msg_hello *peer_identity_hello(const struct node *, uint64_t node_id); /* of such a follower, or NULL */
void peer_identity_members_heard(struct node *, const struct msg_members *); /* before members_told */
void peer_identity_pump(struct node *, uint64_t now_ns, bool tick);

/* fence.c: loop thread */
void fence_answer(struct peer *, const struct msg_fence *);
void fence_heard(struct node *, uint64_t epoch, uint64_t node_id);

/* members.c: loop thread, but for members_status */
void members_setup(struct node *);
/* Records the members that the upstream node has listed, and the formats that they read. After a promotion, this node
 * expects them as followers. */
void members_note_told(struct node *);
void members_heard(struct node *, const struct msg_members *, uint64_t epoch, const char *upstream); /* epoch: of its log */
void members_careful(struct node *, struct node_settings *); /* ours, and those that peers had: what a promotion counts with */
void members_pump(struct node *, bool tick);                              /* renews the list and tells it, if it has changed */
void members_delayed(void *node, dw_status *); /* replication_ops.delayed */
void members_status(const struct members *, dw_status *);

/* pubsub_relay.c: loop thread. The front end's side: pubsub_relay.h */
void pubsub_relay_pump(struct node *);
void pubsub_relay_received(struct node *, const struct buf *items);

/* readable_formats.c: loop thread */
void formats_pump(struct node *); /* at ticks: tells what has changed. Ours stand in members.self */
void formats_heard(struct node *, uint64_t node_id, const struct msg_formats *); /* of a node that engine_known_* was told of */

/* strong.c */
/* Asks the primary for its commit_lsn without blocking: begin (DW_STALE: nobody to ask), poll until true (*lsn is set
 * then), end in any case. `w` is the caller's and stays in place from begin to end. */
int strong_begin(struct node *, struct strong_wait *w);
bool strong_poll(struct node *, const struct strong_wait *w, dw_lsn *lsn);
void strong_end(struct node *, struct strong_wait *w);
int strong_await(void *node, uint32_t wait_ms, dw_lsn *lsn); /* the engine's hook: any thread */
void strong_stop(void *node);                                /* any thread */
void strong_pump(struct node *);                             /* gives waiting readers a probe */
void strong_answered(struct node *, uint64_t probe, dw_lsn commit_lsn);
void strong_lost(struct node *); /* probes under way are void: readers get a new one */

/* report.c */
uint64_t report_pump(struct node *, uint64_t now_ns, bool tick); /* when it is due */
void report_status(void *node, dw_status *); /* the engine's hook: any thread */

#endif
