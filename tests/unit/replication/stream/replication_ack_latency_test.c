/* Compares a follower's measured acknowledgement latency with the time that each shipment really waited. */
#include "replication/stream/acks/ack_latency.h"
#include "tests/support/check_main.h"

#define US 1000ull
#define MS 1000000ull

static struct ack_latency times;

static void begin(void) {
  times = (struct ack_latency){0};
}

static struct latency_counts took(void) {
  struct latency_counts c = {0};
  latency_read(&times.took, &c);
  return c;
}

static uint64_t upto(uint64_t bound_ns) {
  unsigned i = 0;
  while (latency_bounds_ns[i] < bound_ns) i++;
  return took().upto[i];
}

START_TEST(a_shipment_counts_once_and_when_all_of_it_is_acknowledged) {
  ack_latency_sent(&times, 5, 1 * MS);
  ack_latency_sent(&times, 9, 2 * MS);
  ack_latency_acked(&times, 4, 3 * MS);
  ck_assert_uint_eq(upto(UINT64_MAX), 0);
  ack_latency_acked(&times, 8, 4 * MS);
  ack_latency_acked(&times, 8, 5 * MS);
  ck_assert_uint_eq(upto(UINT64_MAX), 1);
  ack_latency_acked(&times, 9, 9 * MS);
  ck_assert_uint_eq(upto(UINT64_MAX), 2);
  ck_assert_double_eq(took().sum_ns, 10 * MS);
}
END_TEST

START_TEST(thousands_on_a_long_line_are_timed_within_a_sixteenth) {
  const uint64_t step = 10 * US, flying = 3500, all = 100000; /* 35 ms */
  for (uint64_t i = 1; i <= all + flying; i++) {
    if (i <= all) ack_latency_sent(&times, i, i * step);
    if (i > flying) ack_latency_acked(&times, i - flying, i * step);
  }
  ck_assert_uint_eq(upto(25 * MS), 0);
  ck_assert_uint_eq(upto(50 * MS), all);
  ck_assert_double_ge(took().sum_ns / (double)all, 35.0 * MS);
  ck_assert_double_le(took().sum_ns / (double)all, 35.0 * MS * 16 / 15);
}
END_TEST

START_TEST(a_stall_weighs_as_much_as_it_has_held_up) {
  for (uint64_t i = 1; i <= 20000; i++) ack_latency_sent(&times, i, i * 100 * US);
  ack_latency_acked(&times, 20000, 2000 * MS);
  ck_assert_uint_eq(upto(2500 * MS), 20000);
  ck_assert_uint_le(upto(1000 * MS), 10001);
  ck_assert_uint_ge(upto(1000 * MS), 10000 - 20000 / 16);
}
END_TEST

START_TEST(none_is_lost_when_the_follower_never_answers) {
  uint64_t n = 0;
  for (uint64_t now = 100; now < UINT64_MAX / 2; now += now / 10) ack_latency_sent(&times, ++n, now);
  ck_assert_uint_eq(times.count, ACK_LATENCY_WAITING);
  ack_latency_acked(&times, n, UINT64_MAX);
  ck_assert_uint_eq(upto(UINT64_MAX), n);
}
END_TEST

int main(void) {
  Suite *s = suite_create("ack times");
  TCase *t = tcase_create("ack times");
  tcase_add_checked_fixture(t, begin, NULL);
  tcase_add_test(t, a_shipment_counts_once_and_when_all_of_it_is_acknowledged);
  tcase_add_test(t, thousands_on_a_long_line_are_timed_within_a_sixteenth);
  tcase_add_test(t, a_stall_weighs_as_much_as_it_has_held_up);
  tcase_add_test(t, none_is_lost_when_the_follower_never_answers);
  suite_add_tcase(s, t);
  return check_main(s);
}
