/* Tests the key distribution of the YCSB benchmark against the Zipfian law and against YCSB's own keys. */
#include "tests/support/check_main.h"

#include "bench/support/zipf.h"

#define SAMPLES 100000

START_TEST(ranks_follow_the_zipfian_law) {
  static const uint64_t tops[] = {1, 2, 10, 1000, 100000};
  const uint64_t top = tops[_i];
  double expected = 0, share = 0;
  for (uint64_t rank = 1; rank <= top; rank++) expected += pow((double)rank, -0.99) / ZIPF_ZETA;
  for (int i = 0; i < SAMPLES; i++) share += zipf_rank((double)i / SAMPLES) < top ? 1.0 / SAMPLES : 0;
  /* The method is exact for the first two ranks and approximates the others. */
  ck_assert_double_eq_tol(share, expected, top <= 2 ? 0.0001 : 0.01);
}
END_TEST

START_TEST(hash_gives_the_first_keys_of_ycsb) {
  ck_assert_uint_eq(zipf_hash(0), 6284781860667377211u);
  ck_assert_uint_eq(zipf_hash(1), 8517097267634966620u);
}
END_TEST

START_TEST(popular_records_are_scattered) {
  int tenths[10] = {0};
  for (int i = 0; i < SAMPLES; i++) tenths[zipf_record((double)i / SAMPLES, 1000000) / 100000]++;
  for (int i = 0; i < 10; i++) ck_assert_double_eq_tol((double)tenths[i] / SAMPLES, 0.1, 0.05);
}
END_TEST

int main(void) {
  Suite *s = suite_create("bench_zipf");
  TCase *t = tcase_create("zipf");
  tcase_add_loop_test(t, ranks_follow_the_zipfian_law, 0, 5);
  tcase_add_test(t, hash_gives_the_first_keys_of_ycsb);
  tcase_add_test(t, popular_records_are_scattered);
  suite_add_tcase(s, t);
  return check_main(s);
}
