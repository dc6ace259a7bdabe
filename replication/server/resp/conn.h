/* A client connection: its state, its input and its output.
 *
 * A connection belongs to one event loop for its whole life. Only that loop's thread uses it, so it has no lock. The
 * few fields that other threads use say so.
 *
 * Replies leave in the order of the commands. Writes go to the engine without waiting for each other. Each write stays
 * in the connection's queue until it is answered, and only the head of the queue may reply, so an early failure never
 * overtakes an earlier write that still waits for followers. A read that is followed by more writes joins the queue
 * (exec/pipeline_reads.c). Other commands wait until the queue is empty (BLOCK_WRITES). In both cases a pipelined GET
 * sees the SETs before it. */
#ifndef DW_RESP_CONN_H
#define DW_RESP_CONN_H

#include <stdatomic.h>
#include <sys/queue.h>
#include <uv.h>

#include "dabbawal.h"
#include "engine/admission/admission.h"
#include "engine/store/write_pacing.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/commands/watch.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/io/cold_keys.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/protocol/discard.h"
#include "replication/server/resp/pubsub/message_id.h"
#include "replication/server/resp/reply_mode.h"
#include "replication/server/resp/shards/command_slots.h"
#include "replication/server/security/preauth.h"

#define CONN_INFLIGHT_MAX 1024u    /* entries in one connection's queue */
#define IN_CHUNK 65536u            /* bytes that are read from the socket at a time */
#define PREAUTH_COMMAND_BYTES 4096 /* the largest command that is accepted before authentication */

struct resp_loop;
struct resp_server;

struct conn_input {
  struct buf buf;
  size_t used;     /* bytes at the start of buf that have been processed */
  size_t reserved; /* bytes of the memory budget that buf may grow into; 0: none */
  bool pinned;     /* a worker is reading buf, so it must not move or change */
  bool reading;    /* libuv is reading from the socket */
  bool eof;        /* the client has closed its side */
  struct resp_parser parser;
  bool parsed;             /* the parser holds a command that has not run yet */
  size_t parsed_bytes;     /* the size of that command */
  const char *parse_error; /* sent after the commands before it have been answered */
  struct resp_skip skip;   /* discards the rest of a refused command */
  uint64_t dropped;        /* bytes that have arrived since `quit` was set */
  size_t since_strong;     /* bytes that have arrived since the last wait for a strong read began */
  bool strong_met;         /* that wait has succeeded */
};

struct conn_output {
  struct buf buf;       /* replies that have not been given to the socket */
  struct buf encrypted; /* TLS records that have not been given to the socket */
  size_t sending;       /* bytes given to the socket, plus those in `buffered` */
  struct {              /* replies that come after the current socket write and before buf */
    struct out_write *head, *tail;
    size_t bytes;
  } buffered;
  struct { /* conn_unread_replies.c */
    LIST_ENTRY(conn) link;
    bool watched;           /* the connection is in the loop's list */
    bool stopped;           /* the client does not read, so its replies are buffered */
    size_t queued;          /* 1 + the bytes in the socket at the last check; 0: a write has completed since */
    uint64_t full_since_ns; /* when buffering more replies became impossible; 0: it is possible */
  } unread;
  enum reply_mode mode; /* CLIENT REPLY */
  size_t pushed;        /* unless that is REPLY_ON: the bytes at the start of buf that are sent all the same */
  bool stalled;         /* commands wait until replies have been sent */
  bool dirty;           /* the connection is in the loop's list of connections to flush */
  struct conn *dirty_next;
};

/* Writes in flight, and the replies that must not overtake them (exec/write.h). */
struct conn_queue {
  struct pending_write *head, **tail;
  unsigned count;
  size_t bytes; /* of the replies in the queue */
  /* The remaining fields are reset to 0 when the queue becomes empty. */
  unsigned announced; /* namespace and first byte of a key whose expiry hint is stored (engine/expiry/ttl.h) */
  struct {
    size_t largest_write; /* bytes of the largest write that the queue has held */
    unsigned reads_ahead; /* reads in the input that are known to be followed by a write */
    bool failed;          /* an ordered read must be repeated, so no more commands may join the queue */
  } ordered;
};

struct conn_txn {
  bool open;           /* between MULTI and EXEC */
  bool aborted;        /* a command was refused, so EXEC will fail */
  bool refused;        /* MULTI was refused, so the commands that were meant for it are refused too */
  bool group;          /* DW.GROUP opened it, so no command may run after a refused one */
  struct buf commands; /* the queued commands, each as argc:u32 (length:u32 bytes)* */
  uint32_t count;
  uint64_t loads_began_ns; /* the SCRIPT LOADs of one EXEC share one time limit */
  struct watches watches;
};

/* What the connection's next command waits for. */
enum block {
  BLOCK_NONE,
  BLOCK_WRITES,    /* the connection's queue to become empty */
  BLOCK_ADMISSION, /* fewer writes in flight on the server */
  BLOCK_WORK,      /* a work item */
  BLOCK_KEYS,      /* a change of the keys that a blocking read waits for */
  BLOCK_WAIT,      /* followers or the disk, for WAIT and WAITAOF */
  BLOCK_READ,      /* the consistency that DW.READ ... WAIT asked for, or anything else that the timer retries */
  BLOCK_PACING,    /* its turn to write, while the store is behind or the primary is overloaded */
  BLOCK_MEMORY,    /* memory for the rest of the command, or for its reply */
  BLOCK_END        /* the client to disconnect; no more commands will run */
};

enum wait_kind {
  WAIT_FOR_ACKS,          /* WAIT */
  WAIT_FOR_FOLLOWER_SYNC, /* WAITAOF 0 */
  WAIT_FOR_LOCAL_SYNC     /* WAITAOF 1, which also waits for this node's disk */
};

struct conn_blocking {
  enum block reason;
  struct conn *line_prev, *line_next; /* BLOCK_ADMISSION: the loop's waiting line (exec/write_admission.h) */
  bool in_line;
  bool has_turn;                      /* the connection was taken from the line and has run commands since */
  struct conn *poll_prev, *poll_next; /* BLOCK_WAIT and later reasons: the list that the loop's timer checks */
  uint64_t deadline_ns;               /* for those reasons; UINT64_MAX: no limit, 0: not set */
  uint32_t wait_replicas;             /* BLOCK_WAIT */
  enum wait_kind wait_kind;           /* BLOCK_WAIT */
  struct work *work;                  /* BLOCK_WORK */
  struct paced_writer paced;          /* BLOCK_PACING */
  uint64_t delayed_since_ns;          /* since when overload has admitted no write of the current input, or 0 */
  bool admitted;                      /* admission control has accepted the next write */
  struct waiter *waiter;              /* the blocking command in progress (blocking/blocking.h), or NULL */
  atomic_int wait_state;              /* its enum wait_state; any thread */
};

struct conn_pubsub {
  struct subscriber *subscriber; /* NULL: the connection has no subscriptions */
  uint64_t behind_since_ns;      /* when the backlog of unread messages became large; 0: it is small */
  struct message_id id;          /* of the PUBLISH that is running, or of the open transaction */
  uint64_t ticket;               /* its replies wait for channels_are_sent; 0: they do not */
  uint64_t resumes_ms;           /* of a listener: from when it wants the backlog; 0: it has not sent RESUMES */
  bool awaits_repeat;            /* a router will send a message again, which later ones must not overtake */
  bool wants_gaps;               /* it has sent RESUMES GAPS */
};

/* The connection's share of --client-memory (conn_memory.h). All sizes are in bytes. */
struct conn_memory {
  size_t held;            /* what the server's budget counts for the connection */
  size_t wanted;          /* BLOCK_MEMORY: the total that the connection waits to hold */
  uint64_t wait_until_ns; /* 0: not set */
  size_t for_worker;      /* reserved for a reply or a batch that a worker builds */
};

/* The command that is running. This state survives HANDLE_LATER. */
struct conn_command {
  const struct cmd_spec *spec; /* NULL: the command is unknown */
  bool inner_rejected;         /* the command that DW.ONCE wraps did not reach its handler */
  uint64_t begun_ns;
  uint64_t first_try_ns;               /* 0 unless the command had to wait */
  bool answers_later;                  /* a write or a work item will reply and record the command's duration */
  struct buf noted;                    /* its arguments, for SLOWLOG, while a work item runs it */
  struct large_write *large_write;     /* the batch that a worker builds (exec/large_write.h), or NULL */
  struct large_read *large_read;       /* the reply that a worker has read (exec/large_read.h), or NULL */
  struct large_command *large_command; /* the result of running it on a worker (exec/large_command.h), or NULL */
  bool strong_done;                    /* DW.READ STRONG: the wait for the primary's commit_lsn has ended */
  int strong_rc;                       /* the result of that wait */
  bool monitored;                      /* MONITOR has shown the command */
  char strong_error[200];
};

/* Only used on a shard (shards/redirect.h). */
struct conn_cluster {
  struct used_slots used; /* by the command that is being dispatched or answered */
  bool reads_here;        /* the client has sent READONLY or DW.READ, so a follower serves its reads */
  bool is_cluster_client; /* it has sent READONLY or READWRITE, as only cluster clients do */
  bool asked_role;        /* it has sent ROLE, as Sentinel clients do */
  bool waits;             /* the command waits for its slot, or for a primary */
  uint64_t wait_until_ns;
};

struct conn {
  struct resp_server *s;
  struct resp_loop *l;
  uv_tcp_t tcp;
  struct conn *prev, *next; /* in the loop's list */
  uint64_t id, since_ns;
  char peer[DW_ADDRESS_BYTES];
  unsigned refs; /* one each for the handle, every queue entry, a work item and a socket write */
  bool closing, quit;
  uint64_t gap_epoch; /* of the dw_history when the client connected to the node or to its router */
  bool was_master;    /* this node has accepted writes at some time since the client connected */
  bool leave;         /* close after answering all received commands, so that the client looks for the primary again */

  /* Transport and authentication (accept.h) */
  bool needs_login; /* the client has not authenticated yet */
  bool heard;       /* its first bytes have been inspected */
  bool local;       /* it connected through the admin socket */
  struct unauthenticated unauthenticated;
  struct tls *tls; /* NULL: plain text */
  struct access access;

  /* Session state that commands set */
  enum resp_proto proto;
  unsigned db;
  dw_read_options read;
  enum { READ_BY_DEFAULT, READ_BY_POLICY, READ_BY_CLIENT } read_source; /* who has set `read` */
  dw_write_options write;
  bool bulk; /* DW.BULK */
  struct write_stream write_stream;
  dw_lsn last_lsn;
  bool routed;  /* the client is a router (DW.ROUTED) */
  bool repeats; /* the router may send writes that it has sent before */
  bool listens; /* it is a router's listener (router/pubsub/subscriptions.h); written under clients.mu */
  bool marked;  /* the listener has sent its first mark, which ends its setup */
  bool probes;  /* a router asks for this node's role on it; written under clients.mu */
  LIST_ENTRY(conn) monitor_link; /* in the loop's list, if shown.monitors is set */
  struct conn_tokens tokens;
  struct backup_checkpoint *backup; /* the checkpoint that DW.BACKUP serves, or NULL */
  struct open_export *slot_export;  /* that DW.SLOTS has opened, or NULL */
  struct feed_reader *feed;         /* the feed that DW.FEED has opened, or NULL */
  struct link_sender *link;         /* the source that DW.LINK PULL drives, or NULL */
  unsigned subcommand;              /* of the last command that has subcommands, for CLIENT LIST (subcommand_number) */
  bool asked_sentinel, asked_more;  /* the client has sent SENTINEL; it has sent a command that Sentinels lack */

  struct conn_input input;
  struct conn_output output;
  struct conn_queue queue;
  struct conn_txn txn;
  struct conn_blocking blocking;
  struct conn_pubsub pubsub;
  struct conn_memory memory;
  struct conn_command current;
  struct conn_prefetch prefetch;
  struct conn_cluster cluster;

  /* What other threads use (clients.h) */
  struct conn *all_prev, *all_next; /* guarded by clients.mu */
  bool listed;
  /* NULL: none. Written under clients.mu; the connection's own loop reads them without the lock. */
  char *labels[CLIENT_LABELS];
  struct {
    atomic_size_t input, output, multi_bytes;
    atomic_int multi; /* queued commands; -1: no transaction is open */
    atomic_int proto, db;
    atomic_int channels, patterns, sharded_channels; /* subscriptions */
    atomic_int command;                              /* the catalog_position of the last command; -1: none */
    atomic_bool blocked, monitors;
    atomic_uint_fast64_t active_ns; /* when the client last sent something */
  } shown;
  atomic_bool killed; /* asks the connection's loop to close it */
  /* notify/tracking.h; NULL: none. Another loop may create it, for REDIRECT. */
  _Atomic(struct tracker *) tracker;
};

/* ---- conn.c ---- */

dw_read_options conn_default_read(const struct resp_server *); /* the read options of a new connection */
void conn_drop(struct conn *);                                 /* closes the connection */
/* Tells a router to close its client, if the socket has room. The connection must then be closed. */
void conn_report_kill(struct conn *);
void conn_unref(struct conn *); /* the last reference frees it */
/* True if the client will send nothing more. Also works while so much input waits that the socket is not read. */
bool conn_ended(const struct conn *);
void conn_hear_no_more(struct conn *); /* stops reading from the socket for good */
void set_block(struct conn *, enum block);
void conn_resume(struct conn *); /* unblocks the connection and runs its next commands */
/* Call after appending replies. Closes the connection if a reply was lost for lack of memory. */
void conn_said(struct conn *);
void conn_dirty(struct conn *); /* schedules the connection for the next flush_dirty */
void flush_dirty(struct resp_loop *);
void flush_out(struct conn *);

/* ---- conn_encrypt.c ---- */

/* Returns the buffer to read TLS records into, given that the input buffer has `room` bytes free. */
uv_buf_t conn_tls_read_buffer(struct conn *, size_t room);
/* Decrypts into the input buffer. Returns 0, UV_EOF or another libuv error. */
int conn_tls_decrypt(struct conn *, const char *, size_t n);
/* Encrypts a part of `plain`, starting at *at, unless output.encrypted is already large. False: drop the connection. */
bool conn_tls_encrypt(struct conn *, const struct buf *plain, size_t *at);
/* Sends as much of output.encrypted as the socket takes at once. False: drop the connection. */
bool conn_tls_try_send(struct conn *);
void conn_tls_release_buffer(struct resp_loop *, struct buf *); /* releases a buffer of encrypted output */
void conn_tls_shutdown(struct conn *);                          /* ends the TLS session */

/* ---- conn_unread_replies.c ---- */

/* Call when replies stay unsent or more input arrives. If commands wait for those replies, a timer starts to check
 * whether the client reads. */
void unread_watch(struct conn *);
void unread_forget(struct conn *);           /* call when the connection closes */
void unread_progress(struct conn *);         /* call when a socket write has completed */
bool unread_may_buffer(const struct conn *); /* the client does not read, and there is memory for more replies */

#endif
