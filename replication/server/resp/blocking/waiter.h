/* A blocking command in progress. Only for this folder, and for reads that wait for something other than keys. */
#ifndef DW_RESP_BLOCKING_WAITER_H
#define DW_RESP_BLOCKING_WAITER_H

#include "engine/conditional/key_waits.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/blocking/key_block.h"
#include "replication/server/resp/conn.h"

struct waiter {
  /* Constant while the command runs */
  struct conn *c;
  bool writes, began_on_primary;
  uint64_t begun_ns;
  int fd;
  void (*ended)(struct conn *); /* set if the read waits for no keys; called when the command ends in any way */

  /* Used by the loop */
  LIST_ENTRY(waiter) link;
  struct pending_write *write; /* the entry in the connection's queue */
  uv_timer_t *timer;           /* NULL: none */
  bool started;                /* waiter_start has been called */
  uint16_t moved_slot;         /* for WAIT_MOVED */
  bool cancelled;              /* key_wait_cancel_write has been called */
  bool changed;                /* a read's keys have changed since its last run began */

  /* Guarded by the mutex of the loop's waiters */
  TAILQ_ENTRY(waiter) in_notified;
  bool notified;

  /* Used by the thread that runs the command */
  struct block_request request; /* constant once `has_request` is set; `group` is not valid */
  atomic_bool has_request;
  bool found_nothing;
  struct buf memo;
  struct login login; /* a write's copy of the connection's login */
  struct key_wait wait;
};

struct waiter *waiter_create(struct conn *, bool writes); /* NULL: out of memory */
void waiter_start(struct waiter *);                       /* starts the timers, once the command has had to wait */
void waiter_notify(struct waiter *);                      /* makes the loop look at it; any thread */
/* Any thread. Returns false if the state was not `from`. */
bool waiter_change_state(struct waiter *, enum wait_state from, enum wait_state to);
void waiter_block(struct waiter *); /* blocks the connection of a read that waits for no keys, until waiter_notify */
bool waiter_is_released(const struct waiter *); /* any thread */
/* Returns true if the login allows the write's command. Any thread. */
bool waiter_is_permitted(const struct waiter *, struct login *);

#endif
