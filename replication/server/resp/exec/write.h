/* Writes in flight, and the queue that keeps a connection's replies in order (conn.h). All functions run on the
 * connection's event loop, except queue_committed. */
#ifndef DW_RESP_EXEC_WRITE_H
#define DW_RESP_EXEC_WRITE_H

#include "dabbawal.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/shards/command_slots.h"
#include "wal/base/status.h"

#define NOTED_BYTES 32u

struct job;
struct loaded_keys;
struct pubsub_item;
struct resp_loop;

/* The state of a read that is queued between writes (pipeline_reads.c). */
enum ordered_state {
  ORDERED_NONE,     /* the entry is not an ordered read */
  ORDERED_FINAL,    /* the entry has its result once it is done */
  ORDERED_FAILED,   /* the engine did not answer the read, so it is repeated on committed data */
  ORDERED_SNAPSHOT, /* the read has its snapshot, which a worker has yet to read */
  ORDERED_LSN       /* DW.LSN */
};

/* An entry in a connection's queue: a write in flight, or a reply that must not overtake earlier entries. */
struct pending_write {
  struct pending_write *next;      /* in the queue */
  struct pending_write *done_next; /* on the loop's stack of completed writes */
  struct conn *c;
  bool done;
  bool group;    /* its job is a router's group of writes (DW.GROUP) */
  uint16_t slot; /* as in struct dw_message */
  int rc;
  dw_lsn lsn;
  char *error; /* the message for rc; NULL if there was no memory for it */
  enum error_reason reason;
  struct used_slots used; /* by the command, on a shard */
  struct buf reply;       /* sent if rc is DW_OK; empty means +OK */
  bool publishes;         /* `reply` is a pubsub_item and its message_id, published when the entry reaches the head */
  size_t counted;         /* this entry's share of the connection's queue.bytes */
  struct job *job;        /* produces the reply; NULL if the reply already exists */
  struct loaded_keys *loaded; /* a reference to the keys that were loaded for the job; may be NULL */
  struct waiter *waiter;      /* set if the job may wait for keys (blocking/blocking.h) */
  enum resp_proto proto;
  struct write_token token;
  size_t bytes;
  size_t logged_bytes; /* the size of the operations that the job produced; set by the log leader */

  struct {
    enum ordered_state state;
    int verdict;           /* what the read returned to the log leader; 0: it has not run */
    size_t estimate;       /* the expected size of its reply, in bytes */
    uint32_t looks, hits;  /* keys read, and keys found */
    dw_snapshot *snapshot; /* owned; may be NULL */
  } ordered;

  /* For stats.c */
  const struct cmd_spec *spec;
  uint64_t begun_ns;
  size_t argc;                /* arguments after the command's name */
  size_t noted_n;             /* the length of the first of them */
  uint8_t noted[NOTED_BYTES]; /* its first bytes */
};

/* Writes `pairs` keys and values, starting at the first argument, without reading the old values. */
enum handled write_pairs(struct conn *, const struct cmd *, size_t pairs);
/* Writes argument `val` with an expiry time, without reading the old value. The command's key_command_fn must do the
 * same. */
enum handled write_until(struct conn *, const struct cmd *, size_t val, uint64_t deadline_ms);
/* Runs the job in log order and takes ownership of it. Call admission_request first. */
void write_job(struct conn *, struct job *, const struct cmd *, size_t bytes);
void writes_completed(struct resp_loop *);   /* call after a wake-up */
void writes_free_spares(struct resp_loop *); /* call when the loop has ended */

dw_batch *batch_take(struct resp_loop *); /* returns the loop's reusable batch, emptied; NULL: out of memory */
void batch_done(struct resp_loop *);      /* frees that batch; call after a large write */

void queue_reply(struct conn *, struct buf *reply);           /* takes ownership of the reply's memory */
int queue_message(struct conn *, const struct pubsub_item *); /* queues a copy of a PUBLISH; DW_OK or DW_NO_MEMORY */
void pending_keep_error(struct pending_write *);              /* stores this thread's error message and reason */
void queue_append(struct conn *, struct pending_write *);     /* takes ownership of the entry */
void queue_drain(struct conn *);                   /* sends the replies of the finished entries at the head */
void queue_committed(void *entry, int rc, dw_lsn); /* a dw_commit_fn; any thread */

#endif
