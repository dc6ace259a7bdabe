/* dabbawal: an embeddable log-shipping storage engine.
 *
 * A primary appends every committed batch to a checksummed, compressed log, ships the log to followers,
 * and applies it to an ordered key-value store. A commit has a log sequence number (LSN): 1 for the
 * first, +1 for each next one. Followers hold the same bytes under the same LSNs.
 *
 * The API reference is docs/reference/c-api.md.
 *
 * CONVENTIONS, said once and true for every function below unless its own comment says otherwise
 *
 *   Errors        Functions that can fail return an int of the DW_* codes; DW_OK is 0. After any other
 *                 code dw_last_error() gives this thread's detail message (it names the file, LSN,
 *                 offset or peer). An output parameter is written only on DW_OK, except where stated.
 *   Threads       A dw_engine or dw_snapshot may be used by any number of threads at once. A dw_batch, dw_iter or
 *                 dw_value belongs to one thread at a time.
 *   Ownership     Pointers passed in are borrowed for the call (dw_write_async copies what it needs
 *                 before it returns). Objects made by *_create, dw_open or dw_get are the caller's to
 *                 release with the matching function; release functions accept NULL.
 *   Units         Sizes are bytes. Times are milliseconds where the name ends in _ms.
 *   NULL options  Mean the defaults; a zeroed dw_write_options or dw_read_options means them too. Any other NULL that is not
 *                 allowed is DW_INVALID with the reason; who asks about a NULL engine hears that there is none.
 *   The process   is the program's; engines are guests in it.
 *                 Signals: threads of an engine take none but for faults of their own. No handler is changed.
 *                 fork: an engine stays the parent's. In a child calls answer DW_INVALID, dw_close too, and harm nothing; iterators and
 *                 snapshots are good for their _destroy alone. A child opens engines of its own if none was open when it was forked, else
 *                 dw_open is DW_UNSUPPORTED: fork first, or exec. Such a child may call exit(), but what was registered with
 *                 atexit() before the parent's first dw_open does not run.
 *                 Cancellation: a thread that is cancelled in a call ends after it, so no call is a cancellation point.
 *                 exit: may come while other threads are in calls; they, and later ones, answer DW_CLOSED. What is not dw_closed is as
 *                 after a crash of the program: the next dw_open replays it.
 *                 Stacks: 64 KiB are enough for a thread that calls; a dw_status alone takes 26 of them.
 *                 Threads that can't be had are DW_NO_MEMORY.
 *                 Names: an open engine keeps to its directory, not to the name: the program may change its working directory or
 *                 rename DIR (where /proc is not mounted: not rename it). The umask is never changed.
 *                 Descriptors 0 to 2 that are closed at dw_open stay unusable, and no file gets their numbers, until dw_close; do not
 *                 close them while an engine is open: what the program prints would go into a file.
 *                 Locks: the program may hold its own around any call, but for those that callbacks of dw_write_async take.
 */
#ifndef DABBAWAL_H
#define DABBAWAL_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(DW_BUILDS_LIBRARY) /* for nobody else: generators of bindings stumble over it */
#define DW_API __attribute__((visibility("default")))
#else
#define DW_API
#endif

#define DW_VERSION_MAJOR 0
#define DW_VERSION_MINOR 2
#define DW_VERSION_PATCH 0

/* Limits. A key is 1 B to 64 KiB of any bytes, a value 0 B to 64 MiB of any bytes, a batch at most
 * 128 MiB as encoded (keys, values, a few bytes for each operation). */
#define DW_MAX_KEY_BYTES 65536u
#define DW_MAX_VALUE_BYTES 67108864u
#define DW_MAX_BATCH_BYTES 134217728u
#define DW_MAX_ACKS 64u
/* Add this to dw_write_options.acks to wait for voters in `n` other regions, 1 to 7. It implies DW_SYNC, and needs a
 * membership record (dabbawal_members.h), which says where the nodes are. */
#define DW_ACK_REGIONS(n) ((uint32_t)(n) << 16)

typedef struct dw_engine dw_engine;
typedef struct dw_batch dw_batch;
typedef struct dw_iter dw_iter;
typedef struct dw_snapshot dw_snapshot;
typedef struct dw_txn dw_txn;
typedef uint64_t dw_lsn; /* 0: none */

/* Where a read stood: it saw all commits up to this LSN, of this epoch's history. After a failover the LSN alone could name another
 * commit. All 0: before the first one. */
typedef struct {
  uint64_t epoch;
  dw_lsn lsn;
} dw_point;

/* Result codes. The numbers are part of the ABI and never change. */
#ifndef DW_RC_DEFINED
#define DW_RC_DEFINED
enum {
  DW_OK = 0,
  DW_NOT_FOUND,            /* no such key (or position) */
  DW_INVALID,              /* an argument is wrong: nothing was done */
  DW_IO,                   /* the operating system or the store failed; the message names the file */
  DW_CORRUPT,              /* bytes on disk or from a peer fail their checks; nothing was served or cut */
  DW_NO_SPACE,             /* the disk is full: nothing was logged; free space, or delete keys */
  DW_LOCKED,               /* another process (or handle) has this directory open */
  DW_READ_ONLY,            /* this node is a follower: write at the primary; or it was opened for reading only */
  DW_STALE,                /* the asked consistency can't be met within wait_ms */
  DW_TIMEOUT,              /* IN DOUBT: logged under the LSN that was returned, not yet confirmed; LSN 0: not done. Reads
                              do not show it yet, DW_STRONG ones neither: before you write something that rests on what
                              you read, or the same once more, read with DW_SETTLED */
  DW_NOT_ENOUGH_FOLLOWERS, /* sync mode, too few followers connected: certainly not done */
  DW_DIVERGED,             /* histories parted, or the cluster is foreign; nothing was mixed or deleted */
  DW_CLOSED,               /* the engine is closing, or its log stopped after an error: reopen */
  DW_NO_MEMORY,            /* no memory, or no file descriptors: nothing was done, nothing has stopped */
  DW_UNSUPPORTED,          /* a newer format or protocol, or a feature that is not there */
  DW_FENCED,               /* a newer epoch has begun elsewhere: this node acknowledges nothing any more; the message
                              names the epoch and, if known, the new primary. In doubt if an LSN came with it */
  DW_WOULD_BLOCK,          /* dw_write_try: there is no room in the queue now; nothing was queued */
  DW_CONFLICT,             /* exact writes: a condition does not hold, or others have changed what was read; nothing was done. What
                              stands in the way is committed */
  /* Released programs list the codes above by calling dw_rc_name until it says "DW_UNKNOWN", and expect to know them all.
   * Newer codes therefore begin after a gap. Only data that those programs cannot create causes them. */
  DW_BAD_KEY = 35,         /* encryption at rest: the master key or the key ring is wrong or missing; the data is intact */
  DW_WRONG_TYPE = 32,       /* the key holds another type than the call needs, such as a hash for dw_get; nothing was done */
  DW_NOT_HOME = 33,        /* only another cluster, which the message names, may write this key; nothing was done */
  DW_RESIDENCY = 36,       /* a residency rule forbids it; nothing was done or sent */
  DW_WRONG_SHARD = 37,     /* this shard does not serve the key's slot now; nothing was done */
  DW_OVERLOADED = 34       /* admission control refused the write; nothing was done. The message begins with
                              "retry-after-ms=N". It occurs only if the operator has turned admission control on */
};
#endif

typedef enum { DW_PRIMARY, DW_FOLLOWER } dw_role;

/* Whose acknowledgement a write waits for. docs/concepts/guarantees.md says what each promises. */
typedef enum {
  DW_MODE_DEFAULT, /* the engine's */
  DW_ASYNC,        /* nobody's */
  DW_SEMI_SYNC,    /* `acks` followers', but after ack_timeout_ms the engine degrades, visibly, to async */
  DW_SYNC          /* `acks` followers', always */
} dw_mode;

/* What a follower has done when its acknowledgement counts. */
typedef enum {
  DW_ACK_DEFAULT,
  DW_ACK_RECEIVED, /* in the follower's memory and kernel */
  DW_ACK_DURABLE,  /* synced on the follower's disk */
  DW_ACK_APPLIED   /* committed on durable acks; returns once `acks` followers have applied it too */
} dw_ack;

typedef enum {
  DW_DURABILITY_DEFAULT,
  DW_DURABILITY_OS,  /* handed to the kernel before OK: survives kill -9; synced every sync_interval_ms */
  DW_DURABILITY_DISK /* fdatasync before OK: survives a power cut */
} dw_durability;

typedef enum {
  DW_EVENTUAL, /* whatever this node has applied */
  DW_BOUNDED,  /* no older than max_staleness_ms, by this node's own monotonic clock */
  DW_SESSION,  /* at least min_lsn applied: read your own writes on any node */
  DW_STRONG,   /* at least everything that was committed at the primary when the read began. Not what is in doubt: that
                  may commit a moment later, so a write that rests on such a read may undo it */
  DW_SETTLED   /* primary only: as DW_STRONG, and nothing is in doubt any more of what was when the read began: writes that
                  were answered so, and the tail that was found at open or promotion. Read with it what the next write
                  rests on (docs/guides/embedding.md has a transfer example). Followers answer DW_STALE */
} dw_consistency;

/* If a write sets `ack` or `acks` but no mode, and the engine's mode is DW_ASYNC, the write uses DW_SYNC. */
typedef struct {
  dw_mode mode;
  dw_ack ack;
  uint32_t acks;       /* followers to wait for, 1 to DW_MAX_ACKS; 0: the engine's. See also DW_ACK_REGIONS */
  uint32_t timeout_ms; /* how long to wait for the commit; 0: the engine's ack_timeout_ms */
  dw_durability durability;
} dw_write_options;

/* A read meets the level and each bound that is not 0. */
typedef struct {
  dw_consistency consistency;
  uint64_t max_staleness_ms; /* as for DW_BOUNDED; at that level, 0 is a bound too */
  dw_lsn min_lsn;            /* as for DW_SESSION */
  uint32_t wait_ms;          /* how long to wait for the consistency; 0: not at all
                                (DW_STRONG, DW_SETTLED: 0 means the engine's ack_timeout_ms) */
} dw_read_options;

/* A value read. `data` stays valid until dw_value_release; `owner` is the engine's. */
typedef struct {
  const char *data;
  size_t size;
  void *owner;
} dw_value;

/* Keys from `from` (included) up to `to` (not included), in byte order. NULL: open on that side. If `to` is not behind `from`
 * there are none. */
typedef struct {
  const void *from;
  size_t from_len;
  const void *to;
  size_t to_len;
} dw_range;

/* What goes first where there is more than dw_options.max_bytes. */
typedef enum {
  DW_EVICT_DEADLINE, /* the nearest deadline; when none is left that has one, the longest unused */
  DW_EVICT_UNUSED    /* what was neither read nor written at the primary for longest, roughly */
} dw_evict;
#define DW_MAX_PREFIX_BYTES 255u

/* Whether links between nodes must have TLS. docs/operations/security/tls.md */
typedef enum {
  DW_TLS_DEFAULT,  /* DW_TLS_REQUIRED if any file of TLS is named, else none. In a status: none */
  DW_TLS_OPTIONAL, /* TLS with nodes that speak it, plain with anybody else: for changing over, it protects nothing */
  DW_TLS_REQUIRED
} dw_tls;

/* May the holder of a client's certificate follow this node? Not 0: yes. Such a follower gets all data, and has no say: its
 * acknowledgements count for no write, and it can't fence or be promised anything. Asked when it connects, and again each second while
 * it stays. From the network thread: it must not wait, nor call the engine. */
typedef int (*dw_may_follow_fn)(void *arg, const char *user);

typedef enum { DW_LOG_DEBUG, DW_LOG_INFO, DW_LOG_WARN, DW_LOG_ERROR } dw_log_level;

/* Receives one line without a newline. Lines come one at a time and in order, from a thread that does nothing else and holds
 * no lock of the engine: this function may take locks and may be slow, also where the program holds such a lock around a call of
 * the engine. It must not call back into the engine. Nobody waits for it: what it is 256 KiB behind with is lost, and a
 * later line says how many lines that were. dw_close, and a dw_open that fails, hand over what is left, but wait no longer than
 * 2 s: a call that hangs may then still be under way, so `arg` must outlive it; no other call follows. */
typedef void (*dw_log_fn)(void *arg, dw_log_level level, const char *line);

/* Receives the role changes of this node; dw_role_event is declared below. Events come one at a time and in order, from a thread that
 * does nothing else, so the function may be slow. It must not call the engine, and the event is valid only during the call. The first
 * call may come before dw_open returns. If 64 events are waiting, the oldest is dropped. dw_close waits at most 2 s for the remaining
 * events: a call may then still be running, so `arg` must outlive it; no other call follows. */
struct dw_role_event;
typedef void (*dw_role_fn)(void *arg, const struct dw_role_event *);

/* Call dw_options_init first, then set what differs. Strings are borrowed during dw_open only. */
typedef struct {
  dw_role role;              /* default DW_PRIMARY; with peers: of a new directory, an old one goes by its history */
  uint64_t node_id;          /* unique in the cluster; 0: drawn at random when DIR is made, then kept */
  const char *region;        /* at most 31 bytes, shown in status; NULL: "" */
  const char *listen;        /* "host:port" that followers connect to, port 0: any; NULL: none */
  const char *primary;       /* follower: "host:port" to follow; NULL: serve what is there */
  dw_mode mode;              /* default DW_ASYNC */
  dw_ack ack;                /* default DW_ACK_DURABLE */
  uint32_t acks;             /* default 1 */
  uint32_t ack_timeout_ms;   /* default 10000 */
  dw_durability durability;  /* default DW_DURABILITY_DISK */
  uint32_t sync_interval_ms; /* default 1000; background sync of DW_DURABILITY_OS writes */
  uint64_t segment_bytes;    /* default 64 MiB; 64 KiB to 4 GiB. Files of the log are at most so large */
  uint64_t retain_bytes;     /* default 1 GiB of log kept for followers that are away, once there are any (or `peers`) */
  uint64_t retain_ms;        /* default 24 h, likewise; whichever is reached first */
  uint64_t block_cache_bytes; /* default 64 MiB; for reads, record_cache_bytes included */
  uint64_t memtable_bytes;    /* default 64 MiB; recent writes that stand in memory and in the log: a crash has them replayed */
  int zstd_level;             /* default 1; -5 to 19; 0: do not compress */
  uint32_t heartbeat_ms;      /* default 500: heartbeats and staleness probes between nodes */
  uint32_t peer_timeout_ms;   /* default 5000: a silent peer is disconnected */
  /* A damaged log is repaired with the blocks of peers that hold the same history: at dw_open, and in the background.
   * A follower asks `primary`; besides, or on a primary, those named here are asked: "host:port[,host:port...]",
   * listen addresses of any nodes of the cluster; and `peers`, if they are named. NULL: nobody else. */
  const char *repair_from;
  /* Listen addresses of all *other* nodes of the cluster, "host:port[,host:port...]": whom dw_promote asks, and how many
   * nodes there are. Every node names the same cluster. Acknowledgements of followers that are not among them count for no
   * write (dw_uncounted_followers). NULL: dw_promote has nobody to ask, and everybody's acknowledgements count. */
  const char *peers;
  int stay_follower; /* DW_FOLLOWER is meant for an old directory too, whatever its history: a lease has decided. A known copy always follows. Needs `peers` */
  const char *client_address; /* "host:port" that this node's clients use (a daemon's RESP port), told to the other nodes, so that
                                 each can name the primary; NULL: unknown */
  /* What to do when this node has applied what its primary lacks (an old primary that comes back). 0: keep serving the
   * old data, say so, wait for dw_rejoin. 1: rejoin by itself; besides, a primary that is fenced follows the new one by
   * itself, which it finds among `peers`. docs/concepts/failover.md */
  int auto_rejoin;
  uint32_t priority;          /* default 100: among followers that have the same log the highest is promoted.
                                 0: automatic failover never promotes this node, but dw_promote can */
  uint64_t scrub_bytes_per_s; /* default 4 MiB: how fast the background scrub reads the log's old segments; 0: never */
  uint64_t scrub_interval_ms; /* default 24 h, from the beginning of one pass to that of the next */
  dw_log_fn log;              /* NULL: warnings and errors go to stderr, if there is one */
  void *log_arg;
  uint64_t record_cache_bytes; /* of block_cache_bytes, for recently used single records; 0: half of them; 1: none */
  uint64_t token_ms;    /* default 24 h, at least a minute: so long a write's token is remembered (dw_batch_token), ... */
  uint64_t token_bytes; /* default 64 MiB: ... unless all of them take more than that: then the oldest are forgotten, but none of the last minute */
  /* For caches: a primary DELETES keys where they and their values take more than max_bytes, down to nine tenths of it, a moment after the
   * writes: none is refused, those that outrun it are slowed. 0, the default: never. Give all nodes the same. docs/guides/expiry.md */
  dw_evict evict;
  uint64_t max_bytes;
  const char *max_bytes_prefix; /* only keys that begin with it count and go; up to DW_MAX_PREFIX_BYTES; NULL: all */
  /* TLS between nodes: both ends show certificates. Files are PEM, and are read again within a second when they change. Needs
   * libssl.so.3, which is loaded only then (DW_UNSUPPORTED without it). docs/operations/security/tls.md */
  dw_tls tls;
  const char *tls_dir;   /* has ca.crt, tls.crt, tls.key and perhaps ca.crl, as `dabbawal certs node` makes it; or name them: */
  const char *tls_cert, *tls_key, *tls_ca, *tls_crl;
  const char *tls_nodes; /* "NAME[,NAME...]": only certificates of these names are nodes; NULL: all that are made for nodes of this cluster */
  dw_may_follow_fn may_follow; /* NULL: none but nodes. Without TLS it is never called, and dw_open logs a warning */
  void *may_follow_arg;
  /* "file:///DIR" or "s3://BUCKET/PREFIX": the committed log is copied there, by one of the nodes that name it; NULL: nowhere. Log that is
   * not there yet is kept, up to retain_bytes; no write ever waits for it. docs/operations/backup/archive.md */
  const char *archive;
  uint64_t archive_ms; /* default 5000, 20 to 60000: so long a commit waits at most before it is sent there */
  /* As a follower this node has the log at once, and applies each commit so long after its time; up to a year. 0, the default: at once.
   * It refuses DW_BOUNDED and DW_STRONG reads, and a `priority` that is left at 100 counts as 0. docs/operations/backup/delayed-follower.md */
  uint64_t apply_delay_ms;
  /* The name that logs and status show for this node, here and on other nodes: 1 to 47 ASCII letters, digits and . _ - : [ ]. It must not
   * start with '-' or consist only of digits. NULL: the node is shown by `listen`, or else by `client_address` or its id. */
  const char *name;
  /* A limit on the engine's memory, at least 128 MiB, from which all its caches, buffers and queues are sized. block_cache_bytes and
   * memtable_bytes are kept if they differ from their defaults; dw_open fails with DW_INVALID if they do not fit. 0, the default: each
   * part has its own default size. docs/operations/deploy/memory.md says what the limit does not cover. */
  uint64_t memory_bytes;
  /* Called when this node's role changes, if it has `listen`, `primary` or `peers`. Setting it also switches on dw_status.last_failover
   * and the probe write after a failover, which takes one LSN. NULL: none of these. docs/operations/role-change-hook.md */
  dw_role_fn on_role_change;
  void *on_role_change_arg;
  /* The most bytes per second that this node sends for catch-up and checkpoints, in total over all followers. 0, the default: no limit.
   * It does not apply to a follower that has caught up, is in the same region, or is needed by waiting writes or by a switchover.
   * docs/operations/follower-behind.md */
  uint64_t catch_up_bytes_per_s;
} dw_options;

typedef enum {
  DW_ARCHIVE_NONE,
  DW_ARCHIVE_STANDBY, /* this node takes over when nobody else archives */
  DW_ARCHIVE_ACTIVE   /* it wrote the last object */
} dw_archive_state;

/* Where a delayed follower stops: dw_hold_at. */
typedef enum {
  DW_HOLD_NONE,
  DW_HOLD_LSN,  /* it shows the commit `at`, and none behind it */
  DW_HOLD_TIME, /* it shows the commits up to `at`, in ns since 1970, and no later one */
  DW_HOLD_HERE  /* at the LSN that it shows just now */
} dw_hold_kind;
typedef struct {
  dw_hold_kind kind;
  int at_once; /* up to there it does not wait for the delay */
  uint64_t at;
} dw_hold;

#define DW_NAME_BYTES 48
#define DW_REGION_BYTES 32
#define DW_ADDRESS_BYTES 64
#define DW_STATUS_MAX_FOLLOWERS 64
#define DW_STATUS_MAX_MEMBERS 65

typedef enum {
  DW_PEER_DISCONNECTED,
  DW_PEER_CONNECTING,
  DW_PEER_BOOTSTRAPPING, /* a checkpoint is on its way */
  DW_PEER_CATCHING_UP,   /* reads old log */
  DW_PEER_STREAMING,     /* at the live tail */
  DW_PEER_REFUSED        /* diverged, foreign or incompatible: see `error` */
} dw_peer_state;

/* One follower as the primary sees it. */
typedef struct {
  uint64_t node_id;
  char region[DW_REGION_BYTES];
  char address[DW_ADDRESS_BYTES];
  dw_peer_state state;
  dw_lsn received_lsn, durable_lsn, applied_lsn; /* cumulative marks of this incarnation */
  uint64_t lag_lsns;     /* written_lsn - applied_lsn */
  uint64_t lag_bytes;    /* log bytes not yet sent to it */
  uint64_t lag_ms;       /* how long the oldest commit that it has not applied has been waiting */
  uint64_t staleness_ms; /* as it last reported; UINT64_MAX: unknown */
  uint64_t sent_bytes;
} dw_follower_status;

/* A node of the cluster, as it told the others. */
typedef struct {
  uint64_t node_id;
  dw_role role;
  uint32_t priority;                     /* 0: never promoted by automatic failover */
  char client_address[DW_ADDRESS_BYTES]; /* "": unknown, or it serves no clients */
  char address[DW_ADDRESS_BYTES];        /* where nodes connect, "": it does not listen */
  char region[DW_REGION_BYTES];
} dw_member;

typedef enum {
  DW_FAILOVER_NONE,
  DW_FAILOVER_AUTOMATIC, /* a coordinator chose this node: dw_promote_options.min_term */
  DW_FAILOVER_MANUAL,
  DW_FAILOVER_SWITCHOVER /* the old primary handed over */
} dw_failover_cause;

/* A promotion of this node. This struct does not grow. */
typedef struct {
  dw_failover_cause cause;
  int forced;
  uint64_t wall_ms;      /* when the promotion started, since 1970 */
  uint64_t old_primary;  /* node id; 0: unknown */
  uint64_t epoch;        /* the new epoch. It and all fields below are 0 until the promotion has completed */
  dw_lsn start_lsn;      /* the last LSN that this node took over */
  uint64_t promotion_ms; /* how long the promotion took */
  dw_lsn probe_lsn;      /* 0: the probe write has not committed */
  /* From the old primary's last message to this node (in a switchover: from the start of the promotion) to the commit of the probe
   * write, rounded up. 0: it has not committed, or this node has not heard from the old primary since dw_open. */
  uint64_t rto_ms;
  /* The LSNs after start_lsn that another node is known to have logged before the failover, and that this node lacks. 0: none. */
  dw_lsn lost_first_lsn, lost_last_lsn;
  int loss_final;       /* the old primary has reported the end of its log; until then the range may grow */
  int sync_writes_safe; /* no write that was acknowledged with the cluster's sync settings is lost */
} dw_failover;

/* Later versions may add kinds; ignore those that you do not know. */
typedef enum {
  DW_ROLE_STARTUP,   /* the engine was opened */
  DW_ROLE_STARTED,   /* a promotion of this node has started */
  DW_ROLE_COMPLETED, /* this node has become the primary */
  DW_ROLE_FAILED,    /* the promotion has failed */
  DW_ROLE_VERIFIED,  /* the probe write after a failover has committed */
  DW_ROLE_DEMOTED,   /* this node is no longer the primary: it was fenced, follows another node, or is being closed */
  DW_ROLE_LOSS       /* a returning node has revealed more lost LSNs */
} dw_role_event_kind;

/* Later versions may add fields at the end. */
typedef struct dw_role_event {
  dw_role_event_kind kind;
  dw_role role; /* after the event. A fenced primary counts as DW_FOLLOWER */
  uint64_t node_id, epoch;
  uint64_t dropped;     /* events that were dropped immediately before this one */
  dw_failover failover; /* all 0 for DW_ROLE_STARTUP and DW_ROLE_DEMOTED */
  char name[DW_NAME_BYTES], region[DW_REGION_BYTES], client_address[DW_ADDRESS_BYTES]; /* of this node; "": unknown */
  char old_primary_name[DW_NAME_BYTES];                                                /* "": unknown */
  char text[512]; /* what happened, in one line for people */
} dw_role_event;

typedef struct {
  dw_role role;
  uint64_t node_id;
  uint8_t cluster_id[16];
  char region[DW_REGION_BYTES];
  uint64_t epoch;          /* of the log; the high half is the term, one more with each promotion */
  uint64_t promised_epoch; /* nothing below it is followed or acknowledged here; 0: no promise */
  uint64_t promised_node;  /* whom it was promised to */
  int fenced;              /* a primary that has met a newer epoch: read-only, acknowledges nothing */
  dw_mode mode;
  dw_ack ack;
  uint32_t acks;
  int degraded;               /* semi-sync: 1 while it acts as async */
  uint64_t degraded_commits;  /* committed without the acks that semi-sync asks for, since open */
  uint64_t degraded_count;    /* how often it degraded, since open */
  dw_lsn written_lsn;   /* in this node's log */
  dw_lsn durable_lsn;   /* synced in this node's log */
  dw_lsn commit_lsn;    /* committed, as far as this node knows */
  dw_lsn applied_lsn;   /* visible to reads here */
  dw_lsn persisted_lsn; /* in the store's files: replay after a crash starts here */
  dw_lsn oldest_lsn;    /* first LSN that the log still holds (0: empty log) */
  uint64_t log_bytes;         /* of segment files in use */
  uint64_t staleness_ms;      /* age of the data; 0 on a primary; UINT64_MAX: unknown, as where it is fenced */
  uint64_t commits;           /* since open */
  uint64_t raw_bytes, stored_bytes; /* appended since open: before and after compression */
  uint64_t syncs;             /* fdatasyncs of the log since open */
  uint64_t approximate_keys;  /* counted some seconds ago; of more than 20,000 an estimate, mostly within a few percent */
  int write_stalled;          /* the store holds writes back */
  int failed;                 /* the log or the store stopped after an error, or the disk does not answer: see error */
  int stopping;               /* dw_stop was called: no write is taken any more */
  dw_peer_state primary_state; /* follower: the link to the primary */
  char primary[DW_ADDRESS_BYTES];
  uint64_t primary_node;                 /* who writes, as far as this node knows (itself, if it does); 0: unknown */
  char primary_client[DW_ADDRESS_BYTES]; /* its client address; "": unknown. Of a follower: as last heard */
  uint32_t member_count; /* this node, and those it knows to be connected */
  dw_member members[DW_STATUS_MAX_MEMBERS];
  char error[256];            /* last serious error, "" if none */
  uint64_t scrub_done_bytes, scrub_total_bytes; /* of old segments: the pass under way, or the last one */
  uint64_t scrub_passes;      /* finished since open */
  uint64_t damage_found, damage_repaired; /* damaged segments since open, at open included */
  uint64_t damage_now;        /* known and not repaired */
  uint64_t repaired_blocks;   /* put back from peers since open */
  char scrub_result[200];     /* of the last pass or repair, "" if none */
  uint16_t listen_port;       /* bound port, 0: none */
  uint32_t bootstraps;        /* checkpoints sent (primary) or installed (follower), since open */
  uint64_t bootstrap_bytes;   /* of the last one installed here: bytes that came over the network */
  uint64_t bootstrap_reused_bytes;           /* ... and bytes of it that this node's store had already */
  uint64_t diverged_files, diverged_commits; /* in DIR/diverged: what only this node had when histories parted. They
                                 stay until somebody removes the files; looked at anew at dw_open */
  uint32_t follower_count;    /* entries in followers[]; connected ones, and absent ones that are expected: dw_forget */
  dw_follower_status followers[DW_STATUS_MAX_FOLLOWERS];
  /* Of reads that memory did not answer as recent writes, since the store was opened: those that found their record in the cache of
   * records, and those that went to the store's files. And how much memory it takes now. */
  uint64_t record_cache_hits, record_cache_misses, record_cache_bytes;
  uint32_t format;       /* of the log and the store: 1, 2 after the upgrade (dw_upgrade_finish), 3 once `features` is not "" */
  uint32_t format_reads; /* the newest that this node reads */
  uint64_t tokens;         /* of writes that are remembered, counted some seconds ago; of more than 20,000 an estimate */
  uint64_t token_reach_ms; /* so old a token may be */
  uint64_t expired_keys, evicted_keys; /* deleted by this node as primary, since open */
  uint64_t measured_bytes;             /* of what counts for max_bytes, when this node last looked as primary */
  dw_tls tls;               /* DW_TLS_DEFAULT: this node has no TLS, and the rest is 0 */
  uint32_t tls_plain_links; /* links with other nodes that stand without it */
  int64_t tls_days_left;    /* whole days until its certificate ends, or an authority behind it; negative: it has */
  uint64_t tls_refused;     /* connections to `listen` that were turned away or ended, since open */
  char tls_name[72];        /* in its certificate */
  char tls_problem[256];    /* files that can't be taken, or why others will refuse its certificate; "" if none */
  /* With dw_options.archive; else all 0. A node that stands by learns what is archived some seconds later. */
  dw_archive_state archive_state;
  int archive_behind;      /* archive_lag_ms is six times archive_ms, or more */
  dw_lsn archived_lsn;
  uint64_t archive_age_ms; /* of the newest archived commit; UINT64_MAX: there is none */
  uint64_t archive_lag_ms; /* so long the oldest commit that is not archived has been waiting; 0: none does */
  /* So much more log can wait before a gap arises, and how long that takes at the pace of late; UINT64_MAX: nothing was written. */
  uint64_t archive_headroom_bytes, archive_headroom_ms;
  uint64_t archive_gaps;   /* in the archive's last two days */
  char archive_gap[256];   /* why the newest commits could not be restored; "": they could */
  char archive_error[256]; /* of the last attempt to archive; "" if none */
  /* Of a delayed follower; 0 on other nodes. */
  uint64_t apply_delay_ms;
  uint64_t applied_time_ms;  /* of the last commit that it shows, since 1970: its deadlines go by that */
  uint64_t delay_short_ms;   /* what it shows is so much younger than the delay asks for, as after a checkpoint */
  uint64_t primary_heard_ms; /* since a primary last answered it; UINT64_MAX: none has */
  dw_hold hold;
  int hold_reached;
  uint32_t delayed_count; /* on any node: those of `members` that are delayed followers */
  uint64_t delayed_nodes[DW_STATUS_MAX_MEMBERS];
  char copy_of[256]; /* "HOST:DIR", if this directory is known to be a copy that has kept that one's identity (docs/operations/backup/copying.md); or "" */
  char archive_loss[256];              /* what was deleted from the archive other than by retention; "" if nothing */
  char archive_maintenance_error[512]; /* why checking, merging or making a base backup keeps failing; "" if it works */
  uint64_t applied_time_ns;            /* applied_time_ms at full precision, as a hold or a restore needs it */
  /* Memory in use, by part, and the size to which each part may grow. */
  uint64_t memory_limit_bytes;                           /* dw_options.memory_bytes; 0: none */
  uint64_t cache_bytes, cache_limit_bytes;               /* the read caches, including record_cache_bytes */
  uint64_t write_buffer_bytes, write_buffer_limit_bytes; /* recent writes that are not yet in the store's files */
  uint64_t log_cache_bytes, log_cache_limit_bytes;       /* the newest part of the log */
  uint64_t write_queue_bytes, write_queue_limit_bytes;   /* writes that are not yet answered */
  char features[256]; /* the features that a node needs to read the data, separated by ", ", such as "membership"; or "" */
  /* The last promotion since dw_open by which this node replaced another primary; all 0 without one. Needs dw_options.on_role_change. */
  dw_failover last_failover;
  uint64_t catch_up_bytes_per_s; /* the limit of dw_options that is in effect; 0: none */
  uint64_t catch_up_sent_bytes;  /* sent under that limit, since open */
  uint32_t catch_up_limited;     /* the number of followers that the limit is slowing down */
} dw_status;

/* ---- life cycle ---------------------------------------------------------------------------- */

/* Rust, Go and other languages must call these three functions, with the size of their own struct.
 *
 * dw_options and dw_status grow at their ends. In C and C++, the macros at the end of this file pass the size for you. A newer
 * library does not touch what lies beyond that size, and uses the defaults for the options that the program does not know. An older
 * library returns DW_UNSUPPORTED if an option is set that it does not have, and sets such fields of a status to 0. A size that ends
 * before `log_arg` or `followers` is DW_INVALID. */
DW_API void dw_options_init_sized(dw_options *, size_t size);
DW_API int dw_open_sized(const char *dir, const dw_options *, size_t size, dw_engine **);
DW_API int dw_status_get_sized(dw_engine *, dw_status *, size_t size);

/* Fills in the defaults named above.
 * OUTSIDE C AND C++, CALL dw_options_init_sized: the exported symbol leaves the fields after `log_arg` uninitialized. */
DW_API void dw_options_init(dw_options *);

/* Opens DIR (made if missing, for its owner alone; parent must exist), recovers, starts threads and listeners. A damaged log is
 * repaired from `primary`, `repair_from` or `peers` first, if they have its blocks; that may take a minute.
 * Writes that were answered DW_OK are readable when it returns, at a node that was the primary and still is. One exception: a
 * DW_SYNC write whose answer came just before a crash looks like one that followers never confirmed. It, and what was written
 * behind it, shows once they acknowledge it again; until then DW_STRONG and DW_SETTLED reads wait for it. Where such a crash
 * left DW_SEMI_SYNC writes `peers` are asked whether there is a newer primary; for one that is silent that takes peer_timeout_ms.
 * Errors: DW_LOCKED, DW_CORRUPT (names file, offset, LSN, and what was tried), DW_UNSUPPORTED (newer format; a forked child),
 * DW_INVALID (an option, or DIR is not a dabbawal directory and not empty), DW_IO (a port in use...),
 * DW_DIVERGED (the log is of another cluster or history than the store), DW_NO_SPACE, DW_NO_MEMORY.
 *
 * OUTSIDE C AND C++, CALL dw_open_sized. The exported symbol dw_open, which bindgen, cgo, dlsym and function pointers use, gets no
 * struct size. It IGNORES every option after `log_arg`, including tls, archive and memory_bytes. See docs/examples/open_sized.rs
 * and docs/examples/open_sized.go. */
DW_API int dw_open(const char *dir, const dw_options *, dw_engine **);

/* Opens DIR for reading only: for reports, checks, exports. Also beside a dw_engine that has it open, in another
 * process or in this one; on media that can't be written; and what a crash has left, as dw_open would find it.
 * Nothing in DIR changes: no lock, no repair, no file. Nothing listens, and no thread of the engine's runs.
 *
 * It shows one point, and stays there until dw_close; to see more, open again. Of the writer, that is everything
 * which was answered DW_OK before the call, batches whole, perhaps some of what came during it, and nothing that is
 * in doubt. That writes have the acknowledgements of followers a running writer notes for readers within 50 ms, if
 * its disk is not busy: where the log ends in writes that wait for them, the call takes 0.1 s longer for that.
 *
 * What reads works, as on a follower that follows nobody: DW_EVENTUAL, and DW_SESSION up to dw_status.applied_lsn;
 * other levels, and later LSNs, are DW_STALE at once. What writes, or changes a role, is DW_READ_ONLY. Of the
 * options block_cache_bytes, log and log_arg count; `log` is called by the thread that opens.
 *
 * Memory: besides the cache what the writer had not put into files yet, its memtable_bytes and a little, or what a
 * crash left of it. Each table file is held open, one for 64 MiB or less; those that the writer removes meanwhile
 * take space on the disk until dw_close.
 * Errors: DW_NOT_FOUND (no DIR, or an empty one), DW_INVALID (it is not a dabbawal directory), DW_CORRUPT (names
 * file, offset, LSN; nothing is served), DW_UNSUPPORTED, DW_IO, DW_NO_MEMORY (or descriptors: ulimit -n). */
DW_API int dw_open_read_only(const char *dir, const dw_options *, dw_engine **);

/* Before dw_close, where other threads may be waiting: writes, dw_wait, a dw_promote or dw_follow that waits and reads that
 * wait are answered at once (DW_CLOSED, in doubt if logged; DW_STALE), later writes and changes of role are refused with
 * DW_CLOSED. Reads that need not wait go on.
 * Then join those threads and call dw_close. */
DW_API void dw_stop(dw_engine *);

/* Syncs the log, stops threads, frees. Pending writes answer DW_CLOSED (in doubt if logged): dw_drain lets them end first. No call may begin any more; those
 * that run are answered first, as after dw_stop, and waited for. Iterators and snapshots that are left end: they answer as one
 * that is not valid, with DW_CLOSED as the reason, what they showed is gone, and they are still to be destroyed, at any
 * time. So the directory is free when this returns, in whatever order a garbage collector goes. Not from a callback.
 * Returns the first error met; the handle is gone in any case. */
DW_API int dw_close(dw_engine *);

/* ---- roles --------------------------------------------------------------------------------- */

typedef struct {
  int force;            /* be content with the promises that come, and with a log that may lack acknowledged writes */
  int handover;         /* the primary lives: it pauses its writes until this node has everything, then is fenced. It answers
                           all logged writes first, so none is left in doubt. Writes that wait meanwhile are not done, or go on if
                           this fails. DW_NOT_FOUND: no primary answers */
  uint64_t max_lag_ms;  /* refuse if this node's data is staler than that, or of unknown age; 0: any age will do.
                           `force` overrides it, and a handover catches up first */
  uint32_t timeout_ms;  /* for all of it; 0: 5000 */
  uint32_t min_term;    /* the new epoch's term is at least this: a coordinator was told so, and may know of terms that no node in
                           reach knows; 0: the next one of what the nodes know */
} dw_promote_options;

/* Follower -> primary, without closing: iterators and readers stay. Asks `peers` for what they have, then for the promise to
 * follow and acknowledge no older epoch, and begins a new epoch once nodes - acks of them (this one included) have
 * promised and nobody among them has a longer log. An old primary that promises, or hears of it later, answers DW_FENCED.
 * If the primary answers and the cluster could take no writes without it, as in a sync pair, a handover is tried first.
 * NULL options: the defaults. Blocks; any thread, one at a time. DW_OK also means that the epoch's record is durable here.
 * Errors: DW_INVALID (a primary already, no data yet, no peers and not forced), DW_STALE (max_lag_ms, or somebody has more:
 * the message says who and by how much), DW_NOT_ENOUGH_FOLLOWERS (too few promises), DW_FENCED (somebody else was faster),
 * DW_TIMEOUT, DW_LOCKED (another one is under way), DW_IO, DW_CLOSED. After an error the node follows again as before. */
DW_API int dw_promote(dw_engine *, const dw_promote_options *);

/* Lets a follower with apply_delay_ms stop at a point, in place of the hold that it had; NULL or DW_HOLD_NONE releases it. The hold is on
 * disk when this returns, and dw_status.hold_reached says when the node has come to it. Its log goes on growing. A held node refuses
 * promotion and checkpoints. Any thread; waits for the batch that is being applied.
 * Errors: DW_STALE (too late: the message says what it shows), DW_INVALID (no delayed follower), DW_READ_ONLY, DW_CLOSED; DW_IO and
 * DW_NO_SPACE: the new hold was not saved; docs/reference/c-api/cluster.md says which hold is then in effect. */
DW_API int dw_hold_at(dw_engine *, const dw_hold *);

/* Follows `primary` ("host:port", copied) from now on; NULL: nobody, acknowledge nothing, serve what is there. A primary becomes a
 * follower: writes that are not answered yet end with DW_FENCED, in doubt if they were logged; asynchronous ones that have
 * their answer may be called back a moment after this returns. What such a log holds beyond the new primary's history is
 * dealt with when they meet. Any thread. DW_INVALID (not an address; this node itself, or one that follows it: nobody would
 * be the primary), DW_CLOSED; DW_IO, DW_NO_SPACE: a primary could not
 * note that it follows, and goes on; after NULL it stays fenced: ask again. Also DW_LOCKED (another role change is in
 * progress), DW_READ_ONLY (opened read-only) and DW_INVALID (opened without `listen`, `primary` and `peers`). */
DW_API int dw_follow(dw_engine *, const char *primary);

/* dw_follow for a node that has applied what `primary` lacks (it was refused with DW_DIVERGED): its data gives way.
 * First what only this node has is written to DIR/diverged, durably; then it takes a checkpoint of the primary, reusing
 * those of its own files that are the same; its old data is served until the switch. NULL: the primary that it follows
 * already. A node that turns out to have nothing of the kind follows as with dw_follow. Returns once following has
 * begun; the rest is seen in dw_status_get. A crash on the way leaves the node as it was: ask again (auto_rejoin does).
 * Any thread. Errors: as dw_follow; DW_INVALID also if NULL was given and nobody is followed. */
DW_API int dw_rejoin(dw_engine *, const char *primary);

/* ---- writing (primary) --------------------------------------------------------------------- */

/* On DW_OK the write is logged, as durable and acknowledged as asked, and visible to reads here.
 * `lsn` (may be NULL) is always written: the LSN if the write was logged or may have been, else 0.
 * Errors: DW_READ_ONLY, DW_INVALID, DW_NO_SPACE, DW_NO_MEMORY, DW_NOT_ENOUGH_FOLLOWERS (all: certainly not done);
 * DW_TIMEOUT, DW_FENCED, DW_CLOSED, DW_IO: in doubt if an LSN came with it, certainly not done if it is 0. After DW_TIMEOUT ask
 * again with dw_wait. After DW_FENCED the write survives only if the next primary has it. After DW_CLOSED and DW_IO
 * the next dw_open finds the write or does not. While the store has an error of
 * its own writes are refused with it (DW_NO_SPACE, DW_IO, DW_CORRUPT, LSN 0) until it takes them again. If it does not by
 * itself the engine opens it anew, at first after a second, then after longer pauses, up to a minute; reads go on. */
DW_API int dw_put(dw_engine *, const dw_write_options *, const void *key, size_t klen, const void *val, size_t vlen,
                  dw_lsn *lsn);
DW_API int dw_delete(dw_engine *, const dw_write_options *, const void *key, size_t klen, dw_lsn *lsn);

/* A batch is applied wholly or not at all, in the order of its operations. It copies keys and values, may be written
 * any number of times and belongs to no engine. NULL: no memory. */
DW_API dw_batch *dw_batch_create(void);
DW_API void dw_batch_destroy(dw_batch *);
DW_API void dw_batch_clear(dw_batch *);           /* empty again; keeps its memory */
DW_API uint32_t dw_batch_count(const dw_batch *); /* operations in it */
/* DW_INVALID (a size is out of the limits above), DW_NO_MEMORY: the batch is as it was. Deleting a key that is not
 * there is no error. A value of 0 bytes may be NULL. */
DW_API int dw_batch_put(dw_batch *, const void *key, size_t klen, const void *val, size_t vlen);
DW_API int dw_batch_delete(dw_batch *, const void *key, size_t klen);

/* One commit, one LSN. An empty batch is DW_OK with LSN 0 and nothing logged. A large one may have to wait for the store before
 * timeout_ms begin: as in dw_write_async. */
DW_API int dw_write(dw_engine *, const dw_write_options *, const dw_batch *, dw_lsn *lsn);

/* Called once per accepted dw_write_async, from an engine thread, one at a time: be brief (applying may wait for you) and
 * do not call blocking dw_ functions; dw_write_async may be called, it does not block there. Those that succeed come in
 * LSN order, except that a write at level DW_ACK_APPLIED may come after later ones that wait for less. rc and lsn as
 * dw_write would return them; dw_last_error() gives the detail. */
typedef void (*dw_commit_fn)(void *arg, int rc, dw_lsn lsn);

/* Queues a copy of the batch and returns. DW_OK: `fn` will be called exactly once. Any other code: it will not. Blocks
 * while the queue is full, or while answers worth 64 MiB wait for callbacks (push-back: hold no lock here that they take),
 * for timeout_ms at the most: then it returns DW_TIMEOUT, and nothing was queued.
 * It never drops an accepted write. A batch of 256 KiB and more is compressed here, and waits here while the store has no room for it, for
 * timeout_ms at the most, which begin anew once it is queued. An empty batch is answered in this thread, before it
 * returns. Errors: DW_INVALID, DW_READ_ONLY, DW_NOT_ENOUGH_FOLLOWERS, DW_NO_MEMORY, DW_CLOSED, and the store's, as
 * above. */
DW_API int dw_write_async(dw_engine *, const dw_write_options *, const dw_batch *, dw_commit_fn fn, void *arg);

/* dw_write_async for threads that must not wait, such as event loops: where that waits for room this returns DW_WOULD_BLOCK, and
 * `fn` will not be called. It waits for no disk, no follower and no callback, in callbacks neither.
 * When to try again: as soon as `fn` of any write has been called. Let it wake the loop (an eventfd, uv_async_send), since it runs in
 * another thread, perhaps before this returns. If none of yours is on its way others have filled the queue: try again some
 * milliseconds later. */
DW_API int dw_write_try(dw_engine *, const dw_write_options *, const dw_batch *, dw_commit_fn fn, void *arg);

/* Waits until every write that was accepted before this call, by any thread, is answered and its callback has returned; each has its
 * own result. Writes that come meanwhile are taken as always, and not waited for. So to end without losing any: write no
 * more, dw_drain, dw_close. timeout_ms 0: only looks. DW_OK, DW_TIMEOUT (the message says how many are left; they go on),
 * DW_INVALID (called by a callback, which would wait for itself). */
DW_API int dw_drain(dw_engine *, uint32_t timeout_ms);

/* Makes what DW_DURABILITY_OS writes left to the kernel survive a power cut now, instead of within sync_interval_ms: on DW_OK the log
 * is on this node's disk up to *synced (may be NULL), which includes every write that was answered before this call. Waits for
 * the disk; threads that call it at once share a sync. Any node. Errors: DW_IO, DW_CLOSED (the log has stopped: open it anew),
 * DW_READ_ONLY (dw_open_read_only). */
DW_API int dw_sync(dw_engine *, dw_lsn *synced);

/* Waits until `lsn` of this engine's present epoch is committed and has the acks that the options ask
 * for (timeout_ms included), and applied here. On a follower: until it is applied. If the options set DW_DURABILITY_DISK, it
 * also syncs the log, with the errors of dw_sync. DW_OK, DW_TIMEOUT (still in doubt),
 * DW_NOT_FOUND (never logged here), DW_FENCED (in doubt: this primary is fenced, or has become a follower while it
 * was waited for), DW_INVALID, DW_CLOSED. */
DW_API int dw_wait(dw_engine *, dw_lsn lsn, const dw_write_options *);

/* ---- reading (any node) -------------------------------------------------------------------- */

/* DW_OK, DW_NOT_FOUND, DW_STALE (the message says staleness and bound), DW_INVALID, DW_IO, DW_CORRUPT, DW_NO_MEMORY.
 * Works on after the log or the store has stopped taking writes. */
DW_API int dw_get(dw_engine *, const dw_read_options *, const void *key, size_t klen, dw_value *);
DW_API void dw_value_release(dw_value *); /* any thread, once; may come after dw_close */

/* dw_get into memory of the caller's: at most `cap` bytes of the value, from its beginning. *vlen is its whole length, which may
 * be more: then there is a larger buffer to be brought, and the next call may find another value. Nothing is allocated,
 * and nothing is to be released. buf may be NULL if cap is 0. Errors: as dw_get's; then *vlen is not written, nor is buf. */
DW_API int dw_get_into(dw_engine *, const dw_read_options *, const void *key, size_t klen, void *buf, size_t cap,
                       size_t *vlen);

/* n gets at one consistent point: no commit is seen in part, nor one without those before it. Key i is keys[i], of klens[i]
 * bytes; a key may be named more than once. The consistency is waited for once, for all of them. DW_OK: rcs[i] is DW_OK, and
 * values[i] the caller's to release, or DW_NOT_FOUND, and values[i] is empty: to release it does nothing. With any other code
 * nothing is to be released, and values and rcs hold nothing of use. All values are in memory at once. n may be 0.
 * Errors: as dw_get's, without DW_NOT_FOUND. */
DW_API int dw_get_many(dw_engine *, const dw_read_options *, size_t n, const void *const *keys, const size_t *klens,
                       dw_value *values, int *rcs);

/* A snapshot is one consistent point to which several reads go, from any threads: what was applied here when it was made, which
 * is all up to dw_snapshot_lsn and nothing behind it. The consistency is met at _create. It stays as it is when the store is
 * opened anew or replaced by a checkpoint. While it is open nothing is freed on disk that it can see: what has been
 * overwritten or deleted since stays there as well, in memory up to about memtable_bytes, and of a store that has been
 * replaced all of its files. So keep one for seconds or minutes, not for days. Errors of _create: as dw_get's, without
 * DW_NOT_FOUND. */
DW_API int dw_snapshot_create(dw_engine *, const dw_read_options *, dw_snapshot **);
/* No other thread may be in a call with it. Iterators and values that came from it stay. */
DW_API void dw_snapshot_destroy(dw_snapshot *);
DW_API dw_lsn dw_snapshot_lsn(const dw_snapshot *);
/* As dw_get. */
DW_API int dw_snapshot_get(dw_snapshot *, const void *key, size_t klen, dw_value *);

/* An iterator sees one consistent point: the applied state when it was made. Keys are in byte order.
 * _key and _value are valid until the iterator moves; while it is not _valid they are NULL, with length 0. A new iterator is not valid until
 * one of the seeks; a step of one that is not valid does nothing. When it is not valid any more, ask _status: DW_OK
 * means the end. It stays as it is, and so do values, when the store is opened anew or replaced by a checkpoint; what it
 * holds of the old one's files goes from the disk with it. Errors of _create: as dw_get's, without DW_NOT_FOUND. */
DW_API int dw_iter_create(dw_engine *, const dw_read_options *, dw_iter **);
/* Such an iterator, but for it there are no keys outside of the range (copied; NULL: all keys): the seeks find the first or last
 * one inside, and a step over its end ends the iteration, without a look at what lies behind. So what has been deleted there
 * costs nothing. */
DW_API int dw_iter_create_range(dw_engine *, const dw_read_options *, const dw_range *, dw_iter **);
/* ... outside of the keys that begin with these bytes (copied). len 0: all keys. */
DW_API int dw_iter_create_prefix(dw_engine *, const dw_read_options *, const void *prefix, size_t len, dw_iter **);
/* ... at the snapshot's point. Any number of them, by any threads at once. */
DW_API int dw_snapshot_iter(dw_snapshot *, const dw_range *, dw_iter **);
DW_API void dw_iter_destroy(dw_iter *);
DW_API void dw_iter_seek(dw_iter *, const void *key, size_t klen); /* first key >= */
DW_API void dw_iter_seek_first(dw_iter *);
DW_API void dw_iter_seek_last(dw_iter *);
DW_API void dw_iter_next(dw_iter *);
DW_API void dw_iter_prev(dw_iter *);
DW_API int dw_iter_valid(const dw_iter *);
DW_API const char *dw_iter_key(const dw_iter *, size_t *klen);
DW_API const char *dw_iter_value(const dw_iter *, size_t *vlen);
DW_API int dw_iter_status(const dw_iter *); /* DW_OK, or why the iteration stopped */

/* ---- deadlines ------------------------------------------------------------------------------ */

/* Once the millisecond of its deadline is over a key is not there, for reads at any node, conditions and counters; the primary deletes
 * it later. A plain put takes the deadline away, an add keeps it. Snapshots and iterators judge when they are made, transactions at their
 * first read; to end is no write, so ask _if_present beside _if_unchanged. Times are ms since the Unix epoch by the primary's clock, as commits have it: docs/concepts/guarantees.md. */
#define DW_MAX_DEADLINE_MS 9223372036854775807u
DW_API uint64_t dw_now_ms(dw_engine *); /* as this node knows it; 0: it has never heard of a commit. Never blocks */

/* dw_batch_put of a value that ends at deadline_ms, or life_ms after its commit is logged: 1 to DW_MAX_DEADLINE_MS, else DW_INVALID. To
 * write it takes the cluster to format 2, with the errors that dw_batch_token names. */
DW_API int dw_batch_put_until(dw_batch *, const void *key, size_t klen, const void *val, size_t vlen, uint64_t deadline_ms);
DW_API int dw_batch_put_for(dw_batch *, const void *key, size_t klen, const void *val, size_t vlen, uint64_t life_ms);
/* One such put alone; lsn and other errors as dw_put's. */
DW_API int dw_put_for(dw_engine *, const dw_write_options *, const void *key, size_t klen, const void *val, size_t vlen,
                      uint64_t life_ms, dw_lsn *lsn);
/* dw_get, and the value's deadline, 0: it has none. The dw_value may be NULL. */
DW_API int dw_get_deadline(dw_engine *, const dw_read_options *, const void *key, size_t klen, dw_value *, uint64_t *deadline_ms);
DW_API uint64_t dw_iter_deadline(const dw_iter *); /* likewise; 0 also while it is not valid, and of a transaction's own writes */

/* ---- exact writes (primary) ----------------------------------------------------------------- */

/* What a write rests on can be asked for: it is looked at in the log's order, when the write's turn has come, with all that was logged
 * before, so nothing comes in between, at this primary or the next. If it does not hold nothing is written, and the answer is
 * DW_CONFLICT, once all is committed that it stands on. */

/* dw_get, and where it stood: `at` is written with DW_OK and DW_NOT_FOUND. */
DW_API int dw_get_at(dw_engine *, const dw_read_options *, const void *key, size_t klen, dw_value *, dw_point *at);
DW_API dw_point dw_snapshot_point(const dw_snapshot *); /* NULL: all 0 */
DW_API dw_point dw_iter_point(const dw_iter *);         /* likewise. The iterator may have seen more than that, never less */

/* Conditions of a batch, copied into it; all have to hold for it to be written, by whichever call. dw_batch_clear forgets them. A batch
 * may have nothing but conditions: DW_OK with LSN 0 says that they held.
 * _if_unchanged: nobody has written the key since `at`, a point that a read of any node of the cluster gave, or the epoch and LSN of
 * a write. The last changes are remembered, some hundred thousand of them while they are asked for: what was read long ago is
 * taken for changed. So after DW_CONFLICT read again, and try again. Errors as dw_batch_put's. */
DW_API int dw_batch_if_absent(dw_batch *, const void *key, size_t klen);
DW_API int dw_batch_if_present(dw_batch *, const void *key, size_t klen);
DW_API int dw_batch_if_value(dw_batch *, const void *key, size_t klen, const void *val, size_t vlen);
DW_API int dw_batch_if_unchanged(dw_batch *, const void *key, size_t klen, const dw_point *at);

/* Counters are numbers of 64 bits, stored as decimal text ("-5"), so plain puts set them and plain gets read them. A key that is not
 * there counts as 0.
 * An add happens where it was called: it sees the puts, deletes and adds before it in its batch. Beyond the bounds (NULL: there are
 * none) or the range of 64 bits the answer is DW_CONFLICT, nothing of the batch is done, and the message says where the counter stands;
 * DW_INVALID: the value is no such number. Steps do not wait for each other's commit: in sync mode many of them share a round trip.
 * dw_batch_count does not count adds. Errors of dw_batch_add: as dw_batch_put's, and DW_INVALID for more than DW_MAX_ADDS. */
typedef struct {
  int64_t min, max; /* what it may come to stand at, both included */
} dw_bounds;
#define DW_MAX_ADDS 200u /* of one batch */
DW_API int dw_batch_add(dw_batch *, const void *key, size_t klen, int64_t delta, const dw_bounds *);
/* One add alone. value (may be NULL): where the counter stands now, also if the write is in doubt, then it does so once that commits; with
 * DW_CONFLICT where it stood and stays. After other errors it is not written. lsn and errors: as dw_put's. */
DW_API int dw_add(dw_engine *, const dw_write_options *, const void *key, size_t klen, int64_t delta, const dw_bounds *, int64_t *value,
                  dw_lsn *lsn);
/* After a write with adds, in the thread that it was answered to or in the callback that got it: the numbers that they have come to, in
 * their order; at most `cap` of them, and of a batch the first DW_MAX_ADDED. Returns how many there are. After a DW_CONFLICT of an add
 * the last one is what stands in its way; the message says which add that was. */
#define DW_MAX_ADDED 16u
DW_API uint32_t dw_added(int64_t *values, uint32_t cap);

/* A write's name, 16 bytes: when it was made, in ms since the Unix epoch, 48 bits, the highest first, then random ones (UUID version 7). */
typedef struct {
  uint8_t bytes[16];
} dw_token;

/* A new one, by this machine's clock. Needs no engine. DW_IO: there are no random numbers. */
DW_API int dw_token_make(dw_token *);
/* Names the write, so that it happens once however often it is sent: the same token again, at this primary or a later one, after a time-out, a crash or
 * a failover, does nothing, and answers what the first one was answered, with its LSN and what its counters had come to (dw_added); while that one is pending it waits for it, with its own
 * options, but for the durability: that is the first one's. What stands in the batch is not compared. A write that is refused leaves its token free.
 * Make the token once, keep it with what it pays, and try until there is an answer. Tokens are remembered for token_ms: an older one that is not
 * known is DW_STALE, since nobody can tell whether it was written; so is one of a time more than an hour ahead of the cluster's.
 * The cluster goes over to format 2 with the first one (dw_upgrade_finish), hence DW_UNSUPPORTED where a node does not read that, and, of calls
 * that do not wait, DW_WOULD_BLOCK while earlier writes are in doubt. DW_INVALID: it is no UUID of version 7; DW_NO_MEMORY. */
DW_API int dw_batch_token(dw_batch *, const dw_token *);
/* What became of the write or reservation with this token? DW_OK: it is committed, with this LSN (may be NULL). DW_NOT_FOUND: it never happened, and can't any
 * more: this very answer is written down, and a first try that comes late is DW_CONFLICT. DW_STALE: too old, nobody can tell. Others as
 * dw_write's: not known yet, ask again; an LSN says that it is in the log, and in doubt. At the primary, any number of times. */
DW_API int dw_outcome(dw_engine *, const dw_write_options *, const dw_token *, dw_lsn *lsn);

/* Takes `amount`, 1 or more, of a counter for hold_ms: whoever confirms in time keeps it, what is cancelled or not confirmed goes back by
 * itself, about a tenth of a second after its time, at this primary or the next. Never more is given out than there is.
 * The amount goes back only to the counter that it was taken from: not if that was deleted, has expired or was replaced by a put. Restock with dw_add.
 * `id` names the reservation, a new one for each. It also makes all three calls safe to repeat, also after a time-out, a crash or a
 * failover: what was done once is answered as then, with its LSN, and not done again.
 * _reserve: DW_CONFLICT: there is not so much; dw_added says what there is, with DW_OK what is left. DW_INVALID also: the counter is no number, or has a deadline;
 *   the id is no UUID of version 7, or has reserved something else. DW_STALE: the id's time is more than a day ago, so it may have been used
 *   and forgotten, or more than an hour ahead. DW_UNSUPPORTED: needs format 2 of all nodes (dw_upgrade_finish), to which it takes the cluster.
 *   DW_CONFLICT or DW_STALE also if dw_outcome has given the id up.
 * _confirm: DW_CONFLICT: it was cancelled, or its time is over, whether the amount has gone back yet or not.
 * _cancel: DW_CONFLICT: it was confirmed. One whose time is over is cancelled as well as any.
 * Both: DW_NOT_FOUND: there is none, or it has ended more than a day ago. Time is the commits', not this machine's clock.
 * lsn and other errors: as dw_put's. */
#define DW_MAX_HOLD_MS 315360000000u /* ten years */
DW_API int dw_reserve(dw_engine *, const dw_write_options *, const dw_token *id, const void *key, size_t klen, int64_t amount,
                      uint64_t hold_ms, dw_lsn *lsn);
DW_API int dw_confirm(dw_engine *, const dw_write_options *, const dw_token *id, dw_lsn *lsn);
DW_API int dw_cancel(dw_engine *, const dw_write_options *, const dw_token *id, dw_lsn *lsn);

/* After a DW_CONFLICT, in the thread that it was returned to or in the callback that got it: which condition failed, in the order in which
 * they were added, from 0 on. UINT32_MAX: none. */
DW_API uint32_t dw_failed_condition(void);

/* Transactions. Reads go to one point, that of the first one, and see what the transaction itself has written. The commit is one write,
 * and happens only if nobody has written in the meantime what was read, keys included that came to be in a range that was looked
 * through: transactions are serializable. Nobody waits for one, nor has to clean up after one that is never ended; until it is
 * destroyed or the engine is closed it costs what a dw_snapshot does. A transaction, and the iterators that come from
 * it, belong to one thread at a time. */
/* ro: as of dw_snapshot_create, for the first read, which may answer with its errors. Needs neither disk nor log. */
DW_API int dw_txn_begin(dw_engine *, const dw_read_options *, dw_txn **);
/* As dw_get. */
DW_API int dw_txn_get(dw_txn *, const void *key, size_t klen, dw_value *);
/* As dw_snapshot_iter, with the writes that were made before it; not those that come later. What it passes has been read, from where
 * a seek began; what it was not moved to has not. */
DW_API int dw_txn_iter(dw_txn *, const dw_range *, dw_iter **);
/* As dw_batch_put and dw_batch_delete. */
DW_API int dw_txn_put(dw_txn *, const void *key, size_t klen, const void *val, size_t vlen);
DW_API int dw_txn_delete(dw_txn *, const void *key, size_t klen);
/* What it is going to write, for the other dw_batch_ functions: a token, conditions, adds, which its own reads do not see. The
 * transaction's: not to be destroyed or written. One that repeats an earlier one's token is answered as that was, whatever it read. */
DW_API dw_batch *dw_txn_batch(dw_txn *);
/* As dw_write, and it ends with DW_OK, DW_CONFLICT (begin another one and read again) and an LSN; after any other answer nothing was
 * done, and it can go on or be committed again. One that writes nothing is DW_OK with LSN 0, on any node, whatever others have
 * written. Destroy it in any case. */
DW_API int dw_txn_commit(dw_txn *, const dw_write_options *, dw_lsn *lsn);
/* As dw_write_async and dw_write_try. With DW_OK it has ended, and may be destroyed before it is answered. */
DW_API int dw_txn_commit_async(dw_txn *, const dw_write_options *, dw_commit_fn fn, void *arg);
DW_API int dw_txn_commit_try(dw_txn *, const dw_write_options *, dw_commit_fn fn, void *arg);
DW_API void dw_txn_destroy(dw_txn *); /* may come after dw_close */
/* After a commit has returned DW_CONFLICT, in the same thread or in its callback: returns 1 if what the transaction read may have
 * changed, so that a new one can succeed. Returns 0 if a condition, a bound or a token has refused the write. */
DW_API int dw_reads_changed(void);

/* Calls `fn` with a new transaction, and commits it if that is DW_OK; any other code comes back as it is, and nothing is done.
 * If the commit fails with dw_reads_changed, or `fn` asks for a retry by returning DW_CONFLICT, it begins again: at once, then after
 * pauses that grow, until timeout_ms are over (0: the engine's ack_timeout_ms). A condition or bound that does not hold is
 * DW_CONFLICT at once. So `fn` has to do again what it did, and leave everything else as it is. It neither commits
 * nor destroys. Errors: as dw_txn_commit's. */
typedef int (*dw_txn_fn)(void *arg, dw_txn *);
DW_API int dw_transact(dw_engine *, const dw_write_options *, dw_txn_fn fn, void *arg, dw_lsn *lsn);

/* ---- backups: docs/operations/backup/backups.md -------------------------------------------------------------- */

typedef struct {
  uint64_t bytes_per_s;   /* at most so much goes to the archive, on average; 0: no limit */
  uint64_t max_replay_ms; /* no base is made while the archive restores this node's data with less replay; 0: always */
  /* Called by the calling thread, a few times a second. total_bytes is 0 while the checkpoint is being made and read; left_ms is
   * UINT64_MAX while nobody can tell. A result other than 0 ends the backup with DW_CLOSED. May be NULL. */
  int (*progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms);
  void *progress_arg;
} dw_backup_options;

typedef struct {
  int made;            /* 1: there is a new base; 0: none was needed */
  dw_lsn lsn;          /* of the new base, or of the one that will do */
  uint64_t bytes;      /* of that base */
  uint64_t sent_bytes; /* of these, by this call: less than all if it went on with one that had not ended */
  uint64_t replay_ms;  /* about how long the archived log behind that base takes to replay */
} dw_backup_result;

/* Puts a consistent checkpoint of this node, primary or follower, into the archive at `url` (file:///DIR or s3://BUCKET/PREFIX), while
 * reads and writes go on. Blocks until it is there; after any error the archive restores what it did before, and the next call goes on
 * with what has arrived. result may be NULL. DW_INVALID (the URL; a follower that has no data yet), DW_READ_ONLY (opened for reading
 * only), DW_CLOSED, and DW_IO, DW_TIMEOUT, DW_NO_SPACE of the archive or of this node's disk. DW_CORRUPT: data in this
 * node's checkpoint or in the archive is damaged.
 * OUTSIDE C AND C++, CALL dw_backup_sized: the exported symbol will ignore the fields that later releases add. */
DW_API int dw_backup(dw_engine *, const char *url, const dw_backup_options *, dw_backup_result *result);
/* Both structs grow at their ends, as dw_options and dw_status do; a macro hands over their sizes. The plain name knows the fields up to
 * `progress_arg` and `replay_ms`. */
DW_API int dw_backup_sized(dw_engine *, const char *url, const dw_backup_options *, size_t options_size, dw_backup_result *result,
                           size_t result_size);

/* The time of a restored cluster that has deadlines or reservations stands at the restored moment: nothing ends. This lets it go on from
 * now, on all nodes and for good; where it does not stand it does no harm. It is a write at the primary, so lsn (may be NULL) and the
 * errors are those of dw_write: after one, ask again. */
DW_API int dw_go_on(dw_engine *, dw_lsn *lsn);

/* ---- asking -------------------------------------------------------------------------------- */

/* A snapshot of the node's state; never blocks on disk or network. DW_OK, but for DW_INVALID where something is NULL, or in a child.
 * OUTSIDE C AND C++, CALL dw_status_get_sized: the exported symbol does not write the fields after `followers`. */
DW_API int dw_status_get(dw_engine *, dw_status *);

/* Followers whose acknowledgements count for no write, because `peers` is set and they have not been found behind any address
 * in it: a promotion would not ask them. Name them in `peers`, on all nodes. Returns how many there are among
 * dw_status.followers; node_ids (may be NULL) gets at most `cap` of them. Never blocks on disk or network. */
DW_API uint32_t dw_uncounted_followers(dw_engine *, uint64_t *node_ids, uint32_t cap);

/* dw_status.followers has whoever is to follow this primary, connected or not: nodes that `peers` names, and any other that has
 * followed it (or the primary before it) within retain_ms. This takes one off at once that will not come again; no log is kept
 * for it any more. Ask all nodes that may be promoted. DW_NOT_FOUND (unknown here), DW_INVALID (it is connected, or stands in
 * `peers`). With TLS it also frees the id for a certificate of another name; then it is DW_OK for one that stands in `peers`, too.
 * Returns DW_READ_ONLY if the engine was opened read-only. */
DW_API int dw_forget(dw_engine *, uint64_t node_id);

/* What older releases can't read is written only once all nodes have said that they read it: the followers that are expected,
 * connected or not, and every node that `peers` names. Until then whatever needs it answers DW_UNSUPPORTED and names the node that
 * holds it up; then the cluster goes over by itself. This lets a primary go over now, whoever is missing: there is no way back, and a
 * node of an older release that is left stops where it is, with its data whole, until it is upgraded (docs/operations/deploy/upgrading.md).
 * It is a write, so lsn (may be NULL) and the errors are those of dw_write; besides DW_STALE: earlier writes are in doubt, ask
 * again; DW_NOT_ENOUGH_FOLLOWERS also: in sync mode, if too few nodes read it to acknowledge what comes next.
 * DW_OK with LSN 0: it was done already. */
DW_API int dw_upgrade_finish(dw_engine *, dw_lsn *lsn);

/* How the settings of this cluster's nodes differ that have to be the same on all (mode, acks, peers), in words that name the
 * nodes: text gets at most `cap` bytes with its terminator. Returns the whole length; 0: they do not, as far as this node
 * knows. Never blocks on disk or network. */
DW_API uint32_t dw_settings_differ(dw_engine *, char *text, uint32_t cap);

/* What is wrong with a node, most serious first; bits of what dw_problems returns. Later versions may know more. */
enum {
  DW_PROBLEM_LOG_STOPPED = 1 << 0,   /* the log or the store has stopped after an error: see to the disk, then open it anew */
  DW_PROBLEM_DISK_HANGS = 1 << 1,    /* the disk has not answered a call for seconds */
  DW_PROBLEM_STORE = 1 << 2,         /* the store refuses writes; it is tried, and opened anew, until it takes them */
  DW_PROBLEM_LOG_DAMAGED = 1 << 3,   /* applying waits for the log to be repaired from peers */
  DW_PROBLEM_DISK_FULL = 1 << 4,     /* writes are refused until there is space */
  DW_PROBLEM_FENCED = 1 << 5,        /* another node is primary, or is about to be */
  DW_PROBLEM_LEASE_OVER = 1 << 6,    /* a primary whose coordinator's lease has ended */
  DW_PROBLEM_FEW_FOLLOWERS = 1 << 7, /* sync mode: writes are refused until more followers connect */
  DW_PROBLEM_IN_DOUBT = 1 << 8,      /* writes wait for followers that do not acknowledge, and end in doubt */
  DW_PROBLEM_DEGRADED = 1 << 9,      /* semi-sync mode: writes are answered without their acknowledgements */
  DW_PROBLEM_REFUSED = 1 << 10,      /* a follower whose primary refuses it */
  DW_PROBLEM_NOT_FOLLOWING = 1 << 11, /* a follower that gets nothing: its own disk, the network, or nobody to follow */
  DW_PROBLEM_CLOCK = 1 << 12,        /* a primary whose wall clock is wrong: commits go by other clocks */
  DW_PROBLEM_LOG_NEWER = 1 << 13,     /* a follower's log goes on with what only a newer release reads: upgrade this program */
  DW_PROBLEM_CERTIFICATE = 1 << 14,   /* a warning: its certificate ends within 30 days or has, is revoked, or new files can't be taken */
  DW_PROBLEM_ARCHIVE_GAP = 1 << 15,   /* the archive could not restore the newest commits, until a base has been made */
  DW_PROBLEM_ARCHIVE_BEHIND = 1 << 16, /* commits have been waiting to be archived for too long */
  DW_PROBLEM_ARCHIVE_LOSS = 1 << 17,   /* objects were deleted from the archive other than by retention */
  DW_PROBLEM_ARCHIVE_MAINTENANCE = 1 << 18, /* checking the archive, merging its objects or making a base backup keeps failing */
  DW_PROBLEM_REMOVED = 1 << 19, /* this node was removed from the cluster; it no longer replicates and cannot be promoted */
  DW_PROBLEM_STORE_DAMAGED = 1 << 20, /* a file of the store is corrupt or unreadable, so reads of some keys fail */
  DW_PROBLEM_COMMIT_STALLED = 1 << 21, /* a primary's writes have made no progress for 5 s, and no other problem explains it */
  DW_PROBLEM_KEYS_SUSPENDED = 1 << 22 /* this node runs on a copy, and serves no keys while it may lack an erasure */
};

/* Returns the bits of all that is wrong, 0: nothing. text (may be NULL) gets the reasons, most serious first, at most `cap` bytes
 * with the terminator. Never blocks on disk or network. */
DW_API uint32_t dw_problems(dw_engine *, char *text, uint32_t cap);

/* Could another node be promoted if the primary were lost now, as far as this node knows? 1: it could; 0: it could not;
 * -1: `peers` is not set, so nobody can be asked, and only a forced promotion helps. text (may be NULL) begins with
 * "ready", or says what stands in the way; at most `cap` bytes with the terminator. Behind "ready" it says which
 * acknowledged writes may be missing then: those that waited for too few followers for a promotion to be sure to find
 * them, if the settings or writes of the last minute or two ask for so few. Ask the primary or a follower of it; never
 * blocks on disk or network. */
DW_API int dw_failover_ready(dw_engine *, char *text, uint32_t cap);

/* "DW_TIMEOUT" etc.; "DW_UNKNOWN" for a number that is none of them. Static. */
DW_API const char *dw_rc_name(int rc);

/* This thread's detail of the last call that failed, "" if none. Valid until the next failing call. */
DW_API const char *dw_last_error(void);

/* Call it after a call that changes something has failed on this thread, or in a commit callback that got an error.
 * Returns 1 if the change is in doubt, which means that it may still take effect, and 0 if it was not done. `lsn` may
 * be NULL. It receives the LSN to pass to dw_wait, or 0 if there is none. Use this function instead of reading the
 * text of dw_last_error, which can change between releases. */
DW_API int dw_last_in_doubt(dw_lsn *lsn);

/* "0.2.0" of the library at run time. Static. */
DW_API const char *dw_version(void);

/* See dw_options_init_sized. */
#define dw_options_init(options) dw_options_init_sized((options), sizeof(dw_options))
#define dw_open(dir, options, engine) dw_open_sized((dir), (options), sizeof(dw_options), (engine))
#define dw_backup(engine, url, options, result) \
  dw_backup_sized((engine), (url), (options), sizeof(dw_backup_options), (result), sizeof(dw_backup_result))
#define dw_status_get(engine, status) dw_status_get_sized((engine), (status), sizeof(dw_status))

#ifdef __cplusplus
}
#endif
#endif
