/* Everything that a data command (data_commands/) may use: its arguments, its reply, the database and the keys in
 * it. A data command never sees the connection, the event loop or the server, so it can run on any thread.
 *
 * To add a command, write a key_command_fn and list it in its file's command table, with run_write_command or
 * run_read_command as the handler (handlers.h). The same function then runs on its own, in a pipeline, in a
 * transaction and in a script, and is atomic in each case. The server has already checked the arity and the user's
 * permissions for the keys that the table names. The function may be run again from the start, so it must have no
 * effects other than through its context. If it returns DW_WRONG_TYPE, which it may do only before it has written
 * anything, its reply is replaced with a WRONGTYPE error. */
#ifndef DW_RESP_EXEC_COMMAND_CONTEXT_H
#define DW_RESP_EXEC_COMMAND_CONTEXT_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "engine/collections/collection.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/overlay.h"
#include "replication/server/resp/protocol/codec.h"

#define VALUE_FRAMING_BYTES 32u /* the most bytes that a reply has around one value */

/* The context of a command that names its keys. */
struct key_command {
  struct buf *reply;
  enum resp_proto proto;
  unsigned db;           /* the database that the functions below use; a command that changes it must restore it */
  uint64_t deadline_ms;  /* the expiry time of the key that was read last; 0: it has none, or does not exist */
  dw_lsn first_reserved; /* of the same key; see struct value_head */
  uint64_t read_ms;      /* likewise */
  uint8_t type;          /* of the same key: VALUE_BYTES, VALUE_HASH and so on */
  bool splits;           /* set around a put, to store the value in pieces unless the job changes it otherwise */

  /* The rest belongs to the executor (key_command.h). */
  struct job *job;        /* the job that the command is part of; set by job_run */
  dw_batch *out;          /* NULL: the command may not write */
  struct write_view *log; /* keys are read either in log order, through this view, or at `point` */
  struct engine_point *point;
  struct conn *c;         /* set only on the event loop: large replies ask this connection's memory budget */
  size_t room;            /* otherwise the reply may have this many bytes; 0: no limit */
  size_t bytes_needed;    /* the bytes that the reply needs; if this exceeds `room`, the reply is incomplete */
  struct overlay over;    /* the values that are not yet in `out`; at a point also the job's deletes */
  struct buf *seen;       /* at a point: collects the keys that were read (klen:u32 ns:u8 key); may be NULL */
  struct buf value;       /* the value that was read last */
  uint64_t holds_ms;      /* the earliest expiry time of all keys that were read; 0: none */
  uint32_t looks, hits;   /* stored keys that were read, and found */
  struct vm_task *script; /* the calling script, whose time limit is checked at each key; may be NULL */
  bool needs_log_order;   /* at a point: the job has failed because it must run in log order */
  struct shared_collection *shared; /* what merged commands have added and not yet saved (collection_context.c) */
  struct counter_deltas *sums;      /* in log order: what key_put_incremented has recorded */
  bool only_ttl;                    /* the next put changes only the expiry time */
  bool derives_number;              /* see EXT_DERIVED */
  bool is_replay;                   /* the job is a step of a migration, so an error reply fails all of it */
  long long keys_walked;            /* how many keys the job's KEYS, SCAN, DBSIZE and RANDOMKEY have examined */
  struct waiter *waiter;            /* NULL: the command may not wait for keys (blocking/key_block.h) */
  bool has_blocked;                 /* it has asked that waiter to wait */
};

/* Reads a key, including the job's own writes. The value is valid until the next read or write. Returns DW_OK,
 * DW_NOT_FOUND (with *vlen 0), or an error that the command must return, such as DW_WRONG_TYPE for a collection. */
int key_get(struct key_command *, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen);
/* The same for a key of any type. The value of a collection is its metadata. So is that of a split string, whose
 * type is then VALUE_SPLIT. */
int key_get_stored(struct key_command *, struct slice key, struct slice *value);
int key_exists(struct key_command *, const uint8_t *key, size_t klen);               /* for a key of any type */
int key_length(struct key_command *, const uint8_t *key, size_t klen, size_t *vlen); /* the length of a string */
/* Like key_get, but returns and copies only the bytes from offset `start` to `end`, as GETRANGE counts them. */
int key_get_range(struct key_command *, const uint8_t *key, size_t klen, long long start, long long end,
                  const uint8_t **val, size_t *vlen);

/* These replace a value. They borrow the key and the value until the job ends, which is safe for the command's
 * arguments. A deadline_ms of 0 means no expiry, and one in the past deletes the key. */
int key_put(struct key_command *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen);
int key_put_until(struct key_command *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                  uint64_t deadline_ms);
/* Stores a modified version of the value that was read last, so a counter keeps its reservations. Copies the value. */
int key_put_modified(struct key_command *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                     uint64_t deadline_ms);
/* Refuses an increment that the merge rule of a linked key would lose. key_put_incremented includes this check. */
int key_check_increment(struct key_command *, const uint8_t *key, size_t klen, bool is_fraction);
/* Returns true if a read command may also write the key: it is not linked, the user may write it, and the command is in
 * a transaction that writes anyway. */
bool key_read_may_write(const struct key_command *, struct slice key);
/* Like key_put_modified with an unchanged expiry time. The log records that the value is the old one plus `by`. */
int key_put_incremented(struct key_command *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen,
                        int64_t by);
/* Writes n bytes at offset `from` of the value that key_get has just returned, whose length is old_n. A shorter or
 * missing value is padded with zeros. Further calls for the key in the same job change the value in place. */
int key_put_part(struct key_command *, const uint8_t *key, size_t klen, size_t old_n, size_t from, const uint8_t *bytes,
                 size_t n);
int key_delete(struct key_command *, const uint8_t *key, size_t klen);
/* Deletes a key that a client has given this time, which has passed. It fails if a linked cluster's clock disagrees. */
int key_expire_now(struct key_command *, const uint8_t *key, size_t klen, uint64_t deadline_ms);
/* For a delete of a key that was not found. It logs one if a linked cluster may still have the key, except at a
 * point. */
int key_delete_missing(struct key_command *, const uint8_t *key, size_t klen);
/* Adds the value that the job has put for the key, if any, to its batch, so that a write that goes straight to the
 * batch comes after it. */
int key_settle(struct key_command *, const uint8_t *key, size_t klen);
/* Returns that value, or NULL. */
const struct overlay_entry *key_buffered_value(const struct key_command *, const uint8_t *key, size_t klen);
bool key_may_use_feature(const struct key_command *, uint32_t feature); /* for a write: all nodes support it */
int key_flush_database(struct key_command *, unsigned db);              /* deletes all keys of that database */
uint64_t key_command_now_ms(const struct key_command *);                /* it does not advance during a job */
/* Returns the time with which expiry times are compared. It is that time, except in a migration. */
uint64_t key_command_expiry_ms(const struct key_command *);

/* Call before appending a value of n bytes to the reply. If *fits is false, leave the value out and continue: the
 * command will run again with more memory. */
int key_reply_reserve(struct key_command *, size_t n, bool *fits);
/* Replies with a result of key_get: the value, or nil. Returns other errors unchanged. */
int key_reply_value(struct key_command *, int rc, const uint8_t *val, size_t vlen);

/* The context of a command that iterates over a database (CMD_WALKS). Such a command must itself skip the keys that the
 * user may not read. The executor also uses this struct for other reads outside a job (reads/read_command.h). */
struct reading {
  const struct cmd *cmd;
  struct buf *out;
  enum resp_proto proto;
  unsigned db;
  const struct user_record *user; /* NULL: the user may read every key */
  dw_engine *e;
  dw_read_options ro;
  dw_snapshot *snapshot;      /* if set, read this instead of the store */
  struct engine_point *point; /* likewise */
  long long *keys_left;      /* NULL: no limit. Otherwise decreases with each key; the walk stops once it is negative */
  const atomic_bool *cancel; /* becomes true when the reply is no longer needed */
  size_t room;               /* on a worker: `out` may have this many bytes */
  size_t bytes_needed;       /* the approximate bytes needed; if this exceeds `room`, the command runs again */

  /* The rest belongs to the executor. */
  int (*run)(struct reading *); /* reads and replies; NULL: reply to each key with value_reply */
  bool walks;                   /* the arguments are not keys, and the command always runs on a worker */
  size_t non_keys;              /* with `run`: the number of trailing arguments that are not keys */
  const char *name;             /* the command's name in lower case */
  bool array;                   /* reply with an array that has one element for each key */
  bool counts;                  /* reply with the number of keys that exist */
  bool part;                    /* reply with only the value_range from `from` to `to` */
  long long from, to;
  struct conn *c; /* set only on the event loop: large replies ask this connection's memory budget */
  uint64_t hits;
  size_t begun; /* out->len before the command */

  struct waiter *waiter; /* as in struct key_command */
};

#endif
