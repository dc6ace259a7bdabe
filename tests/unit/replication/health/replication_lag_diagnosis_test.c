/* Tests the diagnosis of follower lag (lag_diagnosis.h) against a model of a follower with various bottlenecks. Also
 * tests follower_stall.h. */
#include <string.h>

#include "replication/health/lag_diagnosis.h"
#include "replication/protocol/message.h"
#include "tests/support/check_main.h"
#include "wal/base/minmax.h"

#define MS 1000000ull
#define TICK_MS 100u
#define ANY 1000000000u

/* LSNs in a tick. */
struct world {
  uint64_t writes, link, applies;
  uint64_t round_trip_ns;
  unsigned sync_ticks; /* for so long its loop stands in each sync, and nothing is heard */
  bool old_release, delayed, cut, commits_wait, store_waits, limited;
};

static struct lag_watch watch;
static struct lag_watch_sample look; /* what the primary knows */
static struct stall stall;
static dw_lsn durable, applied; /* what the follower has */
static unsigned syncing;
static unsigned named; /* all causes so far, as bits */

static void setup(void) {
  watch = (struct lag_watch){0};
  look = (struct lag_watch_sample){.at_ns = 77000 * MS};
  stall = (struct stall){0};
  durable = applied = syncing = named = 0;
}

static void follow(const struct world *w) {
  const uint64_t its_ns = look.at_ns - 70000 * MS;
  applied = least(least(durable, look.commit), applied + w->applies);
  if (w->sync_ticks && ++syncing < w->sync_ticks) return;
  stall_synced(&stall, w->sync_ticks ? MS * TICK_MS * syncing : MS);
  syncing = 0;
  if (!w->cut) durable = least(look.tail, durable + w->link);
  if (!w->old_release) stall_applier(&stall, least(durable, look.commit), applied, w->store_waits, its_ns);
  if (w->cut) return;
  look.durable = durable;
  look.applied = applied;
  look.heard = (struct lag_probe){its_ns, stall.sums, w->round_trip_ns};
}

static struct lag_diagnosis run(struct world w, unsigned seconds) {
  struct lag_diagnosis v = {0};
  for (unsigned i = 0; i < seconds * 1000 / TICK_MS; i++) {
    look.at_ns += TICK_MS * MS;
    look.tail += w.writes;
    if (!w.commits_wait) look.commit = look.tail;
    look.limited = w.limited;
    follow(&w);
    lag_watch_record(&watch, &look, 0);
    v = lag_watch_diagnose(&watch, DW_PEER_STREAMING, w.delayed);
    named |= 1u << v.cause;
  }
  return v;
}

static const struct world well = {.writes = 100, .link = ANY, .applies = ANY};

/* Well at first; then this is named, and nothing wrong on the way there. */
static struct lag_diagnosis is_named(struct world w, enum lag_cause cause) {
  struct world before = well;
  before.old_release = w.old_release;
  ck_assert_int_eq(run(before, 20).cause, LAG_NONE);
  ck_assert_uint_eq(named, 1u << LAG_NONE);
  const struct lag_diagnosis v = run(w, 30);
  ck_assert_str_eq(lag_cause_name(v.cause), lag_cause_name(cause));
  ck_assert_uint_eq(named & ~(1u << LAG_NONE | 1u << LAG_UNKNOWN | 1u << cause), 0);
  return v;
}

START_TEST(one_that_keeps_up_has_a_rate_and_nothing_to_say) {
  char text[LAG_TEXT_BYTES];
  const struct lag_diagnosis v = run(well, 10);
  ck_assert(v.cause == LAG_NONE && v.has_rates && v.trend == LAG_CATCHES_UP && v.caught_up_in_ms == 0);
  ck_assert_uint_eq(v.applies_per_s, 1000);
  lag_diagnosis_format(&v, text);
  ck_assert_str_eq(text, "");
}
END_TEST

START_TEST(a_slow_link_never_catches_up_until_writes_slow_down) {
  char text[LAG_TEXT_BYTES];
  struct lag_diagnosis v = is_named((struct world){.writes = 100, .link = 40, .applies = ANY}, LAG_NETWORK);
  ck_assert(v.trend == LAG_STAYS_BEHIND && v.applies_per_s == 400 && v.gains_per_s == -600);
  lag_diagnosis_format(&v, text);
  ck_assert_ptr_nonnull(strstr(text, "400 writes per second and will not catch up"));

  const struct world calmer = {.writes = 10, .link = 40, .applies = ANY};
  ck_assert_int_eq(run(calmer, 5).trend, LAG_TREND_UNKNOWN); /* the last five seconds and the last ten disagree */
  v = run(calmer, 5);
  ck_assert(v.trend == LAG_CATCHES_UP && v.gains_per_s == 300);
  ck_assert_double_eq_tol((double)v.caught_up_in_ms, 50000, 500); /* 18,000 behind, less 3,000 */
  lag_diagnosis_format(&v, text);
  ck_assert_ptr_nonnull(strstr(text, "will catch up in about 51 s."));
  ck_assert_int_eq(run(calmer, 45).cause, LAG_NETWORK);
  ck_assert_int_eq(run(calmer, 6).cause, LAG_NONE);
}
END_TEST

START_TEST(a_limit_below_the_write_rate_is_named_and_never_lets_the_follower_catch_up) {
  char text[LAG_TEXT_BYTES];
  const struct lag_diagnosis v =
      is_named((struct world){.writes = 100, .link = 40, .applies = ANY, .limited = true}, LAG_RATE_LIMIT);
  lag_diagnosis_format(&v, text);
  ck_assert_msg(strstr(text, "catch-up-rate") && strstr(text, "will not catch up"), "%s", text);
  ck_assert_int_eq(run((struct world){.writes = 100, .link = 40, .applies = ANY}, 3).cause, LAG_NETWORK);
}
END_TEST

START_TEST(a_lag_that_hardly_shrinks_has_no_end) {
  is_named((struct world){.writes = 100, .link = 40, .applies = ANY}, LAG_NETWORK);
  ck_assert_int_eq(run((struct world){.writes = 99, .link = 100, .applies = ANY}, 20).trend, LAG_STAYS_BEHIND);
}
END_TEST

START_TEST(a_slow_disk_is_not_taken_for_the_network_or_the_applier) {
  const unsigned ticks[] = {3, 12, 40};
  is_named((struct world){.writes = 100, .link = 150, .applies = ANY, .sync_ticks = ticks[_i]}, LAG_DISK);
}
END_TEST

START_TEST(a_slow_applier_is_the_limit_even_where_the_link_is_slow_too) {
  is_named((struct world){.writes = 100, .link = _i ? 30 : ANY, .applies = 20}, LAG_PROCESSOR);
}
END_TEST

START_TEST(an_applier_that_waits_for_merges_waits_for_the_disk) {
  is_named((struct world){.writes = 100, .link = ANY, .applies = 20, .store_waits = true}, LAG_DISK);
}
END_TEST

START_TEST(silence_has_no_cause) {
  is_named((struct world){.writes = 100, .applies = ANY, .cut = true}, LAG_UNKNOWN);
}
END_TEST

START_TEST(a_link_that_was_slow_and_is_silent_now_is_blamed_no_more) {
  is_named((struct world){.writes = 100, .link = 40, .applies = ANY}, LAG_NETWORK);
  ck_assert_int_eq(run((struct world){.writes = 100, .applies = ANY, .cut = true}, 3).cause, LAG_UNKNOWN);
}
END_TEST

START_TEST(of_an_older_release_only_the_applier_can_be_named) {
  is_named((struct world){.writes = 100, .link = 40, .applies = ANY, .old_release = true}, LAG_UNKNOWN);
  setup();
  is_named((struct world){.writes = 100, .link = ANY, .applies = 20, .old_release = true}, LAG_PROCESSOR);
}
END_TEST

START_TEST(writes_that_wait_for_others_are_not_its_fault) {
  const struct world w = {.writes = 100, .link = ANY, .applies = ANY, .commits_wait = true};
  ck_assert_int_eq(is_named(w, LAG_COMMIT).trend, LAG_TREND_UNKNOWN);
}
END_TEST

START_TEST(a_delayed_follower_is_late_on_purpose_unless_the_log_does_not_get_there) {
  ck_assert_int_eq(is_named((struct world){.writes = 100, .link = ANY, .delayed = true}, LAG_ON_PURPOSE).trend,
                   LAG_TREND_UNKNOWN);
  ck_assert_int_eq(run((struct world){.writes = 100, .link = 40, .delayed = true}, 10).cause, LAG_NETWORK);
}
END_TEST

START_TEST(one_that_comes_back_to_an_old_backlog_is_behind_at_once) {
  ck_assert_int_eq(lag_watch_diagnose(NULL, DW_PEER_DISCONNECTED, false).cause, LAG_AWAY);
  ck_assert_int_eq(lag_watch_diagnose(&watch, DW_PEER_BOOTSTRAPPING, false).cause, LAG_BOOTSTRAP);
  look.tail = look.commit = 5000;
  lag_watch_record(&watch, &look, 60000 * MS);
  const struct lag_diagnosis v = lag_watch_diagnose(&watch, DW_PEER_CATCHING_UP, false);
  ck_assert(v.cause == LAG_UNKNOWN && !v.has_rates && v.trend == LAG_TREND_UNKNOWN);
}
END_TEST

START_TEST(a_follower_that_syncs_all_the_time_and_gets_little_is_not_held_up) {
  for (int i = 0; i < 100; i++) {
    stall_input(&stall, 10000);
    stall_synced(&stall, 50 * MS);
  }
  stall_input(&stall, 4000000);
  stall_synced(&stall, 5 * MS);
  ck_assert_uint_eq(stall.sums.disk_ns, 0);
  stall_input(&stall, 1000000);
  stall_appended(&stall, 15 * MS);
  stall_synced(&stall, 15 * MS);
  ck_assert_uint_eq(stall.sums.disk_ns, 30 * MS);
}
END_TEST

START_TEST(the_round_trip_is_the_shortest_of_the_last_ten_seconds) {
  ck_assert_uint_eq(run((struct world){0}, 1).round_trip_ns, 0);
  ck_assert_uint_eq(run((struct world){.round_trip_ns = 35 * MS}, 1).round_trip_ns, 35 * MS);
  ck_assert_uint_eq(run((struct world){.round_trip_ns = 90 * MS}, 5).round_trip_ns, 35 * MS);
  ck_assert_uint_eq(run((struct world){.round_trip_ns = 90 * MS}, 10).round_trip_ns, 90 * MS);
}
END_TEST

START_TEST(hindrances_are_told_only_to_who_passes_over_what_he_does_not_know) {
  const struct msg_probe sent = {.id = 1, .mono_ns = 2, .stall = {true, 3, 4}, .round_trip_ns = 5};
  for (uint16_t version = MSG_VERSION_MIN; version <= MSG_VERSION_MAX; version++) {
    struct buf b = {0};
    struct msg_probe got;
    ck_assert_int_eq(msg_put_probe(&b, &(struct msg_sender){.node_id = 9, .version = version}, &sent), DW_OK);
    const struct frame f = {.h = {.type = MSG_PROBE, .body_len = (uint32_t)b.len - MSG_HEADER_BYTES},
                            .body = b.data + MSG_HEADER_BYTES};
    ck_assert_int_eq(msg_get_probe(&f, &got), DW_OK);
    if (version < MSG_VERSION_GROWS)
      ck_assert(f.h.body_len == 24 && !got.stall.told);
    else
      ck_assert(get_u64(f.body + 32) == 3 && got.stall.disk_ns == 3 && got.stall.apply_ns == 4);
    ck_assert_uint_eq(got.round_trip_ns, version < MSG_VERSION_GROWS ? 0 : 5);
    buf_free(&b);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("lag watch");
  TCase *c = tcase_create("core");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, one_that_keeps_up_has_a_rate_and_nothing_to_say);
  tcase_add_test(c, a_slow_link_never_catches_up_until_writes_slow_down);
  tcase_add_test(c, a_limit_below_the_write_rate_is_named_and_never_lets_the_follower_catch_up);
  tcase_add_test(c, a_lag_that_hardly_shrinks_has_no_end);
  tcase_add_loop_test(c, a_slow_disk_is_not_taken_for_the_network_or_the_applier, 0, 3);
  tcase_add_loop_test(c, a_slow_applier_is_the_limit_even_where_the_link_is_slow_too, 0, 2);
  tcase_add_test(c, an_applier_that_waits_for_merges_waits_for_the_disk);
  tcase_add_test(c, silence_has_no_cause);
  tcase_add_test(c, a_link_that_was_slow_and_is_silent_now_is_blamed_no_more);
  tcase_add_test(c, of_an_older_release_only_the_applier_can_be_named);
  tcase_add_test(c, writes_that_wait_for_others_are_not_its_fault);
  tcase_add_test(c, a_delayed_follower_is_late_on_purpose_unless_the_log_does_not_get_there);
  tcase_add_test(c, one_that_comes_back_to_an_old_backlog_is_behind_at_once);
  tcase_add_test(c, a_follower_that_syncs_all_the_time_and_gets_little_is_not_held_up);
  tcase_add_test(c, the_round_trip_is_the_shortest_of_the_last_ten_seconds);
  tcase_add_test(c, hindrances_are_told_only_to_who_passes_over_what_he_does_not_know);
  suite_add_tcase(s, c);
  return check_main(s);
}
