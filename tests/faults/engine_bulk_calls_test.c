/* A write of many megabytes while one call fails. It goes to RocksDB as a file (engine/store/rocksdb/bulk.h); where
 * that fails the ordinary way is left, so a single fault is never seen outside, but of the write itself.
 */
#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/store/rocksdb/bulk.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/fault_calls.h"
#include "tests/support/patience.h"
#include "tests/support/fixtures/store_fixture.h"
#include "wal/base/env.h"

#define VALUE_BYTES 60000u
#define KEYS 500u

static struct store_fixture f;

static void large_write(struct test_batch *b, char fill) {
  static char val[VALUE_BYTES];
  memset(val, fill, sizeof val);
  b->body.len = b->ops = 0;
  for (unsigned i = 0; i < KEYS; i++) batch_put(b, &i, sizeof i, val, sizeof val);
  ck_assert_uint_gt(b->body.len, STORE_BULK_BYTES);
}

static void assert_all(char fill) {
  struct store_iter *it;
  unsigned n = 0;
  size_t vlen;
  ck_assert_int_eq(f.ops->iter_create(f.store, NS_USER, &it), DW_OK);
  for (f.ops->iter_first(it); f.ops->iter_valid(it); f.ops->iter_next(it), n++)
    FAULT_CHECK(*f.ops->iter_value(it, &vlen) == fill, "record %u has %c", n, *f.ops->iter_value(it, &vlen));
  f.ops->iter_destroy(it);
  FAULT_CHECK(n == KEYS, "%u records", n);
}

START_TEST(a_large_write_takes_the_ordinary_way_where_the_short_one_fails) {
  struct test_batch b = {0};
  fixture_init(&f, FIXTURE_ROCKSDB);
  FAULT_WALK(walk, FAULT_MEMORY | FAULT_STORE | FAULT_FILES, ENOSPC, FAULT_ONCE) {
    faults_arm(&walk);
    faults_pause();
    fixture_open(&f);
    for (dw_lsn lsn = 1; lsn <= 2; lsn++) { /* the second one over the first one's file */
      large_write(&b, (char)('a' + lsn));
      struct store_body body = {b.body.data, b.body.len, b.ops};
      struct wal_pos pos = pos_at(lsn);
      faults_resume();
      int rc = f.ops->write(f.store, &body, 1, NULL, 0, &pos);
      faults_pause();
      FAULT_CHECK(rc == DW_OK, "write %d: %d", (int)lsn, rc);
      assert_all((char)('a' + lsn));
    }
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    fixture_reopen(&f);
    assert_all('c');
    ck_assert_uint_eq(marker_lsn(&f, true), 2);
    fixture_close(&f);
    ck_assert_int_eq(env_remove_tree(env_posix(), f.dir), DW_OK);
    faults_resume();
  }
  batch_free(&b);
  fixture_open(&f);
  fixture_free(&f);
}
END_TEST

/* As it is when the MANIFEST's sync fails: RocksDB has removed the file under its own name, and the record is there. */
START_TEST(a_file_that_rocksdb_removed_too_early_gets_its_name_back) {
  struct test_batch b = {0};
  glob_t found;
  char pattern[PATH_MAX + 8], left[PATH_MAX + 16];
  fixture_init(&f, FIXTURE_ROCKSDB);
  fixture_open(&f);
  large_write(&b, 'a');
  must_write(&f, &b, 1);
  fixture_close(&f);
  snprintf(pattern, sizeof pattern, "%s/*.sst", f.dir);
  snprintf(left, sizeof left, "%s/bulk.sst", f.dir);
  ck_assert_int_eq(glob(pattern, 0, NULL, &found), 0);
  ck_assert_uint_eq(found.gl_pathc, 1);
  ck_assert_int_eq(rename(found.gl_pathv[0], left), 0);
  fixture_open(&f);
  assert_all('a');
  ck_assert_int_eq(access(found.gl_pathv[0], F_OK), 0);
  ck_assert_int_ne(access(left, F_OK), 0);
  ck_assert_uint_eq(marker_lsn(&f, true), 1);
  globfree(&found);
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("large writes while calls fail");
  TCase *t = tcase_create("bulk");
  tcase_set_timeout(t, 300);
  tcase_add_test(t, a_file_that_rocksdb_removed_too_early_gets_its_name_back);
  if (BULKY_TESTS) tcase_add_test(t, a_large_write_takes_the_ordinary_way_where_the_short_one_fails);
  suite_add_tcase(s, t);
  return check_main(s);
}
