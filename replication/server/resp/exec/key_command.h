/* Runs commands that read or write keys. They can see the data in one of two ways:
 *
 *   in log order  The log leader runs the command, which sees every logged write and may base its own writes on
 *                 what it reads (engine/conditional/conditional_write.h).
 *   at a point    The command sees one consistent read position. This serves read-only transactions, and commands
 *                 with large values that a worker prepares (large_command.c).
 *
 * So SET NX, INCR and an EXEC that contains both use the same few functions, and each is atomic. Any thread may call
 * these functions, unless a comment says otherwise.
 *
 * This header is for the executor. The commands themselves use command_context.h. */
#ifndef DW_RESP_EXEC_KEY_COMMAND_H
#define DW_RESP_EXEC_KEY_COMMAND_H

#include "engine/core/engine.h"
#include "engine/conditional/conditional_write.h"
#include "replication/server/resp/exec/command_context.h"
#include "replication/server/resp/exec/scripts.h"
#include "replication/server/resp/functions/job_libraries.h"
#include "replication/server/resp/pubsub/message_id.h"
#include "replication/server/resp/shards/command_slots.h"

/* Runs one command, and turns DW_WRONG_TYPE into its reply. */
int key_command_run(key_command_fn, struct key_command *, const struct cmd *);
void key_command_end(struct key_command *);                   /* frees what the context has allocated */
size_t key_command_bytes_written(const struct key_command *); /* the size of the job's writes so far */
int key_settle_all(struct key_command *);                     /* key_settle for every key */

/* One command, or the commands of a transaction, that run atomically. */
struct job {
  bool array; /* the job is a transaction, so its reply is an array of all replies */
  uint32_t count;
  size_t merged_bytes;       /* of a job of merged commands (merged_writes.h): the input that follows the first one */
  unsigned db;               /* the database that the job starts in */
  bool has_writes;           /* the job is a transaction that contains a write command */
  bool selects;              /* the job contains a SELECT */
  unsigned selected;         /* if so, the connection's database after the job has run */
  const uint8_t **argv;      /* the arguments of all commands, in order */
  size_t *argl, *begin;      /* begin[k]: the index of command k in argv; begin[count]: the total */
  struct buf *said;          /* the replies of commands without keys, by position; NULL: there are none */
  struct buf bytes;          /* the memory that argv points into, if the job owns it */
  struct buf watched;        /* keys that must not have changed (commands/watch.h) */
  uint64_t watched_ms;       /* when the first watched key expires, which counts as a change; 0: never */
  bool lost;                 /* a watched key has changed, so the job had no effect */
  bool was_refused;          /* a command of the last run did not begin, such as EVALSHA of an unknown script */
  bool wraps;                /* its only command has CMD_WRAPS */
  bool must_keep_reply;      /* a router may repeat it, so it fails unless its token can store the reply */
  bool may_run_again;        /* it repeats a job that had no effect, and whose reply was not stored */
  struct scripts *scripts;   /* borrowed from the server */
  uint64_t scripts_began_ns; /* when this run's first script started; its scripts share one time limit */
  struct script_pause script_pause;
  struct job_libraries libraries;
  size_t scripts_held;               /* bytes reserved with scripts_reserve_reply */
  struct channels *channels;         /* borrowed from the server */
  struct resp_server *server;        /* set by job_attach */
  bool routed;                       /* the client is a router */
  struct used_slots used;            /* on a shard: the slots of the keys that its commands name */
  struct used_slots used_in_run;     /* those, and the slots that the scripts of this run have used */
  struct write_stream *stream;       /* the connection's */
  struct user *user;                 /* a reference to the user whose permissions scripts have; NULL: no restrictions */
  const struct conn *audit_conn;     /* the connection to name in the audit log if a script is denied a command */
  struct buf news;                   /* messages from the last run, for delivery_publish_job */
  struct message_id message_id;      /* of the first of them; zeroed unless a router has numbered them */
  struct announcement *announcement; /* owned; see channels_announce */
  bool repeats_messages;             /* an earlier attempt has committed, and may have published them */
  struct tracker *tracker;           /* gets the keys that its scripts read (notify/tracking.h); may be NULL */
  struct two_phase_job *two_phase;   /* owned; set if the job is a prepare or a later step */
  struct long_job *long_job;         /* owned; set once the job has moved from the log leader to a worker */
  uint8_t string_command;            /* to record in its commit (notify/string_command.h); 0: none */
};
/* Makes an empty job with space for that many commands and arguments, followed by `extra_bytes`. NULL: out of memory.
 */
struct job *job_create(uint32_t commands, size_t args, size_t extra_bytes);
struct cmd job_command(const struct job *, uint32_t k);
key_command_fn key_command_of(const struct cmd *); /* NULL: the command does not access keys */
struct job *job_copy(const struct cmd *);          /* makes a job from a copy of one command; NULL: out of memory */
struct job *job_borrow(const struct cmd *);        /* the same, but the bytes of the arguments are borrowed */
/* Gives the job the connection's database and user, and the server's scripts and channels. Call once, on the event
 * loop. */
void job_attach(struct job *, struct conn *);
void job_free(struct job *); /* also frees all that the job owns; accepts NULL */
/* Empties the reply and runs the job from the start. Returns DW_CONFLICT and sets `lost` if a watched key has
 * changed, or returns a command's error. */
int job_run(struct job *, struct key_command *);
/* Like job_run, in log order. If it takes long, it moves to a worker (long_write.h). */
int job_run_movable(struct job *, struct key_command *);
void job_forget_long_run(struct job *);             /* call before the job is submitted again */
int job_watched(struct job *, struct write_view *); /* checks the watched keys; DW_CONFLICT sets `lost` */

#endif
