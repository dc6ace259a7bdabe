/* The part of the contract of engine/store/store.h about iterators, and about readers, flushes and checkpoints beside
 * the writer; held against every implementation. Also what a TSan build is for (tests/support/tsan.supp). */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/patience.h"
#include "tests/support/fixtures/store_fixture.h"

static struct store_fixture f;
static char tmp[64];
#define GOT(key) got(&f, key, tmp, sizeof tmp)

static void put(struct test_batch *b, const char *key, const char *val) {
  batch_put(b, key, strlen(key), val, strlen(val));
}

static void assert_key(struct store_iter *it, const char *key) {
  ck_assert_msg(f.ops->iter_valid(it), "iterator is invalid, should be at %s", key);
  size_t n;
  const char *k = f.ops->iter_key(it, &n);
  ck_assert_msg(n == strlen(key) && memcmp(k, key, n) == 0, "iterator is at %.*s, not %s", (int)n, k, key);
}

static void seek(struct store_iter *it, const char *key) {
  f.ops->iter_seek(it, key, strlen(key));
}

/* ---- iterators ----------------------------------------------------------------------------- */

START_TEST(iterators_of_an_empty_store_are_invalid_and_fine) {
  fixture_init(&f, _i);
  fixture_open(&f);
  for (int ns = 0; ns < 256; ns += 51) {
    struct store_iter *it;
    ck_assert_int_eq(f.ops->iter_create(f.store, (uint8_t)ns, &it), DW_OK);
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_next(it);
    f.ops->iter_prev(it);
    f.ops->iter_first(it);
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_next(it);
    f.ops->iter_last(it);
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_prev(it);
    seek(it, "x");
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_seek(it, NULL, 0);
    ck_assert(!f.ops->iter_valid(it));
    ck_assert_int_eq(f.ops->iter_status(it), DW_OK);
    f.ops->iter_destroy(it);
  }
  f.ops->iter_destroy(NULL);
  fixture_free(&f);
}
END_TEST

START_TEST(iterators_go_both_ways_and_stay_in_their_namespace) {
  fixture_init(&f, _i);
  fixture_open(&f);
  struct test_batch b = {0};
  put(&b, "a", "1");
  put(&b, "c", "3");
  batch_put(&b, "\0", 1, "zero", 4);
  batch_put(&b, "\xff\xff\xff", 3, "top", 3);
  struct store_body body = {b.body.data, b.body.len, b.ops};
  struct wal_op system = {OP_PUT, (const uint8_t *)"\0\xff\xff", 3, (const uint8_t *)"system", 6};
  struct wal_pos pos = pos_at(1);
  ck_assert_int_eq(f.ops->write(f.store, &body, 1, &system, 1, &pos), DW_OK);
  for (int round = 0; round < 2; round++) { /* from memory, then from files */
    struct store_iter *it;
    ck_assert_int_eq(f.ops->iter_create(f.store, NS_USER, &it), DW_OK);
    f.ops->iter_first(it);
    size_t n;
    ck_assert(f.ops->iter_valid(it));
    ck_assert_int_eq(*f.ops->iter_key(it, &n), 0);
    f.ops->iter_next(it);
    assert_key(it, "a");
    f.ops->iter_next(it);
    assert_key(it, "c");
    ck_assert_int_eq(*f.ops->iter_value(it, &n), '3');
    f.ops->iter_next(it);
    assert_key(it, "\xff\xff\xff");
    f.ops->iter_prev(it);
    assert_key(it, "c");
    seek(it, "b");
    assert_key(it, "c");
    seek(it, "c");
    assert_key(it, "c");
    seek(it, "\xff\xff\xff\xff");
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_last(it);
    assert_key(it, "\xff\xff\xff");
    f.ops->iter_next(it);
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_first(it);
    f.ops->iter_prev(it);
    ck_assert(!f.ops->iter_valid(it));
    f.ops->iter_destroy(it);

    ck_assert_int_eq(f.ops->iter_create(f.store, NS_SYSTEM, &it), DW_OK);
    f.ops->iter_last(it);
    assert_key(it, "\xff\xff");
    f.ops->iter_prev(it);
    assert_key(it, &STORE_MARKER_KEY[1]);
    f.ops->iter_prev(it);
    ck_assert(!f.ops->iter_valid(it));
    ck_assert_int_eq(f.ops->iter_status(it), DW_OK);
    f.ops->iter_destroy(it);
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  }
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

START_TEST(a_snapshot_keeps_its_point_in_time_for_gets_and_its_marker) {
  fixture_init(&f, _i);
  fixture_open(&f);
  struct test_batch b = {0};
  struct store_snap *snap;
  struct wal_pos pos;
  put(&b, "a", "old");
  put(&b, "b", "old");
  must_write(&f, &b, 1);
  ck_assert_int_eq(f.ops->snap_create(f.store, &snap), DW_OK);
  for (dw_lsn lsn = 2; lsn < 8; lsn++) {
    put(&b, "a", "new");
    put(&b, "c", "new");
    batch_delete(&b, "b", 1);
    must_write(&f, &b, lsn);
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    ck_assert_int_eq(f.ops->snap_marker(snap, &pos), DW_OK);
    ck_assert_uint_eq(pos.lsn, 1);
    for (const char *key = "\1a\1b"; *key; key += 2) {
      struct store_copy copy;
      ck_assert_int_eq(f.ops->snap_look(snap, key, 2, store_copy_value, &copy), DW_OK);
      ck_assert(copy.n == 3 && memcmp(copy.val, "old", 3) == 0);
      store_free_copy(copy.val);
    }
    ck_assert_int_eq(f.ops->snap_look(snap, "\1c", 2, store_copy_value, NULL), DW_NOT_FOUND);
  }
  f.ops->snap_destroy(snap);
  ck_assert_str_eq(GOT("a"), "new");
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

START_TEST(an_iterator_keeps_its_point_in_time) {
  fixture_init(&f, _i);
  fixture_open(&f);
  struct test_batch b = {0};
  put(&b, "a", "old");
  put(&b, "b", "old");
  put(&b, "c", "old");
  must_write(&f, &b, 1);
  struct store_iter *it;
  ck_assert_int_eq(f.ops->iter_create(f.store, NS_USER, &it), DW_OK);
  put(&b, "a", "new");
  batch_delete(&b, "b", 1);
  put(&b, "bb", "new");
  must_write(&f, &b, 2);
  for (dw_lsn lsn = 3; lsn < 8; lsn++) { /* so that memory which the iterator may stand on is used again */
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    put(&b, "a", "new");
    put(&b, "c", "new");
    must_write(&f, &b, lsn);
  }
  f.ops->iter_first(it);
  for (const char *key = "abc"; *key; key++) {
    char one[2] = {*key, 0};
    assert_key(it, one);
    size_t n;
    const char *v = f.ops->iter_value(it, &n);
    ck_assert(n == 3 && memcmp(v, "old", 3) == 0);
    f.ops->iter_next(it);
  }
  ck_assert(!f.ops->iter_valid(it));
  f.ops->iter_destroy(it);
  ck_assert_str_eq(GOT("a"), "new");
  ck_assert_str_eq(GOT("b"), "-");
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

/* Few keys, short and alike, so that all cases meet: one key in the store, in what is in front of it, in both, deleted
 * there, and the namespace's ends. Half of them have more bytes in common than are compared as a number. */
#define SOME_KEY_BYTES 16
static size_t some_key(unsigned *seed, char *key) {
  const size_t same = rand_r(seed) % 2 ? 9 : 0, n = same + 1 + (size_t)rand_r(seed) % 3;
  memset(key, 'U', same);
  for (size_t i = same; i < n; i++) key[i] = (char)(rand_r(seed) % 4 * 85); /* 0x00 55 aa ff */
  return n;
}

/* Of all keys, or of those in a range; of the store, or of a snapshot that is gone by then. */
static struct store_iter *some_iter(struct store_fixture *of, const dw_range *range, bool by_snapshot) {
  struct store_iter *it;
  struct store_snap *snap;
  if (!by_snapshot) {
    ck_assert_int_eq(of->ops->iter_range(of->store, NS_USER, range, &it), DW_OK);
    return it;
  }
  ck_assert_int_eq(of->ops->snap_create(of->store, &snap), DW_OK);
  ck_assert_int_eq(of->ops->snap_iter(snap, NS_USER, range, &it), DW_OK);
  of->ops->snap_destroy(snap);
  return it;
}

/* Whatever way two iterators are moved, they go together. */
START_TEST(iterators_move_as_the_memory_stores) {
  struct store_fixture model;
  fixture_init(&f, _i);
  fixture_init(&model, FIXTURE_MEM);
  f.opt.memtable_bytes = 32 << 10; /* so that what is in front of RocksDB moves on a few times */
  fixture_open(&f);
  fixture_open(&model);
  unsigned seed = 4711;
  for (dw_lsn lsn = 1; lsn <= 400; lsn++) {
    struct test_batch a = {0}, b = {0};
    char key[SOME_KEY_BYTES], val[16];
    for (int ops = 1 + rand_r(&seed) % 6; ops; ops--) {
      size_t klen = some_key(&seed, key);
      int vlen = snprintf(val, sizeof val, "%llu.%d", (unsigned long long)lsn, ops);
      bool gone = rand_r(&seed) % 3 == 0;
      for (int i = 0; i < 2; i++) {
        if (gone)
          batch_delete(i ? &a : &b, key, klen);
        else
          batch_put(i ? &a : &b, key, klen, val, (size_t)vlen);
      }
    }
    must_write(&f, &a, lsn);
    must_write(&model, &b, lsn);
    batch_free(&a);
    batch_free(&b);
    if (rand_r(&seed) % 16 == 0) ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    char ends[2][SOME_KEY_BYTES];
    dw_range range = {.from = ends[0], .to = ends[1]};
    range.from_len = some_key(&seed, ends[0]);
    range.to_len = some_key(&seed, ends[1]);
    if (lsn % 3 == 0 || key_cmp(range.from, range.from_len, range.to, range.to_len) > 0) range.from = NULL;
    if (lsn % 5 == 0) range.to = NULL;
    struct store_iter *it = some_iter(&f, lsn % 2 ? &range : NULL, lsn % 4 < 2);
    struct store_iter *like = some_iter(&model, lsn % 2 ? &range : NULL, false);
    for (int step = 0; step < 60; step++) {
      int way = rand_r(&seed) % 12;
      size_t klen = some_key(&seed, key), n, m;
      if (way == 0) f.ops->iter_first(it), model.ops->iter_first(like);
      if (way == 1) f.ops->iter_last(it), model.ops->iter_last(like);
      if (way == 2) f.ops->iter_seek(it, key, klen), model.ops->iter_seek(like, key, klen);
      if (way > 2 && (way + step / 10) % 3) f.ops->iter_next(it), model.ops->iter_next(like);
      if (way > 2 && (way + step / 10) % 3 == 0) f.ops->iter_prev(it), model.ops->iter_prev(like);
      ck_assert_msg(f.ops->iter_valid(it) == model.ops->iter_valid(like), "LSN %llu, step %d: valid: %d",
                    (unsigned long long)lsn, step, f.ops->iter_valid(it));
      if (!f.ops->iter_valid(it)) continue;
      const char *k = f.ops->iter_key(it, &n), *l = model.ops->iter_key(like, &m);
      ck_assert_msg(n == m && memcmp(k, l, n) == 0, "LSN %llu, step %d: another key", (unsigned long long)lsn, step);
      k = f.ops->iter_value(it, &n), l = model.ops->iter_value(like, &m);
      ck_assert_msg(n == m && memcmp(k, l, n) == 0, "LSN %llu, step %d: %.*s for %.*s", (unsigned long long)lsn, step,
                    (int)n, k, (int)m, l);
    }
    ck_assert_int_eq(f.ops->iter_status(it), DW_OK);
    f.ops->iter_destroy(it);
    model.ops->iter_destroy(like);
  }
  fixture_free(&model);
  fixture_free(&f);
}
END_TEST

/* ---- threads and checkpoints --------------------------------------------------------------- */

static atomic_bool stop;
static void *write_history(void *arg) {
  dw_lsn i = 0;
  while (!atomic_load(&stop)) {
    int rc = history_write(&f, ++i, 100);
    if (rc) return "a write failed";
  }
  *(dw_lsn *)arg = i;
  return NULL;
}

static void *read_consistently(void *arg) {
  (void)arg;
  dw_lsn last = 0;
  while (!atomic_load(&stop)) {
    struct store_iter *it;
    if (f.ops->iter_create(f.store, NS_USER, &it)) return "no iterator";
    seek(it, "last");
    if (f.ops->iter_valid(it)) {
      size_t n;
      dw_lsn now = strtoull(f.ops->iter_value(it, &n), NULL, 10); /* ends at the ':' */
      char key[16];
      snprintf(key, sizeof key, "slot-%03u", (unsigned)(now % HISTORY_SLOTS));
      seek(it, key);
      if (!f.ops->iter_valid(it)) return "half a batch is visible";
      if (strtoull(f.ops->iter_value(it, &n), NULL, 10) != now) return "two points in one iterator";
      if (now < last) return "time went back";
      last = now;
    }
    f.ops->iter_destroy(it);
    struct wal_pos applied, persisted;
    if (f.ops->marker(f.store, true, &persisted) || f.ops->marker(f.store, false, &applied)) return "no marker";
    if (persisted.lsn > applied.lsn) return "persisted beyond applied";
    if (applied.lsn < last) return "marker behind the data";
    char *val;
    size_t n;
    int rc = store_get_copy(f.store, "\1last", 5, &val, &n);
    if (rc == DW_OK) store_free_copy(val);
    if (rc != DW_OK && rc != DW_NOT_FOUND) return "get failed";
  }
  return NULL;
}

/* The number that is the value; 0: no such key. */
static dw_lsn get_number(const char *key) {
  return strtoull(got(&f, key, (char[32]){0}, 32), NULL, 10);
}

/* No iterator, so nothing but writing moves a record on from where it was first put. */
static void *get_consistently(void *arg) {
  (void)arg;
  dw_lsn before = 0;
  while (!atomic_load(&stop)) {
    dw_lsn first = get_number("first"), last = get_number("last");
    if (first < before) return "time went back";
    if (last < first || get_number("first") < last) return "half a write is visible";
    before = last;
  }
  return NULL;
}

#define GET_ROUNDS (500u / PATIENCE)
#define BETWEEN 300 /* operations, so that there is time to see the one and not yet the other */

START_TEST(gets_see_whole_writes_and_never_go_back) {
  fixture_init(&f, _i);
  f.opt.memtable_bytes = 1 << 20;
  fixture_open(&f);
  atomic_store(&stop, false);
  pthread_t readers[2];
  for (int i = 0; i < 2; i++) ck_assert_int_eq(pthread_create(&readers[i], NULL, get_consistently, NULL), 0);
  struct test_batch b = {0};
  for (dw_lsn i = 1; i <= GET_ROUNDS; i++) {
    char value[24], key[16];
    snprintf(value, sizeof value, "%llu", (unsigned long long)i);
    put(&b, "first", value);
    for (int k = 0; k < BETWEEN; k++) {
      snprintf(key, sizeof key, "%d", k);
      put(&b, key, value);
    }
    put(&b, "last", value);
    must_write(&f, &b, i);
  }
  atomic_store(&stop, true);
  for (int i = 0; i < 2; i++) {
    void *complaint;
    ck_assert_int_eq(pthread_join(readers[i], &complaint), 0);
    ck_assert_msg(!complaint, "%s", (char *)complaint);
  }
  ck_assert_uint_eq(get_number("last"), GET_ROUNDS);
  batch_free(&b);
  fixture_free(&f);
}
END_TEST

START_TEST(readers_flushes_and_checkpoints_go_beside_the_writer) {
  fixture_init(&f, _i);
  f.opt.memtable_bytes = 256 << 10;
  fixture_open(&f);
  atomic_store(&stop, false);
  pthread_t writer, readers[2];
  dw_lsn written = 0;
  void *complaint;
  ck_assert_int_eq(pthread_create(&writer, NULL, write_history, &written), 0);
  for (int i = 0; i < 2; i++) ck_assert_int_eq(pthread_create(&readers[i], NULL, read_consistently, NULL), 0);
  for (int i = 0; i < 5; i++) {
    char copy_dir[PATH_MAX + 16];
    snprintf(copy_dir, sizeof copy_dir, "%s/copy-%d", f.root, i);
    dw_lsn before = marker_lsn(&f, false);
    ck_assert_int_eq(f.ops->checkpoint(f.store, copy_dir), DW_OK);
    ck_assert_uint_ge(marker_lsn(&f, true), before);
    struct store_options opt = f.opt;
    opt.read_only = i % 2;
    opt.beside = i == 1;
    opt.must_exist = true;
    struct store *copy;
    ck_assert_int_eq(f.ops->open(copy_dir, &opt, &copy), DW_OK);
    ck_assert_uint_ge(history_check(f.ops, copy, 100), before);
    f.ops->close(copy);
    int frc = f.ops->flush(f.store, i % 2);
    char why[300];
    dw_error_copy(why, sizeof why);
    ck_assert_msg(frc == DW_OK, "flush: %d %s", frc, why);
  }
  atomic_store(&stop, true);
  ck_assert_int_eq(pthread_join(writer, &complaint), 0);
  ck_assert_msg(!complaint, "%s", (char *)complaint);
  for (int i = 0; i < 2; i++) {
    ck_assert_int_eq(pthread_join(readers[i], &complaint), 0);
    ck_assert_msg(!complaint, "%s", (char *)complaint);
  }
  ck_assert_uint_eq(history_check(f.ops, f.store, 100), written);
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine/store iterators and threads");
  TCase *tc = tcase_create("both stores");
  tcase_set_timeout(tc, 120);
  tcase_add_loop_test(tc, iterators_of_an_empty_store_are_invalid_and_fine, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, iterators_go_both_ways_and_stay_in_their_namespace, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, an_iterator_keeps_its_point_in_time, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, a_snapshot_keeps_its_point_in_time_for_gets_and_its_marker, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, iterators_move_as_the_memory_stores, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, gets_see_whole_writes_and_never_go_back, 0, FIXTURE_KINDS);
  tcase_add_loop_test(tc, readers_flushes_and_checkpoints_go_beside_the_writer, 0, FIXTURE_KINDS);
  suite_add_tcase(s, tc);
  SRunner *sr = srunner_create(s);
  srunner_run_all(sr, CK_ENV);
  int failed = srunner_ntests_failed(sr);
  srunner_free(sr);
  return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
