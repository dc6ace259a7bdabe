/* When is a read refused as stale, rather than answered with what may have been overtaken? */
#include <poll.h>
#include <pthread.h>
#include <string.h>

#include "engine/core/testing.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static uint64_t now_ns(void) {
  struct env *env = engine_env(e);
  return env->ops->mono_ns(env);
}

#define HOUR_NS 3600000000000ull

static int get_as(dw_consistency consistency, const char *key) {
  dw_read_options ro = {
      .consistency = consistency, .max_staleness_ms = consistency == DW_BOUNDED ? 60000 : 0, .wait_ms = 20};
  dw_value v = {0};
  int rc = dw_get(e, &ro, key, strlen(key), &v);
  dw_value_release(&v);
  return rc;
}

/* The tail may have been acknowledged before the restart, and read. Nobody here can tell. */
START_TEST(reads_that_must_miss_nothing_wait_until_a_recovered_tail_is_decided) {
  options.mode = DW_SYNC;
  open_engine();
  acks(e, 0, 0);
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.mode = DW_ASYNC}, "old", 3, "v", 1, NULL), DW_OK);
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.timeout_ms = 30}, "k", 1, "v", 1, NULL), DW_TIMEOUT);
  ck_assert_int_eq(get_as(DW_STRONG, "k"), DW_NOT_FOUND); /* in doubt: not committed */
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_NOT_FOUND);
  close_engine();
  open_engine();
  struct engine_positions pos;
  engine_positions(e, &pos);
  ck_assert_uint_eq(pos.commit_lsn, 1);
  ck_assert_uint_eq(pos.strong_lsn, 2); /* what followers are told, for their reads */
  ck_assert_int_eq(get_as(DW_STRONG, "k"), DW_STALE);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  ck_assert_int_eq(get_as(DW_EVENTUAL, "k"), DW_NOT_FOUND);
  acks(e, 2, 2);
  ck_assert_int_eq(dw_wait(e, 2, NULL), DW_OK);
  ck_assert_int_eq(get_as(DW_STRONG, "k"), DW_OK);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_OK);
}
END_TEST

/* Read, compute, write: what rests on the balance before a transfer in doubt would undo it. */
START_TEST(a_settled_read_waits_for_what_was_answered_in_doubt) {
  options.mode = DW_SYNC;
  open_engine();
  acks(e, 0, 0);
  ck_assert_int_eq(get_as(DW_SETTLED, "k"), DW_NOT_FOUND);
  ck_assert_int_eq(dw_put(e, &(dw_write_options){.timeout_ms = 30}, "k", 1, "v", 1, NULL), DW_TIMEOUT);
  ck_assert_int_eq(get_as(DW_STRONG, "k"), DW_NOT_FOUND);
  ck_assert_int_eq(get_as(DW_SETTLED, "k"), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "up to LSN 1 are still in doubt"));
  acks(e, 1, 1);
  ck_assert_int_eq(dw_wait(e, 1, NULL), DW_OK);
  ck_assert_int_eq(get_as(DW_SETTLED, "k"), DW_OK);
}
END_TEST

/* What is known of a follower's freshness ends with the link that knew it. */
START_TEST(a_bounded_read_goes_by_what_replication_said_last) {
  static const struct replication_ops nothing;
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster);
  struct engine_positions p = {0};
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem(), .threads = true};
  open_engine();
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  replica_append(&pos, 3, NULL, 0);
  replica_append(&pos, 3, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 1);
  while (p.applied.lsn < 1) engine_positions(e, &p);
  uint64_t now = env_posix()->ops->mono_ns(env_posix());
  engine_fresh_as_of(e, now); /* nobody is attached: a late word of a link that was cut off */
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "staleness_ms=unknown"));
  engine_attach(e, &nothing, NULL);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  engine_fresh_as_of(e, now);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_OK);
  engine_fresh_as_of(e, now - 61000000000u); /* the bound is a minute */
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  engine_fresh_as_of(e, UINT64_MAX);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  engine_fresh_as_of(e, now);
  engine_attach(e, NULL, NULL);
  ck_assert_int_eq(get_as(DW_BOUNDED, "k"), DW_STALE);
  ck_assert_int_eq(get_as(DW_SETTLED, "k"), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "only the primary can serve a settled read"));
  ck_assert_int_eq(get_as(DW_EVENTUAL, "k"), DW_OK);
}
END_TEST

START_TEST(a_fenced_primary_confirms_no_bound_and_no_strong_read) {
  open_engine();
  put("k", "v");
  dw_read_options bounded = {.consistency = DW_BOUNDED, .max_staleness_ms = 1000000},
                  strong = {.consistency = DW_STRONG, .wait_ms = 5000},
                  session = {.consistency = DW_SESSION, .min_lsn = 1};
  dw_value v;
  ck_assert_int_eq(dw_get(e, &bounded, "k", 1, &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_get(e, &strong, "k", 1, &v), DW_OK);
  dw_value_release(&v);
  ck_assert(engine_strong_now(e));
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:7000"), DW_OK);
  ck_assert_int_eq(dw_get(e, &bounded, "k", 1, &v), DW_STALE);
  ck_assert_int_eq(dw_get(e, &strong, "k", 1, &v), DW_STALE); /* at once, not after wait_ms: nothing will come */
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "primary=other:7000"));
  ck_assert(!engine_strong_now(e));
  ck_assert(at(e).fenced);
  ck_assert_uint_eq(at(e).staleness_ms, UINT64_MAX);
  ck_assert_int_eq(dw_get(e, &session, "k", 1, &v), DW_OK);
  dw_value_release(&v);
}
END_TEST

static void *get_strongly(void *arg) {
  dw_read_options strong = {.consistency = DW_STRONG, .wait_ms = 20000};
  dw_value v;
  int rc = dw_get(arg, &strong, "k", 1, &v);
  if (rc == DW_OK) dw_value_release(&v);
  return (void *)(intptr_t)rc;
}

/* A process that was stopped finds its lease gone, and readers in its sockets. */
START_TEST(a_primary_past_its_lease_confirms_no_bound_and_no_strong_read) {
  open_engine();
  put("k", "v");
  dw_read_options bounded = {.consistency = DW_BOUNDED, .max_staleness_ms = 1000000},
                  strong = {.consistency = DW_STRONG, .wait_ms = 1}, eventual = {.consistency = DW_EVENTUAL};
  dw_value v;
  pthread_t t;
  void *rc;
  engine_lease(e, now_ns() + HOUR_NS, UINT64_MAX, 0);
  ck_assert(engine_strong_now(e) && engine_lease_holds(e));
  engine_lease(e, now_ns(), UINT64_MAX, 0);
  ck_assert(!engine_strong_now(e) && !engine_lease_holds(e));
  ck_assert_int_eq(dw_get(e, &bounded, "k", 1, &v), DW_STALE);
  ck_assert_int_eq(dw_get(e, &strong, "k", 1, &v), DW_STALE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "does not currently hold its lease"));
  ck_assert_int_eq(dw_get(e, &eventual, "k", 1, &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(pthread_create(&t, NULL, get_strongly, e), 0);
  while (!engine_test_state(e).moved_waiters) poll(NULL, 0, 1);
  engine_lease(e, now_ns() + HOUR_NS, UINT64_MAX, 0); /* whoever waits goes on at once */
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
  ck_assert_int_eq(dw_get(e, &bounded, "k", 1, &v), DW_OK);
  dw_value_release(&v);
}
END_TEST

static void never(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  ck_abort_msg("an answer to what was refused");
}

START_TEST(a_primary_past_its_lease_begins_no_write) {
  dw_write_options async = {.mode = DW_ASYNC};
  dw_lsn lsn = 99;
  open_engine();
  engine_lease(e, UINT64_MAX, now_ns() + HOUR_NS, 0);
  put("k", "v");
  engine_lease(e, UINT64_MAX, now_ns(), 0);
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "w", 1, &lsn), DW_FENCED);
  ck_assert_uint_eq(lsn, 0);
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "k", 1, "w", 1);
  ck_assert_int_eq(dw_write_async(e, &async, b, never, NULL), DW_FENCED);
  dw_batch_destroy(b);
  ck_assert_uint_eq(at(e).tail.lsn, 1);
  struct ack_marks m = {.connected = 1};
  engine_acks(e, &m);
  dw_write_options sync = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 1};
  engine_lease(e, UINT64_MAX, 0, 1); /* others keep it: what they confirm is safe */
  ck_assert_int_eq(dw_put(e, &sync, "k", 1, "w", 1, &lsn), DW_TIMEOUT);
  sync.ack = DW_ACK_RECEIVED;
  ck_assert_int_eq(dw_put(e, &sync, "k", 1, "w", 1, &lsn), DW_FENCED);
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "w", 1, &lsn), DW_FENCED);
  engine_restrict(e, 1); /* without its coordinator it goes on: nobody has to look for another primary */
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "w", 1, &lsn), DW_NOT_ENOUGH_FOLLOWERS);
}
END_TEST

struct answer {
  int rc;
  dw_lsn lsn;
  bool came;
};

static void answered(void *arg, int rc, dw_lsn lsn) {
  *(struct answer *)arg = (struct answer){rc, lsn, true};
}

/* A process that was stopped finds its lease gone, and writes in its queue. */
START_TEST(a_write_that_was_queued_within_the_lease_is_not_begun_past_it) {
  dw_write_options async = {.mode = DW_ASYNC};
  struct answer a = {0};
  config.threads = false;
  open_engine();
  engine_lease(e, UINT64_MAX, now_ns() + HOUR_NS, 0);
  ck_assert_int_eq(put_async(&async, "k", answered, &a), DW_OK);
  engine_lease(e, UINT64_MAX, now_ns(), 0);
  while (engine_step(e)) continue;
  ck_assert(a.came);
  ck_assert_int_eq(a.rc, DW_FENCED);
  ck_assert_uint_eq(a.lsn, 0);
  ck_assert_uint_eq(at(e).tail.lsn, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("stale reads");
  TCase *t = tcase_create("reads");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, reads_that_must_miss_nothing_wait_until_a_recovered_tail_is_decided);
  tcase_add_test(t, a_settled_read_waits_for_what_was_answered_in_doubt);
  tcase_add_test(t, a_bounded_read_goes_by_what_replication_said_last);
  tcase_add_test(t, a_fenced_primary_confirms_no_bound_and_no_strong_read);
  tcase_add_test(t, a_primary_past_its_lease_confirms_no_bound_and_no_strong_read);
  tcase_add_test(t, a_primary_past_its_lease_begins_no_write);
  tcase_add_test(t, a_write_that_was_queued_within_the_lease_is_not_begun_past_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
