/* Tests the checker of exact_check.h with hand-written histories: a valid one and several invalid ones. */
#include "tests/support/check_main.h"

#include <string.h>

#include "tests/support/checkers/exact_check.h"

enum { COUNT, FROM, TO, STOCK, NUMBERS };

static struct exact_event events[16];
static size_t count;
static struct exact_number numbers[NUMBERS];
static char why[300];

static struct exact_event *add(uint64_t lsn, int key, int64_t by, int64_t now) {
  events[count] = (struct exact_event){
      .invoked = 10 * lsn, .returned = 10 * lsn + 15, .lsn = lsn, .changes = 1, .change = {{key, by, true, now}}};
  return &events[count++];
}

static struct exact_event *transfer(uint64_t lsn, int64_t amount, int64_t from, int64_t to) {
  struct exact_event *e = add(lsn, FROM, -amount, from);
  e->changes = 2;
  e->change[1] = (struct logged_op){TO, amount, true, to};
  return e;
}

/* Two of each, and a reservation that went back. */
static void setup(void) {
  count = 0;
  memset(numbers, 0, sizeof numbers);
  add(1, COUNT, 1, 1);
  add(2, COUNT, 1, 2);
  transfer(3, 5, -5, 5);
  transfer(4, 2, -7, 7);
  add(5, STOCK, 3, 3);
  add(6, STOCK, -3, 0);
  add(7, STOCK, 3, 0)->change[0].told = false;
  numbers[COUNT].end = 2;
  numbers[FROM].end = -7;
  numbers[TO].end = 7;
  numbers[STOCK] = (struct exact_number){.stock = true, .end = 3};
}

#define GOOD() ck_assert_msg(judge_exact(events, count, numbers, NUMBERS, why, sizeof why), "%s", why)
#define BAD(text)                                                                                                      \
  do {                                                                                                                 \
    ck_assert(!judge_exact(events, count, numbers, NUMBERS, why, sizeof why));                                         \
    ck_assert_msg(strstr(why, text) != NULL, "%s", why);                                                               \
  } while (0)

START_TEST(a_history_is_judged_in_the_order_of_its_lsns_not_in_that_of_its_clients) {
  const struct exact_event first = events[0];
  events[0] = events[5];
  events[5] = first;
  GOOD();
}
END_TEST

START_TEST(two_counts_that_were_answered_the_same_are_seen) {
  add(8, COUNT, 1, 2);
  BAD("LSN 8 changed number 0 by 1 and answered 2: it was 3");
}
END_TEST

START_TEST(a_transfer_that_undoes_another_is_seen) {
  transfer(8, 1, -6, 6); /* from what both had before LSN 4 */
  BAD("LSN 8");
}
END_TEST

START_TEST(a_token_that_was_applied_twice_is_seen_by_the_next_answer_or_in_the_end) {
  numbers[COUNT].end = 3;
  BAD("number 0 is 3 in the end: it was 2");
  add(8, COUNT, 1, 4);
  BAD("LSN 8");
}
END_TEST

START_TEST(an_acknowledged_count_that_is_lost_is_seen) {
  numbers[COUNT].end = 1;
  BAD("number 0 is 1 in the end");
}
END_TEST

START_TEST(more_than_there_was_is_seen_though_all_agree_on_it) {
  add(8, STOCK, -4, -1);
  numbers[STOCK].end = -1;
  BAD("gave out more than there was");
}
END_TEST

START_TEST(a_reservation_that_went_back_twice_is_seen) {
  numbers[STOCK].end = 6;
  BAD("number 3 is 6 in the end: it was 3");
}
END_TEST

START_TEST(money_that_left_one_account_and_never_came_is_seen) {
  numbers[TO].end = 5;
  BAD("number 2 is 5 in the end");
}
END_TEST

START_TEST(an_order_against_time_is_seen) {
  events[0].invoked = 100; /* when that of LSN 2 had returned */
  events[0].returned = 110;
  BAD("LSN 2 had returned before");
}
END_TEST

START_TEST(one_place_in_the_order_has_one_write_or_reservations_that_expired) {
  struct exact_event *other = add(7, STOCK, 4, 0);
  other->change[0].told = false;
  numbers[STOCK].end = 7;
  other->expired = events[6].expired = true;
  GOOD();
  events[6].expired = false;
  BAD("LSN 7 was answered to two writes");
}
END_TEST

int main(void) {
  Suite *s = suite_create("exact_check");
  TCase *t = tcase_create("exact_check");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, a_history_is_judged_in_the_order_of_its_lsns_not_in_that_of_its_clients);
  tcase_add_test(t, two_counts_that_were_answered_the_same_are_seen);
  tcase_add_test(t, a_transfer_that_undoes_another_is_seen);
  tcase_add_test(t, a_token_that_was_applied_twice_is_seen_by_the_next_answer_or_in_the_end);
  tcase_add_test(t, an_acknowledged_count_that_is_lost_is_seen);
  tcase_add_test(t, more_than_there_was_is_seen_though_all_agree_on_it);
  tcase_add_test(t, a_reservation_that_went_back_twice_is_seen);
  tcase_add_test(t, money_that_left_one_account_and_never_came_is_seen);
  tcase_add_test(t, an_order_against_time_is_seen);
  tcase_add_test(t, one_place_in_the_order_has_one_write_or_reservations_that_expired);
  suite_add_tcase(s, t);
  return check_main(s);
}
