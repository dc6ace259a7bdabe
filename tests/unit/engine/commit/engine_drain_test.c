/* Tests non-blocking writes, waiting for all earlier writes, and waiting for the disk. */
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/core/testing.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/held_writes.h"
#include "tests/support/fixtures/engine_fixture.h"

#define MINUTE 60000u

static const dw_write_options os = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS, .timeout_ms = 10 * MINUTE};
static atomic_int called;
static pthread_mutex_t slow = PTHREAD_MUTEX_INITIALIZER; /* held: callbacks get no further */

static void setup(void) {
  engine_fixture_start();
  config.env = held_env();
  config.store = store_mem();
  atomic_store(&called, 0);
}

static void teardown(void) {
  hold_writes(false);
  engine_fixture_end();
}

static void on_commit(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  pthread_mutex_lock(&slow);
  atomic_fetch_add(&called, 1);
  pthread_mutex_unlock(&slow);
}

static int try_one(dw_commit_fn fn, void *arg) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "k", 1, "v", 1), DW_OK);
  int rc = dw_write_try(e, &os, b, fn, arg);
  dw_batch_destroy(b);
  return rc;
}

static bool delivering(void) {
  pthread_mutex_lock(&e->mu);
  bool yes = e->writers.delivering;
  pthread_mutex_unlock(&e->mu);
  return yes;
}

/* ---- dw_write_try ------------------------------------------------------------------------------ */

START_TEST(who_must_not_wait_is_refused_by_a_full_queue_behind_a_disk_that_hangs) {
  open_engine();
  int taken = 0, rc;
  hold_writes(true);
  ck_assert_int_eq(try_one(on_commit, NULL), DW_OK);
  await_held();
  while ((rc = try_one(on_commit, NULL)) == DW_OK) taken++;
  ck_assert_int_eq(rc, DW_WOULD_BLOCK);
  ck_assert_str_eq(dw_rc_name(rc), "DW_WOULD_BLOCK");
  ck_assert_int_eq(taken, 65536);
  hold_writes(false);
  ck_assert_int_eq(dw_drain(e, 10 * MINUTE), DW_OK);
  ck_assert_int_eq(atomic_load(&called), taken + 1); /* the refused one is not called back */
  ck_assert_int_eq(try_one(on_commit, NULL), DW_OK);
}
END_TEST

static atomic_int tried;
static void try_again(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  atomic_store(&tried, try_one(on_commit, NULL) + 1);
}

/* No other callback may follow, so who waits for one to try again would wait for ever. */
START_TEST(the_last_callback_finds_room) {
  open_engine();
  atomic_store(&tried, 0);
  pthread_mutex_lock(&e->mu);
  e->writers.unheard_bytes += e->memory.queue - 1; /* full as soon as one more is answered */
  pthread_mutex_unlock(&e->mu);
  ck_assert_int_eq(try_one(try_again, NULL), DW_OK);
  AWAIT("the callback", atomic_load(&tried));
  ck_assert_int_eq(atomic_load(&tried) - 1, DW_OK);
  pthread_mutex_lock(&e->mu);
  e->writers.unheard_bytes -= e->memory.queue - 1;
  pthread_mutex_unlock(&e->mu);
}
END_TEST

/* ---- dw_drain ---------------------------------------------------------------------------------- */

static void *drain(void *arg) {
  (void)arg;
  return (void *)(intptr_t)dw_drain(e, 10 * MINUTE);
}

static bool drains(void) {
  pthread_mutex_lock(&e->mu);
  bool yes = e->writers.drains;
  pthread_mutex_unlock(&e->mu);
  return yes;
}

static void *put_sync(void *arg) {
  (void)arg;
  return (void *)(intptr_t)dw_put(e, &os, "k", 1, "v", 1, NULL);
}

START_TEST(a_drain_waits_for_what_was_accepted_and_not_for_what_comes_meanwhile) {
  open_engine();
  ck_assert_int_eq(dw_drain(e, 0), DW_OK); /* nothing is left */
  hold_writes(true);
  ck_assert_int_eq(try_one(on_commit, NULL), DW_OK);
  await_held();
  ck_assert_int_eq(dw_drain(e, 1), DW_TIMEOUT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), ": 1 earlier write"));
  pthread_t t;
  pthread_create(&t, NULL, drain, NULL);
  AWAIT("it waits", drains());
  ck_assert_int_eq(try_one(on_commit, NULL), DW_OK); /* taken all the same */
  let_one_through();
  void *rc;
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
  ck_assert_int_eq(atomic_load(&called), 1);
  ck_assert_int_eq(dw_drain(e, 0), DW_TIMEOUT);
  hold_writes(false);
  ck_assert_int_eq(dw_drain(e, 10 * MINUTE), DW_OK);
  ck_assert_int_eq(atomic_load(&called), 2);
}
END_TEST

START_TEST(a_drain_waits_for_the_writers_that_wait_themselves) {
  open_engine();
  hold_writes(true);
  pthread_t t;
  pthread_create(&t, NULL, put_sync, NULL);
  await_held();
  ck_assert_int_eq(dw_drain(e, 0), DW_TIMEOUT);
  hold_writes(false);
  ck_assert_int_eq(dw_drain(e, 10 * MINUTE), DW_OK);
  void *rc;
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
}
END_TEST

START_TEST(a_write_is_left_until_its_callback_has_returned) {
  open_engine();
  for (int before = 0; before < 2; before++) { /* the drain begins before or while it is called back */
    pthread_t t;
    atomic_store(&called, 0);
    pthread_mutex_lock(&slow);
    if (before) hold_writes(true);
    ck_assert_int_eq(try_one(on_commit, NULL), DW_OK);
    if (!before) AWAIT("it is called back", delivering());
    pthread_create(&t, NULL, drain, NULL);
    AWAIT("it waits", drains());
    hold_writes(false);
    AWAIT("it is called back", delivering());
    ck_assert_int_eq(dw_drain(e, 0), DW_TIMEOUT);
    ck_assert(drains());
    pthread_mutex_unlock(&slow);
    void *rc;
    pthread_join(t, &rc);
    ck_assert_int_eq((intptr_t)rc, DW_OK);
    ck_assert_int_eq(atomic_load(&called), 1);
  }
}
END_TEST

static atomic_int inside;
static void drain_inside(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  atomic_store(&inside, dw_drain(e, MINUTE));
}

START_TEST(a_callback_that_drains_is_refused) {
  open_engine();
  ck_assert_int_eq(try_one(drain_inside, NULL), DW_OK);
  ck_assert_int_eq(dw_drain(e, MINUTE), DW_OK);
  ck_assert_int_eq(atomic_load(&inside), DW_INVALID);
}
END_TEST

/* ---- dw_sync ----------------------------------------------------------------------------------- */

static dw_status status(void) {
  dw_status s;
  dw_status_get(e, &s);
  return s;
}

static void open_that_syncs_late(void) {
  options.durability = DW_DURABILITY_OS;
  options.sync_interval_ms = 3600000;
  config.env = fault_env_env(faults);
  open_engine();
}

START_TEST(a_sync_has_on_disk_what_was_left_to_the_kernel) {
  open_that_syncs_late();
  dw_lsn synced = 0, lsn = put("k", "v");
  ck_assert_uint_lt(status().durable_lsn, lsn);
  ck_assert_int_eq(dw_sync(e, &synced), DW_OK);
  ck_assert_uint_ge(synced, lsn);
  ck_assert_uint_ge(status().durable_lsn, lsn);
  uint64_t syncs = status().syncs;
  ck_assert_int_eq(dw_sync(e, NULL), DW_OK); /* nothing to do */
  ck_assert_uint_eq(status().syncs, syncs);
}
END_TEST

enum { CALLERS = 4 };
static pthread_t caller[CALLERS];
static void *sync_too(void *arg) {
  (void)arg;
  return (void *)(intptr_t)dw_sync(e, NULL);
}
static unsigned syncers(void) {
  return engine_test_state(e).syncers;
}
static void others_come(void *arg) {
  (void)arg;
  for (int i = 0; i < CALLERS; i++) pthread_create(&caller[i], NULL, sync_too, NULL);
  AWAIT("they wait for this sync", syncers() == CALLERS + 1);
}

START_TEST(who_comes_while_the_disk_syncs_the_same_shares_it) {
  open_that_syncs_late();
  put("k", "v");
  uint64_t syncs = status().syncs;
  fault_env_meanwhile(faults, FAULT_FDATASYNC, 1, others_come, NULL);
  ck_assert_int_eq(dw_sync(e, NULL), DW_OK);
  for (int i = 0; i < CALLERS; i++) {
    void *rc;
    pthread_join(caller[i], &rc);
    ck_assert_int_eq((intptr_t)rc, DW_OK);
  }
  ck_assert_uint_eq(status().syncs, syncs + 1);
}
END_TEST

START_TEST(a_sync_that_fails_stops_the_log_and_says_so) {
  open_that_syncs_late();
  put("k", "v");
  fault_env_fail(faults, FAULT_FDATASYNC, 1, DW_IO, false);
  ck_assert_int_eq(dw_sync(e, NULL), DW_IO);
  ck_assert_int_eq(status().failed, 1);
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, NULL), DW_CLOSED);
  expect("k", "v");
}
END_TEST

int main(void) {
  Suite *s = suite_create("settle");
  TCase *t = tcase_create("settle");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, who_must_not_wait_is_refused_by_a_full_queue_behind_a_disk_that_hangs);
  tcase_add_test(t, the_last_callback_finds_room);
  tcase_add_test(t, a_drain_waits_for_what_was_accepted_and_not_for_what_comes_meanwhile);
  tcase_add_test(t, a_drain_waits_for_the_writers_that_wait_themselves);
  tcase_add_test(t, a_write_is_left_until_its_callback_has_returned);
  tcase_add_test(t, a_callback_that_drains_is_refused);
  tcase_add_test(t, a_sync_has_on_disk_what_was_left_to_the_kernel);
  tcase_add_test(t, who_comes_while_the_disk_syncs_the_same_shares_it);
  tcase_add_test(t, a_sync_that_fails_stops_the_log_and_says_so);
  suite_add_tcase(s, t);
  return check_main(s);
}
