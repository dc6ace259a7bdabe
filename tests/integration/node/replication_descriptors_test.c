/* Tests the errors that a program gets when it runs out of file descriptors. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "dabbawal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

static char dir[256];
static struct rlimit before;

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-files-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &before), 0);
}

static void teardown(void) {
  setrlimit(RLIMIT_NOFILE, &before);
  env_remove_tree(env_posix(), dir);
}

/* So many more may be opened than are open now, as far as they have the lowest numbers. */
static void leave(rlim_t n) {
  int next = open("/dev/null", O_RDONLY | O_CLOEXEC);
  ck_assert_int_ge(next, 0);
  close(next);
  struct rlimit r = {.rlim_cur = (rlim_t)next + n, .rlim_max = before.rlim_max};
  ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &r), 0);
}

/* Opens it with one descriptor more each time until that is enough. */
static rlim_t open_with_few(const char *name, dw_options *o, dw_engine **e) {
  char path[300];
  snprintf(path, sizeof path, "%s/%s", dir, name);
  for (rlim_t n = 0;; n++) {
    leave(n);
    int rc = dw_open(path, o, e);
    char why[512];
    snprintf(why, sizeof why, "%s", dw_last_error());
    setrlimit(RLIMIT_NOFILE, &before);
    if (rc == DW_OK) return n;
    ck_assert_msg(rc == DW_NO_MEMORY, "with %u descriptors: %s: %s", (unsigned)n, dw_rc_name(rc), why);
    ck_assert_uint_lt(n, 200);
  }
}

START_TEST(an_engine_opens_or_says_that_there_are_no_descriptors) {
  dw_options o;
  dw_engine *e;
  dw_options_init(&o);
  o.listen = "localhost:0";
  o.peers = "localhost:1";
  for (int i = 0; i < 2; i++) { /* the second time there is something to replay */
    ck_assert_uint_gt(open_with_few("p", &o, &e), 5);
    ck_assert_int_eq(dw_put(e, &(dw_write_options){.mode = DW_ASYNC}, "k", 1, "v", 1, NULL), DW_OK);
    ck_assert_int_eq(dw_close(e), DW_OK);
  }
  o.role = DW_FOLLOWER;
  o.primary = "localhost:1";
  ck_assert_uint_gt(open_with_few("f", &o, &e), 5);
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

/* The log needs new files, and so does the store. */
START_TEST(writes_without_descriptors_are_refused_and_go_on_once_there_are_some) {
  static char val[16000];
  char path[300];
  dw_options o;
  dw_engine *e;
  snprintf(path, sizeof path, "%s/p", dir);
  dw_options_init(&o);
  o.segment_bytes = o.memtable_bytes = 65536;
  o.durability = DW_DURABILITY_OS;
  o.ack_timeout_ms = 500; /* of the write that the store can't take any more: it is in the log */
  ck_assert_int_eq(dw_open(path, &o, &e), DW_OK);
  leave(0);
  int rc = DW_OK, last = 0;
  for (int i = 0; i < 20000 && (rc == DW_OK || rc == DW_TIMEOUT); i++) {
    memcpy(val, &i, sizeof i);
    rc = dw_put(e, NULL, &i, sizeof i, val, sizeof val, NULL);
    if (rc == DW_OK) last = i;
  }
  char why[512];
  snprintf(why, sizeof why, "%s", dw_last_error());
  setrlimit(RLIMIT_NOFILE, &before);
  ck_assert_msg(rc == DW_NO_MEMORY, "%s: %s", dw_rc_name(rc), why);
  AWAIT("it takes writes again", dw_put(e, NULL, "k", 1, "v", 1, NULL) == DW_OK);
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, &last, sizeof last, &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

int main(void) {
  Suite *s = suite_create("descriptors");
  TCase *t = tcase_create("descriptors");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_engine_opens_or_says_that_there_are_no_descriptors);
  tcase_add_test(t, writes_without_descriptors_are_refused_and_go_on_once_there_are_some);
  suite_add_tcase(s, t);
  return check_main(s);
}
