/* Blocking commands, as the rest of the server sees them. The commands themselves use key_block.h.
 *
 * A connection has a waiter from the start of such a command until its reply. A write stays in the connection's queue
 * all that time, and the engine runs it again (engine/conditional/key_waits.h). A read stays in the input, and the loop
 * dispatches it again. Call these functions on the connection's loop, unless a comment says otherwise. */
#ifndef DW_RESP_BLOCKING_BLOCKING_H
#define DW_RESP_BLOCKING_BLOCKING_H

#include "engine/conditional/conditional_write.h"

struct conn;
struct pending_write;
struct resp_loop;
struct waiter;
struct waiters;

enum wait_state {
  WAIT_NONE,    /* the connection has no waiter */
  WAIT_RUNNING, /* the command has not had to wait yet, or it has found what it waited for */
  WAIT_BLOCKED,
  /* The remaining states are reasons to release the client. The command takes nothing once it has one of them. */
  WAIT_TIMED_OUT,
  WAIT_UNBLOCKED, /* by CLIENT UNBLOCK ... ERROR */
  WAIT_DISCONNECTED,
  WAIT_DEMOTED,
  WAIT_SHUTDOWN,
  WAIT_DENIED,
  WAIT_MOVED /* this shard has stopped serving its slot */
};

/* ---- a loop's waiters ------------------------------------------------------------------------------ */

struct waiters *waiters_create(struct resp_loop *); /* NULL: out of memory */
void waiters_open(struct waiters *);                /* call once the libuv loop exists */
void waiters_close(struct waiters *);               /* call after the last connection has gone */
void waiters_free(struct waiters *);                /* accepts NULL */
void waiters_run(struct waiters *);                 /* call after a wake-up */
void waiters_release_all(struct waiters *, enum wait_state reason);
void waiters_release_moved(struct waiters *); /* redirects those whose slots this shard does not serve */

/* ---- one connection -------------------------------------------------------------------------------- */

/* Any thread may call these three while the connection is open. The last two return false and do nothing if the command
 * has ended or been released. waiter_unblock also does so if it is not blocked. */
bool waiter_is_blocked(const struct conn *);
bool waiter_release(struct conn *, enum wait_state reason);
bool waiter_unblock(struct conn *, enum wait_state reason);

/* Call after a command has been handled. Frees the waiter, unless it belongs to a write in flight. */
void waiter_command_handled(struct conn *);

/* ---- writes ---------------------------------------------------------------------------------------- */

void waiter_attach(struct waiter *, struct pending_write *); /* call before the write is submitted */
int waiter_decide(struct waiter *, struct write_view *, dw_batch *out, write_decide_fn, void *arg); /* the log leader */
bool waiter_found_nothing(const struct waiter *); /* in its last run; also for the log leader */
bool waiter_has_waited(const struct waiter *);    /* after the write has completed */
void waiter_reply(struct waiter *);               /* tells the client why it was released */
void waiter_free(struct waiter *);

#endif
