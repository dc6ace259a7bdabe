/* The inside of the RESP server: its state, and what its files do for each other.
 *
 *   server.c    start and stop, listener, who gets a new connection, metrics
 *   loop.c      a loop: its thread, its timers, its end
 *   clients.c   all connections: ids, names, --max-clients
 *   accept.c      from a socket to a client    conn_tls.c   TLS on a connection
 *   conn.c      connections: input, commands in turn, output
 *   conn_memory.c    what connections may hold together (memory_budget.h), and who waits for room
 *   conn_unread_replies.c    clients that send commands and do not read the replies
 *   dispatch.c  checks that all commands share
 *   auth.c    who a connection is          acl_check.c   what a command asks of him
 *   key_command.c      commands that read or change keys, wherever that is looked at
 *   write.c     writes in flight             write_admission.c     how many there may be
 *   pipeline_reads.c   reads between pipelined writes
 *   large_write.c      batches of large values      large_command.c  commands that look at such before they write
 *   large_read.c     reads of large values        work.c     threads for what may block
 *   token.h     idempotency tokens           watch.h    watched keys
 *   role.c      who may write, and who instead
 *   delivery.c      published messages           channels.c who listens to what
 *   format_upgrade.c     the first write that needs format 2
 *   scripts.c   scripts known and running    lua/       their interpreter
 *   stats.c     calls, times and errors by command; SLOWLOG, LATENCY
 *   commands/   the commands themselves, each file with its own table (command.h)
 *
 * THREADS. A server has a few loops (--resp-threads), each with a thread. A connection belongs to one of them for its
 * life: all that is done for it is done there, so nothing of a connection or a loop is locked. What loops share says with
 * what: clients.mu, cursors.mu, the work pool's. Edits (key_command.h) run in the engine's threads, commit callbacks (write.c) too; they and
 * work items (work.c) hand over to the connection's loop.
 *
 * ORDER. A connection's replies leave in the order of its commands. Writes are sent to the engine without waiting for each
 * other; each stands in the connection's queue until it is answered, and only the head of the queue may speak: an early failure
 * never overtakes an earlier write that still waits for followers. A read that more writes follow joins the queue (pipeline_reads.c).
 * Other commands wait until the queue is empty (BLOCK_WRITES). Either way a pipelined GET sees the SETs before it. What looks before it writes is decided in the log's order: it is
 * one step to all clients, and to a program that embeds the engine.
 */
#ifndef DW_RESP_INTERNAL_H
#define DW_RESP_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <strings.h>
#include <sys/queue.h>
#include <uv.h>

#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "replication/net/listener.h"
#include "replication/server/resp/auth.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/exec/scan_cursors.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/protocol/discard.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/reply_mode.h"
#include "replication/server/resp/server.h"
#include "replication/server/security/preauth.h"

#define CONN_INFLIGHT_MAX 1024u    /* writes and replies behind them, of one connection */
#define SERVER_INFLIGHT_MAX 16384u /* writes of all: below the engine's own limit, so that the loop never blocks in it */
#define SERVER_INFLIGHT_BYTES (32u << 20) /* likewise, and the last one may go beyond it */
#define IN_CHUNK 65536u
#define UNKNOWN_BYTES 4096         /* of a command before the log-in */
#define OUT_SOFT (1u << 20)        /* unsent reply bytes: commands wait for the client to read (but see conn_unread_replies.c) */
#define OUT_HARD (256u << 20)      /* a reply that would let more pile up is refused */
#define CLUSTER_NAME_BYTES 64u
#define COMMANDS_MAX 192u
#define NAME_MAX_BYTES 4096u /* CLIENT SETNAME */
#define ERROR_KINDS 32u
#define NOTED_BYTES 32u
#define WORK_THREADS 16u

/* What a connection's next command waits for. */
enum block {
  BLOCK_NONE,
  BLOCK_WRITES, /* the connection's queue to become empty */
  BLOCK_ROOM,   /* fewer writes in flight */
  BLOCK_WORK,   /* a work item */
  BLOCK_WAIT,   /* WAIT: followers */
  BLOCK_READ,   /* the consistency that DW.READ ... WAIT asked for, or whatever else is tried again by the clock */
  BLOCK_MEMORY, /* room for the rest of it, or for its reply */
  BLOCK_END     /* there is none: all is said, and the peer is to hang up */
};

struct pending_write;
struct resp_loop;
struct work;

struct conn {
  struct resp_server *s;
  struct resp_loop *l;
  uv_tcp_t tcp;
  struct conn *prev, *next; /* in the loop */
  uint64_t id, since_ns;
  unsigned refs; /* its handle, each queue entry, a work item, a socket write */
  bool closing, quit, eof, reading;
  bool stalled; /* commands wait until replies have been sent */
  bool was_master; /* this node could be written to when the connection was made, or later */
  bool leave;      /* closed when all that has come is answered: the client is to look for the primary anew */
  char peer[DW_ADDRESS_BYTES];
  enum resp_proto proto; /* of its replies; its own loop's */
  unsigned db;           /* SELECT */
  enum reply_mode reply_mode; /* CLIENT REPLY */
  unsigned subcommand;        /* of the last command that has any, for CLIENT LIST (subcommand_number) */
  struct base_copy *backup; /* the checkpoint that DW.BACKUP hands out; NULL: none */
  struct access access;

  /* accept.c, conn_tls.c */
  bool unknown; /* it has yet to log in */
  bool heard;   /* its first bytes have been looked at */
  bool local;   /* it came by the local socket */
  struct stranger stranger;
  struct tls *tls; /* NULL: plain */
  struct buf wire; /* sealed, and not yet given to the socket */

  /* as others see it: clients.c */
  struct conn *all_prev, *all_next; /* clients.mu */
  bool listed;
  char *name; /* NULL: none. Written with clients.mu; its own loop reads it without */
  struct {
    atomic_size_t input, output, multi_bytes;
    atomic_int multi; /* commands queued, -1: no MULTI */
    atomic_int proto, db;
    atomic_int channels, patterns; /* subscribed to */
    atomic_int command;            /* the last one, as its catalog_position; -1: none */
    atomic_bool blocked;
    atomic_uint_fast64_t active_ns; /* when it last said something */
  } shown;
  atomic_bool killed; /* its loop is to close it */

  /* the command at hand, for stats.c */
  const struct cmd_spec *spec; /* NULL: unknown */
  uint64_t begun_ns;
  bool answers_later;   /* by a write or a work item, which see to its time */
  struct buf noted;     /* its arguments, while a work item carries it out */
  bool asked_sentinel, asked_more; /* SENTINEL; something that no Sentinel has */

  /* input */
  struct buf in;
  size_t in_used; /* bytes of `in` that are dealt with */
  struct resp_parser parser;
  bool parsed;         /* the parser holds a command that has not run yet... */
  size_t parsed_bytes; /* ... and it has this many bytes */
  const char *parse_error; /* the input ends in this, once its turn comes */
  struct resp_skip skip;   /* the rest of a command that was refused */
  uint64_t dropped;        /* bytes that have come since `quit` */

  /* conn_memory.c */
  size_t held;             /* as the server's budget has it */
  size_t in_room;          /* of it, for `in` to grow into; 0: nothing was asked for */
  size_t asks;             /* BLOCK_MEMORY: to hold so much */
  uint64_t asks_until_ns;  /* 0: not set */

  /* output */
  struct buf out;     /* replies not yet given to the socket */
  size_t out_sending; /* bytes given to it, and those in `buffered` */
  struct {            /* replies that come after the socket write in progress and before `out` */
    struct out_write *head, *tail;
    size_t bytes;
  } buffered;
  struct { /* conn_unread_replies.c */
    LIST_ENTRY(conn) link;
    bool watched;           /* in the loop's list */
    bool stopped;           /* the client does not read, so its replies are buffered */
    size_t queued;          /* 1 + the bytes that the socket held at the last check; 0: a write has completed since */
    uint64_t full_since_ns; /* no more replies could be buffered since then; 0: they can */
  } unread;
  bool dirty;
  struct conn *dirty_next;

  /* queue of writes, and of replies that must not overtake them */
  struct pending_write *queue_head, **queue_tail;
  unsigned inflight; /* entries */
  size_t queue_bytes; /* of replies in it */
  unsigned announced; /* namespace and first byte of a key whose hint is stored (engine/expiry/ttl.h); 0 once the queue is empty */
  struct { /* all 0 once the queue is empty */
    size_t largest_write; /* bytes, of the writes that the queue has held */
    unsigned reads_ahead; /* reads in the input that are known to have a write after them */
    bool failed;          /* an ordered read must be repeated: no more commands join the queue */
  } ordered;

  enum block block;

  struct conn *line_prev, *line_next; /* BLOCK_ROOM: write_admission.c */
  bool in_line;
  bool has_turn; /* has been called, and runs commands since */

  struct conn *poll_prev, *poll_next; /* BLOCK_WAIT and those behind it: looked at by the timer */
  uint64_t deadline_ns;               /* of these; UINT64_MAX: none, 0: not set */
  uint64_t first_try_ns;              /* of the command at hand, if it had to wait; else 0 */
  uint32_t wait_replicas;
  struct work *work; /* BLOCK_WORK */
  struct making *making;       /* large_write.c: the command at hand as a batch, made by another thread; NULL: none */
  bool in_pinned;              /* that thread reads `in`, which stays as it is */
  struct elsewhere *elsewhere; /* large_read.c: what the command at hand has read there; NULL: nothing */
  size_t room_elsewhere;       /* what its reply may take, or takes; or its batch */
  bool strong_done;  /* DW.READ STRONG: the primary's commit_lsn has been reached for the command at hand... */
  int strong_rc;     /* ... or not, and why */
  char strong_error[200];

  dw_read_options read;
  dw_write_options write;
  dw_lsn last_lsn;

  struct subscriber *subscriber; /* delivery.c; NULL: it has no subscriptions */
  uint64_t behind_since_ns;      /* much has been unread since; 0: little is */

  struct prepared *prepared; /* large_command.c: the command at hand as another thread has carried it out; NULL: it has not */
  bool multi, multi_bad;
  struct buf multi_bytes; /* queued commands: argc:u32 (n:u32 bytes)* */
  uint32_t multi_count;
  uint64_t loads_began_ns; /* the SCRIPT LOADs of one EXEC share their time */
  struct conn_tokens tokens;
  struct watches watches;
};

/* pipeline_reads.c */
enum ordered_state {
  ORDERED_NONE,     /* the entry is not an ordered read */
  ORDERED_FINAL,    /* once the entry is done, it has its result */
  ORDERED_FAILED,   /* the engine did not answer it: it is repeated on committed data */
  ORDERED_SNAPSHOT, /* it has its snapshot, which a worker is yet to read */
  ORDERED_LSN       /* DW.LSN */
};

/* One entry of a connection's queue: a write in flight, or a reply that must not overtake those before it. */
struct pending_write {
  struct pending_write *next;      /* in the queue */
  struct pending_write *done_next; /* on the stack of completions */
  struct conn *c;
  bool done;
  int rc;
  dw_lsn lsn;
  char *error;         /* with rc; NULL: no memory for it */
  struct buf reply;    /* sent on DW_OK; empty: +OK */
  bool publishes;      /* `reply` is a message (pubsub_item.h), which is published in its turn */
  size_t counted;      /* of it, in the connection's queue_bytes */
  struct job *job;     /* what makes the reply; NULL: it is there */
  enum resp_proto proto;
  struct write_token token;
  size_t bytes;

  struct {
    enum ordered_state state;
    int verdict;           /* what the read returned to the log leader; 0: it has not run */
    size_t estimate;       /* bytes that its reply was expected to have */
    uint32_t looks, hits;  /* keys that it read, and found */
    dw_snapshot *snapshot; /* owned; NULL: none */
  } ordered;

  /* for stats.c */
  const struct cmd_spec *spec;
  uint64_t begun_ns;
  size_t argc, noted_n;      /* arguments behind the command's name; bytes of the first one... */
  uint8_t noted[NOTED_BYTES]; /* ... and its beginning */
};

struct conn_list {
  struct conn *head, *tail;
};

struct room {
  atomic_uint inflight; /* writes at the engine */
  atomic_size_t bytes;  /* of them */
  atomic_uint waiters;  /* in all loops' lines */
};

struct clients {
  atomic_uint_fast64_t last_id;
  pthread_mutex_t mu; /* guards all below */
  struct conn *head;
  uint32_t count;
  uint64_t total, rejected; /* ever */
};

/* One writer, its loop; anybody reads. */
struct loop_counts {
  atomic_uint_fast64_t errors, reads, hits, writes, stale, indoubt, unknown;
  struct {
    atomic_uint_fast64_t calls, ns, rejected, failed;
  } by_command[COMMANDS_MAX]; /* as resp_commands */
  struct {
    char name[16]; /* written before count is first */
    atomic_uint_fast64_t count;
  } by_error[ERROR_KINDS];
  struct latency read_times[RESP_CONSISTENCIES];
};

struct command_total {
  uint64_t calls, ns, rejected, failed;
};
struct slow_command;

/* What is said of the server since it started, or since CONFIG RESETSTAT. */
struct statistics {
  atomic_llong slower_than_us; /* SLOWLOG takes these; negative: none */
  atomic_uint slow_most;       /* so many */
  pthread_mutex_t mu;          /* guards all below */
  struct slow_command *newest;
  unsigned slow_count;
  uint64_t slow_next;
  struct resp_metrics *before; /* at the last reset; NULL: none yet */
  struct command_total commands_before[COMMANDS_MAX];
  uint64_t errors_before[RESP_MAX_THREADS][ERROR_KINDS];
  uint64_t rate_ns, rate_commands, rate; /* commands per second, and since when they are counted for the next one */
};

struct work_list {
  struct work *head, **tail;
  unsigned count;
};

struct resp_loop {
  struct resp_server *s;
  unsigned index; /* among its loops */
  uv_loop_t uv;
  uv_async_t wake;
  uv_timer_t timer; /* runs only while somebody is in `polling` */
  uv_timer_t watch;
  uv_timer_t unread_timer;  /* runs only while `unread` is not empty */
  LIST_HEAD(, conn) unread; /* connections whose commands wait for the client to read */
  uv_prepare_t prepare;
  uv_check_t check;
  pthread_t thread;
  bool running;  /* it has a thread; the server's */
  bool stopping; /* here and below the loop thread's, unless something else is said */
  unsigned last_looks;      /* turns since it was told to finish */
  bool finishing, finished; /* reads no more from its clients; and has no write left that they wait for */

  struct lobby lobby;
  char *sealed_in;       /* IN_CHUNK bytes that TLS is read into; NULL: not needed yet */
  struct buf spare_wire; /* goes round, as spare_in does */

  struct conn *conns;
  struct conn *dirty;
  struct conn_list polling;
  unsigned polling_count;
  struct buf spare_in; /* an idle connection has no input buffer; this one goes round */
  dw_batch *batch;     /* for one write at a time; likewise */
  uint64_t now_ns;     /* when the last command ended, or this burst began */
  bool busy;           /* a turn has served several connections, and there was no pause since */
  atomic_bool any_killed;
  struct conn_list line;  /* who waits for room */

  unsigned inflight;                    /* writes at the engine */
  _Atomic(struct pending_write *) done; /* stack of completions, pushed by engine threads */
  atomic_uint in_callback;              /* engine threads that may still touch this loop */

  struct work_list done_work; /* the pool's mu */
  unsigned work_under_way;    /* started, `after` not yet called */

  dw_status *view; /* commands/role.c */
  uint64_t view_ns;
  unsigned subscribers;           /* connections with subscriptions */
  unsigned turned_away;           /* connections in BLOCK_END that were never let in */
  unsigned cut_off_ticks;         /* delivery.c: timer ticks since the node last could follow */
  uint64_t users_watched;         /* the users' version that their rights were checked at */
  char watched[DW_ADDRESS_BYTES]; /* the primary that they know of; "": none yet */

  atomic_uint load; /* connections that it has or is to get */
  struct {          /* sockets on their way here */
    pthread_mutex_t mu; /* guards the others */
    int *fds;
    size_t count, cap;
    bool shut; /* the loop takes no more */
  } arrivals;

  struct loop_counts counts;
};

struct resp_server {
  dw_engine *e;
  struct resp_options opt;
  char cluster_name[CLUSTER_NAME_BYTES];
  atomic_bool stop, finish;
  struct {
    pthread_mutex_t mu;  /* guards the other two */
    pthread_cond_t moved;
    unsigned loops;      /* that have finished */
  } finished;
  uint16_t port;
  char run_id[41];
  uint64_t started_ns;

  struct resp_loop *loops[RESP_MAX_THREADS];
  unsigned loop_count;
  bool processor_to_spare; /* beside one for each loop */

  /* of the first loop */
  struct listener listener;
  uint64_t accepts_failed;
  struct local_door *local; /* NULL: none */

  atomic_uint strangers; /* in all lobbies */

  struct {
    struct channels *channels;
    struct node *node; /* pubsub_relay.h */
    atomic_bool heard; /* it has something for the first loop */
    atomic_uint_fast64_t let_go;
  } post;

  struct budget memory;
  size_t usual_memory; /* its limit where none is set */
  struct room room;
  struct clients clients;
  struct statistics stats;
  struct cursors cursors;
  struct work_pool *pool;
  struct scripts *scripts;
};

/* A counter of the loop's own. */
static inline void count_more(atomic_uint_fast64_t *m, uint64_t n) {
  atomic_store_explicit(m, atomic_load_explicit(m, memory_order_relaxed) + n, memory_order_relaxed);
}
static inline void count_up(atomic_uint_fast64_t *m) { count_more(m, 1); }

/* ---- dispatch.c --------------------------------------------------------------------------- */

/* Runs one parsed command. */
enum handled resp_dispatch(struct conn *, const struct cmd *);
/* For DW.ONCE: checks and runs the command that it wraps. spec is NULL for an unknown one. */
enum handled resp_run_inner(struct conn *, const struct cmd *, const struct cmd_spec *);
/* A command was refused before all of it was read. name is NULL if not even that had arrived. */
void resp_refused_unread(struct conn *, const uint8_t *name, size_t n);
/* An engine error as a reply. */
void reply_rc(struct conn *, struct buf *out, int rc, dw_lsn lsn, const char *message);
void conn_error(struct conn *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* The options of a read that happens now: no waiting in the loop; STRONG has been met by then. */
bool waits_in_thread(dw_consistency); /* a read of this level may block, so the event loop does not begin it */
dw_read_options read_now(const struct conn *);
/* DW_STALE, and time is left to wait for it: true, and the handler returns HANDLE_LATER. */
bool read_later(struct conn *, int rc);
/* It is tried again by the clock, for so long since the command was first put off. False: that time is over. */
bool wait_more(struct conn *, uint32_t ms);
/* A read that a worker carries out, which does not wait for fresh data: is there any? False: the handler returns *h. */
bool may_count(struct conn *, enum handled *h);
void spoil_multi(struct conn *); /* the transaction will not run: EXEC says so, and nothing of it is kept */

/* ---- commands/role.c ------------------------------------------------------------------------------- */

dw_role server_role(const struct resp_server *);
/* The node's status, a little old unless `fresh`; valid until the loop's next call. */
const dw_status *loop_view(struct resp_loop *, bool fresh);
bool view_is_master(const dw_status *); /* as Redis has it: may be written to */
/* The address as this client reaches it: a host that is none is ours. "" stays. */
void conn_reach(struct conn *, const char *address, char out[DW_ADDRESS_BYTES]);
bool address_split(const char *address, char host[DW_ADDRESS_BYTES], int *port); /* false: no address */
int reply_read_only(struct conn *, struct buf *out);
int reply_fenced(struct conn *, struct buf *out, dw_lsn lsn);

/* ---- commands/session.c ---------------------------------------------------------------------------- */

/* Is there room for a reply that has all arguments from `first` on in it, and a little beside each? False: it was answered. */
bool may_repeat(struct conn *, const struct cmd *, size_t first);
/* CLIENT SETNAME; says what is wrong with a name that is. */
bool set_client_name(struct conn *, const uint8_t *name, size_t n);

/* ---- commands/help.c ------------------------------------------------------------------------------- */

enum handled reply_ok(struct conn *, const struct cmd *);

/* ---- commands/info.c ------------------------------------------------------------------------------- */

/* Clients of Redis' Sentinels want to hear that they have found one; the same libraries ask SENTINEL of any server, and must not
 * hear it then. */
const char *conn_mode(const struct conn *);
long long memory_resident(void); /* of the process, in bytes; 0: unknown */
long long memory_peak(void);

/* ---- stats.c ------------------------------------------------------------------------------ */

void stats_init(struct statistics *);
void stats_free(struct statistics *);
/* A command has been dealt with, or handed on (c->answers_later). errors: how many the loop had counted before. */
void stats_ran(struct conn *, const struct cmd *, bool rejected, uint64_t errors);
void stats_write_begins(struct pending_write *, const struct cmd *, size_t first);
void stats_write_ends(const struct pending_write *, uint64_t now_ns);
void stats_work_ends(struct conn *, uint64_t errors);
void stats_error(struct resp_loop *, const void *text, size_t n); /* of an error's reply, without its "-" */
void stats_totals(struct resp_server *, struct command_total all[COMMANDS_MAX]); /* since the start */
void stats_reset(struct resp_server *);
/* INFO; all since the last reset. */
void stats_metrics(struct resp_server *, struct resp_metrics *, uint64_t *per_second);
void stats_info_commands(struct resp_server *, struct buf *);
void stats_info_errors(struct resp_server *, struct buf *);

/* ---- clients.c ---------------------------------------------------------------------------- */

uint64_t clients_next_id(struct resp_server *);
bool clients_add(struct conn *); /* false: there are too many, it is to be turned away */
void clients_remove(struct conn *);
uint32_t clients_count(struct resp_server *);
int clients_name(struct conn *, const void *name, size_t n); /* DW_OK, DW_NO_MEMORY */
void clients_show(struct conn *); /* its own loop: what others see of it is brought up to date */
unsigned clients_blocked(struct resp_server *);
void clients_close_killed(struct resp_loop *); /* after a wake-up */

/* ---- accept.c ------------------------------------------------------------------------------- */

void door_open(struct resp_loop *);
void door_close(struct resp_loop *);
int door_local_start(struct resp_server *);  /* before the loops run */
void conn_adopt(struct resp_loop *, int fd); /* takes the socket over */
bool door_hears_tls(struct conn *);          /* its first bytes are TLS, which this port has not: it has been told */
/* While it is `unknown`. */
bool door_passes(struct conn *);                    /* before each command. False: it has logged in, and is one too many */
bool door_refuses(struct conn *, enum resp_result); /* what the parser has is too large: it has been told */
void door_watch(struct conn *);                     /* after its commands have run */

/* ---- conn_tls.c ----------------------------------------------------------------------------- */

uv_buf_t sealed_room(struct conn *, size_t room);      /* to read into, where `in` has so much room */
int sealed_open(struct conn *, const char *, size_t n); /* into `in`. 0, UV_EOF, or another error of libuv's */
/* A piece of `plain` from *at on goes into `wire`, unless much is there. These two: false, and the connection is to be dropped. */
bool sealed_make(struct conn *, const struct buf *plain, size_t *at);
bool sealed_try(struct conn *);                      /* what the socket takes of `wire` at once */
void sealed_done(struct resp_loop *, struct buf *); /* a `wire` is needed no more */
void sealed_goodbye(struct conn *);

/* ---- conn.c ------------------------------------------------------------------------------- */

void conn_drop(struct conn *);
/* The client says no more, perhaps because it is dead. Also where so much of its input waits that the socket is not read. */
bool conn_ended(const struct conn *);
void conn_unref(struct conn *);
void conn_dirty(struct conn *);
void conn_said(struct conn *);   /* after whatever has written replies: one without all of them is closed */
void conn_resume(struct conn *); /* the block is gone: go on */
dw_read_options conn_default_read(const struct resp_server *); /* of a new connection */
void flush_dirty(struct resp_loop *);
void flush_out(struct conn *);
void conn_hear_no_more(struct conn *); /* what it sends from now on is left to the kernel */
void set_block(struct conn *, enum block);

/* ---- conn_unread_replies.c ----------------------------------------------------------------------------- */

/* Call when replies stay unsent or more input arrives. If commands wait for those replies, a timer checks from now on whether the client reads. */
void unread_watch(struct conn *);
void unread_forget(struct conn *);           /* the connection closes */
void unread_progress(struct conn *);         /* a socket write has completed */
bool unread_may_buffer(const struct conn *); /* the client does not read, and there is memory for more of its replies */

/* ---- conn_memory.c ----------------------------------------------------------------------------- */

/* May n more bytes be appended to `into`, a reply or what is queued? To be asked before anything large is. DW_NO_MEMORY: not just now,
 * or never; then memory_later. */
int memory_room(struct conn *, struct buf *into, size_t n);
/* memory_room has refused, and room may come: true, and the handler returns HANDLE_LATER, having said nothing. */
bool memory_later(struct conn *, int rc);
bool memory_there(struct conn *, uint64_t now_ns); /* BLOCK_MEMORY: is it to go on, or to be refused? */
/* As memory_room, for what another thread makes: a reply, a batch. It counts until room_elsewhere is 0. */
int memory_room_elsewhere(struct conn *, size_t n);
int memory_refuses(struct conn *);                 /* DW_NO_MEMORY: this command has waited for long enough */
/* Before more of a command is read: as memory_room, for the argument that is on its way. */
int memory_for_input(struct conn *);
/* That has refused, and there is no more waiting. False: the room of what has come is the others' now, and the command is to be refused. */
bool memory_for_input_or_yield(struct conn *);
int input_grow(struct conn *); /* makes room to read into. DW_NO_MEMORY: malloc has none */
/* The inside of a large block that malloc gave, whose bytes nobody needs any more: its pages go now, not all at once when it is freed,
 * which would take milliseconds. Returns how much that is. */
size_t memory_give_back(const void *, size_t n);
void memory_sent(const struct buf *, size_t from, size_t to); /* likewise, of a reply that goes out from its beginning to its end */
void memory_shrink(struct buf *);  /* frees the unused capacity, if there is much of it */
void memory_settle(struct conn *); /* buffers have changed */
size_t soft_limit(const struct conn *, size_t usual); /* of what may pile up, which is less once the budget is used up */

/* ---- commands/read.c ------------------------------------------------------------------------------- */

/* Has the keys of the GETs looked for ahead that its input goes on with; returns how many there are, up to LOOK_AHEAD. They are taken apart
 * by that, and stay valid until the input moves. */
struct get_ahead {
  const uint8_t *key;
  size_t n, bytes; /* of the key; of the whole command */
};
unsigned gets_ahead(const struct conn *, struct get_ahead[LOOK_AHEAD]);

/* ---- large_read.c ------------------------------------------------------------------------------ */

/* ---- large_write.c ------------------------------------------------------------------------------- */

#define LARGE_COMMAND ((size_t)256 << 10) /* its arguments */
/* Of a large command that writes `pairs` keys and values, from its first argument on, another thread makes the batch. True: it has
 * just begun, or the batch waits for the store, and the handler returns HANDLE_LATER. */
bool make_later(struct conn *, const struct cmd *, size_t pairs);
/* The batch: that one, or the loop's own, made here. The connection or the loop keeps it. NULL: *rc says why. */
dw_batch *make_batch(struct conn *, const struct cmd *, size_t pairs, int *rc);
void make_forget(struct conn *); /* the command has ended */

struct reading;
/* Is the value of any of the first `count` keys large? Then it is not to be read here: the handler returns read_elsewhere. */
bool any_large(const struct conn *, const struct cmd *, size_t count);
enum handled read_elsewhere(struct conn *, const struct reading *);
void elsewhere_forget(struct conn *); /* nobody asks for it any more */

/* ---- format_upgrade.c --------------------------------------------------------------------------------------- */

/* Does a write need format 2 for this command, its only one or one of its transaction, and the cluster has not got it yet? */
bool newer_lacks(const struct conn *, const struct cmd *);
/* Then the handler returns this: it runs again when the cluster has, or has been refused. */
enum handled newer_await(struct conn *);

/* ---- write_admission.c ---------------------------------------------------------------------------------------- */

bool room_there(const struct resp_server *);
/* For one more write. False: the handler returns HANDLE_LATER, and runs again when there is. */
bool room_take(struct conn *);
void room_forget(struct conn *); /* it waits no more */
void room_begins(struct resp_server *, const struct pending_write *);
void room_ends(struct resp_server *, const struct pending_write *);
void room_call(struct resp_server *);   /* some have ended */
void room_answer(struct resp_loop *);   /* after a wake-up: those in its line go on */

/* ---- write.c --------------------------------------------------------------------------------------- */

struct job;
/* The handler of a command that writes `pairs` keys and values, from its first argument on, whatever is there. */
enum handled write_pairs(struct conn *, const struct cmd *, size_t pairs);
/* ... of one that writes argument `val` with this deadline, whatever is there; its edit does the same. */
enum handled write_until(struct conn *, const struct cmd *, size_t val, uint64_t deadline_ms);
enum handled write_edit(struct conn *, const struct cmd *); /* ... of one that is an edit */
/* Behind room_take: carries it out in the log's order; the job is taken over. */
void write_job(struct conn *, struct job *, const struct cmd *, size_t bytes);
/* The loop's one batch, empty. NULL: no memory. */
dw_batch *batch_take(struct resp_loop *);
void batch_done(struct resp_loop *);
/* A reply that waits for its turn behind the queue; taken over. */
void queue_reply(struct conn *, struct buf *reply);
int queue_message(struct conn *, const struct news *); /* likewise a PUBLISH; copied. DW_NO_MEMORY */
void writes_completed(struct resp_loop *); /* after a wake-up */
/* For pipeline_reads.c. */
void queue_append(struct conn *, struct pending_write *); /* takes the entry over */
void queue_drain(struct conn *);                          /* sends the replies of the finished entries at the head */
void queue_committed(void *entry, int rc, dw_lsn);        /* a dw_commit_fn; any thread */

/* ---- pipeline_reads.c ------------------------------------------------------------------------------------- */

/* All in the connection's loop, and only while its queue is not empty. */
bool ordered_is_read(const struct cmd_spec *); /* a command that ordered_read takes */
/* Replaces the handler of such a command: the read joins the queue, or waits until that is empty. */
enum handled ordered_read(struct conn *, const struct cmd *);
/* The same for a transaction without writes, `cmd` being its EXEC. True: the job and the buffer that holds its arguments are taken over. */
bool ordered_transaction(struct conn *, const struct cmd *, struct job *, struct buf *arguments);
void ordered_lsn(struct conn *); /* DW.LSN, answered after the writes in the queue */
/* The head of the queue is an ordered read and is done. False: its reply is not ready, and queue_drain will be called again. */
bool ordered_finish(struct conn *, struct pending_write *);

/* ---- work.c ------------------------------------------------------------------------------- */

/* Runs `run` in another thread, then `after` in the loop. */
struct work {
  struct work *next;
  struct conn *c;
  struct resp_loop *l;
  dw_engine *e;
  uint32_t user;      /* whose its writes are: engine/commit/write_user.h */
  atomic_bool cancel; /* nobody wants the result: run should end soon */
  bool waits;         /* for what may never come: cancelled, too, when the peer has closed its side */
  bool operators;     /* a matter of the operator's: waits behind no client's */
  bool writes;        /* a server that finishes waits for its answer */
  bool reads;         /* a large value: it takes a processor for a while, and waits for nobody */
  bool detached;      /* work_start_detached */
  /* Worker thread; touches the engine and its own fields only. True: not finished, run me again after others. */
  bool (*run)(struct work *);
  void (*after)(struct work *); /* loop; the connection may be closing, then replies go nowhere. Frees the work */
};
int work_pool_start(struct resp_server *);
void work_pool_stop(struct resp_server *); /* nothing may be under way */
void work_start(struct conn *, struct work *);
/* The same for work that does not belong to the command at hand: the connection goes on, and the work is never cancelled. */
void work_start_detached(struct conn *, struct work *);
/* Work without `run`, whose `l` is set: somebody else calls work_is_done, once, from any thread, perhaps even before. */
void work_await(struct conn *, struct work *);
void work_is_done(struct work *);
void work_completed(struct resp_loop *); /* after a wake-up */

/* ---- loop.c ------------------------------------------------------------------------------- */

int loop_create(struct resp_server *, struct resp_loop **);
int loop_start(struct resp_loop *); /* its thread */
/* The server's stop is set and the loop woken: waits for it to end, or, if it has no thread, brings it to its end here. */
void loop_end(struct resp_loop *);
void loop_free(struct resp_loop *);               /* it has ended */
void loop_hand_over(struct resp_loop *, int fd);  /* any thread: a new connection's socket, the loop's from here on */
void poll_begin(struct conn *, enum block);       /* the timer looks at it from now on */
void poll_end(struct conn *);

/* ---- server.c ----------------------------------------------------------------------------- */

uint64_t server_now_ns(void);
void server_log(const struct resp_server *, dw_log_level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* WAIT: answers if it can; true if answered. */
bool wait_check(struct conn *, const dw_status *, uint64_t now_ns);
void txn_leave(struct conn *); /* MULTI is over */
void backup_forget(struct conn *); /* it is freed: its checkpoint goes */

/* ---- large_command.c ------------------------------------------------------------------------------------- */

/* Is the command for another thread, because of large values or a script that only reads, or has it been there? Then the handler returns prepare_*. */
bool prepares_edit(const struct conn *, const struct cmd *);
bool prepares_job(const struct conn *, const struct job *, size_t bytes);
enum handled prepare_edit(struct conn *, const struct cmd *);
enum handled prepare_job(struct conn *, struct job *, size_t keys, bool writes); /* the job is taken over */
void prepare_forget(struct conn *);


/* commands/config.c: Redis' nearest word for it. Queues ask, to warn that their keys may go. */
const char *eviction_policy(const struct resp_server *);

#endif
