/* When the system refuses to create a thread, for dabbawal or for RocksDB, one call fails and the process keeps
 * running. This program defines its own pthread_create, which every linked library calls. */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

static char root[300], dir[320];
static atomic_int calls_left = 1 << 30, threads_at_most = 1 << 30;

static int threads_now(void) {
  int count = 0;
  DIR *d = opendir("/proc/self/task");
  while (d && readdir(d)) count++;
  if (d) closedir(d);
  return count - 2;
}

__attribute__((visibility("default"))) int pthread_create(pthread_t *t, const pthread_attr_t *attr,
                                                          void *(*run)(void *), void *arg) {
  static int (*real)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);
  if (!real) {
    void *found = dlsym(RTLD_NEXT, "pthread_create");
    memcpy(&real, &found, sizeof real);
  }
  const int most = atomic_load(&threads_at_most);
  if (atomic_fetch_sub(&calls_left, 1) <= 0 || (most < 1 << 30 && threads_now() >= most)) return EAGAIN;
  return real(t, attr, run, arg);
}

static void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-threads-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/db", root);
}
static void teardown(void) {
  env_remove_tree(env_posix(), root);
}

/* The process's limit: what fails works again when there are threads again. */
START_TEST(an_open_that_gets_no_thread_fails_and_the_next_one_works) {
  int most = threads_now(), rc = DW_NO_MEMORY;
  dw_engine *e;
  for (; rc != DW_OK; most++) {
    ck_assert_int_lt(most, 40);
    atomic_store(&threads_at_most, most);
    rc = dw_open(dir, NULL, &e);
    atomic_store(&threads_at_most, 1 << 30);
    if (rc == DW_OK) break;
    ck_assert_int_eq(rc, DW_NO_MEMORY);
    ck_assert_msg(strstr(dw_last_error(), "cannot start thread"), "%s", dw_last_error());
    ck_assert_int_eq(dw_open(dir, NULL, &e), DW_OK);
    ck_assert_int_eq(dw_close(e), DW_OK);
  }
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

/* Also where somebody else takes the last thread at the worst moment: between our look and RocksDB's call. */
START_TEST(no_call_that_fails_ends_the_process) {
  int opened = 0;
  for (int n = 0; !opened; n++) {
    int status;
    ck_assert_int_lt(n, 60);
    fflush(NULL);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (!child) {
      dw_engine *e;
      atomic_store(&calls_left, n);
      int rc = dw_open(dir, NULL, &e);
      if (rc == DW_OK) rc = dw_close(e);
      _exit(rc);
    }
    AWAIT("the child's end", waitpid(child, &status, WNOHANG) == child);
    ck_assert_msg(WIFEXITED(status), "with %d threads it was ended by signal %d", n, WTERMSIG(status));
    opened = WEXITSTATUS(status) == DW_OK;
    ck_assert(opened || WEXITSTATUS(status) == DW_NO_MEMORY);
  }
}
END_TEST

START_TEST(an_open_engine_goes_on_without_new_threads) {
  static char value[50000];
  dw_options opt;
  dw_engine *e;
  dw_value v;
  dw_options_init(&opt);
  opt.memtable_bytes = opt.segment_bytes = opt.retain_bytes = 1 << 20;
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  atomic_store(&calls_left, 0);
  for (int i = 0; i < 200; i++) {
    memset(value, i, sizeof value);
    ck_assert_int_eq(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL), DW_OK);
  }
  for (int i = 0; i < 200; i++) {
    ck_assert_int_eq(dw_get(e, NULL, &i, sizeof i, &v), DW_OK);
    ck_assert(v.size == sizeof value && v.data[0] == (char)i);
    dw_value_release(&v);
  }
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication/few threads");
  TCase *c = tcase_create("few threads");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_set_timeout(c, 120);
  tcase_add_test(c, an_open_that_gets_no_thread_fails_and_the_next_one_works);
  tcase_add_test(c, no_call_that_fails_ends_the_process);
  tcase_add_test(c, an_open_engine_goes_on_without_new_threads);
  suite_add_tcase(s, c);
  return check_main(s);
}
