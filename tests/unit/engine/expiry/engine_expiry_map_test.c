/* Tests the map of expiry times, which tells a sweep which ranges of keys are due. */
#include <stdio.h>
#include <string.h>

#include "engine/expiry/expiry_map.h"
#include "engine/store/store.h"
#include "tests/sim/sim_rand.h"
#include "tests/support/check_main.h"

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

int main(void) {
  Suite *s = suite_create("engine_expiry_map");
  TCase *t = tcase_create("pure");
  tcase_add_loop_test(t, no_key_is_lost_or_late_whatever_its_bytes, 0, 3);
  tcase_add_test(t, what_lies_between_two_kinds_of_keys_is_not_swept);
  suite_add_tcase(s, t);
  return check_main(s);
}
