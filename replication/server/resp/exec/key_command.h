/* Commands that read or change keys, wherever that is looked at:
 *
 *   in the log's order    what is written rests on it (engine/txn/conditional_write.h): the log leader runs them, and sees all that is logged
 *   at one point          reads of a transaction; and commands with large values, which a worker prepares (large_command.c)
 *
 * So SET NX, INCR and an EXEC of both are the same few functions, and each is one step to everybody. Any thread.
 *
 * This header is for the executor. The commands themselves use command_context.h. */
#ifndef DW_RESP_EDIT_H
#define DW_RESP_EDIT_H

#include "engine/core/engine.h"
#include "engine/txn/conditional_write.h"
#include "replication/server/resp/exec/command_context.h"

void edit_end(struct edit *); /* frees what the context has allocated */

/* Several commands, or one. */
struct job {
  bool array;            /* it is a transaction: the reply is one of all replies */
  uint32_t count;
  unsigned db;           /* that it begins in */
  bool selects;          /* once it has run the connection is in... */
  unsigned selected;     /* ... this one */
  const uint8_t **argv;  /* all arguments, one command after the other */
  size_t *argl, *begin;  /* begin[k]: of command k; begin[count]: their number */
  struct buf *said;      /* what commands without keys have answered, by their places; NULL: there are none */
  struct buf bytes;      /* what argv points into, if it is the job's own */
  struct buf watched;    /* keys that must not have changed: watch.h */
  uint64_t watched_ms;   /* one of them ends then, which is a change; 0: none does */
  bool lost;             /* one has: nothing was done */
  bool lacks_script;     /* its last run had an EVALSHA of a script that is not known */
  struct scripts *scripts;   /* the server's */
  uint64_t scripts_began_ns; /* of this run: its scripts share one time limit */
  size_t scripts_held;       /* scripts_hold */
  struct channels *channels; /* the server's */
  struct user *user;         /* held: whose rights its scripts have; NULL: all. access_give */
  const struct conn *asker;  /* for the record of what they are refused */
  struct buf news;           /* what its last run has published: for post_publish_all, once that is committed */
};
static inline uint64_t nearer_deadline(uint64_t a_ms, uint64_t b_ms) { return a_ms && (!b_ms || a_ms < b_ms) ? a_ms : b_ms; }
struct cmd job_command(const struct job *, uint32_t k);
edit_fn edit_of(const struct cmd *); /* NULL: it is not about keys */
struct job *job_copy(const struct cmd *);   /* one command. NULL: no memory */
struct job *job_borrow(const struct cmd *); /* its arguments' bytes stay where they are */
/* Gives the job the connection's database and user, and the server's scripts and channels. Call once, on the event loop. */
void job_attach(struct job *, struct conn *);
void job_free(struct job *); /* with all that is its own; NULL is fine */
/* From the beginning, into an empty reply. DW_CONFLICT with job->lost: what was watched has changed. */
int job_run(struct job *, struct edit *);
int job_watched(struct job *, struct exact_view *); /* DW_OK, or DW_CONFLICT with `lost` */

#endif
