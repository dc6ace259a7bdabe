/* Tests iterators that use the range cache: each must return the same records as a store iterator at the same point in
 * time. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/cache/range_cache_iter.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

#define CACHE_BYTES (1u << 20)

static struct store_fixture f;
static struct range_iters *a;
static dw_lsn lsn;

static void setup(void) {
  fixture_init(&f, FIXTURE_ROCKSDB);
  f.opt.block_cache_bytes = CACHE_BYTES;
  fixture_open(&f);
  a = range_iters_new(f.store, CACHE_BYTES);
  ck_assert_ptr_nonnull(a);
  lsn = 0;
}

static void teardown(void) {
  range_iters_free(a);
  fixture_free(&f);
}

/* Into the files, without a word to the iterators. */
static void put(const char *key, const char *val) {
  struct test_batch b = {0};
  if (val)
    batch_put(&b, key, strlen(key), val, strlen(val));
  else
    batch_delete(&b, key, strlen(key));
  must_write(&f, &b, ++lsn);
  batch_free(&b);
}

/* Says that this key may have been written; NULL: one that none of the iterators would show. */
static void say(const char *key) {
  struct test_batch b = {0};
  struct buf scratch = {0};
  struct run *r;
  batch_put(&b, key ? key : "k", key ? strlen(key) : 1, "", 0);
  struct run_bytes *in = run_bytes_new(b.body.len);
  memcpy(in->data, b.body.data, b.body.len);
  if (!key) in->data[2] = NS_USER + 1; /* behind type and length */
  ck_assert_int_eq(run_make(in, 0, b.body.len, 1, &scratch, &r), DW_OK);
  range_iters_changed(a, &r, 1);
  run_unref(r);
  run_bytes_unref(in);
  buf_free(&scratch);
  batch_free(&b);
}

static struct store_iter *iter(void) {
  struct store_iter *it;
  ck_assert_int_eq(range_iters_create_iter(a, NULL, &it), DW_OK);
  return it;
}

/* All that it shows from the beginning on, as "key=value ". */
static const char *walked(struct store_iter *it) {
  static char out[400];
  size_t at = 0, klen, vlen;
  out[0] = 0;
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it)) {
    const char *key = it->ops->iter_key(it, &klen), *val = it->ops->iter_value(it, &vlen);
    at += (size_t)snprintf(out + at, sizeof out - at, "%.*s=%.*s ", (int)klen, key, (int)vlen, val);
  }
  ck_assert_int_eq(it->ops->iter_status(it), DW_OK);
  return out;
}

static const char *all(void) {
  struct store_iter *it = iter();
  const char *out = walked(it);
  it->ops->iter_destroy(it);
  return out;
}

START_TEST(what_one_has_brought_others_read_until_it_is_said_to_have_changed) {
  put("b", "1");
  put("d", "1");
  ck_assert_str_eq(all(), "b=1 d=1 ");
  put("d", "2");
  say(NULL); /* a lie: so it shows where the next one reads */
  ck_assert_str_eq(all(), "b=1 d=1 ");
  say("d");
  ck_assert_str_eq(all(), "b=1 d=2 ");
  put("c", "3"); /* where there was nothing */
  say("c");
  ck_assert_str_eq(all(), "b=1 c=3 d=2 ");
  put("a", "4");
  say("a");
  put("z", "5");
  say("z");
  put("b", NULL);
  say("b");
  ck_assert_str_eq(all(), "a=4 c=3 d=2 z=5 ");
}
END_TEST

START_TEST(an_iterator_does_not_see_what_a_later_one_has_brought) {
  put("a", "1");
  struct store_iter *old = iter();
  put("a", "2");
  say("a");
  ck_assert_str_eq(all(), "a=2 ");
  ck_assert_str_eq(walked(old), "a=1 ");
  old->ops->iter_destroy(old);
}
END_TEST

START_TEST(who_was_overtaken_by_a_write_brings_nothing) {
  put("a", "1");
  struct store_iter *old = iter();
  old->ops->iter_first(old);
  put("a", "2");
  say("a");
  old->ops->iter_destroy(old);
  ck_assert_str_eq(all(), "a=2 ");
}
END_TEST

START_TEST(while_nothing_hides_a_write_nothing_is_kept) {
  put("a", "1");
  ck_assert_str_eq(all(), "a=1 ");
  struct store_iter *old = iter();
  range_iters_suspend(a);
  ck_assert_str_eq(all(), "a=1 ");
  put("a", "2");
  ck_assert_str_eq(all(), "a=2 ");
  put("a", "3");
  range_iters_resume(a);
  ck_assert_str_eq(all(), "a=3 ");
  ck_assert_str_eq(walked(old), "a=1 ");
  old->ops->iter_destroy(old);
}
END_TEST

/* Returns the value, "-" for a missing key, or "?" if no cached range covers the key. */
static const char *looked_up(const char *key) {
  static char out[16];
  struct store_copy copy = {0};
  int rc;
  if (!range_iters_look(a, key, strlen(key), store_copy_value, &copy, &rc)) return "?";
  if (rc == DW_NOT_FOUND) return "-";
  snprintf(out, sizeof out, "%.*s", (int)copy.n, copy.val);
  store_free_copy(copy.val);
  return out;
}

START_TEST(a_point_read_uses_only_the_keys_that_a_scan_has_covered) {
  struct store_iter *it;
  put("a", "0");
  put("bb", "1");
  put("c", "");
  put("e", "2");
  ck_assert_str_eq(looked_up("bb"), "?");
  ck_assert_int_eq(range_iters_create_iter(a, &(dw_range){"b", 1, "e", 1}, &it), DW_OK);
  ck_assert_str_eq(walked(it), "bb=1 c= ");
  it->ops->iter_destroy(it);
  static const char *const expected[][2] = {{"a", "?"}, {"b", "-"}, {"bb", "1"}, {"bbb", "-"},
                                            {"c", ""},  {"d", "-"}, {"e", "?"}};
  for (size_t i = 0; i < sizeof expected / sizeof *expected; i++)
    ck_assert_str_eq(looked_up(expected[i][0]), expected[i][1]);
  put("d", "3");
  say("d");
  ck_assert_str_eq(looked_up("d"), "?");
}
END_TEST

/* No scan is repeated while its range is cached, so only the point reads make the cache worth filling. */
START_TEST(ranges_are_cached_only_while_scans_or_point_reads_use_them) {
  enum { GROUPS = 400, SCANS = 3 * GROUPS, READS = 3 };
  const bool reads = _i;
  char key[16], val[8000];
  unsigned cached = 0;
  memset(val, 'v', sizeof val - 1);
  val[sizeof val - 1] = 0;
  for (unsigned i = 0; i < GROUPS; i++) snprintf(key, sizeof key, "%04u", i), put(key, val);
  for (unsigned i = 0; i < SCANS; i++) {
    struct store_iter *it = iter();
    snprintf(key, sizeof key, "%04u", i % GROUPS);
    it->ops->iter_seek(it, key, strlen(key));
    it->ops->iter_destroy(it);
    for (unsigned k = 0; reads && k < READS; k++) cached += *looked_up(key) == 'v';
  }
  ck_assert_uint_eq(cached, reads ? SCANS * READS : 0);
  ck_assert_int_eq(range_iters_any_cached(a), reads);
}
END_TEST

/* Such a seek collects an empty range. Two of those would have the same start in the cache. */
START_TEST(seeks_to_values_that_are_too_large_to_cache) {
  static char large[20000];
  memset(large, 'x', sizeof large - 1);
  for (char key[] = "a"; *key <= 'z'; ++*key) put(key, large);
  for (unsigned round = 0; round < 20; round++) {
    for (char key[] = "a"; *key <= 'z'; ++*key) {
      struct store_iter *it = iter();
      size_t klen;
      it->ops->iter_seek(it, key, 1);
      ck_assert(it->ops->iter_valid(it) && *it->ops->iter_key(it, &klen) == *key);
      it->ops->iter_destroy(it);
    }
  }
}
END_TEST

/* ---- against the store's own ------------------------------------------------------------------ */

#define KEYS 4000u

static unsigned state;
static unsigned some(unsigned n) {
  state = state * 1664525u + 1013904223u;
  return (state >> 8) % n;
}

static size_t key_of(char *out, unsigned i) {
  return (size_t)sprintf(out, "%05u", i);
}

static void check_same(struct store_iter *ours, struct store_iter *theirs) {
  size_t n, m;
  ck_assert_int_eq(ours->ops->iter_valid(ours), theirs->ops->iter_valid(theirs));
  if (!ours->ops->iter_valid(ours)) return;
  const char *a_key = ours->ops->iter_key(ours, &n), *b_key = theirs->ops->iter_key(theirs, &m);
  ck_assert_msg(n == m && !memcmp(a_key, b_key, n), "%.*s, not %.*s", (int)n, a_key, (int)m, b_key);
  const char *a_val = ours->ops->iter_value(ours, &n), *b_val = theirs->ops->iter_value(theirs, &m);
  ck_assert(n == m && !memcmp(a_val, b_val, n));
}

static void move_both(struct store_iter *ours, struct store_iter *theirs) {
  char key[16];
  const unsigned how = some(16), steps = 1 + some(300);
  const size_t n = key_of(key, some(KEYS + 9));
  struct store_iter *both[] = {ours, theirs};
  for (int i = 0; i < 2; i++) {
    if (how == 0) both[i]->ops->iter_first(both[i]);
    if (how == 1) both[i]->ops->iter_last(both[i]);
    if (how > 1 && how < 12) both[i]->ops->iter_seek(both[i], key, n);
  }
  check_same(ours, theirs);
  for (unsigned s = 0; s < steps && theirs->ops->iter_valid(theirs); s++) {
    const bool back = how % 4 == 0 || (how % 4 == 1 && some(3) == 0);
    for (int i = 0; i < 2; i++) back ? both[i]->ops->iter_prev(both[i]) : both[i]->ops->iter_next(both[i]);
    check_same(ours, theirs);
  }
}

static void write_some(unsigned round) {
  struct test_batch b = {0};
  char key[16];
  static char val[20000];
  memset(val, 'a' + (int)(round % 26), sizeof val);
  const size_t n = key_of(key, some(KEYS));
  if (some(3))
    batch_put(&b, key, n, val, some(40) ? some(200) : some(sizeof val));
  else
    batch_delete(&b, key, n);
  must_write(&f, &b, ++lsn);
  batch_free(&b);
  say(key);
}

START_TEST(it_moves_as_the_stores_own) {
  struct test_batch b = {0};
  char key[16], from[16], to[16];
  for (unsigned i = 0; i < KEYS; i++)
    batch_put(&b, key, key_of(key, i), "0123456789012345678901234567890123456789", some(40));
  must_write(&f, &b, ++lsn);
  batch_free(&b);
  for (unsigned round = 0; round < 600; round++) {
    struct store_iter *ours, *theirs;
    dw_range range = {0};
    if (some(2)) range.from = from, range.from_len = key_of(from, some(KEYS));
    if (some(2)) range.to = to, range.to_len = key_of(to, range.from ? (unsigned)atoi(from) + some(900) : some(KEYS));
    ck_assert_int_eq(range_iters_create_iter(a, &range, &ours), DW_OK);
    ck_assert_int_eq(f.ops->iter_range(f.store, NS_USER, &range, &theirs), DW_OK);
    for (unsigned moves = 1 + some(6); moves; moves--) {
      if (!some(4)) write_some(round); /* neither of them sees it */
      move_both(ours, theirs);
    }
    ours->ops->iter_destroy(ours);
    theirs->ops->iter_destroy(theirs);
    if (!some(50)) range_iters_set_row_cache_bytes(a, some(CACHE_BYTES));
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("store_scan");
  TCase *t = tcase_create("scans");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, what_one_has_brought_others_read_until_it_is_said_to_have_changed);
  tcase_add_test(t, an_iterator_does_not_see_what_a_later_one_has_brought);
  tcase_add_test(t, who_was_overtaken_by_a_write_brings_nothing);
  tcase_add_test(t, while_nothing_hides_a_write_nothing_is_kept);
  tcase_add_test(t, a_point_read_uses_only_the_keys_that_a_scan_has_covered);
  tcase_add_loop_test(t, ranges_are_cached_only_while_scans_or_point_reads_use_them, 0, 2);
  tcase_add_test(t, seeks_to_values_that_are_too_large_to_cache);
  tcase_add_test(t, it_moves_as_the_stores_own);
  suite_add_tcase(s, t);
  return check_main(s);
}
