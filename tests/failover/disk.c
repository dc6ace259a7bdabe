/* How long does the disk let anybody wait? Who stands down or takes over writes a small file first, and so does this
 * thread, all the time: what other tests or the machine's other guests make it wait for is not the failover's fault.
 * It also measures how late it wakes up, which shows a machine without free CPU time. */
#include <check.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>

#include "tests/failover/failover.h"
#include "wal/base/env.h"

#define PAUSE_MS 20

static pthread_t thread;
static atomic_bool over;
static atomic_ullong began_us, longest_us; /* began_us: when the thread was last due to start a file */

static void seen(uint64_t took) {
  if (took > atomic_load(&longest_us)) atomic_store(&longest_us, took);
}

static void *probe(void *arg) {
  (void)arg;
  while (!atomic_load(&over)) {
    if (env_write_file_atomic(env_posix(), dir, "probe", "x", 1)) give_up("no file can be written");
    disk_wait_us();
    atomic_store(&began_us, now_us() + PAUSE_MS * 1000ull);
    poll(NULL, 0, PAUSE_MS);
  }
  return NULL;
}

void disk_start(void) {
  atomic_store(&began_us, now_us());
  ck_assert_int_eq(pthread_create(&thread, NULL, probe, NULL), 0);
}

void disk_stop(void) {
  atomic_store(&over, true);
  pthread_join(thread, NULL);
}

void disk_wait_begin(void) {
  atomic_store(&longest_us, 0);
}

uint64_t disk_wait_us(void) {
  const uint64_t began = atomic_load(&began_us), now = now_us();
  if (now > began) seen(now - began);
  return atomic_load(&longest_us);
}
