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
#ifndef DW_ENGINE_READ_OPEN_HANDLES_H
#define DW_ENGINE_READ_OPEN_HANDLES_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "wal/base/process/fork_guard.h"

struct handle_list;

struct open_handle {
  struct handle_list *in;
  struct open_handle *prev, *next;
  void (*release)(struct open_handle *);
  atomic_uint uses; /* the number of uses in progress, plus the HANDLE_REVOKED bit */
  unsigned forks;   /* fork_guard_count at registration */
};
#define HANDLE_REVOKED (1u << 31)

struct handle_list *handle_list_create(void); /* returns NULL if out of memory */
/* Revokes the remaining handles and gives up the list, to which nothing may be added afterwards. Returns the number
 * of revoked handles. Accepts NULL. */
unsigned handle_list_close(struct handle_list *);

/* Adds a handle to the list. `release` is called once, by the owner's thread or by the thread that closes the
 * engine. */
void handle_register(struct open_handle *, struct handle_list *, void (*release)(struct open_handle *));
void handle_unregister(struct open_handle *);

/* Returns true in a forked child if the parent created the handle. The child must neither use nor release it. */
static inline bool handle_inherited(const struct open_handle *h) {
  return h->forks != atomic_load_explicit(&fork_guard_count, memory_order_relaxed);
}
static inline bool handle_revoked(const struct open_handle *h) {
  return atomic_load_explicit(&h->uses, memory_order_acquire) & HANDLE_REVOKED;
}
static inline void handle_leave(struct open_handle *h) {
  atomic_fetch_sub_explicit(&h->uses, 1, memory_order_release);
}
/* A cheaper handle_leave for handles that only one thread uses at a time. */
static inline void handle_leave_exclusive(struct open_handle *h) {
  atomic_store_explicit(&h->uses, 0, memory_order_release);
}
static inline bool handle_enter(struct open_handle *h) {
  if (handle_inherited(h)) return false;
  if (!(atomic_fetch_add_explicit(&h->uses, 1, memory_order_acquire) & HANDLE_REVOKED)) return true;
  handle_leave(h);
  return false;
}

#endif
