/* See allocator.h. */
#include "replication/server/process/allocator.h"

#include <dlfcn.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "wal/base/service/clock.h"

#define MIN_ARENAS 2
#define MAX_ARENAS 8
#define MMAP_FROM_BYTES (3 << 20)
#define TRIM_FROM_BYTES (6 << 20)

static void set_unless_given(int option, const char *variable, const char *tunable, int value) {
  const char *tunables = getenv("GLIBC_TUNABLES");
  if (!getenv(variable) && !(tunables && strstr(tunables, tunable))) (void)mallopt(option, value);
}

void allocator_configure(void) {
  /* Jobs move between the threads of a pool, and each thread's arena keeps the most memory that it ever held. With
   * the default of eight arenas per CPU, a bulk load retains more free memory than it uses. */
  const long wanted = sysconf(_SC_NPROCESSORS_ONLN) / 2;
  const long arenas = wanted < MIN_ARENAS ? MIN_ARENAS : wanted > MAX_ARENAS ? MAX_ARENAS : wanted;
  set_unless_given(M_ARENA_MAX, "MALLOC_ARENA_MAX", "arena_max", (int)arenas);
  /* By default both thresholds follow the largest block that was freed. They start so low that reply buffers are
   * unmapped and faulted in again all the time, and grow so high that large values are never returned. */
  set_unless_given(M_MMAP_THRESHOLD, "MALLOC_MMAP_THRESHOLD_", "mmap_threshold", MMAP_FROM_BYTES);
  set_unless_given(M_TRIM_THRESHOLD, "MALLOC_TRIM_THRESHOLD_", "trim_threshold", TRIM_FROM_BYTES);
}

/* ---- failed allocations in RocksDB ----------------------------------------------------------------- */

#define PAUSE_MS 10
#define WAIT_NS 60000000000ull
#define APART_NS 1000000000ull /* calls that are further apart belong to different shortages */

typedef void (*new_handler)(void);
static new_handler (*set_new_handler)(new_handler);

/* `new` calls this whenever an allocation fails, and retries when it returns. */
static void wait_for_memory(void) {
  static _Thread_local uint64_t since, last;
  uint64_t now = monotonic_ns();
  if (!last || now - last > APART_NS) since = now;
  last = now;
  if (now - since < WAIT_NS) {
    sleep_ms(PAUSE_MS);
    return;
  }
  static const char why[] =
      "out of memory: the store could not allocate memory for one minute, so the process is aborting\n";
  (void)!write(STDERR_FILENO, why, sizeof why - 1);
  set_new_handler(NULL);
}

/* Looks up std::set_new_handler(void (*)()) by its mangled name, because this file is C. */
void oom_retry_install(void) {
  void *found = dlsym(RTLD_DEFAULT, "_ZSt15set_new_handlerPFvvE");
  if (!found) return;
  memcpy(&set_new_handler, &found, sizeof found);
  set_new_handler(wait_for_memory);
}
