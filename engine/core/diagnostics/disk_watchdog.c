#include "engine/core/diagnostics/disk_watchdog.h"

#include <stdio.h>

void disk_call_begin(struct disk_watchdog *d, enum disk_call call, uint64_t now_ns) {
  atomic_store_explicit(&d->since_ns[call], now_ns ? now_ns : 1, memory_order_relaxed);
}

void disk_call_end(struct disk_watchdog *d, enum disk_call call) {
  atomic_store_explicit(&d->since_ns[call], 0, memory_order_relaxed);
}

bool disk_call_in_progress(const struct disk_watchdog *d) {
  for (size_t i = 0; i < DISK_CALLS; i++)
    if (disk_call_runs(d, (enum disk_call)i)) return true;
  return false;
}

bool disk_hangs(const struct disk_watchdog *d, uint64_t now_ns, bool store_waits, char *why, size_t cap) {
  static const char *const what[] = {"a write to the log",           "a sync of the log",
                                     "a background sync of the log", "a write to the store",
                                     "a write to the NODE file",     "a small write to the LOCK file"};
  for (size_t i = 0; i < DISK_CALLS; i++) {
    uint64_t since = atomic_load_explicit(&d->since_ns[i], memory_order_relaxed);
    if (!since || now_ns < since || now_ns - since < DISK_HANG_NS || (i == DISK_APPLY && store_waits)) continue;
    if (why)
      snprintf(why, cap, "the disk is not responding: %s has been in progress for %llu s", what[i],
               (unsigned long long)((now_ns - since) / 1000000000u));
    return true;
  }
  return false;
}
