/* Tracks open iterators, snapshots and transactions, so that the engine can be closed while they exist.
 *
 * A program may leak an iterator, or leave it to a garbage collector. The store cannot be closed, nor its directory
 * unlocked, while such a handle refers to it. So every handle is in the engine's list. engine_close revokes the handles
 * that remain: it releases their store resources, and the owners are left with empty handles that they can still
 * destroy.
 *
 *   owner   handle_enter .. handle_leave   around each use; handle_enter returns false if the handle was revoked
 *           handle_unregister              at the end; it does not free the owner's memory
 *   engine  handle_list_close              waits for uses and handle_unregister calls that are in progress
 *
 * The list outlives the engine until its last handle is unregistered. */
#ifndef DW_HELD_H
#define DW_HELD_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "wal/base/fork_guard.h"

struct held_list;

struct held {
  struct held_list *in;
  struct held *prev, *next;
  void (*give_back)(struct held *);
  atomic_uint uses; /* the number of uses in progress, plus the HANDLE_REVOKED bit */
  unsigned forks;   /* forked_times at registration */
};
#define HELD_OVER (1u << 31)

struct held_list *held_list_create(void); /* returns NULL if out of memory */
/* Revokes the remaining handles and gives up the list, to which nothing may be added afterwards. Returns the number
 * of revoked handles. Accepts NULL. */
unsigned held_end_all(struct held_list *);

/* Adds a handle to the list. `release` is called once, by the owner's thread or by the thread that closes the
 * engine. */
void held_begin(struct held *, struct held_list *, void (*give_back)(struct held *));
void held_let_go(struct held *);

/* Returns true in a forked child if the parent created the handle. The child must neither use nor release it. */
static inline bool held_inherited(const struct held *h) {
  return h->forks != atomic_load_explicit(&forked_times, memory_order_relaxed);
}
static inline bool held_over(const struct held *h) {
  return atomic_load_explicit(&h->uses, memory_order_acquire) & HELD_OVER;
}
static inline void held_rest(struct held *h) {
  atomic_fetch_sub_explicit(&h->uses, 1, memory_order_release);
}
/* A cheaper handle_leave for handles that only one thread uses at a time. */
static inline void held_rest_alone(struct held *h) {
  atomic_store_explicit(&h->uses, 0, memory_order_release);
}
static inline bool held_use(struct held *h) {
  if (held_inherited(h)) return false;
  if (!(atomic_fetch_add_explicit(&h->uses, 1, memory_order_acquire) & HELD_OVER)) return true;
  held_rest(h);
  return false;
}

#endif
