/* Moves callbacks from the engine's threads to the program's threads, through a descriptor.
 *
 * It is for language bindings whose code must not run on a thread that the language did not start. Give the engine the
 * relay's functions in place of your own, wait until the descriptor is readable, and call dw_relay_next.
 * Any thread may call the functions of this header. In a forked child, the parent's relays count as closed. */
#ifndef DABBAWAL_RELAY_H
#define DABBAWAL_RELAY_H

#include "dabbawal_failover.h"
#include "dabbawal_merge.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The callbacks that the engine's threads may call. This struct does not grow. */
typedef struct {
  dw_log_fn log;
  dw_role_fn on_role_change;
  dw_primary_fn on_primary;
  dw_may_follow_fn may_follow;
  dw_key_fn key;
  dw_resolver_fn resolver;
  void *arg; /* of all of them */
} dw_callbacks;

/* It may be copied, and stays safe to use after dw_relay_close. This struct does not grow. */
typedef struct {
  /* Each of these waits until dw_relay_next has run the program's function. Only a thread that has opened a relay runs
   * the function itself. If the function is NULL or the relay is closed, may_follow returns 0, and key and resolver
   * return DW_NOT_FOUND. */
  dw_callbacks callbacks;
  dw_commit_fn commit; /* queues the result of a write and returns; get its `arg` from dw_relay_tag */
  int fd;              /* readable while dw_relay_next has work. Poll it, but do not read or close it */
} dw_relay;

/* The result of an asynchronous write, as dw_commit_fn gets it. This struct does not grow. */
typedef struct {
  uint32_t tag;
  int rc;
  dw_lsn lsn;
} dw_completion;

/* Opens a relay to the program's functions, which are copied. NULL means that it only carries the results of writes.
 * Errors: DW_INVALID, DW_NO_MEMORY, DW_IO, DW_UNSUPPORTED (pointers have fewer than 64 bits). */
DW_API int dw_relay_open(const dw_callbacks *, dw_relay *);

/* Returns the `arg` for the relay's `commit`. The program chooses `tag` to recognize the write. Nothing is allocated.
 */
DW_API void *dw_relay_tag(const dw_relay *, uint32_t tag);

/* Runs the waiting callbacks on this thread, oldest first, until it finds the result of a write. It then returns DW_OK,
 * and dw_last_error, dw_added and the like describe that write. It never waits for work. To keep a slow callback from
 * delaying the others, serve the relay with several threads.
 * Errors: DW_WOULD_BLOCK (nothing is left), DW_CLOSED, DW_INVALID. */
DW_API int dw_relay_next(const dw_relay *, dw_completion *);

/* Drops the waiting callbacks and results, and all later ones. It does not wait for callbacks that are running. It
 * closes `fd`; a duplicate stays readable, so a thread that polls a duplicate wakes up. A second call does nothing. */
DW_API void dw_relay_close(const dw_relay *);

#ifdef __cplusplus
}
#endif

#endif
