/* Tests many engines in one process: an idle engine has no threads, causes no wake-ups and holds no write buffers. */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

#define ENGINES 6

static dw_engine *all[ENGINES];

/* How often threads of this process have gone to sleep since the last call, those that have ended left out. *n: how
 * many there are. */
static uint64_t sleeps(unsigned *n) {
  static struct seen {
    int thread;
    uint64_t count;
  } before[100];
  struct seen now[100] = {0};
  uint64_t sum = 0;
  DIR *d = opendir("/proc/self/task");
  ck_assert_ptr_nonnull(d);
  *n = 0;
  for (struct dirent *task; (task = readdir(d));) {
    char path[300], line[200];
    unsigned long long count;
    snprintf(path, sizeof path, "/proc/self/task/%s/status", task->d_name);
    FILE *f = task->d_name[0] == '.' ? NULL : fopen(path, "r");
    if (!f) continue;
    struct seen *s = &now[(*n)++];
    ck_assert_uint_lt(*n, 100);
    s->thread = atoi(task->d_name);
    while (fgets(line, sizeof line, f))
      if (sscanf(line, "voluntary_ctxt_switches: %llu", &count) == 1) s->count = count;
    fclose(f);
    uint64_t old = 0;
    for (int i = 0; i < 100; i++)
      if (before[i].thread == s->thread) old = before[i].count;
    sum += s->count - old;
  }
  closedir(d);
  memcpy(before, now, sizeof now);
  return sum;
}

static void open_all(void) {
  for (int i = 0; i < ENGINES; i++) {
    char path[400];
    snprintf(path, sizeof path, "%s/%d", root, i);
    ck_assert_int_eq(engine_open(path, &options, &config, &all[i]), DW_OK);
  }
}

static void close_all(void) {
  for (int i = 0; i < ENGINES; i++) ck_assert_int_eq(engine_close(all[i]), DW_OK);
}

static bool rests(dw_engine *of) {
  pthread_mutex_lock(&of->mu);
  const struct background *b = &of->background;
  const bool yes = !b->log.there && !b->apply.there && atomic_load(&b->rests) == (BACKGROUND_TICK | BACKGROUND_MAINT);
  pthread_mutex_unlock(&of->mu);
  return yes;
}

/* Returns true if fewer sleeps begin in half a second than there are engines. With one wake-up in 50 ms each, there
 * would be ten times as many. */
static bool stays_quiet(void) {
  unsigned threads;
  (void)sleeps(&threads);
  poll(NULL, 0, 500);
  return sleeps(&threads) < ENGINES;
}

/* Each engine has had five threads, and RocksDB has a handful for all. */
START_TEST(engines_at_rest_have_no_threads_and_wake_up_nobody) {
  unsigned before, now;
  (void)sleeps(&before);
  open_all();
  for (int i = 0; i < ENGINES; i++)
    ck_assert_int_eq(dw_put(all[i], &(dw_write_options){.durability = DW_DURABILITY_OS}, "k", 1, "v", 1, NULL), DW_OK);
  for (int i = 0; i < ENGINES; i++) AWAIT("rest", rests(all[i]));
  AWAIT("few threads", (sleeps(&now), now <= before + 8));
  AWAIT("a time between two disk checks", stays_quiet()); /* idle engines check their disks every five seconds */
  for (int i = 0; i < ENGINES; i++) {
    struct engine_positions pos;
    engine_positions(all[i], &pos);
    ck_assert_uint_eq(pos.durable_lsn, pos.tail.lsn); /* what was owed is done */
  }
  close_all();
}
END_TEST

static atomic_uint answers;
static void answered(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  ck_assert_int_eq(rc, DW_OK);
  atomic_fetch_add(&answers, 1);
}

START_TEST(an_engine_at_rest_takes_writes_of_all_kinds) {
  open_engine();
  for (unsigned i = 1; i <= 3; i++) {
    AWAIT("rest", rests(e));
    ck_assert_int_eq(put_async(&(dw_write_options){.durability = DW_DURABILITY_OS}, "async", answered, NULL), DW_OK);
    AWAIT("the answer", atomic_load(&answers) == i);
    AWAIT("rest again", rests(e));
    dw_lsn lsn;
    ck_assert_int_eq(dw_put(e, &(dw_write_options){.durability = DW_DURABILITY_OS}, "k", 1, "v", 1, &lsn), DW_OK);
    AWAIT("the sync that was put off", at(e).durable_lsn >= lsn);
  }
  close_engine();
}
END_TEST

START_TEST(a_write_that_waits_in_vain_times_out_at_an_engine_that_was_at_rest) {
  open_engine();
  AWAIT("rest", rests(e));
  bool writing;
  engine_pause(e, engine_now_ns(e) + 3600000000000ull, &writing);
  dw_lsn lsn;
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.timeout_ms = 50}, "k", 1, "v", 1, &lsn), DW_TIMEOUT);
  ck_assert_uint_eq(lsn, 0);
  engine_pause(e, engine_now_ns(e) + 50000000, &writing);
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.timeout_ms = 60000}, "k", 1, "v", 1, &lsn),
                   DW_OK); /* it ends by itself */
  close_engine();
}
END_TEST

/* So that as many engines as there may be do not keep what each had at its busiest time. */
START_TEST(what_was_written_last_is_in_files_soon_and_not_in_memory) {
  static char value[64 << 10];
  options.memtable_bytes = 64 << 20; /* it has room for all */
  config.env = fault_env_env(faults);
  open_engine();
  for (unsigned i = 0; i < 64; i++) {
    for (size_t k = 0; k < sizeof value; k++) value[k] = (char)rand();
    ck_assert_int_eq(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL), DW_OK);
  }
  struct store_health health;
  e->store->store->ops->health(e->store->store, &health);
  ck_assert_uint_ge(health.memtable_bytes, 64 * sizeof value);
  AWAIT("the store's files", (fault_env_advance(faults, 100000000), at(e).persisted_lsn == 64));
  AWAIT("the write buffer to be freed",
        (e->store->store->ops->health(e->store->store, &health), health.memtable_bytes < 1 << 20));
  ck_assert_uint_ge(health.sst_bytes, 64 * sizeof value);
  close_engine();
}
END_TEST

int main(void) {
  Suite *s = suite_create("engines at rest");
  TCase *c = tcase_create("rest");
  tcase_set_timeout(c, 60);
  tcase_add_checked_fixture(c, engine_fixture_start, engine_fixture_end);
#if !defined(__SANITIZE_THREAD__) /* it has a thread that wakes up ten times a second */
  tcase_add_test(c, engines_at_rest_have_no_threads_and_wake_up_nobody);
#else
  (void)engines_at_rest_have_no_threads_and_wake_up_nobody;
#endif
  tcase_add_test(c, an_engine_at_rest_takes_writes_of_all_kinds);
  tcase_add_test(c, a_write_that_waits_in_vain_times_out_at_an_engine_that_was_at_rest);
  tcase_add_test(c, what_was_written_last_is_in_files_soon_and_not_in_memory);
  suite_add_tcase(s, c);
  return check_main(s);
}
