/* Tests the pure parts of expiry: the map of expiry times, and other nodes' estimate of the primary's clock. */
#include <stdio.h>
#include <string.h>

#include "engine/expiry/expiry_map.h"
#include "engine/clock/primary_clock.h"
#include "engine/store/store.h"
#include "tests/sim/sim_rand.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
#define KEYS 3000

static struct expiry_map map;

static void note(uint8_t ns, const void *key, size_t klen, uint64_t ms) {
  struct expiry_span s = {.due_ms = ms};
  expiry_key_make(&s.first, ns, key, klen);
  s.last = s.first;
  expiry_map_add(&map, &s);
}

/* When a sweep would come to it; 0: never. */
static uint64_t due(uint8_t ns, const void *key, size_t klen) {
  struct expiry_key end;
  for (const struct expiry_span *s = map.spans; s < map.spans + map.n; s++) {
    if (s->first.bytes[0] != ns) continue;
    const dw_range r = expiry_span_range(s, &end);
    if (key_cmp(key, klen, r.from, r.from_len) >= 0 && (!r.to || key_cmp(key, klen, r.to, r.to_len) < 0))
      return s->due_ms;
  }
  return 0;
}

START_TEST(no_key_is_lost_or_late_whatever_its_bytes) {
  static const uint8_t bytes[] = {0, 0xff, 1, 0xfe};
  map.n = 0;
  for (int judges = 0; judges < 2; judges++) {
    struct rng r = rng_make((uint64_t)_i, 1);
    for (int i = 0; i < KEYS; i++) {
      uint8_t key[80];
      const uint8_t ns = database_ns((unsigned)rng_below(&r, DATABASES));
      const size_t klen = rng_between(&r, 1, sizeof key);
      const uint64_t ms = rng_between(&r, 1, 1000000);
      memset(key, bytes[rng_below(&r, 2)], sizeof key);
      for (size_t k = rng_below(&r, klen); k < klen; k++) key[k] = bytes[rng_below(&r, 4)];
      if (!judges)
        note(ns, key, klen, ms);
      else if (due(ns, key, klen) - 1 >= ms)
        ck_abort_msg("key %d", i);
    }
  }
}
END_TEST

START_TEST(what_lies_between_two_kinds_of_keys_is_not_swept) {
  struct rng r = rng_make(7, 1);
  char key[40];
  map.n = 0;
  for (int i = 0; i < 50000; i++) {
    const int n = snprintf(key, sizeof key, "app:%s:%x", i % 2 ? "lock" : "session", (unsigned)rng_next(&r));
    note(NS_USER, key, (size_t)n, 5);
  }
  ck_assert_uint_eq(due(NS_USER, "app:order:1", 11), 0);
}
END_TEST

START_TEST(reads_go_by_the_earliest_that_it_can_be_and_a_promotion_by_the_latest) {
  struct primary_clock c = {0};
  ck_assert_uint_eq(primary_clock_now(&c, 50 * MS), 0);
  primary_clock_report(&c, 90000 * MS, 30 * MS, 100 * MS);
  primary_clock_block(&c, 80000 * MS, 200 * MS); /* of a backlog */
  ck_assert_uint_eq(primary_clock_now(&c, 2100 * MS), 92000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 2100 * MS), 92032 * MS);
  primary_clock_report(&c, 91900 * MS, MS, 2100 * MS);
  ck_assert_uint_eq(primary_clock_now(&c, 2150 * MS), 92000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 2150 * MS), 92000 * MS);
  primary_clock_report(&c, 50000 * MS, MS, 2200 * MS); /* another primary */
  ck_assert_uint_eq(primary_clock_now(&c, 2200 * MS), 50000 * MS);
  primary_clock_report(&c, 53000 * MS, 3000 * MS, 5200 * MS); /* the question was slow */
  ck_assert_uint_eq(primary_clock_latest(&c, 5200 * MS), 53004 * MS);
  primary_clock_report(&c, 53000 * MS, 3000 * MS, 8200 * MS); /* the answer was */
  primary_clock_block(&c, 56000 * MS, 8200 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 8200 * MS), 56000 * MS);
  primary_clock_report(&c, UINT64_MAX, UINT64_MAX, 9000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 9100 * MS), UINT64_MAX);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_due");
  TCase *t = tcase_create("pure");
  tcase_add_loop_test(t, no_key_is_lost_or_late_whatever_its_bytes, 0, 3);
  tcase_add_test(t, what_lies_between_two_kinds_of_keys_is_not_swept);
  tcase_add_test(t, reads_go_by_the_earliest_that_it_can_be_and_a_promotion_by_the_latest);
  suite_add_tcase(s, t);
  return check_main(s);
}
