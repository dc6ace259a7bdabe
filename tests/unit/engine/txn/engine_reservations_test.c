/* Tests reservations (engine/txn/reservations.h): when they are granted and returned, and that they never exceed the
 * available amount. All but the last tests control the clock. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/txn/reservations.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

#define SEC 1000u
#define DAY (86400u * SEC)

static dw_token id(unsigned n) {
  dw_token t = {{0}};
  const uint64_t ms = BEGIN_MS + atomic_load(&passed_ms);
  for (int i = 0; i < 6; i++) t.bytes[i] = (uint8_t)(ms >> (40 - 8 * i));
  t.bytes[6] = 0x70;
  t.bytes[8] = 0x80;
  put_u32(t.bytes + 12, n);
  return t;
}

static int reserve(const dw_token *t, int64_t amount, uint64_t hold_ms) {
  return dw_reserve(e, NULL, t, "stock", 5, amount, hold_ms, NULL);
}

static int64_t left(void) {
  int64_t v = -1;
  ck_assert_uint_eq(dw_added(&v, 1), 1);
  return v;
}

/* ---- one reservation ---------------------------------------------------------------------------------- */

START_TEST(what_is_reserved_is_gone_and_what_is_cancelled_comes_back) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1), b = id(2), c = id(3);
  ck_assert_int_eq(reserve(&a, 7, 60 * SEC), DW_OK);
  ck_assert_int_eq(left(), 3);
  expect("stock", "3");
  ck_assert_int_eq(reserve(&b, 4, 60 * SEC), DW_CONFLICT);
  ck_assert_int_eq(left(), 3);
  ck_assert_int_eq(reserve(&b, 3, 60 * SEC), DW_OK); /* what was refused has left nothing behind */
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_OK);
  ck_assert_int_eq(dw_cancel(e, NULL, &b, NULL), DW_OK);
  expect("stock", "3");
  ck_assert_int_eq(dw_confirm(e, NULL, &b, NULL), DW_CONFLICT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "was already cancelled"));
  ck_assert_int_eq(dw_cancel(e, NULL, &a, NULL), DW_CONFLICT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "was already confirmed"));
  ck_assert_int_eq(dw_confirm(e, NULL, &c, NULL), DW_NOT_FOUND);
  ck_assert_int_eq(dw_cancel(e, NULL, &c, NULL), DW_NOT_FOUND);
  expect("stock", "3");
}
END_TEST

START_TEST(each_call_can_be_repeated_and_answers_as_the_first_time) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1), b = id(2);
  dw_lsn first, again;
  ck_assert_int_eq(dw_reserve(e, NULL, &a, "stock", 5, 4, SEC, &first), DW_OK);
  ck_assert_int_eq(reserve(&b, 5, SEC), DW_OK);
  ck_assert_int_eq(dw_reserve(e, NULL, &a, "stock", 5, 4, SEC, &again), DW_OK);
  ck_assert(again == first && left() == 6);
  ck_assert_int_eq(reserve(&a, 3, SEC), DW_INVALID); /* another wish under its name */
  ck_assert_int_eq(dw_reserve(e, NULL, &a, "stocks", 6, 4, SEC, NULL), DW_INVALID);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, &first), DW_OK);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, &again), DW_OK);
  ck_assert_uint_eq(again, first);
  ck_assert_int_eq(dw_cancel(e, NULL, &b, &first), DW_OK);
  ck_assert_int_eq(dw_cancel(e, NULL, &b, &again), DW_OK);
  ck_assert_uint_eq(again, first);
  ck_assert_int_eq(reserve(&b, 5, SEC), DW_OK); /* it was, once */
  expect("stock", "6");
}
END_TEST

START_TEST(wrong_wishes_are_refused) {
  open_engine();
  put("stock", "many");
  dw_token t = id(1);
  ck_assert_int_eq(reserve(&t, 1, SEC), DW_INVALID);
  put("stock", "10");
  ck_assert_int_eq(reserve(&t, 0, SEC), DW_INVALID);
  ck_assert_int_eq(reserve(&t, -1, SEC), DW_INVALID);
  ck_assert_int_eq(reserve(&t, 1, 0), DW_INVALID);
  ck_assert_int_eq(reserve(&t, 1, UINT64_MAX), DW_INVALID);
  t.bytes[6] = 0x40;
  ck_assert_int_eq(reserve(&t, 1, SEC), DW_INVALID);
  t = id(1);
  t.bytes[0]++;
  ck_assert_int_eq(reserve(&t, 1, SEC), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "ahead of the cluster's"));
  expect("stock", "10");
}
END_TEST

/* ---- time ----------------------------------------------------------------------------------------------- */

START_TEST(what_is_not_confirmed_in_time_comes_back_by_itself) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1), b = id(2), c = id(3);
  ck_assert_int_eq(reserve(&a, 1, 10 * SEC), DW_OK);
  ck_assert_int_eq(reserve(&b, 2, 20 * SEC), DW_OK);
  ck_assert_int_eq(reserve(&c, 4, 10 * SEC), DW_OK);
  pass(9 * SEC);
  ck_assert_int_eq(dw_confirm(e, NULL, &c, NULL), DW_OK);
  expect("stock", "3");
  pass(SEC);
  expect("stock", "4");
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_CONFLICT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "has expired"));
  ck_assert_int_eq(dw_cancel(e, NULL, &a, NULL), DW_OK); /* nothing is owed to anybody */
  pass(10 * SEC);
  expect("stock", "6");
}
END_TEST

START_TEST(the_deadline_itself_is_too_late_whether_the_amount_has_gone_back_or_not) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1), b = id(2);
  ck_assert_int_eq(reserve(&a, 1, 10 * SEC), DW_OK);
  ck_assert_int_eq(reserve(&b, 2, 10 * SEC + 1), DW_OK);
  atomic_fetch_add(&passed_ms, 10 * SEC); /* the engine does nothing yet */
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_CONFLICT);
  ck_assert_int_eq(dw_confirm(e, NULL, &b, NULL), DW_OK);
  expect("stock", "7");
  step();
  expect("stock", "8");
}
END_TEST

START_TEST(ended_ones_are_forgotten_after_a_day_and_their_ids_are_too_old_then) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1);
  ck_assert_int_eq(reserve(&a, 1, 10 * SEC), DW_OK);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_OK);
  pass(DAY - 1);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_OK);
  pass(1);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_NOT_FOUND);
  ck_assert_int_eq(reserve(&a, 1, 10 * SEC), DW_STALE);
  expect("stock", "9");
  struct store_iter *it;
  struct store_ref *ref = store_ref_get(e);
  ck_assert_int_eq(ref->store->ops->iter_create(ref->store, NS_RESERVATIONS, &it), DW_OK);
  it->ops->iter_first(it);
  ck_assert(!it->ops->iter_valid(it));
  it->ops->iter_destroy(it);
  store_ref_put(ref);
}
END_TEST

START_TEST(hundreds_go_back_in_one_commit) {
  open_engine();
  put("stock", "1000");
  for (unsigned i = 0; i < 450; i++) {
    const dw_token t = id(i);
    ck_assert_int_eq(reserve(&t, 2, 10 * SEC + i), DW_OK);
  }
  expect("stock", "100");
  const dw_lsn before = at(e).tail.lsn;
  pass(11 * SEC);
  expect("stock", "1000");
  ck_assert_uint_eq(at(e).tail.lsn, before + 3);
  pass(DAY);
  ck_assert_uint_eq(at(e).tail.lsn, before + 6); /* forgotten */
}
END_TEST

START_TEST(a_counter_that_has_become_something_else_holds_nobody_up) {
  open_engine();
  put("stock", "10");
  ck_assert_int_eq(dw_put(e, NULL, "other", 5, "5", 1, NULL), DW_OK);
  const dw_token a = id(1), b = id(2);
  ck_assert_int_eq(reserve(&a, 1, SEC), DW_OK);
  ck_assert_int_eq(dw_reserve(e, NULL, &b, "other", 5, 5, 2 * SEC, NULL), DW_OK);
  put("stock", "sold out");
  pass(2 * SEC);
  expect("stock", "sold out");
  expect("other", "5");
}
END_TEST

START_TEST(what_expires_does_not_go_to_a_later_counter_under_the_same_key) {
  open_engine();
  put("stock", "4");
  const dw_token a = id(1), b = id(2);
  ck_assert_int_eq(reserve(&a, 4, SEC), DW_OK);
  ck_assert_int_eq(dw_delete(e, NULL, "stock", 5, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "stock", 5, 8, NULL, NULL, NULL), DW_OK);
  ck_assert_int_eq(reserve(&b, 3, SEC), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "stock", 5, 2, NULL, NULL, NULL), DW_OK);
  close_engine();
  open_engine();
  pass(SEC);
  expect("stock", "10");
}
END_TEST

START_TEST(an_id_that_was_given_up_never_reserves_even_when_its_token_is_forgotten) {
  options.token_ms = 60 * SEC;
  open_engine();
  put("stock", "10");
  const dw_token done = id(1), given_up = id(2), unused = id(3);
  dw_lsn reserved, outcome;
  ck_assert_int_eq(dw_reserve(e, NULL, &done, "stock", 5, 1, DAY, &reserved), DW_OK);
  ck_assert_int_eq(dw_outcome(e, NULL, &done, &outcome), DW_OK);
  ck_assert_uint_eq(outcome, reserved);
  ck_assert_int_eq(dw_outcome(e, NULL, &given_up, NULL), DW_NOT_FOUND);
  ck_assert_int_eq(reserve(&given_up, 1, SEC), DW_CONFLICT);
  for (int i = 0; i < 3; i++) { /* the table is trimmed after commits */
    pass(100 * SEC);
    put("other", "1");
  }
  ck_assert_int_eq(reserve(&given_up, 1, SEC), DW_STALE);
  ck_assert_int_eq(reserve(&unused, 1, SEC), DW_OK);
  expect("stock", "8");
}
END_TEST

START_TEST(what_can_not_go_back_while_writes_are_refused_goes_back_afterwards) {
  options.mode = DW_SYNC;
  open_engine();
  acks(e, 1000000, 1000000);
  put("stock", "10");
  const dw_token a = id(1);
  ck_assert_int_eq(reserve(&a, 4, 10 * SEC), DW_OK);
  engine_acks(e, &(struct ack_marks){0});
  pass(10 * SEC);
  expect("stock", "6");
  acks(e, 1000000, 1000000);
  pass(SEC);
  expect("stock", "10");
}
END_TEST

/* ---- openings and promotions ---------------------------------------------------------------------------- */

START_TEST(a_reservation_survives_an_opening_and_a_promotion_and_comes_back_after_them) {
  open_engine();
  put("stock", "10");
  const dw_token a = id(1), b = id(2), c = id(3);
  ck_assert_int_eq(reserve(&a, 1, 10 * SEC), DW_OK);
  ck_assert_int_eq(reserve(&b, 2, 10 * SEC), DW_OK);
  ck_assert_int_eq(reserve(&c, 4, 60 * SEC), DW_OK);
  close_engine();
  open_engine();
  ck_assert_int_eq(dw_confirm(e, NULL, &b, NULL), DW_OK);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  pass(20 * SEC);
  expect("stock", "3"); /* a follower waits for the primary to do it */
  ck_assert_int_eq(engine_promise(e, TERM1, e->node.node_id, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, TERM1), DW_OK);
  ck_assert_int_eq(dw_confirm(e, NULL, &a, NULL), DW_CONFLICT);
  step();
  expect("stock", "4");
  ck_assert_int_eq(dw_confirm(e, NULL, &c, NULL), DW_OK);
  pass(60 * SEC);
  expect("stock", "4");
}
END_TEST

/* ---- many at once, in real time --------------------------------------------------------------------------- */

#define THREADS 6
#define ROUNDS 700
#define STOCK 100
static atomic_long kept;

static void *trade(void *arg) {
  unsigned seed = *(unsigned *)arg;
  for (unsigned i = 0; i < ROUNDS; i++) {
    dw_token t = id(seed << 16 | i);
    const int64_t amount = 1 + rand_r(&seed) % 9;
    const uint64_t hold_ms = rand_r(&seed) % 3 ? 1 + (unsigned)rand_r(&seed) % 4 : 60 * SEC;
    int rc = reserve(&t, amount, hold_ms);
    ck_assert(rc == DW_OK || rc == DW_CONFLICT);
    if (rc == DW_OK) ck_assert_int_ge(left(), 0);
    const int next = rand_r(&seed) % 8;
    if (rc || (hold_ms < SEC && next > 2)) continue;
    if (next == 0) {
      rc = dw_confirm(e, NULL, &t, NULL);
      ck_assert(rc == DW_OK || rc == DW_CONFLICT);
      if (rc == DW_OK) atomic_fetch_add(&kept, amount);
      if (rc == DW_OK)
        ck_assert_int_eq(dw_add(e, NULL, "stock", 5, amount, NULL, NULL, NULL), DW_OK); /* a new delivery */
    } else {
      ck_assert_int_eq(dw_cancel(e, NULL, &t, NULL), DW_OK);
    }
  }
  return NULL;
}

static bool all_back(void) {
  char text[32];
  size_t n = 0;
  ck_assert_int_eq(dw_get_into(e, NULL, "stock", 5, text, sizeof text, &n), DW_OK);
  ck_assert(n < sizeof text && text[0] != '-');
  return n == 3 && memcmp(text, "100", 3) == 0;
}

START_TEST(the_stock_is_exact_after_thousands_of_reservations_by_several_threads) {
  config.env = NULL; /* the crew sleeps by the real clock */
  atomic_store(&passed_ms, env_posix()->ops->wall_ns(env_posix()) / 1000000u - BEGIN_MS);
  config.threads = true;
  options.durability = DW_DURABILITY_OS;
  open_engine();
  put("stock", "100");
  pthread_t t[THREADS];
  unsigned seed[THREADS];
  for (unsigned i = 0; i < THREADS; i++) seed[i] = i + 1, pthread_create(&t[i], NULL, trade, &seed[i]);
  for (int i = 0; i < THREADS; i++) pthread_join(t[i], NULL);
  AWAIT("what nobody confirmed is back", all_back());
  ck_assert_int_gt(atomic_load(&kept), 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_reservations");
  TCase *t = tcase_create("reservations");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_test(t, what_is_reserved_is_gone_and_what_is_cancelled_comes_back);
  tcase_add_test(t, each_call_can_be_repeated_and_answers_as_the_first_time);
  tcase_add_test(t, wrong_wishes_are_refused);
  tcase_add_test(t, what_is_not_confirmed_in_time_comes_back_by_itself);
  tcase_add_test(t, the_deadline_itself_is_too_late_whether_the_amount_has_gone_back_or_not);
  tcase_add_test(t, ended_ones_are_forgotten_after_a_day_and_their_ids_are_too_old_then);
  tcase_add_test(t, hundreds_go_back_in_one_commit);
  tcase_add_test(t, a_counter_that_has_become_something_else_holds_nobody_up);
  tcase_add_test(t, what_expires_does_not_go_to_a_later_counter_under_the_same_key);
  tcase_add_test(t, an_id_that_was_given_up_never_reserves_even_when_its_token_is_forgotten);
  tcase_add_test(t, what_can_not_go_back_while_writes_are_refused_goes_back_afterwards);
  tcase_add_test(t, a_reservation_survives_an_opening_and_a_promotion_and_comes_back_after_them);
  tcase_add_test(t, the_stock_is_exact_after_thousands_of_reservations_by_several_threads);
  suite_add_tcase(s, t);
  return check_main(s);
}
