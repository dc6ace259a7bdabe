/* Tests the cost of the estimate of how many keys a write buffer adds to the store's files. */
#include <stdio.h>

#include "engine/commit/batch_v2.h"
#include "engine/store/over.h"
#include "tests/support/check_main.h"

#define KEYS 500u

static const char *const stored[] = {"100", "300"};
static unsigned position, seeks;

static void seek(struct store_iter *it, const void *key, size_t n) {
  (void)it;
  seeks++;
  for (position = 0; position < 2 && memcmp(stored[position], key, n) < 0;) position++;
}

static bool is_valid(const struct store_iter *it) {
  (void)it;
  return position < 2;
}

static const char *current_key(const struct store_iter *it, size_t *n) {
  (void)it;
  *n = 3;
  return stored[position];
}

static void destroy(struct store_iter *it) {
  (void)it;
}

/* A gap may be full of deleted keys, which each seek has to step over. */
START_TEST(each_gap_between_stored_keys_is_searched_once) {
  static const struct store_ops ops = {
      .iter_seek = seek, .iter_valid = is_valid, .iter_key = current_key, .iter_destroy = destroy};
  struct store_iter files = {.ops = &ops}, *both;
  struct buf scratch = {0};
  struct run *run;
  dw_batch *batch = dw_batch_create();
  char key[16];
  int64_t added;
  for (unsigned i = 0; i < KEYS; i++)
    ck_assert_int_eq(dw_batch_put(batch, key, (size_t)sprintf(key, "%03u", i), "", 0), DW_OK);
  struct run_bytes *bytes = run_bytes_new(batch->body.len);
  memcpy(bytes->data, batch->body.data, batch->body.len);
  ck_assert_int_eq(run_make(bytes, 0, batch->body.len, KEYS, &scratch, &run), DW_OK);
  ck_assert_int_eq(store_over_create(&files, NS_USER, NULL, &run, 1, &both), DW_OK);
  both->ops->iter_settled(both, &added);
  ck_assert_int_eq(added, KEYS - 2);
  ck_assert_uint_eq(seeks, 3);
  both->ops->iter_destroy(both);
  run_unref(run);
  run_bytes_unref(bytes);
  buf_free(&scratch);
  dw_batch_destroy(batch);
}
END_TEST

int main(void) {
  Suite *s = suite_create("overlay");
  TCase *t = tcase_create("core");
  tcase_add_test(t, each_gap_between_stored_keys_is_searched_once);
  suite_add_tcase(s, t);
  return check_main(s);
}
