/* What does a program that embeds an engine get when it writes and reads, without any follower? */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

START_TEST(commits_are_numbered_from_1_and_visible_when_they_return) {
  open_engine();
  ck_assert_uint_eq(put("a", "1"), 1);
  expect("a", "1");
  ck_assert_uint_eq(put("a", "2"), 2);
  expect("a", "2");
  dw_lsn lsn;
  ck_assert_int_eq(dw_delete(e, NULL, "a", 1, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 3);
  expect("a", NULL);
}
END_TEST

START_TEST(a_batch_is_one_commit_in_its_own_order_and_an_empty_one_is_none) {
  open_engine();
  dw_batch *b = dw_batch_create();
  dw_lsn lsn = 99;
  ck_assert_int_eq(dw_write(e, NULL, b, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 0);
  dw_batch_put(b, "k", 1, "old", 3);
  dw_batch_delete(b, "k", 1);
  dw_batch_put(b, "k", 1, "new", 3);
  dw_batch_put(b, "empty", 5, NULL, 0);
  ck_assert_uint_eq(dw_batch_count(b), 4);
  ck_assert_int_eq(dw_write(e, NULL, b, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 1);
  expect("k", "new");
  expect("empty", "");
  dw_batch_destroy(b);
}
END_TEST

struct writer {
  int id, n;
  bool async_os;
};

static void *write_many(void *arg) {
  struct writer *w = arg;
  dw_write_options wo = {.timeout_ms = 30000, .durability = w->async_os ? DW_DURABILITY_OS : DW_DURABILITY_DISK};
  for (int i = 0; i < w->n; i++) {
    char key[32];
    snprintf(key, sizeof key, "w%d-%d", w->id, i);
    dw_lsn lsn;
    if (dw_put(e, &wo, key, strlen(key), key, strlen(key), &lsn) != DW_OK) return strdup(dw_last_error());
    dw_value v;
    if (dw_get(e, NULL, key, strlen(key), &v) != DW_OK) return "not visible after OK";
    dw_value_release(&v);
  }
  return NULL;
}

START_TEST(eight_writers_of_mixed_durability_get_distinct_numbers_and_find_their_writes) {
  open_engine();
  pthread_t t[8];
  struct writer w[8];
  for (int i = 0; i < 8; i++) {
    w[i] = (struct writer){i, 200, i % 2};
    pthread_create(&t[i], NULL, write_many, &w[i]);
  }
  for (int i = 0; i < 8; i++) {
    void *why;
    pthread_join(t[i], &why);
    ck_assert_msg(!why, "%s", (char *)why);
  }
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.applied_lsn, 1600);
  ck_assert_uint_eq(s.commit_lsn, 1600);
}
END_TEST

START_TEST(an_iterator_sees_one_point_and_only_users_keys) {
  open_engine();
  put("b", "2");
  put("a", "1");
  dw_iter *it;
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  put("c", "3");
  size_t n;
  dw_iter_seek_first(it);
  ck_assert(dw_iter_valid(it));
  ck_assert(memcmp(dw_iter_key(it, &n), "a", 1) == 0 && n == 1);
  dw_iter_next(it);
  ck_assert(memcmp(dw_iter_value(it, &n), "2", 1) == 0);
  dw_iter_next(it);
  ck_assert(!dw_iter_valid(it));
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  dw_iter_destroy(it);
}
END_TEST

START_TEST(wrong_arguments_are_refused_by_name) {
  open_engine();
  static char big[DW_MAX_KEY_BYTES + 1];
  ck_assert_int_eq(dw_put(e, NULL, "", 0, "v", 1, NULL), DW_INVALID);
  dw_lsn lsn = 7;
  ck_assert_int_eq(dw_put(e, NULL, big, sizeof big, "v", 1, &lsn), DW_INVALID);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "65537"));
  dw_write_options wo = {.mode = (dw_mode)17};
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, NULL), DW_INVALID);
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, big, sizeof big, &v), DW_INVALID);
  dw_engine *second;
  ck_assert_int_eq(engine_open(dir, &options, &config, &second), DW_LOCKED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), dir));
  options.segment_bytes = 12;
  ck_assert_int_eq(engine_open("/nonexistent/x", &options, &config, &second), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "segment_bytes"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("writing");
  TCase *t = tcase_create("writing");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, commits_are_numbered_from_1_and_visible_when_they_return);
  tcase_add_test(t, a_batch_is_one_commit_in_its_own_order_and_an_empty_one_is_none);
  tcase_add_test(t, eight_writers_of_mixed_durability_get_distinct_numbers_and_find_their_writes);
  tcase_add_test(t, an_iterator_sees_one_point_and_only_users_keys);
  tcase_add_test(t, wrong_arguments_are_refused_by_name);
  suite_add_tcase(s, t);
  return check_main(s);
}
