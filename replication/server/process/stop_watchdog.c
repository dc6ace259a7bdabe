/* See stop_watchdog.h. */
#include "replication/server/process/stop_watchdog.h"

#include <poll.h>

#include "replication/server/process/watchdog_threads.h"
#include "wal/base/thread.h"

#define POLL_MS 2
#define SAMPLE_MS 100
#define PATIENCE_MS 2000

/* A thread that computes, or only waits for a CPU, is not hung. */
static bool some_thread_runs(void) {
  struct thread_sample threads[WATCHDOG_THREADS];
  for (size_t i = watchdog_threads(threads); i-- > 0;)
    if (threads[i].doing == THREAD_RUNNING) return true;
  return false;
}

static void *watch(void *arg) {
  struct stop_watchdog *w = arg;
  for (int ms = POLL_MS, blocked_ms = 0; blocked_ms < PATIENCE_MS; ms += POLL_MS) {
    if (w->over) return NULL;
    poll(NULL, 0, POLL_MS);
    if (ms % SAMPLE_MS == 0 && !some_thread_runs()) blocked_ms += SAMPLE_MS;
  }
  const int rc = dw_sync(w->engine, NULL);
  if (!w->over) w->give_up(w->arg, rc);
  return NULL;
}

void stop_watchdog_begin(struct stop_watchdog *w) {
  w->over = false;
  w->started = thread_start(&w->thread, watch, w, "dw-stop") == DW_OK;
}

void stop_watchdog_end(struct stop_watchdog *w) {
  w->over = true;
  if (w->started) pthread_join(w->thread, NULL);
  w->started = false;
}
