/* Tests writes that move from the log leader to a worker (engine/conditional/long_write.h). Each one reads a key, stops
 * at a gate, reads another key, and then appends its name to both. */
#include <stdio.h>

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/core/internal.h"
#include "engine/maintenance/disk_reserve.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define PENDING 12345

struct writer {
  const char *keys[2];
  pthread_t thread;
  uint32_t timeout_ms;
  atomic_int arrivals, rc; /* at the gate; the result */
  atomic_bool is_open;
  char name;
};

static int read_key(struct write_view *v, const char *key, struct buf *value) {
  struct value_head head;
  const int rc = keyspace_get(&(struct keyspace){.log = v}, NS_USER, (struct slice){(const uint8_t *)key, strlen(key)},
                              &head, value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int work(void *arg, struct write_view *v, dw_batch *out) {
  struct writer *w = arg;
  struct buf values[2] = {0};
  int rc = DW_OK;
  while (rc == DW_OK && !write_view_on_worker(v)) rc = write_view_step(v);
  if (rc == DW_OK && (rc = read_key(v, w->keys[0], &values[0])) == DW_OK) w->arrivals++;
  while (rc == DW_OK && !w->is_open) rc = write_view_step(v), poll(NULL, 0, 1);
  if (rc == DW_OK) rc = read_key(v, w->keys[1], &values[1]);
  for (size_t i = 0; i < 2; i++) {
    if (rc == DW_OK) rc = buf_append(&values[i], &w->name, 1);
    if (rc == DW_OK) rc = dw_batch_put(out, w->keys[i], strlen(w->keys[i]), values[i].data, values[i].len);
    buf_free(&values[i]);
  }
  return rc;
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const int rc = write_view_begin_short(v) ? work(arg, v, out) : DW_OK;
  return write_view_end_short(v) ? write_view_run_long(v, out, work, arg) : rc;
}

static void answered(void *result, int rc, dw_lsn lsn) {
  (void)lsn;
  *(atomic_int *)result = rc;
}

static void *write_and_wait(void *arg) {
  struct writer *w = arg;
  w->rc = conditional_write(e, &(dw_write_options){.timeout_ms = w->timeout_ms}, NULL,
                            &(struct conditional_write){decide, w}, NULL);
  return NULL;
}

static void begin(struct writer *w) {
  w->rc = PENDING;
  ck_assert_int_eq(pthread_create(&w->thread, NULL, write_and_wait, w), 0);
}

static void bring_to_gate(struct writer *w) {
  begin(w);
  AWAIT("the gate", w->arrivals);
}

static int finish(struct writer *w) {
  w->is_open = true;
  pthread_join(w->thread, NULL);
  return w->rc;
}

/* The error does not depend on whether the timeout passes in the queue or at the lock. */
static bool is_locked(const char *key) {
  return dw_put(e, &(dw_write_options){.timeout_ms = 50}, key, strlen(key), "-", 1, NULL) == DW_TIMEOUT;
}

static int look_for_lock(void *key, struct write_view *v, dw_batch *out) {
  (void)out;
  return write_view_is_locked(v, NS_USER, key, strlen(key)) ? dw_fail(DW_CONFLICT, "locked") : DW_OK;
}

/* Unlike is_locked, this does not wait for earlier writes. */
static bool has_lock(char *key) {
  return conditional_write(e, NULL, NULL, &(struct conditional_write){look_for_lock, key}, NULL) == DW_CONFLICT;
}

static size_t lock_waiters(void) {
  engine_lock(e);
  const size_t count = e->writers.lock_waits.list.count;
  engine_unlock(e);
  return count;
}

/* Begins the hold only once the waiting write's thread sleeps. */
static bool holds_log_for_two_writers(void) {
  engine_lock(e);
  const struct write_request *r = e->writers.lock_waits.list.head;
  const bool sleeps = r && r->signal == SIGNAL_ASLEEP;
  if (sleeps) e->writers.hold.target = 2;
  engine_unlock(e);
  return sleeps;
}

static atomic_uint_fast64_t skipped_ns;

static uint64_t mono_ns(struct env *env) {
  return env_posix()->ops->mono_ns(env) + skipped_ns;
}

static void setup(void) {
  static struct env_ops ops;
  static struct env env = {&ops};
  engine_fixture_start();
  ops = *env_posix()->ops;
  ops.mono_ns = mono_ns;
  config.env = &env;
  skipped_ns = 0;
  options.durability = DW_DURABILITY_OS;
  options.ack_timeout_ms = 60000;
  open_engine();
}

START_TEST(only_writers_of_its_keys_wait) {
  struct writer w = {.name = 'w', .keys = {"a", "b"}};
  atomic_int waiting = PENDING;
  put("a", "1");
  bring_to_gate(&w);
  put("b", "2");
  ck_assert(is_locked("a"));
  expect("a", "1");
  OK(dw_delete(e, NULL, "other", 5, NULL));
  OK(put_async(NULL, "a", answered, &waiting));
  OK(finish(&w));
  AWAIT("the waiting write", waiting == DW_OK);
  expect("b", "2w");
  ck_assert_uint_eq(long_write_stats_get(e).restarted, 0);
}
END_TEST

START_TEST(it_keeps_its_place_among_the_writes_of_its_thread_and_outlasts_its_timeout) {
  struct writer w = {.name = 'w', .keys = {"a", "b"}, .rc = PENDING}, clock = {.name = 'c', .keys = {"c", "d"}};
  const dw_write_options brief = {.timeout_ms = 60000};
  atomic_int later = PENDING;
  OK(conditional_write_async(e, &brief, NULL, &(struct conditional_write){decide, &w}, false, answered, &w.rc));
  OK(put_async(&brief, "later", answered, &later));
  AWAIT("the gate", w.arrivals);
  AWAIT("both writes to leave the queue", lock_waiters() == 2); /* a write in the queue would time out */
  clock.keys[0] = "a";
  clock.timeout_ms = 50; /* its end shows that the engine has looked at the deadlines */
  skipped_ns += 2000000ull * brief.timeout_ms;
  begin(&clock);
  ck_assert_int_eq(finish(&clock), DW_TIMEOUT);
  expect("later", NULL);
  w.is_open = true;
  AWAIT("the later write", later != PENDING);
  ck_assert(w.rc == DW_OK && later == DW_OK);
}
END_TEST

/* A sync may begin such a hold while the queue is empty. */
START_TEST(it_commits_while_the_log_is_held_for_more_writers) {
  struct writer w = {.name = 'w', .keys = {"a", "b"}, .timeout_ms = 3600000};
  bring_to_gate(&w);
  AWAIT("its thread to sleep", holds_log_for_two_writers());
  w.is_open = true;
  AWAIT("the commit", w.rc == DW_OK);
  OK(finish(&w));
}
END_TEST

START_TEST(in_a_deadlock_the_younger_one_starts_again) {
  struct writer older = {.name = 'o', .keys = {"a", "b"}}, younger = {.name = 'y', .keys = {"b", "a"}};
  bring_to_gate(&older);
  bring_to_gate(&younger);
  older.is_open = true;
  OK(finish(&younger));
  OK(finish(&older));
  expect("a", "oy");
  expect("b", "oy");
  ck_assert(older.arrivals == 1 && younger.arrivals == 2);
}
END_TEST

START_TEST(more_of_them_than_workers_all_finish) {
  struct writer all[3 * LONG_WRITES_MAX];
  char keys[3 * LONG_WRITES_MAX][4];
  for (unsigned i = 0; i < 3 * LONG_WRITES_MAX; i++) {
    snprintf(keys[i], sizeof keys[i], "%u", i);
    all[i] = (struct writer){.name = 'x', .keys = {keys[i], "sum"}};
    begin(&all[i]);
  }
  AWAIT("all workers", long_write_stats_get(e).running == LONG_WRITES_MAX);
  put("short", "goes on");
  for (unsigned i = 0; i < 3 * LONG_WRITES_MAX; i++) all[i].is_open = true;
  for (unsigned i = 0; i < 3 * LONG_WRITES_MAX; i++) OK(finish(&all[i]));
  expect("sum", "xxxxxxxxxxxx");
}
END_TEST

START_TEST(it_reads_a_write_that_was_not_applied_at_its_start) {
  struct writer w = {.name = 'w', .keys = {"a", "b"}, .is_open = true};
  atomic_int earlier = PENDING;
  dw_batch *b = dw_batch_create();
  OK(dw_batch_put(b, "a", 1, "1", 1));
  acks(e, 0, 0);
  OK(dw_write_async(e, &(dw_write_options){.mode = DW_SYNC}, b, answered, &earlier));
  dw_batch_destroy(b);
  begin(&w);
  AWAIT("the worker", long_write_stats_get(e).running);
  AWAIT("its lock", has_lock((char[]){"a"}));
  acks(e, at(e).tail.lsn, 0);
  OK(finish(&w));
  AWAIT("the earlier write", earlier == DW_OK);
  expect("a", "1w");
}
END_TEST

START_TEST(a_range_delete_waits_only_if_it_covers_a_key) {
  struct writer w = {.name = 'w', .keys = {"m", "n"}};
  OK(dw_upgrade_finish(e, NULL));
  bring_to_gate(&w);
  for (int covers = 0; covers < 2; covers++) {
    dw_batch *b = dw_batch_create();
    OK(batch_delete_range(b, NS_USER, &(dw_range){"a", 1, covers ? "z" : "m", 1}));
    ck_assert_int_eq(dw_write(e, &(dw_write_options){.timeout_ms = covers ? 50 : 0}, b, NULL),
                     covers ? DW_TIMEOUT : DW_OK);
    dw_batch_destroy(b);
  }
  OK(finish(&w));
}
END_TEST

START_TEST(it_ends_without_effect_when_the_engine_stops) {
  struct writer w = {.name = 'w', .keys = {"a", "b"}, .rc = PENDING};
  OK(conditional_write_async(e, NULL, NULL, &(struct conditional_write){decide, &w}, false, answered, &w.rc));
  AWAIT("the gate", w.arrivals);
  if (_i) {
    dw_stop(e);
    AWAIT("the answer", w.rc != PENDING);
  }
  close_engine();
  ck_assert_int_eq(w.rc, DW_CLOSED);
  open_engine();
  expect("a", NULL);
}
END_TEST

START_TEST(a_full_disk_refuses_a_staged_part) {
  dw_batch b = {0};
  struct wal_block *block;
  OK(batch_put_in(&b, NS_OWNERS, "id", 2, "\1k", 2));
  OK(batch_put_in(&b, NS_ELEMENTS, "idef", 4, "v", 1));
  OK(log_build(
      e, &(struct write_request){.body = b.body.data, .body_bytes = (uint32_t)b.body.len, .ops = b.ops, .kind = b.kind},
      1, &block));
  ck_assert_int_eq(reserve_admit(e, &block, 1), DW_NO_SPACE);
  wal_block_unref(block);
  buf_free(&b.body);
}
END_TEST

static int stage_parts(void *arg, struct write_view *v, dw_batch *out) {
  static const char value[200000];
  dw_batch part = {.tag = out->tag};
  int rc = write_view_expect_long(v);
  if (rc == DW_OK) rc = batch_put_in(&part, NS_ELEMENTS, "idef", 4, value, sizeof value);
  e->pacing.rate = PACING_MIN_RATE;
  if (rc == DW_OK) rc = write_view_stage(v, &part);
  *(uint64_t *)arg = e->pacing.delays;
  e->pacing.rate = 0;
  buf_free(&part.body);
  return rc;
}

static int decide_parts(void *arg, struct write_view *v, dw_batch *out) {
  const int rc = write_view_begin_short(v) ? stage_parts(arg, v, out) : DW_OK;
  return write_view_end_short(v) ? write_view_run_long(v, out, stage_parts, arg) : rc;
}

START_TEST(staged_parts_are_paced_while_the_store_is_behind) {
  uint64_t delays = 0;
  close_engine();
  env_remove_tree(env_posix(), dir);
  config.store = store_mem(); /* this store publishes no rate of its own */
  open_engine();
  OK(engine_upgrade(e, true, NULL));
  OK(conditional_write(e, NULL, NULL, &(struct conditional_write){decide_parts, &delays}, NULL));
  ck_assert_uint_eq(delays, 1);
}
END_TEST

#define MANY_CONDITIONS 100000u

/* In the first run all conditions hold. In the others, those on "a" and "b" fail, in either order. */
START_TEST(a_batch_with_many_conditions_moves_and_names_the_first_that_fails) {
  dw_batch *batch = dw_batch_create();
  int64_t count = 0;
  char key[16];
  OK(dw_add(e, NULL, "count", 5, 1, NULL, NULL, NULL));
  const dw_point read_at = engine_applied_point(e);
  if (_i) put("a", "1"), put("b", "1");
  int rc = DW_OK;
  for (unsigned i = 0; rc == DW_OK && i < MANY_CONDITIONS; i++)
    rc = dw_batch_if_absent(batch, key, (size_t)sprintf(key, "%u", i));
  OK(rc);
  if (_i == 2) OK(dw_batch_if_absent(batch, "b", 1));
  OK(dw_batch_if_unchanged(batch, "a", 1, &read_at));
  OK(dw_batch_if_absent(batch, "b", 1));
  OK(dw_batch_put(batch, "count", 5, "5", 1));
  OK(dw_batch_add(batch, "count", 5, 2, NULL));
  ck_assert_int_eq(dw_write(e, NULL, batch, NULL), _i ? DW_CONFLICT : DW_OK);
  ck_assert_uint_eq(dw_failed_condition(), _i ? MANY_CONDITIONS : UINT32_MAX);
  ck_assert_uint_eq(dw_added(&count, 1), !_i);
  ck_assert_int_eq(count, _i ? 0 : 7);
  ck_assert_uint_ge(long_write_stats_get(e).started, 1);
  expect("count", _i ? "1" : "7");
  dw_batch_destroy(batch);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_long_write");
  TCase *t = tcase_create("long_write");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, only_writers_of_its_keys_wait);
  tcase_add_test(t, it_keeps_its_place_among_the_writes_of_its_thread_and_outlasts_its_timeout);
  tcase_add_test(t, it_commits_while_the_log_is_held_for_more_writers);
  tcase_add_test(t, in_a_deadlock_the_younger_one_starts_again);
  tcase_add_test(t, more_of_them_than_workers_all_finish);
  tcase_add_test(t, it_reads_a_write_that_was_not_applied_at_its_start);
  tcase_add_test(t, a_range_delete_waits_only_if_it_covers_a_key);
  tcase_add_loop_test(t, it_ends_without_effect_when_the_engine_stops, 0, 2);
  tcase_add_test(t, a_full_disk_refuses_a_staged_part);
  tcase_add_loop_test(t, a_batch_with_many_conditions_moves_and_names_the_first_that_fails, 0, 3);
  tcase_add_test(t, staged_parts_are_paced_while_the_store_is_behind);
  suite_add_tcase(s, t);
  return check_main(s);
}
