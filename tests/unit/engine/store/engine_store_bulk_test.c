/* Large writes made into files beforehand, side by side, and what RocksDB does with many of them
 * (engine/store/rocksdb/bulk.h). That the result is the same as of an ordinary write: engine_store_test; while calls
 * fail: engine_bulk_calls_test. */
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/store/rocksdb/bulk.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

#define VALUE_BYTES 60000u
#define KEYS 500u

static struct store_fixture f;
static struct test_batch b;

static void setup(void) {
  fixture_init(&f, FIXTURE_FRONT);
  fixture_open(&f);
}

static void teardown(void) {
  batch_free(&b);
  fixture_free(&f);
}

/* The same keys each time. */
static struct store_file *make(dw_lsn lsn) {
  static char val[VALUE_BYTES];
  memset(val, (char)lsn, sizeof val);
  b.body.len = b.ops = 0;
  for (unsigned i = 0; i < KEYS; i++) batch_put(&b, &i, sizeof i, val, sizeof val);
  struct store_body body = {b.body.data, b.body.len, b.ops};
  struct wal_pos pos = pos_at(lsn);
  return f.ops->make(f.store, &body, 1, NULL, 0, &pos);
}

static void take(struct store_file *file, dw_lsn lsn) {
  struct wal_pos pos = pos_at(lsn);
  ck_assert_ptr_nonnull(file);
  ck_assert_int_eq(f.ops->take(f.store, file, &pos), DW_OK);
  ck_assert_uint_eq(marker_lsn(&f, false), lsn);
  ck_assert_uint_eq(marker_lsn(&f, true), lsn);
}

static void assert_all_from(dw_lsn lsn) {
  for (unsigned i = 0; i < KEYS; i++) {
    char key[5] = {NS_USER}, *val;
    size_t n;
    memcpy(key + 1, &i, sizeof i);
    ck_assert_int_eq(store_get_copy(f.store, key, sizeof key, &val, &n), DW_OK);
    ck_assert_msg(val[0] == (char)lsn && n == VALUE_BYTES, "key %u is from %d", i, val[0]);
    store_free_copy(val);
  }
}

static size_t files(const char *pattern) {
  char path[PATH_MAX + 16];
  glob_t found;
  snprintf(path, sizeof path, "%s/%s", f.dir, pattern);
  size_t n = glob(path, 0, NULL, &found) == 0 ? found.gl_pathc : 0;
  globfree(&found);
  return n;
}

START_TEST(files_count_in_the_order_in_which_they_are_taken) {
  struct store_file *second = make(2), *first = make(1);
  ck_assert_ptr_null(make(3)); /* two at a time */
  take(first, 1);
  assert_all_from(1);
  take(second, 2);
  assert_all_from(2);
  take(make(3), 3);
  fixture_reopen(&f);
  assert_all_from(3);
}
END_TEST

START_TEST(a_file_of_medium_values_is_compressed) {
  struct store_health health;
  take(make(1), 1);
  f.ops->health(f.store, &health);
  ck_assert_uint_lt(health.sst_bytes, KEYS * VALUE_BYTES / 10);
  assert_all_from(1);
}
END_TEST

START_TEST(a_dropped_file_leaves_nothing) {
  take(make(1), 1);
  f.ops->drop(make(2));
  assert_all_from(1);
  ck_assert_uint_eq(files("bulk*"), 0);
}
END_TEST

START_TEST(what_a_crash_left_is_gone_after_the_next_open) {
  ck_assert_ptr_nonnull(make(1));
  ck_assert_ptr_nonnull(make(2));
  ck_assert_uint_eq(files("bulk*"), 2);
  fixture_reopen(&f); /* closing knows nothing of them */
  ck_assert_uint_eq(files("bulk*"), 0);
  ck_assert_uint_eq(marker_lsn(&f, false), 0);
}
END_TEST

START_TEST(a_store_that_is_loading_merges_nothing_until_it_is_opened_anew) {
  const size_t n = STORE_MERGE_FILES + 2;
  f.opt.loading = true;
  fixture_reopen(&f);
  for (dw_lsn lsn = 1; lsn <= n; lsn++) take(make(lsn), lsn);
  fixture_reopen(&f);
  ck_assert_uint_eq(files("*.sst"), n);
  f.opt.loading = false;
  fixture_reopen(&f);
  AWAIT("a compaction", files("*.sst") < n);
  assert_all_from(n);
}
END_TEST

int main(void) {
  Suite *s = suite_create("large writes");
  TCase *t = tcase_create("files");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, files_count_in_the_order_in_which_they_are_taken);
  tcase_add_test(t, a_file_of_medium_values_is_compressed);
  tcase_add_test(t, a_dropped_file_leaves_nothing);
  tcase_add_test(t, what_a_crash_left_is_gone_after_the_next_open);
  tcase_add_test(t, a_store_that_is_loading_merges_nothing_until_it_is_opened_anew);
  suite_add_tcase(s, t);
  return check_main(s);
}
