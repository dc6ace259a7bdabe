/* Tests that operator new, which RocksDB allocates with, waits for memory to be freed after an allocation fails. */
#include "replication/server/process/allocator.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/thread_state.h"

#define MB ((size_t)1 << 20)

static void *taken;

static void *give_back(void *arg) {
  AWAIT("the main thread to wait for memory", thread_is_blocked_in(getpid(), SYS_clock_nanosleep));
  munmap(taken, 600 * MB);
  return arg;
}

START_TEST(test_new_waits_for_memory_that_is_given_back) {
  ck_assert_ptr_nonnull(dlopen("libstdc++.so.6", RTLD_NOW | RTLD_GLOBAL)); /* the store is not linked to this program */
  void *found = dlsym(RTLD_DEFAULT, "_Znwm"), *(*new_bytes)(size_t);
  ck_assert_ptr_nonnull(found);
  memcpy(&new_bytes, &found, sizeof found);
  oom_retry_install();
  pthread_t other;
  struct rlimit most = {800 * MB, RLIM_INFINITY};
  taken = mmap(NULL, 600 * MB, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  ck_assert(taken != MAP_FAILED);
  ck_assert_int_eq(pthread_create(&other, NULL, give_back, NULL), 0);
  ck_assert_int_eq(setrlimit(RLIMIT_AS, &most), 0); /* not 300 more */
  void *got = new_bytes(300 * MB);                  /* an exception would end the test */
  most.rlim_cur = RLIM_INFINITY;
  ck_assert_int_eq(setrlimit(RLIMIT_AS, &most), 0);
  pthread_join(other, NULL);
  ck_assert_ptr_nonnull(got);
  free(got);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_memory_wait");
  TCase *t = tcase_create("new");
  tcase_add_test(t, test_new_waits_for_memory_that_is_given_back);
  suite_add_tcase(s, t);
  return check_main(s);
}
