/* Tests an asynchronous flush while RocksDB delays flushing to avoid a write stall. */
#include <dlfcn.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

static struct store_fixture f;
static atomic_bool stalled;
static atomic_int waiting;

/* In place of RocksDB's. */
void rocksdb_flush(void *db, const void *options, char **err);
void rocksdb_flush(void *db, const void *options, char **err) {
  void (*real)(void *, const void *, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_flush");
  atomic_fetch_add(&waiting, 1);
  AWAIT("the end of the stall", !atomic_load(&stalled));
  atomic_fetch_sub(&waiting, 1);
  real(db, options, err);
}

START_TEST(who_does_not_wait_for_a_flush_returns_while_the_store_is_stalled) {
  fixture_init(&f, FIXTURE_FRONT);
  fixture_open(&f);
  atomic_store(&stalled, true);
  for (dw_lsn lsn = 1; lsn <= 3; lsn++) {
    ck_assert_int_eq(history_write(&f, lsn, 0), DW_OK);
    ck_assert_int_eq(f.ops->flush(f.store, false), DW_OK); /* or the test never ends */
  }
  AWAIT("the flush", atomic_load(&waiting) == 1);
  ck_assert_uint_eq(history_check(f.ops, f.store, 0), 3);
  atomic_store(&stalled, false);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_uint_eq(marker_lsn(&f, true), 3);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("flushes of the store");
  TCase *t = tcase_create("stalls");
  tcase_set_timeout(t, 120);
  tcase_add_test(t, who_does_not_wait_for_a_flush_returns_while_the_store_is_stalled);
  suite_add_tcase(s, t);
  return check_main(s);
}
