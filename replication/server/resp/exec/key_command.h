/* Commands that read or change keys, wherever that is looked at:
 *
 *   in the log's order    what is written rests on it (engine/txn/conditional_write.h): the log leader runs them, and sees all that is logged
 *   at one point          reads of a transaction; and commands with large values, which a worker prepares (large_command.c)
 *
 * So SET NX, INCR and an EXEC of both are the same few functions, and each is one step to everybody. Any thread. */
#ifndef DW_RESP_EDIT_H
#define DW_RESP_EDIT_H

#include "engine/core/engine.h"
#include "engine/txn/conditional_write.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/exec/overlay.h"
#include "replication/server/resp/protocol/codec.h"

struct edit {
  struct job *job; /* that it is a part of; job_run sets it */
  enum resp_proto proto;
  unsigned db;                /* whose keys are meant: the job's at first, then as SELECT says */
  struct buf *reply;
  dw_batch *out;              /* NULL: nothing may be written */
  struct exact_view *log;     /* one of these two */
  struct engine_point *point;
  struct conn *c;             /* at a point, in its own loop: whose memory_room is asked for large replies. Else NULL, and */
  size_t room, takes;         /* the reply may have `room` bytes (0: any); it would have `takes`: if that is more it is not whole */
  struct overlay over;        /* at a point: what it has written itself */
  struct buf *seen;           /* at a point: the keys that were looked at are noted here (klen:u32 ns:u8 key); or NULL */
  struct buf value;           /* the last one looked at */
  uint64_t deadline_ms;       /* of that one, also after edit_there; 0: it has none, or is not there */
  dw_lsn first_reserved;      /* of that one likewise: struct value_head */
  uint64_t holds_ms;          /* the nearest deadline of all that was looked at; 0: none */
  uint32_t looks, hits;       /* stored keys that were looked at, and found */
  struct vm_task *script;     /* that calls the command at hand, and whose time may be over at any key; or NULL */
  struct made *made;          /* edit_put_made's */
  struct counter_notes *sums; /* in the log's order: edit_added's */
};

/* The key's value as the command sees it, until the next one is looked at. DW_OK, DW_NOT_FOUND, or an error to hand on. */
int edit_look(struct edit *, const uint8_t *key, size_t klen, const uint8_t **val, size_t *vlen);
int edit_there(struct edit *, const uint8_t *key, size_t klen); /* the same, if only that is asked */
/* Key and value are borrowed until edit_end, as a command's arguments are; of _made the value is copied. deadline_ms 0: none, as after
 * edit_put; one that has passed deletes the key. edit_put_made modifies the value that was looked at last, so a counter keeps its
 * reservations; the other two replace the value. */
int edit_put(struct edit *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen);
int edit_put_until(struct edit *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen, uint64_t deadline_ms);
int edit_put_made(struct edit *, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen, uint64_t deadline_ms);
int edit_delete(struct edit *, const uint8_t *key, size_t klen);
int edit_flush(struct edit *, unsigned db); /* deletes all of its keys */
uint64_t edit_now_ms(const struct edit *);  /* what deadlines are judged by; it stands still while a job runs */
void edit_added(struct edit *, int64_t by); /* what was put last came of adding so much: the log says so */
/* Before a value goes into the reply. *fits: it is to; else it is only counted. */
int edit_reply_room(struct edit *, size_t n, bool *fits);
int edit_reply_value(struct edit *, int rc, const uint8_t *val, size_t vlen); /* of edit_look: the value, or nil */
void edit_end(struct edit *);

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
