/* Tests that concurrent changes never extend the reserve file with a hole. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/support/check_main.h"
#include "tests/support/faults/fault_env.h"
#include "wal/base/files/reserve_file.h"
#include "wal/base/status.h"

#define BLOCK_BYTES 4096ull
#define THREADS 4u
#define RELEASES 50u

static char dir[300];

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-reserve-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
}

static void teardown(void) {
  env_remove_tree(env_posix(), dir);
}

static void release_a_block(void *arg) {
  (void)arg;
  (void)reserve_file_release(env_posix(), dir, BLOCK_BYTES);
}

static void *release_blocks(void *arg) {
  for (unsigned i = 0; i < RELEASES; i++) release_a_block(arg);
  return NULL;
}

START_TEST(concurrent_releases_add_up) {
  pthread_t threads[THREADS];
  reserve_file_grow(env_posix(), dir, (THREADS * RELEASES + 1) * BLOCK_BYTES);
  for (unsigned i = 0; i < THREADS; i++) ck_assert_int_eq(pthread_create(&threads[i], NULL, release_blocks, NULL), 0);
  for (unsigned i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
  ck_assert_uint_eq(reserve_file_size(env_posix(), dir), BLOCK_BYTES);
}
END_TEST

START_TEST(the_rollback_of_a_failed_enlargement_does_not_extend_the_file) {
  struct fault_env *faults = fault_env_create(env_posix());
  reserve_file_grow(env_posix(), dir, 3 * BLOCK_BYTES);
  fault_env_meanwhile(faults, FAULT_ALLOCATE, 1, release_a_block, NULL);
  fault_env_fail(faults, FAULT_ALLOCATE, 1, DW_NO_SPACE, false);
  reserve_file_grow(fault_env_env(faults), dir, 8 * BLOCK_BYTES);
  ck_assert_uint_eq(reserve_file_size(env_posix(), dir), 2 * BLOCK_BYTES);
  fault_env_destroy(faults);
}
END_TEST

int main(void) {
  Suite *s = suite_create("wal_reserve_file");
  TCase *t = tcase_create("concurrent changes");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, concurrent_releases_add_up);
  tcase_add_test(t, the_rollback_of_a_failed_enlargement_does_not_extend_the_file);
  suite_add_tcase(s, t);
  return check_main(s);
}
