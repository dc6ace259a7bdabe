/* Tests a copy of the store that begins while another thread destroys the last iterator over an older state. */
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"
#include "tests/support/fixtures/thread_state.h"

#define UNLOCKS 6 /* RocksDB releases its own mutex with one of the first few */

static struct store_fixture f;
static _Thread_local int unlocks_left;
static int pause_at;
static pid_t copier;
static atomic_bool may_copy;

/* Replaces the C library's, to hold the reader while the copy gets as far as it can. TSan ignores RocksDB's own calls,
 * so it would see only the unlocks. There the reader runs without a pause. */
#ifndef __SANITIZE_THREAD__
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
__attribute__((visibility("default"))) int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  static _Thread_local int (*real)(pthread_mutex_t *);
  if (!real) *(void **)&real = dlsym(RTLD_NEXT, "pthread_mutex_unlock");
  const int rc = real(mutex);
  if (unlocks_left && !--unlocks_left) {
    atomic_store(&may_copy, true);
    AWAIT("the copy to wait or end", thread_is_blocked_in(copier, SYS_futex));
  }
  return rc;
}
#endif

static void *destroy(void *iterator) {
  unlocks_left = pause_at;
  f.ops->iter_destroy(iterator);
  atomic_store(&may_copy, true);
  return NULL;
}

START_TEST(a_copy_ends_although_nothing_else_happens_in_the_store) {
  char dir[PATH_MAX + 8];
  struct store_iter *iterator;
  pthread_t reader;
  pause_at = _i;
  copier = gettid();
  atomic_store(&may_copy, false);
  fixture_init(&f, FIXTURE_ROCKSDB);
  fixture_open(&f);
  ck_assert_int_eq(history_write(&f, 1, 0), DW_OK);
  ck_assert_int_eq(f.ops->iter_create(f.store, NS_USER, &iterator), DW_OK);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  snprintf(dir, sizeof dir, "%s.1", f.dir);
  ck_assert_int_eq(f.ops->copy(f.store, dir), DW_OK); /* waits for the cleanup after the flush */

  ck_assert_int_eq(pthread_create(&reader, NULL, destroy, iterator), 0);
  AWAIT("the reader", atomic_load(&may_copy));
  snprintf(dir, sizeof dir, "%s.2", f.dir);
  ck_assert_int_eq(f.ops->copy(f.store, dir), DW_OK); /* or the test never ends */
  pthread_join(reader, NULL);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("checkpoints of the store");
  TCase *t = tcase_create("wake-ups");
  tcase_set_timeout(t, 120);
  tcase_add_loop_test(t, a_copy_ends_although_nothing_else_happens_in_the_store, 1, UNLOCKS + 1);
  suite_add_tcase(s, t);
  return check_main(s);
}
