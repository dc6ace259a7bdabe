/* Which ranges the store compacts to free the space of deleted keys, and that the space comes back. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/store/rocksdb/deleted_ranges.h"
#include "engine/store/large_values.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"
#include "wal/base/env.h"

#define MIB (1ull << 20)

static struct garbage list;

static void add(const char *key, uint64_t bytes) {
  const struct garbage_span span = garbage_span(key, strlen(key), key, strlen(key), bytes);
  garbage_add(&list, &span);
}

START_TEST(a_run_ends_where_too_little_of_its_range_is_deleted) {
  const uint64_t offsets[] = {0, 100, 100000, 200000};
  const struct garbage_cost cost = {.begin = offsets, .end = offsets, .overhead = 100, .ratio = 10, .min_bytes = 5};
  struct garbage_span run;
  list = (struct garbage){0};
  add("d", 50);
  add("b", 12);
  add("a", 8);
  add("c", 9);
  garbage_sort(&list);
  ck_assert_uint_eq(garbage_select(&list, 0, &cost, &run), 2);
  ck_assert(run.first.bytes[0] == 'a' && run.last.bytes[0] == 'b' && run.bytes == 20);
  ck_assert_uint_eq(garbage_select(&list, 2, &cost, &run), 0);
  ck_assert_uint_eq(garbage_select(&list, 3, &cost, &run), 1);
}
END_TEST

START_TEST(a_full_list_keeps_its_total_and_its_heavy_spans) {
  char key[16];
  list = (struct garbage){0};
  add("k2500x", MIB);
  for (unsigned i = 0; i < 5000; i++) {
    snprintf(key, sizeof key, "k%04u", i);
    add(key, 1);
  }
  uint64_t total = 0, heavy = 0;
  for (size_t i = 0; i < list.n; i++) {
    total += list.spans[i].bytes;
    heavy += list.spans[i].bytes == MIB;
  }
  ck_assert_uint_eq(total, MIB + 5000);
  ck_assert_uint_eq(heavy, 1);
}
END_TEST

START_TEST(a_span_covers_a_key_that_is_too_long_for_it) {
  char key[200];
  memset(key, 'k', sizeof key);
  const struct garbage_span s = garbage_span(key, sizeof key, key, sizeof key, 1);
  ck_assert_int_lt(key_cmp(s.first.bytes, s.first.n, key, sizeof key), 0);
  ck_assert_int_gt(key_cmp(s.last.bytes, s.last.n, key, sizeof key), 0);
}
END_TEST

static struct store_fixture f;
static dw_lsn lsn;

static void setup(void) {
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.large = large_values_create();
  f.opt.memtable_bytes = 64 * MIB;
  fixture_open(&f);
}

static void teardown(void) {
  struct large_values *large = f.opt.large;
  fixture_free(&f);
  large_values_free(large);
}

static struct store_health health(void) {
  struct store_health h = {0};
  f.ops->health(f.store, &h);
  return h;
}

/* bytes 0: deletes the keys. */
static void write_keys(unsigned from, unsigned to, size_t bytes) {
  struct test_batch b = {0};
  char key[16], *value = malloc(bytes + 1);
  for (unsigned i = from; i < to; i++) {
    const size_t n = (size_t)snprintf(key, sizeof key, "k%06u", i);
    ck_assert_int_eq(env_posix()->ops->random(env_posix(), value, bytes + 1), DW_OK);
    if (bytes)
      batch_put(&b, key, n, value, bytes);
    else
      batch_delete(&b, key, n);
  }
  must_write(&f, &b, ++lsn);
  batch_free(&b);
  free(value);
}

static uint64_t bytes_after(enum store_reclaim how) {
  f.ops->reclaim(f.store, how);
  AWAIT("the request to be carried out", !health().reclaiming);
  return health().sst_bytes;
}

static void flush(void) {
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
}

START_TEST(the_space_of_many_small_values_comes_back_also_after_a_restart) {
  write_keys(0, 4000, 1000);
  flush();
  write_keys(0, 3900, 0);
  if (_i) fixture_reopen(&f);
  ck_assert_uint_lt(bytes_after(STORE_RECLAIM_IDLE), 200000);
}
END_TEST

START_TEST(a_large_value_is_found_among_many_small_deletes) {
  write_keys(0, 5000, 1);
  write_keys(2500, 2501, 3 * MIB);
  flush();
  write_keys(0, 5000, 0);
  ck_assert_uint_lt(bytes_after(STORE_RECLAIM_IDLE), 100000);
}
END_TEST

START_TEST(a_small_gain_is_compacted_only_on_a_full_disk) {
  write_keys(0, 4000, 1000);
  flush();
  const uint64_t before = health().sst_bytes;
  write_keys(0, 200, 0);
  ck_assert_uint_ge(bytes_after(STORE_RECLAIM_IDLE), before);
  ck_assert(health().has_garbage);
  ck_assert_uint_lt(bytes_after(STORE_RECLAIM_URGENT), before - 150000);
  ck_assert(!health().has_garbage);
}
END_TEST

START_TEST(the_space_comes_back_after_an_older_snapshot_is_released) {
  struct store_snap *snap;
  write_keys(0, 4000, 1000);
  flush();
  ck_assert_int_eq(f.ops->snap_create(f.store, &snap), DW_OK);
  write_keys(0, 4000, 0);
  ck_assert_uint_gt(bytes_after(STORE_RECLAIM_IDLE), 3 * MIB);
  snap->ops->snap_destroy(snap);
  ck_assert_uint_lt(bytes_after(STORE_RECLAIM_IDLE), 100000);
}
END_TEST

int main(void) {
  Suite *s = suite_create("space of deleted keys");
  TCase *t = tcase_create("selection");
  tcase_add_test(t, a_run_ends_where_too_little_of_its_range_is_deleted);
  tcase_add_test(t, a_full_list_keeps_its_total_and_its_heavy_spans);
  tcase_add_test(t, a_span_covers_a_key_that_is_too_long_for_it);
  suite_add_tcase(s, t);
  t = tcase_create("store");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, the_space_of_many_small_values_comes_back_also_after_a_restart, 0, 2);
  tcase_add_test(t, a_large_value_is_found_among_many_small_deletes);
  tcase_add_test(t, a_small_gain_is_compacted_only_on_a_full_disk);
  tcase_add_test(t, the_space_comes_back_after_an_older_snapshot_is_released);
  suite_add_tcase(s, t);
  return check_main(s);
}
