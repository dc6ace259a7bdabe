/* Does a running engine trim its log as far as it may, and no further? The rule by itself: engine_retention_test. */
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

START_TEST(segments_are_recycled_once_the_store_has_persisted_them) {
  int last = write_until_trimmed(100);
  close_engine();
  open_engine();
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, &last, sizeof last, &v), DW_OK);
  dw_value_release(&v);
}
END_TEST

START_TEST(the_log_is_trimmed_to_retain_bytes_however_many_segments_there_are) {
  options.segment_bytes = 65536;
  options.retain_bytes = 72u << 20;
  options.listen = "127.0.0.1:0"; /* not bound by the engine alone */
  options.peers = "127.0.0.1:1";
  options.durability = DW_DURABILITY_OS;
  options.zstd_level = 0;
  config.env = env_posix();
  config.store = NULL; /* one that flushes */
  open_engine();
  static char val[60000];
  dw_status s;
  for (int i = 0; i < 1900; i++) {
    memset(val, i, sizeof val);
    ck_assert_int_eq(dw_put(e, NULL, "k", 1, val, sizeof val, NULL), DW_OK);
  }
  AWAIT("the log to be trimmed", dw_status_get(e, &s) == DW_OK && s.log_bytes <= 80u << 20);
  ck_assert_uint_ge(s.log_bytes, 70u << 20);
}
END_TEST

static uint64_t hasty_clock(struct env *env) {
  static uint64_t now = 1000000000;
  (void)env;
  return now += 300000000; /* every look at it, another housekeeping is due */
}

static void count_done(void *arg, int rc, dw_lsn lsn) {
  if (rc == DW_OK) *(dw_lsn *)arg = lsn;
}

/* In a process of its own: this one must have no thread before it forks again. */
static void put_one_and_close(void) {
  pid_t pid = fork();
  if (pid == 0) {
    if (engine_open(dir, &options, &config, &e)) _exit(2);
    if (dw_put(e, NULL, "a", 1, "1", 1, NULL)) _exit(3);
    _exit(engine_close(e) ? 4 : 0);
  }
  int status;
  waitpid(pid, &status, 0);
  ck_assert(WIFEXITED(status));
  ck_assert_int_eq(WEXITSTATUS(status), 0);
}

/* In a process that then dies: opens, writes one value that needs a segment of its own, keeps house until there is
 * nothing to do. */
static void crash_after_a_roll(void) {
  pid_t pid = fork();
  if (pid == 0) {
    struct env_ops ops = *env_posix()->ops;
    struct env env = {&ops};
    static char big[70000];
    dw_lsn lsn = 0;
    ops.mono_ns = hasty_clock;
    config.env = &env;
    config.threads = false;
    if (engine_open(dir, &options, &config, &e)) _exit(2);
    for (size_t i = 0; i < sizeof big; i++) big[i] = (char)rand();
    dw_batch *b = dw_batch_create();
    dw_batch_put(b, "big", 3, big, sizeof big);
    if (dw_write_async(e, NULL, b, count_done, &lsn)) _exit(3);
    for (int i = 0; i < 1000 && (engine_step(e) || i < 50); i++) continue;
    _exit(lsn ? 0 : 4);
  }
  int status;
  waitpid(pid, &status, 0);
  ck_assert(WIFEXITED(status));
  ck_assert_int_eq(WEXITSTATUS(status), 0);
}

START_TEST(an_epoch_record_that_the_store_has_not_persisted_is_not_trimmed) {
  options.segment_bytes = 65536;
  put_one_and_close(); /* the store has persisted LSN 1 of epoch 1; epoch 2's record will stand at LSN 1, too */
  crash_after_a_roll();
  open_engine();
  expect("a", "1");
  ck_assert_uint_eq(put("b", "2"), 3);
}
END_TEST

int main(void) {
  Suite *s = suite_create("trimming");
  TCase *t = tcase_create("trimming");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, segments_are_recycled_once_the_store_has_persisted_them);
  tcase_add_test(t, the_log_is_trimmed_to_retain_bytes_however_many_segments_there_are);
  tcase_add_test(t, an_epoch_record_that_the_store_has_not_persisted_is_not_trimmed);
  suite_add_tcase(s, t);
  return check_main(s);
}
