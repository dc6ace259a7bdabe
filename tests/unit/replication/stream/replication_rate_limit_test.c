/* Tests rate_limit.h on a fake clock, with senders that wake up only when the limit says so. */
#include "replication/stream/rate_limit.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
#define RATE 1000000u
#define SLICE 10000u /* bytes in RATE_SLICE_NS */
#define SENDERS 3u

static struct rate_limit limit;
static uint64_t now;
static struct sender {
  struct rate_share share;
  size_t message;              /* the size of each message; 0: as much as is allowed */
  uint64_t pause_ns, ready_ns; /* a slow sender pauses after each message */
  uint64_t sent, wakeups;
} senders[SENDERS];

static void setup(void) {
  limit = (struct rate_limit){0};
  now = 5000 * MS;
  for (unsigned i = 0; i < SENDERS; i++) senders[i] = (struct sender){0};
  rate_limit_set(&limit, RATE, now);
}

static void wake(struct sender *s) {
  s->wakeups++;
  for (size_t bytes; now >= s->ready_ns && (bytes = rate_limit_allowance(&limit, &s->share, now));) {
    if (s->message) bytes = s->message;
    rate_limit_charge(&limit, &s->share, bytes, now);
    s->sent += bytes;
    s->ready_ns = now + s->pause_ns;
  }
}

/* Timers have a resolution of one millisecond, as in the event loop. */
static void run(unsigned count, unsigned ms) {
  for (unsigned t = 0; t < ms; t++, now += MS)
    for (struct sender *s = senders; s < senders + count; s++)
      if (now >= s->ready_ns && now >= rate_limit_due(&limit, &s->share)) wake(s);
}

#define assert_about(value, expected) ck_assert_double_eq_tol((double)(value), (expected), (expected)*0.02)

START_TEST(a_sender_gets_the_rate_without_polling) {
  static const uint64_t rates[] = {20000, RATE, 1ull << 30};
  rate_limit_set(&limit, rates[_i], now);
  run(1, 10000);
  assert_about(senders[0].sent, 10.0 * (double)rates[_i]);
  ck_assert_uint_eq(limit.charged_bytes, senders[0].sent);
  ck_assert_uint_le(senders[0].wakeups, 1010);
}

START_TEST(senders_share_the_rate_equally_whatever_their_message_size) {
  senders[1].message = 100;
  senders[2].message = 50000;
  run(SENDERS, 30000);
  for (unsigned i = 0; i < SENDERS; i++) assert_about(senders[i].sent, 10.0 * RATE);
}

START_TEST(the_unused_share_of_a_slow_sender_goes_to_the_others) {
  senders[1].pause_ns = 100 * MS;
  run(2, 10000);
  assert_about(senders[1].sent, 100.0 * SLICE);
  assert_about(senders[0].sent + senders[1].sent, 10.0 * RATE);
}

START_TEST(idle_time_earns_no_burst) {
  run(1, 1000);
  now += 3600000 * MS;
  senders[0].sent = 0;
  run(1, 1);
  ck_assert_uint_eq(senders[0].sent, 2ull * SLICE);
}

START_TEST(a_huge_message_delays_only_its_sender) {
  senders[0].message = 100ull * RATE;
  run(2, 10000);
  ck_assert_uint_eq(senders[0].sent, senders[0].message);
  assert_about(senders[1].sent, 5.0 * RATE);

  rate_limit_leave(&limit, &senders[0].share);
  ck_assert_uint_eq(limit.debtor_count, 1);
  senders[0].ready_ns = UINT64_MAX;
  run(2, 10000);
  assert_about(senders[1].sent, 15.0 * RATE);
}

START_TEST(a_new_rate_applies_at_once) {
  struct sender *s = &senders[0];
  run(1, 1000);
  rate_limit_set(&limit, RATE / 10, now);
  s->sent = 0;
  run(1, 10000);
  assert_about(s->sent, 1.0 * RATE);

  rate_limit_set(&limit, 1, now);
  rate_limit_charge(&limit, &s->share, 1ull << 30, now);
  ck_assert_uint_gt(rate_limit_due(&limit, &s->share), now + 60000 * MS);
  rate_limit_set(&limit, 1ull << 30, now);
  ck_assert_uint_lt(rate_limit_due(&limit, &s->share), now + 1000 * MS);

  rate_limit_set(&limit, 0, now);
  ck_assert_uint_eq(rate_limit_allowance(&limit, &s->share, now), SIZE_MAX);
  ck_assert_uint_le(rate_limit_due(&limit, &s->share), now);
  rate_limit_set(&limit, RATE, now);
  ck_assert_uint_eq(rate_limit_allowance(&limit, &s->share, now), SLICE);
}

START_TEST(an_earlier_clock_reading_pays_nothing) {
  run(1, 1);
  ck_assert_uint_eq(rate_limit_allowance(&limit, &senders[0].share, now - 100 * MS), 0);
}

int main(void) {
  Suite *s = suite_create("replication_rate_limit");
  TCase *t = tcase_create("rate limit");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_loop_test(t, a_sender_gets_the_rate_without_polling, 0, 3);
  tcase_add_test(t, senders_share_the_rate_equally_whatever_their_message_size);
  tcase_add_test(t, the_unused_share_of_a_slow_sender_goes_to_the_others);
  tcase_add_test(t, idle_time_earns_no_burst);
  tcase_add_test(t, a_huge_message_delays_only_its_sender);
  tcase_add_test(t, a_new_rate_applies_at_once);
  tcase_add_test(t, an_earlier_clock_reading_pays_nothing);
  suite_add_tcase(s, t);
  return check_main(s);
}
