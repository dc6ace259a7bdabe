/* Detects a hung disk. A call to such a disk does not fail; it never returns.
 *
 * A thread records the start time of each disk call. Any other thread can check these times without a lock and
 * without touching the disk. The module does no I/O, and all times are monotonic. */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_DISK_WATCHDOG_H
#define DW_ENGINE_CORE_DIAGNOSTICS_DISK_WATCHDOG_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A call that takes this long counts as hung. A busy disk sometimes delays a sync for a few seconds, and keeping the
 * primary is then better than a failover. docs/concepts/failover.md describes what happens after this limit. */
#define DISK_HANG_NS 8000000000ull

/* Kinds of disk calls. Only one thread at a time makes a call of each kind. */
enum disk_call { DISK_APPEND, DISK_SYNC, DISK_BACKGROUND_SYNC, DISK_APPLY, DISK_NODE, DISK_TOUCH, DISK_CALLS };

struct disk_watchdog {
  atomic_uint_fast64_t since_ns[DISK_CALLS]; /* Start times; 0 if no such call is in progress. */
};

void disk_call_begin(struct disk_watchdog *, enum disk_call, uint64_t now_ns);
void disk_call_end(struct disk_watchdog *, enum disk_call);

static inline bool disk_call_runs(const struct disk_watchdog *d, enum disk_call call) {
  return atomic_load_explicit(&d->since_ns[call], memory_order_relaxed) != 0;
}
bool disk_call_in_progress(const struct disk_watchdog *); /* Returns true if any call is in progress. */

/* Returns true if a call has been in progress for DISK_HANG_NS, and describes that call in `why`, which may be NULL.
 * Set `store_waits` while the store stalls writes on purpose; a slow store write is then ignored. */
bool disk_hangs(const struct disk_watchdog *, uint64_t now_ns, bool store_waits, char *why, size_t cap);

#endif
