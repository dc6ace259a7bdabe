/* What iterators and snapshots hold of an engine, so that it can be closed under them.
 *
 * A program may have lost sight of an iterator when it closes the engine, or leave it to a garbage collector to destroy it
 * some time. The store can't be closed before, nor its directory be let go. So each of them stands in the engine's list, and
 * engine_close ends what is left there: gives back what it has of the store, and leaves its owner an empty shell.
 *
 *   owner   held_use .. held_rest     around each use: false, it has ended
 *           held_let_go               at the end; frees nothing of the owner's own memory
 *   engine  held_end_all              waits for uses under way, and for those that are just being let go
 *
 * The list outlives the engine for as long as there is a shell.
 */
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
  atomic_uint uses; /* under way; and HELD_OVER */
  unsigned forks;   /* forked_times when it began */
};
#define HELD_OVER (1u << 31)

struct held_list *held_list_create(void); /* NULL: no memory */
/* Ends what is left and lets go of the list, which takes no more; returns how many there were. NULL is fine. */
unsigned held_end_all(struct held_list *);

/* give_back: called once, in the owner's thread or in the one that closes the engine. */
void held_begin(struct held *, struct held_list *, void (*give_back)(struct held *));
void held_let_go(struct held *);

/* The parent's, in a forked child: there is nothing here to use, nor to give it back to. */
static inline bool held_inherited(const struct held *h) {
  return h->forks != atomic_load_explicit(&forked_times, memory_order_relaxed);
}
static inline bool held_over(const struct held *h) {
  return atomic_load_explicit(&h->uses, memory_order_acquire) & HELD_OVER;
}
static inline void held_rest(struct held *h) {
  atomic_fetch_sub_explicit(&h->uses, 1, memory_order_release);
}
/* For what one thread uses at a time: nobody else counts while it does. */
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
