/* Tests the coordinator's decisions, and transactions between embedded engines. */
#include <stdio.h>

#include "dabbawal_admin.h"
#include "dabbawal_two_phase.h"
#include "engine/core/access.h"
#include "engine/prepared/id_mark.h"
#include "engine/prepared/prepared.h"
#include "replication/two_phase/coordinator.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())

/* A script lists the expected requests: a phase, a participant, and the answer that it gets. The answers are + for
 * DW_OK, ? for DW_TIMEOUT, c for DW_CONFLICT, n for DW_NOT_FOUND and r for DW_READ_ONLY. There is time for one retry.
 */
static const struct {
  const char *script;
  bool confirms;
  int rc;
  dw_txn_state state;
} runs[] = {
    {"p0+ p1+ d0+ c1+ ", false, DW_OK, DW_TXN_COMMITTED},
    {"p0+ p1+ d0+ c1+ f1? f1? ", true, DW_OK, DW_TXN_COMMITTED},
    {"p0+ p1+ d0r d0+ c1? c1+ ", false, DW_OK, DW_TXN_COMMITTED},
    {"p0+ p1c a0? a1? a0+ ", false, DW_CONFLICT, DW_TXN_ABORTED},
    {"p0+ p1? a0+ a1? a1? ", false, DW_TIMEOUT, DW_TXN_ABORTED},
    {"p0+ p1+ d0? d0c a0+ a1+ ", false, DW_CONFLICT, DW_TXN_ABORTED},
    {"p0+ p1+ d0? d0r ", false, DW_TIMEOUT, DW_TXN_UNKNOWN},
    {"p0+ p1+ d0n ", false, DW_DIVERGED, DW_TXN_UNKNOWN},
    {"p0+ p1+ d0+ c1? c1? ", true, DW_TIMEOUT, DW_TXN_COMMITTED},
    {"p0+ p1+ d0+ c1c ", true, DW_DIVERGED, DW_TXN_COMMITTED},
};

START_TEST(test_coordinator_follows_the_protocol) {
  static const char answers[] = "+?cnr";
  static const int codes[] = {DW_OK, DW_TIMEOUT, DW_CONFLICT, DW_NOT_FOUND, DW_READ_ONLY};
  struct coordinator c;
  uint32_t to;
  coordinator_init(&c, 2, runs[_i].confirms, 2 * COORDINATOR_RETRY_MS, 0);
  for (const char *at = runs[_i].script; *at; at += 4) {
    ck_assert_msg(coordinator_next(&c, c.retry_ms, &to), "no request at: %s", at);
    ck_assert_msg("pdcfa"[c.phase] == at[0] && to == (uint32_t)(at[1] - '0'), "another request at: %s", at);
    coordinator_answer(&c, c.retry_ms, to, codes[strchr(answers, at[2]) - answers]);
  }
  ck_assert_int_eq(c.phase, COORDINATOR_DONE);
  ck_assert_int_eq(c.rc, runs[_i].rc);
  ck_assert_int_eq(c.state, runs[_i].state);
}
END_TEST

/* ---- embedded engines ------------------------------------------------------------------------------ */

static const dw_across_options risky = {.flags = DW_PREPARED_ACCEPT_RISK, .timeout_ms = 60000};
static dw_engine *engines[2];
static dw_participant parts[2];

static void open_both(void) {
  for (int i = 0; i < 2; i++) {
    char path[300];
    snprintf(path, sizeof path, "%s/%d", root, i);
    OK(dw_open(path, &options, &engines[i]));
  }
}

static void close_both(void) {
  for (int i = 0; i < 2; i++) {
    dw_txn_destroy(parts[i].txn);
    parts[i].txn = NULL;
    OK(dw_close(engines[i]));
  }
}

static void setup(void) {
  engine_fixture_start();
  options.mode = DW_ASYNC;
  open_both();
}

static void teardown(void) {
  close_both();
  engine_fixture_end();
}

static void begin_both(void) {
  for (int i = 0; i < 2; i++) {
    dw_value v;
    dw_txn_destroy(parts[i].txn);
    parts[i] = (dw_participant){.engine = engines[i]};
    OK(dw_txn_begin(engines[i], NULL, &parts[i].txn));
    if (dw_txn_get(parts[i].txn, "read", 4, &v) == DW_OK) dw_value_release(&v);
    OK(dw_txn_put(parts[i].txn, "k", 1, "v", 1));
  }
}

static void expect_finished(bool committed) {
  for (int i = 0; i < 2; i++) {
    dw_value v;
    size_t listed;
    ck_assert_int_eq(dw_get(engines[i], NULL, "k", 1, &v), committed ? DW_OK : DW_NOT_FOUND);
    if (committed) dw_value_release(&v);
    OK(dw_prepared_list(engines[i], NULL, NULL, 0, &listed));
    ck_assert_uint_eq(listed, 0);
  }
}

START_TEST(test_both_commit_or_neither) {
  dw_across_result result;
  begin_both();
  ck_assert_int_eq(dw_commit_across(parts, 0, &risky, NULL), DW_INVALID);
  ck_assert_int_eq(dw_commit_across((dw_participant[]){parts[0], parts[0]}, 2, &risky, NULL), DW_INVALID);
  OK(dw_put(engines[1], NULL, "read", 4, "changed", 7, NULL));
  ck_assert_int_eq(dw_commit_across(parts, 2, &risky, &result), DW_CONFLICT);
  ck_assert_int_eq(result.state, DW_TXN_ABORTED);
  expect_finished(false);
  begin_both();
  OK(dw_commit_across(parts, 2, &risky, &result));
  ck_assert_int_eq(result.state, DW_TXN_COMMITTED);
  dw_txn_state decision;
  OK(dw_prepared_decision(engines[0], NULL, &result.id, result.decider, 0, &decision));
  ck_assert_int_eq(decision, DW_TXN_COMMITTED);
  expect_finished(true);
}
END_TEST

START_TEST(test_ids_carry_the_mark_of_the_deciders_gap) {
  dw_across_result result;
  dw_history history;
  dw_token first, second;
  OK(dw_declare_copy(engines[0]));
  OK(dw_history_get(engines[0], &history));
  OK(dw_prepared_make_id(engines[0], &first) || dw_prepared_make_id(engines[0], &second));
  ck_assert(id_is_marked(&first, history.gap_epoch) && id_is_marked(&second, history.gap_epoch));
  ck_assert_uint_eq((uint8_t)(second.bytes[7] - first.bytes[7]), 1);
  begin_both();
  OK(dw_commit_across(parts, 2, &risky, &result));
  ck_assert(id_is_marked(&result.id, history.gap_epoch));
}
END_TEST

/* The caller stops after _i of the two commits. */
START_TEST(test_recovery_finishes_an_interrupted_transaction) {
  const struct hash128 cluster = engine_cluster_id(engines[0]);
  char decider[DW_CLUSTER_ID_BYTES];
  dw_token id;
  size_t listed;
  hash128_hex(&cluster, decider);
  OK(dw_token_make(&id));
  begin_both();
  for (uint32_t i = 0; i < 2; i++)
    OK(dw_txn_prepare(parts[i].txn, NULL, &id, &(dw_prepare_options){decider, i, 2, .flags = risky.flags}, NULL));
  for (int i = 0; i < _i; i++) OK(dw_prepared_commit(engines[i], NULL, &id, 0, NULL));
  close_both();
  open_both();
  ck_assert_int_eq(dw_recover_across((dw_engine *[]){engines[0], engines[0]}, 2), DW_INVALID);
  OK(dw_recover_across(engines, 1));
  OK(dw_prepared_list(engines[0], NULL, NULL, 0, &listed));
  ck_assert_msg(listed == (_i > 0), "the decision must stay while a participant is missing");
  OK(dw_recover_across(engines, 2));
  expect_finished(_i > 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("across");
  TCase *pure = tcase_create("pure"), *embedded = tcase_create("embedded");
  tcase_add_loop_test(pure, test_coordinator_follows_the_protocol, 0, (int)(sizeof runs / sizeof *runs));
  suite_add_tcase(s, pure);
  tcase_set_timeout(embedded, 120);
  tcase_add_checked_fixture(embedded, setup, teardown);
  tcase_add_test(embedded, test_both_commit_or_neither);
  tcase_add_test(embedded, test_ids_carry_the_mark_of_the_deciders_gap);
  tcase_add_loop_test(embedded, test_recovery_finishes_an_interrupted_transaction, 0, 3);
  suite_add_tcase(s, embedded);
  return check_main(s);
}
