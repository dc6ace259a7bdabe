/* Tests that a node reopens a store that rejects writes after a temporary disk failure, and how that affects readers,
 * iterators and the next open. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static atomic_int began, ended, vain; /* lines of the log */

static void on_log(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level;
  if (strstr(line, "applying commits to the store stopped")) atomic_fetch_add(&began, 1);
  if (strstr(line, "the store accepts writes again")) atomic_fetch_add(&ended, 1);
  if (strstr(line, "cannot reopen the store")) atomic_fetch_add(&vain, 1);
}

static void setup(void) {
  engine_fixture_start();
  config.env = fault_env_env(faults);
  config.store = store_mem();
  options.log = on_log;
  options.durability = DW_DURABILITY_OS;
  fault_env_only(faults, "/store-");
  atomic_store(&began, 0);
  atomic_store(&ended, 0);
  atomic_store(&vain, 0);
}

static dw_status status(void) {
  dw_status s;
  dw_status_get(e, &s);
  return s;
}

#define COPY "store-000001.new" /* the first path that a reopen touches */

/* Makes one flush fail. The engine starts to reopen the store a second later, so that attempt is held at `hold_at`. */
static void fail_store(const char *hold_at) {
  struct engine_checkpoint copy;
  fault_env_hold(faults, hold_at);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_IO, false);
  ck_assert_int_eq(engine_checkpoint_create(e, "for-a-follower", &copy), DW_IO);
  AWAIT("the status says so", status().failed);
}

/* Releases a held attempt, and ends the pause before the next one. */
#define AWAIT_WRITES()                                                                                                 \
  do {                                                                                                                 \
    fault_env_hold(faults, NULL);                                                                                      \
    fault_env_advance(faults, 61000000000ull);                                                                         \
    AWAIT("it takes writes again", dw_put(e, NULL, "x", 1, "", 0, NULL) == DW_OK);                                     \
  } while (0)

static bool there(const char *name) {
  char path[400];
  snprintf(path, sizeof path, "%s/%s", dir, name);
  return access(path, F_OK) == 0;
}

START_TEST(a_store_that_failed_is_opened_anew_and_nothing_of_it_is_lost) {
  open_engine();
  put("a", "1");
  ck_assert_int_eq(e->store->store->ops->flush(e->store->store, true), DW_OK);
  put("b", "2");
  dw_value old;
  dw_iter *it;
  ck_assert_int_eq(dw_get(e, NULL, "b", 1, &old), DW_OK);
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  fail_store(COPY);
  ck_assert_int_eq(dw_put(e, NULL, "c", 1, "3", 1, NULL), DW_IO);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was written"));
  expect("b", "2");
  AWAIT_WRITES();
  put("c", "3");
  ck_assert(!status().failed && !status().error[0]);
  expect("a", "1");
  expect("b", "2"); /* was in the failed one's memory only */
  engine_log_flush(e, 10000);
  ck_assert_int_eq(atomic_load(&began), 1);
  ck_assert_int_eq(atomic_load(&ended), 1);
  /* What was made before is of the old store, and stays. */
  size_t n;
  dw_iter_seek_first(it);
  for (const char *key = "ab"; *key; key++, dw_iter_next(it)) {
    ck_assert(dw_iter_valid(it));
    ck_assert_int_eq(*dw_iter_key(it, &n), *key);
  }
  ck_assert(!dw_iter_valid(it));
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  ck_assert(there("store-000001") && there("store-000001.1"));
  dw_iter_destroy(it);
  AWAIT("the old store to be deleted", !there("store-000001")); /* a background thread may be its last user */
  ck_assert(old.size == 1 && *old.data == '2');
  close_engine();
  dw_value_release(&old);
  ck_assert(there("store-000001") && !there("store-000001.1"));
  open_engine();
  for (const char *key = "abc"; *key; key++) expect((char[]){*key, 0}, (char[]){(char)(*key - 'a' + '1'), 0});
}
END_TEST

struct reader {
  pthread_t thread;
  atomic_bool stop;
  unsigned seen, back, errors;
};

static void *read_on(void *arg) {
  struct reader *r = arg;
  while (!atomic_load(&r->stop)) {
    dw_value v;
    if (dw_get(e, NULL, "n", 1, &v) != DW_OK) {
      r->errors++;
      continue;
    }
    unsigned n = (unsigned)strtoul(v.data, NULL, 10);
    if (n < r->seen) r->back++;
    r->seen = n;
    dw_value_release(&v);
  }
  return NULL;
}

START_TEST(readers_never_see_an_older_state_while_it_is_opened_anew) {
  static struct reader r;
  r = (struct reader){0};
  char val[16] = "0";
  open_engine();
  put("n", val);
  ck_assert_int_eq(e->store->store->ops->flush(e->store->store, true), DW_OK); /* an old state to fall back to */
  pthread_create(&r.thread, NULL, read_on, &r);
  unsigned n = 0;
  for (int round = 0; round < 2; round++) {
    for (int i = 0; i < 200; i++) {
      snprintf(val, sizeof val, "%u", ++n);
      put("n", val);
    }
    fail_store(round ? "store-000001.2" : "store-000001.1"); /* the new one */
    fault_env_advance(faults, 61000000000ull);
    AWAIT("another one is made", fault_env_held(faults));
    expect("n", val);
    AWAIT_WRITES();
  }
  atomic_store(&r.stop, true);
  pthread_join(r.thread, NULL);
  ck_assert_uint_eq(r.back, 0);
  ck_assert_uint_eq(r.errors, 0);
  ck_assert_uint_le(r.seen, n);
}
END_TEST

static atomic_bool looking, let_go;

static int look_long(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  atomic_store(&looking, true);
  while (!atomic_load(&let_go)) usleep(1000);
  return DW_OK;
}

static void *read_long(void *arg) {
  (void)arg;
  return engine_look(e, NULL, NS_USER, "a", 1, look_long, NULL) == DW_OK ? &looking : NULL;
}

START_TEST(a_read_that_a_failing_disk_holds_up_holds_up_nobody_else) {
  pthread_t thread;
  void *ok;
  atomic_store(&let_go, false);
  open_engine();
  put("a", "1");
  pthread_create(&thread, NULL, read_long, NULL);
  AWAIT("it is in the store", atomic_load(&looking));
  fail_store(COPY);
  AWAIT_WRITES();
  expect("a", "1");
  ck_assert(there("store-000001"));
  atomic_store(&let_go, true);
  pthread_join(thread, &ok);
  ck_assert_ptr_nonnull(ok);
  AWAIT("the old one to go", !there("store-000001"));
}
END_TEST

/* _i: the opening of the new store fails, or the copying for it. */
START_TEST(what_fails_is_tried_again_later_and_leaves_nothing_behind) {
  open_engine();
  put("a", "1");
  fail_store(COPY);
  fault_env_only(faults, _i ? COPY : "store-000001.1");
  fault_env_fail(faults, _i ? FAULT_PWRITEV : FAULT_OPEN, 1, DW_IO, true);
  fault_env_hold(faults, NULL);
  fault_env_advance(faults, 61000000000ull);
  AWAIT("an attempt in vain", atomic_load(&vain) > 0);
  AWAIT("its copy to be removed", !there("store-000001.1"));
  expect("a", "1");
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, NULL), DW_IO);
  fault_env_fail(faults, _i ? FAULT_PWRITEV : FAULT_OPEN, 0, DW_OK, false);
  AWAIT_WRITES();
  expect("a", "1");
}
END_TEST

/* A process that dies while the new store is behind, and one that dies when it has just become the store. */
START_TEST(a_crash_on_the_way_loses_nothing) {
  char cmd[1200], copy[300];
  snprintf(copy, sizeof copy, "%s/crash", root);
  snprintf(cmd, sizeof cmd, "cp -a %s %s && rm -f %s/store*/store.lock", dir, copy, copy);
  options.segment_bytes = 65536;
  open_engine();
  for (int i = 0; i < 40; i++) {
    char key[8];
    snprintf(key, sizeof key, "%d", i);
    put(key, "v");
    if (i == 20) ck_assert_int_eq(e->store->store->ops->flush(e->store->store, true), DW_OK);
  }
  fail_store("store-000001.1");
  if (_i == 0) {
    fault_env_advance(faults, 61000000000ull);
    AWAIT("it has its name", fault_env_held(faults) && there("store-000001.1"));
  } else {
    AWAIT_WRITES();
    AWAIT("the old store to be deleted", !there("store-000001")); /* cp fails if files vanish meanwhile */
  }
  ck_assert_int_eq(system(cmd), 0);
  fault_env_hold(faults, NULL);
  close_engine();
  dw_engine *other;
  int rc = engine_open(copy, &options, &config, &other);
  ck_assert_msg(rc == DW_OK, "open: %s: %s", dw_rc_name(rc), dw_last_error());
  dw_engine *was = e;
  e = other;
  for (int i = 0; i < 40; i++) {
    char key[8];
    snprintf(key, sizeof key, "%d", i);
    expect(key, "v");
  }
  e = was;
  ck_assert_int_eq(engine_close(other), DW_OK);
}
END_TEST

/* No file may grow beyond a few hundred KiB for a while: what a disk does that fails under RocksDB. */
START_TEST(rocksdb_is_opened_anew_after_its_disk_has_failed) {
  static char val[10000];
  config.store = NULL;
  options.segment_bytes = 65536;
  open_engine();
  fault_env_hold(faults, COPY); /* no reopen may meet the limit */
  signal(SIGXFSZ, SIG_IGN);
  struct rlimit old, small;
  ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &old), 0);
  small = old;
  small.rlim_cur = 200000;
  ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &small), 0);
  int n = 0, rc;
  const dw_write_options wo = {.durability = DW_DURABILITY_OS, .timeout_ms = 1000};
  for (dw_lsn lsn; n < 5000; n++) {
    for (size_t i = 0; i < sizeof val; i++) val[i] = (char)(rand() >> 8);
    memcpy(val, &n, sizeof n);
    rc = dw_put(e, &wo, &n, sizeof n, val, sizeof val, &lsn);
    if (rc && !lsn) break;
  }
  ck_assert_int_eq(rc, DW_IO);
  ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &old), 0);
  AWAIT_WRITES();
  ck_assert(!status().failed);
  engine_log_flush(e, 10000);
  ck_assert_int_eq(atomic_load(&vain), 0);
  for (int opened = 0; opened < 2; opened++) {
    for (int i = 0; i < n; i++) {
      dw_value v;
      ck_assert_int_eq(dw_get(e, NULL, &i, sizeof i, &v), DW_OK);
      ck_assert(v.size == sizeof val && memcmp(v.data, &i, sizeof i) == 0);
      dw_value_release(&v);
    }
    close_engine();
    open_engine();
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("a store opened anew");
  TCase *t = tcase_create("reopen");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_store_that_failed_is_opened_anew_and_nothing_of_it_is_lost);
  tcase_add_test(t, readers_never_see_an_older_state_while_it_is_opened_anew);
  tcase_add_test(t, a_read_that_a_failing_disk_holds_up_holds_up_nobody_else);
  tcase_add_loop_test(t, what_fails_is_tried_again_later_and_leaves_nothing_behind, 0, 2);
  tcase_add_loop_test(t, a_crash_on_the_way_loses_nothing, 0, 2);
  tcase_add_test(t, rocksdb_is_opened_anew_after_its_disk_has_failed);
  suite_add_tcase(s, t);
  return check_main(s);
}
