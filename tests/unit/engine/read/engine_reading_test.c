/* Tests the consistent reads of the embedding API on each store: multi-key gets, snapshots and ranges. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static const struct store_ops *(*const stores[])(void) = {store_mem, store_rocksdb, store_front};
#define STORES 3

static void open_on(int which) {
  config.store = stores[which]();
  open_engine();
}

static void assert_value(const dw_value *v, const char *text) {
  ck_assert_msg(v->size == strlen(text) && memcmp(v->data, text, v->size) == 0, "%.*s in place of %s", (int)v->size,
                v->data, text);
}

/* The keys from where it stands, each followed by its value. */
static const char *rest(dw_iter *it, bool back) {
  static char text[200];
  size_t at = 0;
  for (; dw_iter_valid(it); back ? dw_iter_prev(it) : dw_iter_next(it)) {
    size_t kn, vn;
    const char *k = dw_iter_key(it, &kn), *v = dw_iter_value(it, &vn);
    at += (size_t)snprintf(text + at, sizeof text - at, "%.*s%.*s ", (int)kn, k, (int)vn, v);
  }
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  text[at] = 0;
  return text;
}

START_TEST(many_keys_are_read_at_once_and_those_that_are_not_there_are_told) {
  open_on(_i);
  put("a", "1");
  put("c", "");
  const void *keys[] = {"c", "b", "a", "a"};
  const size_t klens[] = {1, 1, 1, 1};
  dw_value v[4];
  int rcs[4];
  ck_assert_int_eq(dw_get_many(e, NULL, 4, keys, klens, v, rcs), DW_OK);
  ck_assert(rcs[0] == DW_OK && rcs[1] == DW_NOT_FOUND && rcs[2] == DW_OK && rcs[3] == DW_OK);
  assert_value(&v[0], "");
  assert_value(&v[2], "1");
  assert_value(&v[3], "1");
  for (int i = 0; i < 4; i++) dw_value_release(&v[i]);
  ck_assert_int_eq(dw_get_many(e, NULL, 0, NULL, NULL, NULL, NULL), DW_OK);
  const size_t wrong[] = {1, 1, 0, 1};
  ck_assert_int_eq(dw_get_many(e, NULL, 4, keys, wrong, v, rcs), DW_INVALID);
}
END_TEST

START_TEST(a_value_is_read_into_the_callers_memory_as_far_as_it_fits) {
  open_on(_i);
  put("k", "value");
  char buf[8] = "-------";
  size_t n = 0;
  ck_assert_int_eq(dw_get_into(e, NULL, "k", 1, buf, 3, &n), DW_OK);
  ck_assert_uint_eq(n, 5);
  ck_assert_str_eq(buf, "val----");
  ck_assert_int_eq(dw_get_into(e, NULL, "k", 1, NULL, 0, &n), DW_OK);
  ck_assert_uint_eq(n, 5);
  n = 99;
  ck_assert_int_eq(dw_get_into(e, NULL, "x", 1, buf, sizeof buf, &n), DW_NOT_FOUND);
  ck_assert_uint_eq(n, 99);
}
END_TEST

START_TEST(a_snapshot_stays_as_it_is_for_gets_and_iterators) {
  open_on(_i);
  put("a", "1");
  dw_lsn lsn = put("b", "1");
  dw_snapshot *s;
  ck_assert_int_eq(dw_snapshot_create(e, NULL, &s), DW_OK);
  ck_assert_uint_eq(dw_snapshot_lsn(s), lsn);
  put("a", "2");
  put("aa", "2");
  dw_delete(e, NULL, "b", 1, NULL);
  dw_value v;
  ck_assert_int_eq(dw_snapshot_get(s, "a", 1, &v), DW_OK);
  assert_value(&v, "1");
  dw_value_release(&v);
  ck_assert_int_eq(dw_snapshot_get(s, "aa", 2, &v), DW_NOT_FOUND);
  dw_iter *it;
  ck_assert_int_eq(dw_snapshot_iter(s, NULL, &it), DW_OK);
  dw_snapshot_destroy(s);
  dw_iter_seek_first(it);
  ck_assert_str_eq(rest(it, false), "a1 b1 ");
  dw_iter_destroy(it);
}
END_TEST

START_TEST(an_iterator_knows_no_key_outside_of_its_range) {
  open_on(_i);
  for (const char *k = "abcdef"; *k; k++) put((char[]){*k, 0}, "");
  put("c\xff", "");
  put("c\xff\xff", "");
  dw_iter *it;
  ck_assert_int_eq(dw_iter_create_range(e, NULL, &(dw_range){"b", 1, "d", 1}, &it), DW_OK);
  dw_iter_seek_first(it);
  ck_assert_str_eq(rest(it, false), "b c c\xff c\xff\xff ");
  dw_iter_seek_last(it);
  ck_assert_str_eq(rest(it, true), "c\xff\xff c\xff c b ");
  dw_iter_seek(it, "a", 1);
  ck_assert_str_eq(rest(it, false), "b c c\xff c\xff\xff ");
  dw_iter_seek(it, "e", 1);
  ck_assert(!dw_iter_valid(it));
  dw_iter_destroy(it);
  ck_assert_int_eq(dw_iter_create_range(e, NULL, &(dw_range){"d", 1, "b", 1}, &it), DW_OK);
  dw_iter_seek_first(it);
  ck_assert(!dw_iter_valid(it));
  dw_iter_seek_last(it);
  ck_assert(!dw_iter_valid(it));
  dw_iter_destroy(it);
  ck_assert_int_eq(dw_iter_create_prefix(e, NULL, "c\xff", 2, &it), DW_OK);
  dw_iter_seek_last(it);
  ck_assert_str_eq(rest(it, true), "c\xff\xff c\xff ");
  dw_iter_destroy(it);
}
END_TEST

/* ---- beside writers ------------------------------------------------------------------------ */

#define KEYS 24
#define ROUNDS (1500 / PATIENCE)

static atomic_bool stop;

#define MANY 2100 /* operations go to the store at once, past what is in front of it */

/* All keys get the same value in one batch. */
static void *write_alike(void *arg) {
  const dw_write_options wo = {.durability = DW_DURABILITY_OS};
  dw_batch *b = dw_batch_create();
  (void)arg;
  for (unsigned i = 1; !atomic_load(&stop); i++) {
    dw_batch_clear(b);
    for (unsigned k = 0; k < KEYS; k++) dw_batch_put(b, &k, sizeof k, &i, sizeof i);
    for (unsigned k = 0; i % 2 && k < MANY; k++) dw_batch_delete(b, "x", 1);
    if (dw_write(e, &wo, b, NULL)) return "a write failed";
  }
  dw_batch_destroy(b);
  return NULL;
}

static unsigned number(const dw_value *v) {
  unsigned n = 0;
  if (v->size == sizeof n) memcpy(&n, v->data, sizeof n);
  return n;
}

/* Returns the number that all have; 0: they differ. */
static unsigned read_alike(void) {
  unsigned ids[KEYS], first = 0;
  const void *keys[KEYS];
  size_t klens[KEYS];
  dw_value v[KEYS];
  int rcs[KEYS];
  for (unsigned k = 0; k < KEYS; k++) ids[k] = k, keys[k] = &ids[k], klens[k] = sizeof ids[k];
  if (dw_get_many(e, NULL, KEYS, keys, klens, v, rcs)) return 0;
  for (unsigned k = 0; k < KEYS; k++) {
    if (k == 0) first = number(&v[k]);
    if (number(&v[k]) != first) first = 0;
    dw_value_release(&v[k]);
  }
  return first;
}

static unsigned snapshot_alike(dw_snapshot *s) {
  unsigned first = 0;
  dw_value v;
  for (unsigned k = 0; k < KEYS; k++) {
    if (dw_snapshot_get(s, &k, sizeof k, &v)) return 0;
    if (k == 0) first = number(&v);
    const bool same = number(&v) == first;
    dw_value_release(&v);
    if (!same) return 0;
  }
  const unsigned from = 0;
  dw_iter *it;
  size_t n, seen = 0;
  if (dw_snapshot_iter(s, &(dw_range){.from = &from, .from_len = 1, .to = "p", .to_len = 1}, &it)) return 0;
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it), seen++)
    if (memcmp(dw_iter_value(it, &n), &first, sizeof first) != 0) first = 0;
  dw_iter_destroy(it);
  return seen == KEYS ? first : 0;
}

static void *read_on(void *arg) {
  unsigned last = 0;
  (void)arg;
  for (int i = 0; i < ROUNDS; i++) {
    unsigned now = read_alike();
    if (!now) return "keys of two commits";
    if (now < last) return "time went back";
    last = now;
    dw_snapshot *s;
    if (i % 8) continue;
    if (dw_snapshot_create(e, NULL, &s)) return "no snapshot";
    now = snapshot_alike(s);
    if (!now || snapshot_alike(s) != now) return "a snapshot of two commits";
    if (now < last) return "a snapshot went back";
    dw_snapshot_destroy(s);
  }
  return NULL;
}

START_TEST(what_is_read_together_beside_a_writer_is_of_one_commit) {
  options.memtable_bytes = 256u << 10; /* so that what is in memory moves on to files all the time */
  open_on(_i);
  atomic_store(&stop, false);
  pthread_t writer, readers[2];
  void *why;
  ck_assert_int_eq(pthread_create(&writer, NULL, write_alike, NULL), 0);
  AWAIT("the first commit", read_alike());
  for (int i = 0; i < 2; i++) ck_assert_int_eq(pthread_create(&readers[i], NULL, read_on, NULL), 0);
  for (int i = 0; i < 2; i++) {
    pthread_join(readers[i], &why);
    ck_assert_msg(!why, "%s", (char *)why);
  }
  atomic_store(&stop, true);
  pthread_join(writer, &why);
  ck_assert_msg(!why, "%s", (char *)why);
}
END_TEST

/* ---- wrong use ----------------------------------------------------------------------------- */

START_TEST(an_engine_closes_under_iterators_and_snapshots_which_are_destroyed_later) {
  open_on(_i);
  put("a", "1");
  dw_iter *it[2];
  dw_snapshot *s;
  dw_value v;
  size_t n = 7;
  ck_assert_int_eq(dw_iter_create(e, NULL, &it[0]), DW_OK);
  ck_assert_int_eq(dw_snapshot_create(e, NULL, &s), DW_OK);
  ck_assert_int_eq(dw_snapshot_iter(s, NULL, &it[1]), DW_OK);
  dw_iter_seek_first(it[0]);
  ck_assert(dw_iter_valid(it[0]));
  close_engine();
  open_engine(); /* the directory is free */
  expect("a", "1");
  for (int i = 0; i < 2; i++) {
    ck_assert(!dw_iter_valid(it[i]));
    ck_assert(!dw_iter_key(it[i], &n) && n == 0);
    dw_iter_seek_first(it[i]);
    dw_iter_next(it[i]);
    ck_assert(!dw_iter_valid(it[i]));
    ck_assert_int_eq(dw_iter_status(it[i]), DW_CLOSED);
    dw_iter_destroy(it[i]);
  }
  ck_assert_int_eq(dw_snapshot_get(s, "a", 1, &v), DW_CLOSED);
  ck_assert_int_eq(dw_snapshot_iter(s, NULL, &it[0]), DW_CLOSED);
  dw_snapshot_destroy(s);
}
END_TEST

static void *wait_for_more(void *arg) {
  const dw_read_options later = {.consistency = DW_SESSION, .min_lsn = 1000, .wait_ms = 600000};
  dw_value v;
  (void)arg;
  return dw_get(e, &later, "a", 1, &v) == DW_STALE ? NULL : "it was not told";
}

START_TEST(an_engine_closes_once_the_calls_that_run_are_answered) {
  open_on(_i);
  pthread_t t;
  void *why;
  ck_assert_int_eq(pthread_create(&t, NULL, wait_for_more, NULL), 0);
  AWAIT("it waits", readers_inside(&e->calls));
  close_engine();
  pthread_join(t, &why);
  ck_assert_msg(!why, "%s", (char *)why);
}
END_TEST

START_TEST(null_where_none_is_allowed_is_an_answer) {
  open_on(_i);
  put("a", "1");
  dw_value v;
  dw_iter *it;
  dw_snapshot *s;
  size_t n = 7;
  int rc;
  ck_assert_int_eq(dw_get(NULL, NULL, "a", 1, &v), DW_INVALID);
  ck_assert_int_eq(dw_get(e, NULL, NULL, 1, &v), DW_INVALID);
  ck_assert_int_eq(dw_get(e, NULL, "a", 1, NULL), DW_INVALID);
  ck_assert_int_eq(dw_get_into(e, NULL, "a", 1, NULL, 1, &n), DW_INVALID);
  ck_assert_int_eq(dw_get_into(e, NULL, "a", 1, NULL, 0, NULL), DW_INVALID);
  ck_assert_int_eq(dw_get_many(e, NULL, 1, NULL, &n, &v, &rc), DW_INVALID);
  ck_assert_int_eq(dw_iter_create(NULL, NULL, &it), DW_INVALID);
  ck_assert_int_eq(dw_iter_create(e, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_iter_create_range(e, NULL, &(dw_range){.from_len = 1}, &it), DW_INVALID);
  ck_assert_int_eq(dw_iter_create_prefix(e, NULL, NULL, 1, &it), DW_INVALID);
  ck_assert_int_eq(dw_snapshot_create(e, NULL, NULL), DW_INVALID);
  ck_assert_int_eq(dw_snapshot_get(NULL, "a", 1, &v), DW_INVALID);
  ck_assert_int_eq(dw_snapshot_create(e, NULL, &s), DW_OK);
  ck_assert_int_eq(dw_snapshot_get(s, "a", 1, NULL), DW_INVALID);
  ck_assert_int_eq(dw_snapshot_iter(s, NULL, NULL), DW_INVALID);
  dw_snapshot_destroy(s);
  dw_snapshot_destroy(NULL);
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  dw_iter_seek(it, NULL, 1);
  ck_assert(!dw_iter_valid(it) && dw_iter_status(it) == DW_INVALID);
  dw_iter_seek(it, NULL, 0);
  ck_assert(dw_iter_valid(it) && dw_iter_key(it, NULL));
  dw_iter_next(it);
  ck_assert(!dw_iter_valid(it) && dw_iter_status(it) == DW_OK);
  ck_assert(!dw_iter_key(it, &n) && n == 0);
  n = 7;
  ck_assert(!dw_iter_value(it, &n) && n == 0);
  dw_iter_destroy(it);
  dw_iter_next(NULL);
  ck_assert(!dw_iter_valid(NULL) && !dw_iter_key(NULL, &n) && dw_iter_status(NULL) == DW_INVALID);
}
END_TEST

int main(void) {
  Suite *s = suite_create("reading");
  TCase *t = tcase_create("reading");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_loop_test(t, many_keys_are_read_at_once_and_those_that_are_not_there_are_told, 0, STORES);
  tcase_add_loop_test(t, a_value_is_read_into_the_callers_memory_as_far_as_it_fits, 0, STORES);
  tcase_add_loop_test(t, a_snapshot_stays_as_it_is_for_gets_and_iterators, 0, STORES);
  tcase_add_loop_test(t, an_iterator_knows_no_key_outside_of_its_range, 0, STORES);
  tcase_add_loop_test(t, what_is_read_together_beside_a_writer_is_of_one_commit, 0, STORES);
  tcase_add_loop_test(t, an_engine_closes_under_iterators_and_snapshots_which_are_destroyed_later, 0, STORES);
  tcase_add_loop_test(t, an_engine_closes_once_the_calls_that_run_are_answered, 0, STORES);
  tcase_add_loop_test(t, null_where_none_is_allowed_is_an_answer, 0, STORES);
  suite_add_tcase(s, t);
  return check_main(s);
}
