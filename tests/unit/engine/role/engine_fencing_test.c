/* What is a promise to another candidate worth, and what does it cost a primary that lives? It acknowledges nothing any
 * more, and says of each write whether it is in doubt or not done. Reads: engine_stale_read_test. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/faults/held_writes.h"
#include "tests/support/fixtures/role_fixture.h"

/* ---- promises ---------------------------------------------------------------------------------- */

START_TEST(a_promise_survives_reopening_and_a_primary_opens_fenced_then) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "mine");
  ck_assert(!promised().fenced);
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:7000"), DW_OK);
  ck_assert(promised().fenced);
  ck_assert_str_eq(promised().primary, "other:7000");
  reopen(DW_PRIMARY);
  struct engine_promise p = promised();
  ck_assert_uint_eq(p.epoch, TERM1);
  ck_assert_uint_eq(p.node_id, 7);
  ck_assert(p.fenced);
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "v", 1, &lsn), DW_FENCED);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_uint_eq(at(e).epoch, 1); /* no epoch of its own was begun */
  ck_assert(has("mine"));
  dw_status s = status();
  ck_assert_uint_eq(s.promised_epoch, TERM1);
  ck_assert_uint_eq(s.promised_node, 7);
  ck_assert_int_eq(s.fenced, 1);
  reopen(DW_FOLLOWER);
  ck_assert_uint_eq(promised().epoch, TERM1);
  ck_assert(!promised().fenced); /* a follower acknowledges nothing of its own anyway */
}
END_TEST

START_TEST(a_promise_is_refused_below_beside_and_not_above_the_own_log) {
  open_node(DW_PRIMARY);
  reopen(DW_PRIMARY);
  const uint64_t own = at(e).epoch;
  char named[40];
  snprintf(named, sizeof named, "epoch %llu", (unsigned long long)own);
  ck_assert_int_eq(engine_promise(e, own, 7, ""), DW_FENCED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), named));
  ck_assert_int_eq(engine_promise(e, 1, 7, ""), DW_FENCED);
  ck_assert_int_eq(engine_promise(e, 0, 7, ""), DW_INVALID);
  ck_assert_int_eq(engine_promise(e, own + 9, 0, ""), DW_INVALID);
  ck_assert(!promised().fenced);
  put_to(e, &async, "still mine");
  ck_assert_int_eq(engine_promise(e, own + 9, 7, ""), DW_OK);
  ck_assert_int_eq(engine_promise(e, own + 8, 7, ""), DW_FENCED);
  ck_assert_int_eq(engine_promise(e, own + 9, 8, ""), DW_FENCED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "node 7"));
  ck_assert_int_eq(engine_promise(e, own + 9, 7, ""), DW_OK); /* asked again by the same one */
  ck_assert_int_eq(engine_promise(e, own + 10, 8, ""), DW_OK);
  ck_assert_uint_eq(promised().epoch, own + 10);
  ck_assert_uint_eq(promised().node_id, 8);
}
END_TEST

START_TEST(an_epoch_that_leaves_no_numbers_to_those_after_it_is_not_promised) {
  open_node(DW_PRIMARY);
  ck_assert_int_eq(engine_promise(e, UINT64_MAX, 7, "other:1"), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "epoch 18446744073709551615"));
  ck_assert_int_eq(engine_promise(e, TERM1 * (EPOCH_TERMS_AHEAD + 1ull), 7, "other:1"), DW_INVALID);
  ck_assert(!promised().fenced);
  put_to(e, &async, "goes on");
  ck_assert_int_eq(engine_promise(e, TERM1 * EPOCH_TERMS_AHEAD, 7, "other:1"), DW_OK);
  ck_assert(promised().fenced);
}
END_TEST

START_TEST(nothing_is_promised_when_node_can_not_be_written) {
  static const struct {
    enum fault_op op;
    int rc;
  } faults_at[] = {{FAULT_OPEN, DW_IO}, {FAULT_PWRITEV, DW_NO_SPACE}, {FAULT_FDATASYNC, DW_IO}, {FAULT_RENAME, DW_IO}};
  open_node(DW_PRIMARY);
  for (size_t i = 0; i < sizeof faults_at / sizeof *faults_at; i++) {
    fault_env_only(faults, "/NODE");
    fault_env_fail(faults, faults_at[i].op, 1, faults_at[i].rc, false);
    int rc = engine_promise(e, TERM1, 7, "other:1");
    fault_env_fail(faults, faults_at[i].op, 0, 0, false);
    ck_assert_msg(rc == faults_at[i].rc, "fault %zu: %s", i, dw_rc_name(rc));
    ck_assert_uint_eq(promised().epoch, 0);
    ck_assert(!promised().fenced);
    put_to(e, &async, "goes on");
  }
  reopen(DW_PRIMARY);
  ck_assert_uint_eq(promised().epoch, 0);
  put_to(e, &async, "still");
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:1"), DW_OK);
}
END_TEST

/* ---- fencing a primary that lives -------------------------------------------------------------- */

START_TEST(a_fenced_primary_acknowledges_nothing_though_acks_come_later) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "done");
  acks(e, 1, 1);
  struct writer pending;
  begin_write(&pending, &sync1, "pending");
  await_lsn(written, 2);
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:7000"), DW_OK);
  end_write(&pending);
  ck_assert_int_eq(pending.rc, DW_FENCED);
  ck_assert_uint_eq(pending.lsn, 2); /* in doubt */
  ck_assert_ptr_nonnull(strstr(pending.error, "in doubt"));
  ck_assert_ptr_nonnull(strstr(pending.error, "primary=other:7000"));
  acks(e, 2, 2);
  ck_assert_uint_eq(at(e).commit_lsn, 1);
  ck_assert(!has("pending"));
  ck_assert_int_eq(dw_wait(e, 2, &sync1), DW_FENCED);
  ck_assert_int_eq(dw_wait(e, 1, &async), DW_OK); /* was committed before */
  struct answer a = {0};
  ck_assert_int_eq(put_async(&async, "late", on_commit, &a), DW_FENCED);
  ck_assert_int_eq(atomic_load(&a.called), 0);
  ck_assert_uint_eq(status().written_lsn, 2);
}
END_TEST

static void promise_to_other(void *arg) {
  (void)arg;
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:7000"), DW_OK);
}

START_TEST(a_write_that_is_fenced_during_its_append_names_the_new_primary) {
  dw_lsn lsn;
  config.threads = false;
  open_node(DW_PRIMARY);
  fault_env_only(faults, "/wal-");
  fault_env_meanwhile(faults, FAULT_PWRITEV, 1, promise_to_other, NULL);
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "v", 1, &lsn), DW_FENCED);
  ck_assert_uint_eq(lsn, 1);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "in doubt"));
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "primary=other:7000"));
}
END_TEST

START_TEST(asynchronous_writes_in_doubt_are_called_back_once_when_a_primary_is_fenced) {
  open_node(DW_PRIMARY);
  acks(e, 0, 0);
  struct answer a[3] = {0};
  for (int i = 0; i < 3; i++) ck_assert_int_eq(put_async(&sync1, "k", on_commit, &a[i]), DW_OK);
  await_lsn(written, 3);
  ck_assert_int_eq(engine_promise(e, TERM1, 7, ""), DW_OK);
  for (int i = 0; i < 3; i++) {
    await_answer(&a[i]);
    ck_assert_int_eq(a[i].rc, DW_FENCED);
    ck_assert_uint_eq(a[i].lsn, (dw_lsn)i + 1);
  }
}
END_TEST

static void *demote(void *arg) {
  (void)arg;
  return (void *)(intptr_t)engine_demote(e);
}

START_TEST(what_is_just_being_logged_is_in_doubt_and_what_is_queued_is_not_done) {
  config.env = held_env();
  open_node(DW_PRIMARY);
  hold_writes(true);
  struct answer taken = {0}, queued = {0};
  ck_assert_int_eq(put_async(&async, "taken", on_commit, &taken), DW_OK);
  await_held();
  ck_assert_int_eq(put_async(&async, "queued", on_commit, &queued), DW_OK);
  pthread_t t;
  pthread_create(&t, NULL, demote, NULL);
  await_answer(&queued); /* at once, while the log still writes */
  ck_assert_int_eq(queued.rc, DW_FENCED);
  ck_assert_uint_eq(queued.lsn, 0);
  ck_assert_int_eq(atomic_load(&taken.called), 0);
  hold_writes(false);
  void *rc;
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
  await_answer(&taken);
  ck_assert_int_eq(taken.rc, DW_FENCED);
  ck_assert_uint_eq(taken.lsn, 1);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
}
END_TEST

int main(void) {
  Suite *s = suite_create("fencing");
  TCase *t = tcase_create("fencing");
  tcase_add_checked_fixture(t, role_fixture_start, role_fixture_end);
  tcase_add_test(t, a_promise_survives_reopening_and_a_primary_opens_fenced_then);
  tcase_add_test(t, a_promise_is_refused_below_beside_and_not_above_the_own_log);
  tcase_add_test(t, an_epoch_that_leaves_no_numbers_to_those_after_it_is_not_promised);
  tcase_add_test(t, nothing_is_promised_when_node_can_not_be_written);
  tcase_add_test(t, a_fenced_primary_acknowledges_nothing_though_acks_come_later);
  tcase_add_test(t, a_write_that_is_fenced_during_its_append_names_the_new_primary);
  tcase_add_test(t, asynchronous_writes_in_doubt_are_called_back_once_when_a_primary_is_fenced);
  tcase_add_test(t, what_is_just_being_logged_is_in_doubt_and_what_is_queued_is_not_done);
  suite_add_tcase(s, t);
  return check_main(s);
}
