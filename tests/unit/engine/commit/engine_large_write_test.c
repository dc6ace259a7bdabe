/* Tests small commits alongside large ones. The tests pause the compression of a large commit, or its write to the
 * store's files. */
#include <dlfcn.h>
#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define LARGE ((size_t)4 << 20)

static char *value;
static atomic_bool hold_zstd, hold_files;
static atomic_int held;

static void hold(atomic_bool *while_set) {
  if (!atomic_load(while_set)) return;
  atomic_fetch_add(&held, 1);
  AWAIT("the test", !atomic_load(while_set));
  atomic_fetch_sub(&held, 1);
}

/* In place of zstd's. */
size_t ZSTD_compressCCtx(void *c, void *to, size_t room, const void *from, size_t n, int level);
size_t ZSTD_compressCCtx(void *c, void *to, size_t room, const void *from, size_t n, int level) {
  size_t (*real)(void *, void *, size_t, const void *, size_t, int);
  *(void **)&real = dlsym(RTLD_NEXT, "ZSTD_compressCCtx");
  if (n > LARGE) hold(&hold_zstd);
  return real(c, to, room, from, n, level);
}

/* In place of RocksDB's. */
void rocksdb_sstfilewriter_finish(void *writer, char **err);
void rocksdb_sstfilewriter_finish(void *writer, char **err) {
  void (*real)(void *, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_sstfilewriter_finish");
  hold(&hold_files);
  real(writer, err);
}

static void setup(void) {
  value = malloc(LARGE);
  ck_assert_ptr_nonnull(value);
  for (size_t i = 0; i < LARGE; i++) value[i] = (char)(i * i >> 9);
  engine_fixture_start();
  config.threads = true;
  options.memtable_bytes = 2u << 20; /* a large commit is larger than half of that */
  options.segment_bytes = 64u << 20; /* no need to persist anything soon */
  options.ack_timeout_ms = 120000;
  open_engine();
  put("small", "0"); /* the first commit of an epoch has its record beside it, which goes into files at once */
}

static void teardown(void) {
  atomic_store(&hold_zstd, false);
  atomic_store(&hold_files, false);
  engine_fixture_end();
  free(value);
}

struct writer {
  pthread_t thread;
  const char *key;
  atomic_bool done;
};

static void *write_large(void *arg) {
  struct writer *w = arg;
  ck_assert_int_eq(dw_put(e, NULL, w->key, strlen(w->key), value, LARGE, NULL), DW_OK);
  atomic_store(&w->done, true);
  return NULL;
}

static void begin(struct writer *w, const char *key) {
  *w = (struct writer){.key = key};
  ck_assert_int_eq(pthread_create(&w->thread, NULL, write_large, w), 0);
}

static void expect_large(const char *key) {
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, key, strlen(key), &v), DW_OK);
  ck_assert_uint_eq(v.size, LARGE);
  ck_assert(memcmp(v.data, value, LARGE) == 0);
  dw_value_release(&v);
}

START_TEST(nobody_waits_while_a_large_commit_is_compressed) {
  struct writer w;
  atomic_store(&hold_zstd, true);
  begin(&w, "a");
  AWAIT("zstd", atomic_load(&held) == 1);
  for (int i = 0; i < 10; i++) put("small", "1");
  ck_assert(!atomic_load(&w.done));
  atomic_store(&hold_zstd, false);
  pthread_join(w.thread, NULL);
  expect_large("a");
}
END_TEST

START_TEST(nobody_waits_while_large_commits_are_written_into_files_but_who_writes_more_of_them) {
  struct writer w[4];
  static const char *const keys[] = {"a", "b", "c", "d"};
  atomic_store(&hold_files, true);
  int i = 0;
  for (; i < 4; i++) { /* so many at most until one has to wait */
    begin(&w[i], keys[i]);
    AWAIT("its answer, or the store", atomic_load(&w[i].done) || atomic_load(&held) == 1);
    put("small", "1");
    if (atomic_load(&held) == 1 && !atomic_load(&w[i].done)) break;
  }
  for (int k = 0; k < 10; k++) put("small", "1");
  atomic_store(&hold_files, false);
  for (int k = 0; k <= i && k < 4; k++) {
    pthread_join(w[k].thread, NULL);
    expect_large(keys[k]);
  }
  close_engine();
  open_engine();
  expect_large("a");
}
END_TEST

static void answered(void *arg, int rc, dw_lsn lsn) {
  ck_assert_int_eq(rc, DW_OK);
  ck_assert_uint_gt(lsn, 0);
  atomic_store((atomic_bool *)arg, true);
}

START_TEST(a_batch_that_is_made_ready_before_is_written_as_it_was) {
  atomic_bool done = false;
  dw_batch *b = dw_batch_create();
  ck_assert_ptr_nonnull(b);
  ck_assert_int_eq(dw_batch_put(b, "small", 5, "2", 1), DW_OK);
  ck_assert_int_eq(dw_batch_put(b, "a", 1, value, LARGE), DW_OK);
  engine_write_ahead(e, b);
  ck_assert_ptr_nonnull(b->built);
  dw_batch_clear(b); /* or not at all */
  ck_assert_uint_eq(dw_batch_count(b), 0);
  ck_assert_int_eq(dw_batch_put(b, "small", 5, "3", 1), DW_OK);
  ck_assert_int_eq(dw_batch_put(b, "b", 1, value, LARGE), DW_OK);
  engine_write_ahead(e, b);
  ck_assert_int_eq(engine_write_taking(e, NULL, b, answered, &done), DW_OK);
  AWAIT("the answer", atomic_load(&done));
  dw_batch_destroy(b);
  expect_large("b");
  expect("small", "3");
  expect("a", NULL);
}
END_TEST

/* Many of them wait for their turn at a time, or for followers. */
START_TEST(a_block_made_in_a_batchs_memory_keeps_only_what_it_needs_of_it) {
  unsigned seed = 1;
  for (size_t i = 0; i < LARGE; i++) value[i] = (char)rand_r(&seed); /* else it is compressed into memory of its own */
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "a", 1, value, LARGE), DW_OK);
  ck_assert_int_eq(buf_reserve(&b->body, 3 * LARGE), DW_OK);
  engine_write_ahead(e, b);
  ck_assert_ptr_nonnull(b->built);
  ck_assert_uint_eq(b->built->h.codec, BLOCK_RAW);
  ck_assert_uint_lt(malloc_usable_size(b->built->bytes), LARGE + LARGE / 8);
  dw_batch_destroy(b);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_write_ahead");
  TCase *t = tcase_create("large commits");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, nobody_waits_while_a_large_commit_is_compressed);
  tcase_add_test(t, nobody_waits_while_large_commits_are_written_into_files_but_who_writes_more_of_them);
  tcase_add_test(t, a_batch_that_is_made_ready_before_is_written_as_it_was);
  tcase_add_test(t, a_block_made_in_a_batchs_memory_keeps_only_what_it_needs_of_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
