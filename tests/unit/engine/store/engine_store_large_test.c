/* Tests how much a large value adds to reads of other keys, measured in bytes read from files. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/store/large_values.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"
#include "wal/base/hash.h"

#define LARGE ((size_t)6 << 20)

static struct store_fixture f;

static void setup(void) {
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.block_cache_bytes = 0; /* so that each read is one of the files */
}

static void teardown(void) {
  fixture_free(&f);
}

/* By this process, until now. */
static size_t bytes_read(void) {
  char text[64];
  int fd = open("/proc/self/io", O_RDONLY);
  ck_assert_int_ge(fd, 0);
  ssize_t n = read(fd, text, sizeof text - 1);
  close(fd);
  ck_assert_int_gt(n, 0);
  text[n] = 0;
  size_t bytes;
  ck_assert_int_eq(sscanf(text, "rchar: %zu", &bytes), 1);
  return bytes;
}

static size_t cost_of(const char *key, const char *value) {
  char tmp[32];
  const size_t before = bytes_read();
  ck_assert_str_eq(got(&f, key, tmp, sizeof tmp), value);
  return bytes_read() - before;
}

/* Through the memtable, and as a file of its own. */
static const size_t file_bytes[] = {64u << 20, 1u << 20};

START_TEST(a_small_value_beside_a_large_one_is_read_without_it) {
  char *large = malloc(LARGE);
  struct test_batch b = {0};
  ck_assert_ptr_nonnull(large);
  for (size_t i = 0; i < LARGE; i++) large[i] = (char)(i * i >> 7);
  f.opt.memtable_bytes = 8 * file_bytes[_i]; /* an eighth of it is worth a file */
  fixture_open(&f);
  for (int i = 0; i < 3; i++) {
    char key[32];
    snprintf(key, sizeof key, "page:%d:body", i);
    batch_put(&b, key, strlen(key), large, LARGE);
    snprintf(key, sizeof key, "page:%d:a-title", i);
    batch_put(&b, key, strlen(key), "a small value", 13);
    snprintf(key, sizeof key, "page:%d:words", i);
    batch_put(&b, key, strlen(key), "another small value", 19);
  }
  must_write(&f, &b, 1);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_uint_lt(cost_of("page:0:a-title", "a small value"), LARGE / 10);
  ck_assert_uint_lt(cost_of("page:1:a-title", "a small value"), LARGE / 10);
  ck_assert_uint_lt(cost_of("page:2:words", "another small value"), LARGE / 10);
  size_t before = bytes_read();
  ck_assert_uint_eq(marker_lsn(&f, true), 1);
  ck_assert_uint_lt(bytes_read() - before, LARGE / 10);
  batch_free(&b);
  free(large);
}
END_TEST

/* The keys at both ends are looked at, not what is beside them. */
START_TEST(a_file_that_ends_with_a_large_value_is_taken_over_without_reading_it) {
  char *large = malloc(LARGE);
  struct test_batch b = {0};
  struct buf all = {0};
  ck_assert_ptr_nonnull(large);
  for (size_t i = 0; i < LARGE; i++) large[i] = (char)(i * i >> 7);
  f.opt.memtable_bytes = 8u << 20;
  fixture_open(&f);
  batch_put(&b, "\xff\xff", 2, large, LARGE);
  must_write(&f, &b, 1);
  const size_t before = bytes_read();
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  ck_assert_uint_lt(bytes_read() - before, LARGE / 10);
  ck_assert_int_eq(dump(f.ops, f.store, NS_USER, &all), DW_OK);
  ck_assert_uint_ge(all.len, LARGE);
  buf_free(&all);
  batch_free(&b);
  free(large);
}
END_TEST

/* Building a file for it would hold up all other writers. The later rounds use each buffer again. */
START_TEST(a_commit_with_more_operations_than_the_buffer_holds_waits_for_no_file) {
  char key[16], tmp[32];
  f.opt.memtable_bytes = 64u << 10;
  fixture_open(&f);
  for (unsigned round = 1; round <= 4; round++) {
    struct test_batch b = {0};
    for (unsigned i = 0; i < 5000 * round; i++) batch_put(&b, key, (size_t)snprintf(key, sizeof key, "%u", i), "v", 1);
    must_write(&f, &b, round);
    ck_assert_uint_eq(marker_lsn(&f, true), round - 1);
    ck_assert_str_eq(got(&f, key, tmp, sizeof tmp), "v");
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    ck_assert_str_eq(got(&f, key, tmp, sizeof tmp), "v");
    batch_free(&b);
  }
}
END_TEST

START_TEST(the_marker_in_the_files_is_read_again_only_when_there_are_others) {
  fixture_open(&f);
  for (dw_lsn lsn = 1; lsn <= 2; lsn++) {
    ck_assert_int_eq(history_write(&f, lsn, 0), DW_OK);
    ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
    ck_assert_uint_eq(marker_lsn(&f, true), lsn);
    size_t idle = bytes_read(), once = bytes_read() - idle; /* what it costs to ask */
    size_t before = bytes_read();
    for (int i = 0; i < 10; i++) ck_assert_uint_eq(marker_lsn(&f, true), lsn);
    ck_assert_uint_lt(bytes_read() - before, once + 100);
  }
}
END_TEST

START_TEST(a_value_that_has_come_in_place_of_a_large_one_is_known_to_be_small) {
  const char key[] = {NS_USER, 'k'};
  char tmp[32];
  struct test_batch b = {0};
  f.opt.large = large_values_create();
  ck_assert_ptr_nonnull(f.opt.large);
  fixture_open(&f);
  batch_put(&b, "k", 1, "small", 5);
  must_write(&f, &b, 1);
  ck_assert_int_eq(f.ops->flush(f.store, true), DW_OK);
  large_values_note(f.opt.large, hash64(key, sizeof key), LARGE); /* as before a checkpoint came in */
  ck_assert_uint_ge(large_values_size(f.opt.large, hash64(key, sizeof key)), LARGE);
  ck_assert_str_eq(got(&f, "k", tmp, sizeof tmp), "small");
  ck_assert_uint_eq(large_values_size(f.opt.large, hash64(key, sizeof key)), 0);
  batch_free(&b);
  fixture_close(&f);
  large_values_free(f.opt.large);
}
END_TEST

int main(void) {
  Suite *s = suite_create("large values in the store");
  TCase *t = tcase_create("blocks");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, a_small_value_beside_a_large_one_is_read_without_it, 0, 2);
  tcase_add_test(t, a_file_that_ends_with_a_large_value_is_taken_over_without_reading_it);
  tcase_add_test(t, a_commit_with_more_operations_than_the_buffer_holds_waits_for_no_file);
  tcase_add_test(t, the_marker_in_the_files_is_read_again_only_when_there_are_others);
  tcase_add_test(t, a_value_that_has_come_in_place_of_a_large_one_is_known_to_be_small);
  suite_add_tcase(s, t);
  return check_main(s);
}
