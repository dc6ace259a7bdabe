/* Tests how long SCAN cursors stay valid while other scans run. */
#include "replication/server/resp/exec/scan_cursors.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

static struct cursors *all;

static void setup(void) {
  all = calloc(1, sizeof *all);
  cursors_init(all, 7000000);
}

static void teardown(void) {
  cursors_free(all);
  free(all);
}

static uint64_t go_on(uint64_t from, const char *key) {
  uint64_t next = cursors_continue(all, from, key, strlen(key));
  ck_assert_uint_ne(next, 0);
  ck_assert_uint_lt(next, 1ull << 53);
  return next;
}

static void stands_at(uint64_t cursor, const char *key) {
  uint8_t *got = NULL;
  size_t n = 0;
  ck_assert_msg(cursors_find(all, cursor, &got, &n) == DW_OK, "%s: %s", key, dw_last_error());
  ck_assert(n == strlen(key) && memcmp(got, key, n) == 0);
  free(got);
}

static void refused(uint64_t cursor, const char *why) {
  uint8_t *got = NULL;
  size_t n = 0;
  ck_assert_int_eq(cursors_find(all, cursor, &got, &n), DW_INVALID);
  ck_assert_msg(strstr(dw_last_error(), why) != NULL, "%s", dw_last_error());
}

START_TEST(the_newest_cursor_and_the_one_before_it_are_good) {
  uint64_t a = go_on(0, "a"), b = go_on(a, "b"), c = go_on(b, "c"), d = go_on(c, "d");
  stands_at(a, "a"); /* others may have begun there, too */
  stands_at(c, "c");
  stands_at(d, "d");
  refused(b, "Only the two latest cursors of a SCAN");
}
END_TEST

START_TEST(who_asks_again_gets_the_same_cursor_or_one_that_is_as_good) {
  uint64_t a = go_on(0, "a"), b = go_on(a, "b"), c = go_on(b, "c");
  ck_assert_uint_eq(go_on(b, "c"), c);
  uint64_t other = go_on(b, "bb"); /* a key has come, or fewer were asked for */
  ck_assert_uint_ne(other, c);
  stands_at(b, "b");
  stands_at(other, "bb");
  stands_at(go_on(other, "c"), "c");
  stands_at(other, "bb");
}
END_TEST

START_TEST(the_last_page_can_be_asked_for_again) {
  uint64_t a = go_on(0, "a"), b = go_on(a, "b");
  cursors_end(all, a);
  cursors_end(all, b);
  cursors_end(all, b);
  stands_at(a, "a");
  stands_at(b, "b");
  stands_at(go_on(b, "c"), "c"); /* a key has come in the meantime */
}
END_TEST

/* The slow one makes a call while others make ten thousands, begin more scans than are kept and end them. */
START_TEST(a_slow_scan_is_not_disturbed_by_busy_ones) {
  uint64_t slow = go_on(0, "s");
  for (int call = 0; call < 3; call++) {
    for (int i = 0; i < 10000; i++) {
      char key[16];
      snprintf(key, sizeof key, "%d", i);
      uint64_t busy = cursors_continue(all, 0, "x", 1);
      for (int k = 0; k < 3; k++) busy = cursors_continue(all, busy, key, strlen(key));
      cursors_end(all, busy);
      cursors_continue(all, 0, "y", 1); /* and never comes back */
    }
    stands_at(slow, "s");
    slow = go_on(slow, "s");
  }
}
END_TEST

START_TEST(past_the_limit_the_scan_that_was_not_used_for_longest_gives_way) {
  static uint64_t at[SCANS_MAX + 1];
  uint64_t first = go_on(0, "first");
  for (unsigned i = 0; i <= SCANS_MAX; i++) {
    at[i] = go_on(first, "k");
    if (i == 1) at[0] = go_on(at[0], "l"); /* the second one is older now */
  }
  stands_at(at[0], "l");
  stands_at(at[2], "k");
  stands_at(at[SCANS_MAX], "k");
  refused(at[1], "to make space for newer ones (it keeps at most 8000 at a time)");
  stands_at(go_on(at[1], "m"), "m"); /* it had just been looked up, and is welcome anew */
  refused(at[0], "discarded this SCAN");
}
END_TEST

START_TEST(first_pages_that_end_differently_are_bounded_too) {
  uint64_t at[2] = {0};
  for (unsigned i = 0; i <= SCANS_MAX; i++) {
    char key[16];
    snprintf(key, sizeof key, "%u", i);
    at[i != 0] = go_on(0, key);
  }
  refused(at[0], "discarded this SCAN");
  stands_at(at[1], "8000");
  ck_assert_uint_le(all->used, SCANS_MAX + 1);
}
END_TEST

START_TEST(long_keys_are_bounded_in_bytes) {
  static char key[65536];
  memset(key, 'k', sizeof key - 1);
  uint64_t first = go_on(0, "a"), oldest = go_on(first, key), newest = oldest;
  for (int i = 0; i < 200; i++) newest = go_on(go_on(first, key), key);
  ck_assert_uint_le(all->of[SCAN_ACTIVE].bytes, SCAN_KEY_BYTES_MAX);
  stands_at(newest, key);
  refused(oldest, "discarded this SCAN");
}
END_TEST

START_TEST(numbers_that_were_never_given_are_refused_as_such) {
  uint64_t a = go_on(0, "a");
  static const uint64_t numbers[] = {1, 12345, 7000000ull * SCAN_SLOTS, 1ull << 53, UINT64_MAX};
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
    refused(numbers[i], "has not issued that SCAN cursor since it started");
  refused(a + SCAN_SLOTS, "has not issued that SCAN cursor since it started");
  refused(a + 1, "discarded this SCAN"); /* a slot that has none */
}
END_TEST

START_TEST(no_cursor_is_0_when_serials_begin_anew) {
  all->start = all->serial = (1ull << 39) - 3;
  uint64_t at = go_on(0, "a");
  for (int i = 0; i < 6; i++) {
    at = go_on(at, "b");
    stands_at(at, "b");
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp.cursors");
  TCase *t = tcase_create("cursors");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, the_newest_cursor_and_the_one_before_it_are_good);
  tcase_add_test(t, who_asks_again_gets_the_same_cursor_or_one_that_is_as_good);
  tcase_add_test(t, the_last_page_can_be_asked_for_again);
  tcase_add_test(t, a_slow_scan_is_not_disturbed_by_busy_ones);
  tcase_add_test(t, past_the_limit_the_scan_that_was_not_used_for_longest_gives_way);
  tcase_add_test(t, first_pages_that_end_differently_are_bounded_too);
  tcase_add_test(t, long_keys_are_bounded_in_bytes);
  tcase_add_test(t, numbers_that_were_never_given_are_refused_as_such);
  tcase_add_test(t, no_cursor_is_0_when_serials_begin_anew);
  suite_add_tcase(s, t);
  return check_main(s);
}
