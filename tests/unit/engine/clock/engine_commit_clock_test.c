/* Tests the commit timestamps of commit_clock.h with typical clock faults. */
#include <string.h>

#include "engine/clock/commit_clock.h"
#include "tests/support/check_main.h"

#define SEC 1000000000ull
#define MIN (60 * SEC)
#define HOUR (60 * MIN)
#define DAY (24 * HOUR)
#define YEAR (365 * DAY)
#define NOW (1790000000ull * SEC) /* in 2026 */

static struct commit_clock bc;
static struct commit_clock_event news;
static uint64_t mono;

static void setup(void) {
  memset(&bc, 0, sizeof bc);
  mono = 50 * SEC;
}

/* A log that ends at `last` is opened where the monotonic clock has begun anew. */
static void open_at(uint64_t last, bool others) {
  setup();
  if (last) commit_clock_seen(&bc, last, mono);
  commit_clock_begin(&bc, mono, others);
}

static uint64_t stamp(uint64_t wall) {
  return commit_clock_stamp(&bc, wall, mono, &news);
}

static void near(uint64_t time, uint64_t right, uint64_t within) {
  const uint64_t off = time > right ? time - right : right - time;
  ck_assert_msg(off <= within, "%.3f s from what is right", (double)off / 1e9);
}

START_TEST(a_clock_that_goes_back_does_not_take_the_time_with_it) {
  open_at(0, false);
  ck_assert_uint_eq(stamp(NOW), NOW);
  mono += 10 * SEC;
  const uint64_t after = stamp(NOW + 2 * SEC);
  near(after, NOW + 9 * SEC, 0); /* it goes on, slower, */
  mono += 100 * SEC;
  ck_assert_uint_eq(stamp(NOW + 102 * SEC), NOW + 102 * SEC); /* until the clock is there again */
  ck_assert(!news.any);
}
END_TEST

START_TEST(a_weekend_switched_off_is_no_jump) {
  open_at(NOW, false);
  ck_assert_uint_eq(stamp(NOW + 3 * DAY), NOW + 3 * DAY);
  ck_assert(!news.any);
  open_at(NOW, true); /* nor where others are yet to be heard */
  ck_assert_uint_eq(stamp(NOW + 3 * DAY), NOW + 3 * DAY);
}
END_TEST

START_TEST(a_machine_that_slept_has_not_jumped) { /* the monotonic clock has gone on */
  open_at(0, false);
  (void)stamp(NOW);
  mono += 3 * DAY;
  ck_assert_uint_eq(stamp(NOW + 3 * DAY + SEC), NOW + 3 * DAY + SEC);
  ck_assert(!news.any);
}
END_TEST

START_TEST(a_jump_is_followed_by_an_hour_in_all_and_said_once) {
  open_at(0, false);
  (void)stamp(NOW);
  mono += SEC;
  near(stamp(NOW + 40 * MIN), NOW + 40 * MIN, 0);
  ck_assert(news.any && news.source == CLOCK_OWN);
  ck_assert(news.expected == NOW + SEC && news.wall == NOW + 40 * MIN);
  mono += 5 * MIN;
  (void)stamp(NOW + 45 * MIN);
  ck_assert(!news.any);
  for (int i = 0; i < 100; i++) { /* by little and little comes to the same */
    mono += SEC;
    near(stamp(NOW + 12 * YEAR + (unsigned)i * DAY), NOW + HOUR + 5 * MIN, 2 * MIN);
    ck_assert_int_eq(news.any, i == 0 || i == 60); /* not a line for each */
    ck_assert_int_eq(bc.source, CLOCK_PARTLY);
  }
}
END_TEST

START_TEST(a_jump_that_another_node_confirms_is_followed_whole) { /* a virtual machine that was put away for two days */
  open_at(0, true);
  commit_clock_report_peer(&bc, 2, NOW, 0, mono);
  (void)stamp(NOW);
  mono += HOUR;
  commit_clock_report_peer(&bc, 2, NOW + 2 * DAY, SEC, mono);
  ck_assert_uint_eq(stamp(NOW + 2 * DAY), NOW + 2 * DAY);
  ck_assert(news.any && news.source == CLOCK_OWN);
}
END_TEST

START_TEST(a_jump_that_another_node_denies_is_not_followed) {
  for (int back = 0; back < 2; back++) {
    open_at(0, true);
    commit_clock_report_peer(&bc, 2, NOW, 0, mono);
    (void)stamp(NOW);
    mono += HOUR;
    commit_clock_report_peer(&bc, 2, NOW + HOUR, 0, mono);
    near(stamp(back ? NOW - 2 * HOUR : NOW + 4 * HOUR), NOW + HOUR, 0);
    ck_assert(news.any && news.source == CLOCK_OTHERS);
    mono += HOUR; /* and that is not forgotten when nobody is heard any more */
    near(stamp(back ? NOW - HOUR : NOW + 5 * HOUR), NOW + 2 * HOUR, 0);
    mono += HOUR;
    ck_assert_uint_eq(stamp(NOW + 3 * HOUR), NOW + 3 * HOUR); /* it is right again */
    ck_assert_int_eq(bc.source, CLOCK_OWN);
  }
}
END_TEST

START_TEST(a_node_that_starts_in_1970_or_2038_is_overruled_by_one_that_does_not) {
  for (int late = 0; late < 2; late++) {
    open_at(NOW, true);
    commit_clock_report_peer(&bc, 2, NOW + DAY, 0, mono);
    near(stamp(late ? NOW + 12 * YEAR : 5 * MIN), NOW + DAY, 0);
    ck_assert(news.any && news.source == CLOCK_OTHERS);
  }
}
END_TEST

START_TEST(where_others_are_a_leap_to_2038_waits_for_them_a_moment) {
  open_at(NOW, true);
  near(stamp(NOW + 12 * YEAR), NOW, 0);
  mono += SEC;
  commit_clock_report_peer(&bc, 2, NOW + 40 * DAY, 0, mono);
  near(stamp(NOW + 12 * YEAR), NOW + 40 * DAY, 0);
  open_at(NOW, true); /* nobody comes */
  (void)stamp(NOW + 40 * DAY);
  mono += 6 * SEC;
  ck_assert_uint_eq(stamp(NOW + 40 * DAY), NOW + 40 * DAY);
}
END_TEST

START_TEST(a_node_alone_in_1970_goes_on_from_the_logs_time_until_its_clock_is_set) {
  open_at(NOW, false);
  near(stamp(5 * MIN), NOW, 0);
  ck_assert(news.any && news.source == CLOCK_NONE);
  mono += 100 * SEC;
  near(stamp(7 * MIN), NOW + 90 * SEC, 0);
  mono += SEC;
  ck_assert_uint_eq(stamp(NOW + 9 * DAY), NOW + 9 * DAY); /* now it has opened, as it were */
}
END_TEST

START_TEST(deadlines_end_even_if_the_log_has_been_told_that_it_is_2038) {
  open_at(NOW + 12 * YEAR, true);
  commit_clock_report_peer(&bc, 2, NOW, 0, mono);
  const uint64_t first = stamp(NOW);
  near(first, NOW + 12 * YEAR, 0);
  mono += MIN;
  near(stamp(NOW + MIN), first + 54 * SEC, 0);
}
END_TEST

START_TEST(a_newcomer_with_a_wrong_clock_changes_nothing) {
  open_at(0, false);
  (void)stamp(NOW);
  mono += DAY;
  commit_clock_report_peer(&bc, 2, NOW + DAY - 3 * HOUR, 0, mono);
  ck_assert_uint_eq(stamp(NOW + DAY), NOW + DAY);
  ck_assert(!news.any);
}
END_TEST

START_TEST(what_was_heard_outlives_a_change_of_role) {
  open_at(0, true);
  commit_clock_report_peer(&bc, 2, NOW, 0, mono);
  commit_clock_seen(&bc, NOW, mono);
  mono += MIN;
  commit_clock_begin(&bc, mono, true); /* the other one is gone, and was the primary */
  near(stamp(NOW + 9 * HOUR), NOW + MIN, 0);
}
END_TEST

START_TEST(a_clock_that_runs_at_another_rate_is_followed_by_a_thousandth) { /* set once a day, by hand or by cron */
  open_at(0, false);
  (void)stamp(NOW);
  for (uint64_t i = 1; i <= 1000; i++) {
    mono += DAY;
    const uint64_t wall = NOW + i * DAY + i * 20 * SEC;
    ck_assert_uint_eq(stamp(wall), wall);
    ck_assert(!news.any || i == 0);
  }
}
END_TEST

/* ---- whatever happens ------------------------------------------------------------------------- */

static uint64_t seed;
static uint64_t draw(uint64_t below) {
  seed += 0x9e3779b97f4a7c15ull;
  uint64_t z = seed;
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
  z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
  return below ? (z ^ (z >> 31)) % below : 0;
}

START_TEST(no_reading_of_any_clock_makes_time_fall) {
  static const uint64_t odd[] = {0, 1, NOW, NOW + DAY, UINT64_MAX, UINT64_MAX - SEC, 12 * YEAR, 1ull << 63};
  for (seed = 1; seed < 300 * 1000000ull; seed += 1000000) {
    setup();
    uint64_t last = 0;
    for (int i = 0; i < 300; i++) {
      mono += draw(4) ? draw(MIN) : draw(30 * DAY);
      const uint64_t wall = odd[draw(8)] + draw(3) * draw(2 * HOUR);
      switch (draw(8)) {
      case 0: commit_clock_begin(&bc, mono, draw(2)); break;
      case 1: commit_clock_report_peer(&bc, 1 + draw(20), wall, draw(2) * wall, mono); break;
      case 2:
        if (draw(20) == 0) commit_clock_seen(&bc, wall, mono);
        if (bc.highest > last) last = bc.highest;
        break;
      default: {
        const uint64_t time = stamp(wall);
        ck_assert_msg(time >= last, "seed %llu, step %d: it falls", (unsigned long long)seed, i);
        last = time;
      }
      }
    }
  }
}
END_TEST

/* A cluster of machines: true time goes on, clocks go wrong, but never most of them; the log goes from one primary to
 * the next. */
#define MACHINES 5u
struct machine {
  struct commit_clock clock;
  uint64_t mono;
  uint64_t wall; /* what its clock says now */
  bool wrong;
};
struct cluster {
  struct machine at[MACHINES];
  unsigned n, primary;
  uint64_t right, log; /* log: time of its last block */
  bool alone;          /* the primary, since it has written */
};

static void pass(struct cluster *c, uint64_t ns) {
  c->right += ns;
  for (unsigned i = 0; i < c->n; i++) {
    c->at[i].wall += ns;
    c->at[i].mono += ns;
  }
}

static void talk(struct cluster *c) {
  for (unsigned i = 0; i < c->n; i++)
    for (unsigned k = 0; k < c->n; k++)
      if (i != k && !(c->alone && (i == c->primary || k == c->primary)))
        commit_clock_report_peer(&c->at[i].clock, k + 1, c->at[k].wall - draw(SEC / 2), SEC, c->at[i].mono);
}

static void set_clock(struct cluster *c, unsigned i) {
  static const int64_t off_s[] = {-1789999000, 380000000, 3 * 86400, -3 * 86400, 7200, -7200, 3000, -3000, 30, -30};
  unsigned wrong = 0;
  if (c->alone && i != c->primary) return; /* it would go on by what it has heard */
  for (unsigned k = 0; k < c->n; k++) wrong += k != i && c->at[k].wrong;
  c->at[i].wrong = 2 * (wrong + 1) < c->n && draw(3);
  c->at[i].wall = c->right + draw(SEC) + (c->at[i].wrong ? (uint64_t)off_s[draw(10)] * SEC : 0);
}

/* The log is opened or taken over by machine i. restart: of its process, or of the machine. */
static void lead(struct cluster *c, unsigned i, bool restart) {
  struct machine *m = &c->at[i];
  if (restart) memset(&m->clock, 0, sizeof m->clock);
  if (restart && draw(2)) m->mono = draw(HOUR);
  commit_clock_seen(&m->clock, c->log, m->mono);
  c->primary = i;
  c->alone = false;
  commit_clock_begin(&m->clock, m->mono, true);
  talk(c);
}

static void off(struct cluster *c, uint64_t ns) { /* all of it */
  pass(c, ns);
  for (unsigned i = 0; i < c->n; i++) memset(&c->at[i].clock, 0, sizeof c->at[i].clock);
  lead(c, (unsigned)draw(c->n), true);
}

static void happen(struct cluster *c) {
  const unsigned any = (unsigned)draw(c->n);
  const uint64_t still = c->alone ? 0 : draw(2 * DAY);
  switch (draw(12)) {
  case 0:
  case 1:
  case 2: set_clock(c, any); break;
  case 3: lead(c, any, draw(2)); break;
  case 4: off(c, draw(5 * DAY)); break;
  case 5: c->alone = draw(2); break;
  case 6: pass(c, draw(12 * HOUR)); break; /* asleep */
  case 7:                                  /* a virtual machine stands still, and is told the time afterwards */
    c->at[any].mono -= still;
    pass(c, still);
    break;
  default: pass(c, draw(20 * SEC));
  }
}

START_TEST(time_is_right_within_an_hour_as_long_as_most_clocks_are) {
  for (uint64_t round = 1; round <= 400; round++) {
    seed = round * 1000000007ull;
    struct cluster c = {.n = 3 + (unsigned)draw(3), .right = NOW};
    for (unsigned i = 0; i < c.n; i++) c.at[i] = (struct machine){.wall = NOW, .mono = 1 + draw(DAY)};
    lead(&c, 0, true);
    for (int i = 0; i < 400; i++) {
      happen(&c);
      talk(&c);
      struct machine *m = &c.at[c.primary];
      const uint64_t time = commit_clock_stamp(&m->clock, m->wall, m->mono, &news);
      ck_assert_msg(time >= c.log, "round %llu, step %d: it falls", (unsigned long long)round, i);
      c.log = time;
      const uint64_t wrong = time > c.right ? time - c.right : c.right - time;
      ck_assert_msg(wrong <= HOUR + 10 * MIN, "round %llu, step %d: %.0f s %s", (unsigned long long)round, i,
                    (double)wrong / 1e9, time > c.right ? "ahead" : "behind");
    }
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("block clock");
  TCase *c = tcase_create("core");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, a_clock_that_goes_back_does_not_take_the_time_with_it);
  tcase_add_test(c, a_weekend_switched_off_is_no_jump);
  tcase_add_test(c, a_machine_that_slept_has_not_jumped);
  tcase_add_test(c, a_jump_is_followed_by_an_hour_in_all_and_said_once);
  tcase_add_test(c, a_jump_that_another_node_confirms_is_followed_whole);
  tcase_add_test(c, a_jump_that_another_node_denies_is_not_followed);
  tcase_add_test(c, a_node_that_starts_in_1970_or_2038_is_overruled_by_one_that_does_not);
  tcase_add_test(c, where_others_are_a_leap_to_2038_waits_for_them_a_moment);
  tcase_add_test(c, a_node_alone_in_1970_goes_on_from_the_logs_time_until_its_clock_is_set);
  tcase_add_test(c, deadlines_end_even_if_the_log_has_been_told_that_it_is_2038);
  tcase_add_test(c, a_newcomer_with_a_wrong_clock_changes_nothing);
  tcase_add_test(c, what_was_heard_outlives_a_change_of_role);
  tcase_add_test(c, a_clock_that_runs_at_another_rate_is_followed_by_a_thousandth);
  tcase_add_test(c, no_reading_of_any_clock_makes_time_fall);
  tcase_add_test(c, time_is_right_within_an_hour_as_long_as_most_clocks_are);
  suite_add_tcase(s, c);
  return check_main(s);
}
