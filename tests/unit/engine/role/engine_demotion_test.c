/* What becomes of a primary that is told to follow: of the writes that nobody has answered yet, and of the log that it
 * has alone? */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/core/internal.h"
#include "engine/core/testing.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/role_fixture.h"

/* ---- unanswered writes ------------------------------------------------------------------------- */

struct load {
  pthread_t thread;
  int ok, fenced_in_doubt, other;
  atomic_int refused; /* certainly not done */
};
static atomic_bool stop_load;
static void *load_run(void *arg) {
  struct load *l = arg;
  for (unsigned i = 0; !atomic_load(&stop_load); i++) {
    char key[32];
    snprintf(key, sizeof key, "load-%p-%u", (void *)l, i);
    dw_lsn lsn;
    int rc = dw_put(e, i % 2 ? &sync1 : &async, key, strlen(key), "v", 1, &lsn);
    if (rc == DW_OK)
      l->ok++;
    else if (rc == DW_FENCED && lsn)
      l->fenced_in_doubt++;
    else if (rc == DW_FENCED || rc == DW_READ_ONLY)
      atomic_fetch_add(&l->refused, 1);
    else
      l->other++;
  }
  return NULL;
}

static void load_begin(struct load load[4]) {
  atomic_store(&stop_load, false);
  for (int i = 0; i < 4; i++) pthread_create(&load[i].thread, NULL, load_run, &load[i]);
}

/* Everybody has been refused by the follower, so has got all answers of the primary, and none but these. */
static struct load load_end(struct load load[4]) {
  struct load sum = {0};
  for (int i = 0; i < 4; i++) AWAIT("a refusal", atomic_load(&load[i].refused));
  atomic_store(&stop_load, true);
  for (int i = 0; i < 4; i++) {
    ck_assert_int_ge(atomic_load(&load[i].refused), 1);
    pthread_join(load[i].thread, NULL);
    sum.ok += load[i].ok;
    sum.fenced_in_doubt += load[i].fenced_in_doubt;
    sum.other += load[i].other;
  }
  ck_assert_int_eq(sum.other, 0);
  return sum;
}

static void *acknowledge(void *arg) {
  (void)arg;
  while (!atomic_load(&stop_load)) {
    dw_lsn tail = at(e).tail.lsn;
    acks(e, tail, tail);
    usleep(100);
  }
  return NULL;
}

START_TEST(demotion_under_load_answers_every_write) {
  open_node(DW_PRIMARY);
  struct load load[4] = {0};
  acks(e, 0, 0);
  load_begin(load);
  pthread_t t;
  pthread_create(&t, NULL, acknowledge, NULL);
  await_lsn(applied, 200);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  struct load sum = load_end(load);
  pthread_join(t, NULL);
  ck_assert_int_ge(sum.ok, 100);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_uint_le(at(e).applied.lsn, at(e).commit_lsn);
  ck_assert_uint_ge(at(e).tail.lsn, (dw_lsn)sum.ok);
  ck_assert_int_eq(engine_demote(e), DW_OK); /* twice is once */
}
END_TEST

static void await_waiter(void) {
  while (!engine_test_state(e).moved_waiters) usleep(1000);
}

static void *wait_for_lsn(void *arg) {
  return (void *)(intptr_t)dw_wait(e, *(dw_lsn *)arg, &sync1);
}

START_TEST(whoever_waits_for_an_lsn_of_a_demoted_primary_never_gets_anothers_ok) {
  open_follower();
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  struct wal_pos shared = last_epoch(e).start;
  acks(e, 3, 3);
  struct answer a = {0};
  ck_assert_int_eq(put_async(&sync1, "lost", on_commit, &a), DW_OK);
  /* The status shows an LSN a moment before dw_wait accepts it. */
  AWAIT("the write to be pending", dw_wait(e, 4, &(dw_write_options){.timeout_ms = 1}) == DW_TIMEOUT);
  pthread_t t;
  dw_lsn lsn = 4;
  pthread_create(&t, NULL, wait_for_lsn, &lsn);
  await_waiter(); /* who comes later asks a follower, about the follower's LSN 4 */
  ck_assert_int_eq(engine_demote(e), DW_OK);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = shared}), DW_OK);
  put_to(source, &async, "theirs");
  ck_assert_int_eq(feed(source), DW_OK);
  engine_replica_commit(e, 4);
  await_lsn(applied, 4);
  void *rc;
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_FENCED);
  await_answer(&a);
  ck_assert_int_eq(a.rc, DW_FENCED);
}
END_TEST

/* ---- another history --------------------------------------------------------------------------- */

START_TEST(a_primary_demoted_with_writes_in_doubt_drops_them_for_another_history) {
  open_follower();
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  struct wal_pos shared = last_epoch(e).start;
  acks(e, 0, 0); /* connected, acknowledges nothing */
  struct answer first = {0};
  struct load load[4] = {0};
  ck_assert_int_eq(put_async(&sync1, "hangs", on_commit, &first), DW_OK);
  await_lsn(written, 4);
  load_begin(load); /* all of it behind the first */
  await_lsn(written, 8);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  struct load sum = load_end(load);
  ck_assert_int_eq(sum.ok, 0);
  ck_assert_int_eq(sum.fenced_in_doubt, 4);
  await_answer(&first);
  ck_assert_int_eq(first.rc, DW_FENCED);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = shared}), DW_OK);
  struct epoch_record r[8];
  ck_assert_uint_eq(engine_epochs(e, r, 8), 1); /* its own epoch is no part of this history */
  put_to(source, &async, "theirs");
  ck_assert_int_eq(feed(source), DW_OK);
  engine_replica_commit(e, 4);
  await_lsn(applied, 4);
  ck_assert(has("theirs") && !has("hangs"));
}
END_TEST

START_TEST(a_fenced_primary_that_becomes_a_follower_takes_another_ones_blocks) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  /* The other one: a follower of e until now, promoted. */
  dw_engine *primary = e;
  dw_options o = options;
  o.role = DW_FOLLOWER;
  o.node_id = 22;
  struct engine_config c = {.env = env_posix(), .threads = true, .store = store_mem()};
  dw_engine *other;
  ck_assert_int_eq(engine_open(source_dir, &o, &c, &other), DW_OK);
  e = other;
  ck_assert_int_eq(feed(primary), DW_OK);
  engine_replica_commit(e, 1);
  uint64_t epoch = epoch_next_term(at(e).epoch, 5);
  ck_assert_int_eq(engine_promise(e, epoch, 22, ""), DW_OK);
  e = primary;
  acks(e, 1, 1);
  struct writer w;
  begin_write(&w, &sync1, "lost");
  await_lsn(written, 2);
  ck_assert_int_eq(engine_promise(e, epoch, 22, "other:1"), DW_OK);
  end_write(&w);
  ck_assert_int_eq(w.rc, DW_FENCED);
  ck_assert_int_eq(engine_promote(other, epoch), DW_OK);
  ck_assert_uint_eq(put_to(other, &async, "theirs"), 2);
  source = other;
  ck_assert_int_eq(engine_demote(e), DW_OK);
  ck_assert(!promised().fenced);
  struct wal_pos shared = last_epoch(other).start;
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = shared}), DW_OK);
  ck_assert_int_eq(feed(other), DW_OK);
  engine_replica_commit(e, 2);
  await_lsn(applied, 2);
  ck_assert(has("theirs") && has("first") && !has("lost"));
  ck_assert_uint_eq(at(e).epoch, epoch);
}
END_TEST

START_TEST(a_copy_is_unverified_again_when_its_gap_is_dropped) {
  dw_history h;
  open_follower();
  ck_assert_int_eq(dw_declare_copy(e), DW_OK);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  const struct wal_pos shared = last_epoch(e).start;
  ck_assert(dw_history_get(e, &h) == DW_OK && h.gap == DW_GAP_COPY && !h.unverified);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = shared}), DW_OK);
  ck_assert_int_eq(dw_history_get(e, &h), DW_OK);
  ck_assert_int_eq(h.gap, DW_GAP_NONE);
  ck_assert(h.unverified);
}
END_TEST

/* The epochs that it began when it was opened again are all that it has alone: nothing to part with. */
START_TEST(an_old_primary_that_was_opened_again_and_again_drops_its_bare_epochs) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  struct wal_pos shared = at(e).tail;
  for (int i = 0; i < 3; i++) {
    const uint64_t before = at(e).epoch;
    reopen(DW_PRIMARY);
    ck_assert_uint_gt(at(e).epoch, before);
  }
  ck_assert_int_eq(engine_demote(e), DW_OK);
  int rc = engine_replica_truncate(e, &(struct engine_parting){.at = shared});
  ck_assert_msg(rc == DW_OK, "%s: %s", dw_rc_name(rc), dw_last_error());
  ck_assert_uint_eq(at(e).epoch, 1);
  ck_assert(has("first"));
}
END_TEST

/* ---- demotion that fails ----------------------------------------------------------------------- */

START_TEST(a_primary_that_can_not_note_that_it_follows_goes_on) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  fault_env_only(faults, "/NODE");
  fault_env_fail(faults, FAULT_RENAME, 1, DW_IO, false);
  ck_assert_int_eq(engine_demote(e), DW_IO);
  ck_assert_int_eq(status().role, DW_PRIMARY);
  put_to(e, &async, "second");
  ck_assert(has("second"));
  ck_assert_int_eq(engine_demote(e), DW_OK);
}
END_TEST

static void tell_to_stop(void *arg) {
  (void)arg;
  engine_cease(e);
}

START_TEST(a_primary_that_is_told_to_stop_while_it_fails_to_follow_does_not_go_on) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "first");
  fault_env_only(faults, "/NODE");
  fault_env_fail(faults, FAULT_RENAME, 1, DW_IO, false);
  fault_env_meanwhile(faults, FAULT_RENAME, 1, tell_to_stop, NULL);
  ck_assert_int_eq(engine_demote(e), DW_IO);
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "v", 1, NULL), DW_FENCED);
  ck_assert(!engine_strong_now(e));
  ck_assert_int_eq(engine_demote(e), DW_OK);
}
END_TEST

static void *demote_it(void *arg) {
  *(int *)arg = engine_demote(e);
  return NULL;
}

START_TEST(a_disk_that_hangs_is_seen_and_holds_up_nobody_who_only_waits_for_an_answer) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "a");
  fault_env_hold(faults, "wal");
  struct writer first, second;
  static const dw_write_options patient = {.mode = DW_ASYNC, .timeout_ms = 600000}; /* the clock is put forward */
  begin_write(&first, &patient, "b"); /* it logs itself, and hangs with the disk */
  while (!fault_env_held(faults) || !atomic_load(&e->disk.since_ns[DISK_APPEND])) usleep(1000);
  begin_write(&second, &patient, "c");
  ck_assert(!status().failed);
  fault_env_advance(faults, DISK_HANG_NS);
  dw_status s = status();
  ck_assert(s.failed);
  ck_assert_msg(strstr(s.error, "the disk is not responding"), "%s", s.error);
  ck_assert(engine_disk_hangs(e));
  ck_assert_int_ne(engine_sound(e), DW_OK);
  pthread_t t;
  int rc = -1;
  ck_assert_int_eq(pthread_create(&t, NULL, demote_it, &rc), 0);
  end_write(&second);
  ck_assert_int_eq(second.rc, DW_FENCED);
  ck_assert_uint_ge(fault_env_held(faults), 1); /* still */
  fault_env_hold(faults, NULL);
  pthread_join(t, NULL);
  end_write(&first);
  ck_assert_int_eq(rc, DW_OK);
  ck_assert_int_eq(first.rc, DW_FENCED);
  ck_assert_uint_gt(first.lsn, 0);
  ck_assert(!status().failed);
}
END_TEST

START_TEST(a_primary_with_a_lease_sees_that_its_disk_hangs_though_nobody_writes) {
  open_node(DW_PRIMARY);
  put_to(e, &async, "a");
  fault_env_hold(faults, "LOCK");
  uint64_t hour = engine_now_ns(e) + 3600000000000ull;
  engine_lease(e, hour, hour, 0);
  for (int i = 0; i < 200 && !fault_env_held(faults); i++) {
    fault_env_advance(faults, 5000000000ull);
    for (int k = 0; k < 100 && !fault_env_held(faults); k++) usleep(1000);
  }
  ck_assert_uint_eq(fault_env_held(faults), 1);
  fault_env_advance(faults, DISK_HANG_NS);
  ck_assert(engine_disk_hangs(e));
  ck_assert_msg(strstr(status().error, "LOCK"), "%s", status().error);
  fault_env_hold(faults, NULL);
  while (engine_disk_hangs(e)) usleep(1000);
}
END_TEST

START_TEST(a_lease_that_has_ended_is_seen_without_anybody_who_ends_it) {
  open_node(DW_PRIMARY);
  uint64_t until = engine_now_ns(e) + 60000000000ull;
  engine_lease(e, until, until, 0);
  ck_assert(!engine_lease_over(e));
  fault_env_advance(faults, 60000000000ull);
  ck_assert(engine_lease_over(e));
  ck_assert_int_eq(dw_put(e, &async, "a", 1, "v", 1, NULL), DW_FENCED);
  engine_lease(e, until, until, 1); /* kept: writes that followers confirm are taken */
  ck_assert(!engine_lease_over(e));
}
END_TEST

int main(void) {
  Suite *s = suite_create("demotion");
  TCase *t = tcase_create("demotion");
  tcase_add_checked_fixture(t, role_fixture_start, role_fixture_end);
  tcase_add_test(t, demotion_under_load_answers_every_write);
  tcase_add_test(t, whoever_waits_for_an_lsn_of_a_demoted_primary_never_gets_anothers_ok);
  tcase_add_test(t, a_primary_demoted_with_writes_in_doubt_drops_them_for_another_history);
  tcase_add_test(t, a_fenced_primary_that_becomes_a_follower_takes_another_ones_blocks);
  tcase_add_test(t, a_copy_is_unverified_again_when_its_gap_is_dropped);
  tcase_add_test(t, an_old_primary_that_was_opened_again_and_again_drops_its_bare_epochs);
  tcase_add_test(t, a_primary_that_can_not_note_that_it_follows_goes_on);
  tcase_add_test(t, a_primary_that_is_told_to_stop_while_it_fails_to_follow_does_not_go_on);
  tcase_add_test(t, a_disk_that_hangs_is_seen_and_holds_up_nobody_who_only_waits_for_an_answer);
  tcase_add_test(t, a_primary_with_a_lease_sees_that_its_disk_hangs_though_nobody_writes);
  tcase_add_test(t, a_lease_that_has_ended_is_seen_without_anybody_who_ends_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
