#include "replication/server/process/oom_retry.h"

#include <dlfcn.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include "wal/base/service/clock.h"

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
