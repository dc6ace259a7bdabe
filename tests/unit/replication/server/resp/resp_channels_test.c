/* The memory of standby events and of the backlog. */
#include "replication/server/resp/memory_budget.h"
#include "replication/server/resp/pubsub/recovery.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

#define LISTENERS 20u
#define SHARE ((size_t)1 << 20)

static struct budget budget;
static struct channels *channels;
static uint64_t clock_ms;
static const uint8_t text[1000];

static uint64_t now_ms(void) {
  return clock_ms;
}

static void wake(void *arg, unsigned loop) {
  (void)arg, (void)loop;
}

static void setup(void) {
  budget.limit = 8 * SHARE;
  channels = channels_create(1, wake, NULL, now_ms, &budget);
  ck_assert_ptr_nonnull(channels);
}

static void teardown(void) {
  channels_free(channels);
}

/* *last gets the position of its last event. */
static struct subscriber *listener(uint8_t channel, uint64_t *last) {
  struct subscriber *who = subscriber_create(channels, 0, last);
  ck_assert_ptr_nonnull(who);
  subscriber_set_routed(who, true, false);
  ck_assert_int_eq(subscriber_add(who, &(struct topic_name){TOPIC_CHANNEL, &channel, 1}), DW_OK);
  return who;
}

static void publish_events(uint8_t channel, uint64_t count) {
  const struct pubsub_item m = {.channel = &channel, .channel_n = 1, .text = text, .text_n = sizeof text};
  for (uint64_t position = 1; position <= count; position++) {
    channels_publish_event(channels, &m, position, 1, false);
    ck_assert_uint_le(budget.used, SHARE);
  }
}

static bool hear(void *owner, const struct topic_name *pattern, const struct pubsub_item *m,
                 const struct message_id *id) {
  uint64_t *last = owner;
  (void)pattern, (void)m;
  ck_assert(!*last || id->sequence == *last + 1);
  *last = id->sequence;
  return true;
}

/* In the first run all listeners share their events, and in the second each has its own. */
START_TEST(standby_events_are_counted_and_the_newest_stay) {
  struct subscriber *all[LISTENERS];
  uint64_t last[LISTENERS] = {0};
  for (uint8_t i = 0; i < LISTENERS; i++) all[i] = listener(_i ? i : 0, &last[i]);
  for (unsigned i = 0; i < (_i ? LISTENERS : 1); i++) publish_events((uint8_t)i, 1000);
  ck_assert_uint_gt(budget.used, SHARE / 4);
  for (uint8_t i = 0; i < LISTENERS; i++) {
    subscriber_release_standby(all[i]);
    ck_assert(subscriber_collect(all[i], hear, NULL));
    ck_assert(last[i] == 1000 || (_i && !last[i] && i < LISTENERS - 1));
    subscriber_free(all[i]);
  }
  ck_assert_uint_eq(budget.used, 0);
}
END_TEST

START_TEST(the_backlog_is_counted_until_it_expires_or_overflows) {
  channels_open_backlog(channels, 0);
  publish_events(0, 500);
  channels_expire_backlog(channels);
  ck_assert_uint_gt(budget.used, 500 * sizeof text);
  if (_i) {
    publish_events(0, 500);
  } else {
    clock_ms += 30000;
    channels_expire_backlog(channels);
  }
  ck_assert_uint_eq(budget.used, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_channels");
  TCase *t = tcase_create("memory");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, standby_events_are_counted_and_the_newest_stay, 0, 2);
  tcase_add_loop_test(t, the_backlog_is_counted_until_it_expires_or_overflows, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
