/* Tests the admission policy, which decides whether a get adds its block to a full cache. */
#include <stdio.h>

#include "engine/store/rocksdb/cache_admission.h"
#include "tests/sim/sim_rand.h"
#include "tests/support/check_main.h"

START_TEST(of_random_keys_an_eighth_and_of_rising_ones_all) {
  struct admit scattered = {0}, in_order = {0};
  unsigned few = 0, most = 0;
  char key[20];
  for (unsigned i = 0; i < 8000; i++) {
    few += admit(&scattered, key, (size_t)snprintf(key, sizeof key, "k%08x", (unsigned)mix64(i)));
    most += admit(&in_order, key, (size_t)snprintf(key, sizeof key, "k%08x", i));
  }
  ck_assert_msg(few > 900 && few < 1200 && most > 7990, "%u and %u", few, most);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_store_admit");
  TCase *t = tcase_create("pure");
  tcase_add_test(t, of_random_keys_an_eighth_and_of_rising_ones_all);
  suite_add_tcase(s, t);
  return check_main(s);
}
