/* Tests the positions of the change feed: their text form, and what a node's history says about them. */
#include <string.h>

#include "engine/log_readers/position.h"
#include "tests/support/check_main.h"

#define EPOCH(term, step, after)                                                                                       \
  { .epoch = (uint64_t)(term) << 32 | (step), .node_id = (term), .start.lsn = (after) }

/* The reader's history. Its third epoch has no commit. */
static const struct epoch_record seen[] = {EPOCH(0, 5, 0), EPOCH(1, 5, 10), EPOCH(1, 6, 20), EPOCH(1, 9, 20),
                                           EPOCH(2, 5, 30)};

static struct log_history history_of(const struct epoch_record *epochs, size_t count, dw_lsn end) {
  return (struct log_history){.cluster = {{1}}, .epochs = epochs, .count = count, .end = end};
}

static dw_position seen_at(dw_lsn lsn) {
  const struct log_history h = history_of(seen, 5, 100);
  dw_position p;
  ck_assert_int_eq(position_at(&h, lsn, &p, NULL), DW_OK);
  return p;
}

static int check(const struct log_history *h, dw_position p) {
  dw_dropped dropped;
  return position_check(h, &p, &dropped);
}

static void expect_dropped(const struct log_history *h, dw_position p, dw_lsn first, dw_lsn last, int exact) {
  const dw_position resume = seen_at(first - 1);
  dw_dropped d;
  ck_assert_int_eq(position_check(h, &p, &d), DW_DIVERGED);
  ck_assert(d.first == first && d.last == last && d.exact == exact);
  ck_assert_mem_eq(&d.resume, &resume, sizeof resume);
  ck_assert_int_eq(check(h, d.resume), DW_OK);
}

START_TEST(the_text_form_round_trips_and_every_cut_is_refused) {
  const dw_position largest = {UINT64_MAX / 2, UINT64_MAX, {UINT64_MAX - 2, UINT64_MAX / 2, UINT64_MAX, UINT64_MAX}};
  const dw_position all[] = {seen_at(0), seen_at(1), seen_at(35), largest};
  char text[DW_POSITION_BYTES];
  dw_position p;
  const size_t n = strlen(dw_position_format(&all[_i], text));
  ck_assert_int_eq(dw_position_parse(text, n, &p), DW_OK);
  ck_assert_mem_eq(&p, &all[_i], sizeof p);
  for (size_t cut = 0; cut < n; cut++) ck_assert_int_eq(dw_position_parse(text, cut, &p), DW_INVALID);
  ck_assert_int_eq(dw_position_parse(text, n + 1, &p), DW_INVALID);
  ck_assert_int_eq(dw_position_parse("35", 2, &p), DW_INVALID);
}
END_TEST

START_TEST(a_node_that_is_only_behind_makes_the_reader_wait) {
  struct log_history h = history_of(seen, 2, 15);
  ck_assert_int_eq(check(&h, seen_at(15)), DW_OK);
  ck_assert_int_eq(check(&h, seen_at(16)), DW_TIMEOUT);
  ck_assert_int_eq(check(&h, seen_at(25)), DW_TIMEOUT);
  h.primary = true; /* it has been replaced, and does not know it yet */
  ck_assert_int_eq(check(&h, seen_at(35)), DW_TIMEOUT);
  ck_assert_int_eq(check(&h, seen_at(16)), DW_INVALID);
}
END_TEST

START_TEST(dropped_commits_are_named) {
  const struct epoch_record epochs[] = {seen[0], seen[1], EPOCH(3, 5, 15)};
  const struct log_history h = history_of(epochs, 3, 100);
  ck_assert_int_eq(check(&h, seen_at(15)), DW_OK);
  expect_dropped(&h, seen_at(16), 16, 16, 1);
  expect_dropped(&h, seen_at(25), 16, 25, 1); /* the node knows only the epoch before */
  expect_dropped(&h, seen_at(35), 1, 35, 0);  /* it knows neither */

  const struct epoch_record longer[] = {seen[0], seen[1], EPOCH(3, 5, 24)};
  const struct log_history other = history_of(longer, 3, 100);
  expect_dropped(&other, seen_at(22), 21, 22, 1);
}
END_TEST

START_TEST(an_older_copy_of_the_primary_does_not_make_the_reader_wait_for_ever) {
  struct epoch_record epochs[] = {seen[0], seen[1], EPOCH(1, 7, 12)};
  struct log_history h = history_of(epochs, 3, 100);
  h.primary = true;
  expect_dropped(&h, seen_at(25), 13, 25, 1);
  h.alone = true;
  expect_dropped(&h, seen_at(35), 1, 35, 0);
  epochs[2].epoch = seen[3].epoch; /* the copy has drawn the same number */
  expect_dropped(&h, seen_at(25), 13, 25, 1);
}
END_TEST

START_TEST(a_position_covers_data_that_was_read_ahead) {
  const struct epoch_record epochs[] = {seen[0], seen[1], EPOCH(3, 5, 15)};
  const struct log_history h = history_of(epochs, 3, 100);
  const dw_position horizon = seen_at(22);
  dw_position p = seen_at(12);
  position_extend(&p, &horizon);
  ck_assert_uint_eq(p.lsn, 12);
  expect_dropped(&h, p, 1, 22, 0);
  for (dw_lsn lsn = 13; lsn <= 35; lsn++) {
    const dw_position next = seen_at(lsn);
    position_advance(&p, &next);
    ck_assert(p.lsn == lsn && (memcmp(&p, &next, sizeof p) == 0) == (lsn >= 22));
  }
}
END_TEST

START_TEST(foreign_and_forgotten_positions_are_errors) {
  struct log_history h = history_of(seen + 3, 2, 100);
  ck_assert_int_eq(check(&h, seen_at(25)), DW_OK);
  ck_assert_int_eq(check(&h, seen_at(15)), DW_STALE);
  h.cluster.b[0]++;
  ck_assert_int_eq(check(&h, seen_at(25)), DW_INVALID);
  ck_assert_int_eq(check(&h, seen_at(0)), DW_OK);
  ck_assert_int_eq(check(&h, (dw_position){.lsn = 7}), DW_INVALID);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_feed_position");
  TCase *t = tcase_create("position");
  tcase_add_loop_test(t, the_text_form_round_trips_and_every_cut_is_refused, 0, 4);
  tcase_add_test(t, a_node_that_is_only_behind_makes_the_reader_wait);
  tcase_add_test(t, dropped_commits_are_named);
  tcase_add_test(t, an_older_copy_of_the_primary_does_not_make_the_reader_wait_for_ever);
  tcase_add_test(t, a_position_covers_data_that_was_read_ahead);
  tcase_add_test(t, foreign_and_forgotten_positions_are_errors);
  suite_add_tcase(s, t);
  return check_main(s);
}
