/* How does a follower become a primary in place: what of its log is committed then, what if the promotion fails, and
 * what do others see meanwhile? */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/role_fixture.h"

START_TEST(a_promoted_follower_goes_on_writing_in_the_next_term) {
  open_follower();
  uint64_t before = at(e).epoch, epoch = promise_self();
  ck_assert_uint_eq(epoch_term(epoch), epoch_term(before) + 1);
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  dw_status s = status();
  ck_assert_int_eq(s.role, DW_PRIMARY);
  ck_assert_int_eq(s.fenced, 0);
  ck_assert_uint_eq(s.epoch, epoch);
  struct epoch_record r = last_epoch(e);
  ck_assert_uint_eq(r.epoch, epoch);
  ck_assert_uint_eq(r.node_id, options.node_id);
  ck_assert_uint_eq(r.reason, EPOCH_PROMOTED);
  ck_assert_uint_eq(r.start.lsn, 3);
  ck_assert(has("c"));
  ck_assert_uint_eq(put_to(e, &async, "d"), 4);
  struct answer a = {0};
  ck_assert_int_eq(put_async(&async, "e", on_commit, &a), DW_OK);
  await_answer(&a);
  ck_assert_int_eq(a.rc, DW_OK);
  ck_assert_uint_eq(a.lsn, 5);
  reopen(DW_PRIMARY);
  r = last_epoch(e);
  ck_assert_uint_gt(r.epoch, epoch);
  ck_assert_uint_eq(epoch_term(r.epoch), epoch_term(epoch));
  ck_assert_uint_eq(r.reason, EPOCH_OPENED);
  ck_assert(!promised().fenced);
  ck_assert(has("d") && has("e"));
  ck_assert_uint_eq(put_to(e, &async, "f"), 6);
}
END_TEST

START_TEST(a_promoted_follower_waits_for_acks_of_a_sync_tail) {
  open_follower();
  acks(source, 3, 3);
  static struct answer lost; /* answered when the source closes, behind this test */
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "tail", 4, "v", 1);
  ck_assert_int_eq(dw_write_async(source, &sync1, b, on_commit, &lost), DW_OK);
  dw_batch_destroy(b);
  AWAIT("the write", at(source).tail.lsn >= 4);
  ck_assert_int_eq(feed(source), DW_OK);
  ck_assert_uint_eq(at(e).tail.lsn, 4);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  ck_assert_uint_eq(at(e).commit_lsn, 3);
  ck_assert(!has("tail"));
  dw_value v;
  dw_read_options strong = {.consistency = DW_STRONG, .wait_ms = 1};
  ck_assert_int_eq(dw_get(e, &strong, "tail", 4, &v), DW_STALE); /* may have been acknowledged: nobody knows here */
  acks(e, 4, 4);
  await_lsn(applied, 4);
  ck_assert(has("tail"));
  ck_assert_int_eq(dw_get(e, &strong, "tail", 4, &v), DW_OK);
  dw_value_release(&v);
}
END_TEST

START_TEST(a_promoted_follower_commits_an_async_tail_at_once) {
  open_follower();
  put_to(source, &async, "tail");
  ck_assert_int_eq(feed(source), DW_OK);
  ck_assert_uint_eq(at(e).commit_lsn, 3);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  ck_assert_uint_eq(at(e).commit_lsn, 4);
  await_lsn(applied, 4);
  ck_assert(has("tail"));
}
END_TEST

static struct store_ops refusing;
static atomic_int refusals; /* to come */

static int refuse_write(struct store *s, const struct store_body *b, size_t n, const struct wal_op *system,
                        size_t n_system, const struct wal_pos *marker) {
  if (atomic_load(&refusals) > 0 && atomic_fetch_sub(&refusals, 1) > 0) return dw_fail(DW_NO_SPACE, "no space");
  return store_mem()->write(s, b, n, system, n_system, marker);
}

static int open_refusing(const char *at_dir, const struct store_options *o, struct store **out) {
  int rc = store_mem()->open(at_dir, o, out);
  if (rc == DW_OK) (*out)->ops = &refusing;
  return rc;
}

/* By then the old primary is fenced: to give up would leave nobody. */
START_TEST(a_promotion_waits_for_a_store_that_refuses_for_a_moment) {
  refusing = *store_mem();
  refusing.open = open_refusing;
  refusing.write = refuse_write;
  config.store = &refusing;
  open_follower();
  put_to(source, &async, "d");
  ck_assert_int_eq(feed(source), DW_OK);
  uint64_t epoch = promise_self();
  atomic_store(&refusals, 1); /* asked again after 250 ms */
  engine_replica_commit(e, 4);
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  ck_assert_int_le(atomic_load(&refusals), 0);
  ck_assert(has("d"));
}
END_TEST

static unsigned grew, commits_moved;
static void hook_grew(void *ctx, bool awaited) {
  (void)ctx, (void)awaited, grew++;
}
static void hook_commit(void *ctx, bool awaited) {
  (void)ctx, (void)awaited, commits_moved++;
}
static void hook_nothing(void *ctx) {
  (void)ctx;
}
static int hook_strong(void *ctx, uint32_t ms, dw_lsn *lsn) {
  (void)ctx, (void)ms, (void)lsn;
  return DW_STALE;
}
static void hook_status(void *ctx, dw_status *s) {
  (void)ctx, (void)s;
}

START_TEST(who_ships_the_log_hears_of_the_new_epoch_and_of_what_it_commits) {
  static const struct replication_ops ops = {.log_grew = hook_grew,
                                             .commit_moved = hook_commit,
                                             .applied_moved = hook_nothing,
                                             .strong_point = hook_strong,
                                             .status = hook_status};
  open_follower();
  put_to(source, &async, "tail");
  ck_assert_int_eq(feed(source), DW_OK);
  uint64_t epoch = promise_self();
  engine_attach(e, &ops, NULL);
  grew = commits_moved = 0;
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  engine_attach(e, NULL, NULL);
  ck_assert_uint_ge(grew, 1);
  ck_assert_uint_ge(commits_moved, 1);
}
END_TEST

START_TEST(promotion_is_refused_without_a_promise_to_oneself_without_data_and_on_a_primary) {
  open_node(DW_FOLLOWER);
  ck_assert_int_eq(engine_promote(e, TERM1), DW_INVALID); /* no data */
  close_engine();
  env_remove_tree(env_posix(), dir);
  open_follower();
  ck_assert_int_eq(engine_promote(e, TERM1), DW_FENCED); /* no promise */
  ck_assert_int_eq(engine_promise(e, TERM1, 7, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, TERM1), DW_FENCED); /* to somebody else */
  uint64_t epoch = promise_self();
  ck_assert_int_eq(engine_promote(e, epoch - 1), DW_FENCED);
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  ck_assert_int_eq(engine_promote(e, epoch), DW_INVALID);
  ck_assert_int_eq(engine_promise(e, epoch + 1, 7, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, epoch + 1), DW_INVALID); /* fenced: it must follow first */
}
END_TEST

START_TEST(a_candidate_takes_back_only_what_it_promised_itself_and_has_not_begun) {
  open_follower();
  ck_assert_int_eq(engine_promise(e, TERM1, 7, "other:7000"), DW_OK);
  struct engine_promise before = promised();
  ck_assert_int_eq(engine_unpromise(e, TERM1, &(struct engine_promise){0}), DW_INVALID); /* node 7 relies on it */
  uint64_t epoch = promise_self();
  ck_assert_int_eq(engine_unpromise(e, epoch - 1, &before), DW_INVALID);
  fault_env_only(faults, "/NODE");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, false);
  ck_assert_int_eq(engine_unpromise(e, epoch, &before), DW_NO_SPACE);
  fault_env_fail(faults, FAULT_PWRITEV, 0, 0, false);
  ck_assert_uint_eq(promised().epoch, epoch);
  ck_assert_int_eq(engine_unpromise(e, epoch, &before), DW_OK);
  ck_assert_str_eq(promised().primary, "other:7000");
  ck_assert_int_eq(engine_promote(e, epoch), DW_FENCED);
  reopen(DW_FOLLOWER);
  ck_assert_uint_eq(promised().epoch, TERM1);
  ck_assert_uint_eq(promised().node_id, 7);
  epoch = promise_self();
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  ck_assert_int_eq(engine_unpromise(e, epoch, &before), DW_INVALID);
  ck_assert_uint_eq(promised().epoch, epoch);
}
END_TEST

/* Looks at everything while a promotion goes on: for the race detectors. */
static atomic_bool stop_looking;
static void *look(void *arg) {
  (void)arg;
  dw_status *s = malloc(sizeof *s);
  struct epoch_record r[64];
  while (!atomic_load(&stop_looking)) {
    struct engine_positions pos;
    engine_positions(e, &pos);
    engine_epochs(e, r, 64);
    dw_status_get(e, s);
  }
  free(s);
  return NULL;
}

START_TEST(roles_can_change_while_others_look_on) {
  open_follower();
  pthread_t t;
  atomic_store(&stop_looking, false);
  pthread_create(&t, NULL, look, NULL);
  for (int i = 0; i < 20; i++) {
    uint64_t epoch = promise_self();
    ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
    put_to(e, &async, "k");
    ck_assert_int_eq(engine_demote(e), DW_OK);
  }
  atomic_store(&stop_looking, true);
  pthread_join(t, NULL);
  struct epoch_record r[64];
  ck_assert_uint_eq(engine_epochs(e, r, 64), 21);
  for (size_t i = 1; i < 21; i++) ck_assert_uint_gt(epoch_term(r[i].epoch), epoch_term(r[i - 1].epoch));
}
END_TEST

/* ---- promotion that fails ---------------------------------------------------------------------- */

/* A follower, reopened so that its log must be read from the disk, with an async tail that is not known committed. */
static void open_follower_with_tail(void) {
  open_follower();
  put_to(source, &async, "tail");
  ck_assert_int_eq(feed(source), DW_OK);
  reopen(DW_FOLLOWER);
  ck_assert_uint_eq(at(e).tail.lsn, 4);
  ck_assert_uint_lt(at(e).commit_lsn, 4);
}

static void still_a_follower(dw_lsn commit) {
  ck_assert_int_eq(status().role, DW_FOLLOWER);
  ck_assert_uint_eq(at(e).commit_lsn, commit);
  ck_assert_uint_eq(at(e).epoch, 1);
  struct epoch_record r[8];
  ck_assert_uint_eq(engine_epochs(e, r, 8), 1);
  ck_assert_int_eq(dw_put(e, &async, "k", 1, "v", 1, NULL), DW_READ_ONLY);
}

START_TEST(a_promotion_without_memory_leaves_a_follower_that_follows_on) {
  open_follower_with_tail();
  dw_lsn commit = at(e).commit_lsn;
  uint64_t epoch = promise_self();
  fault_env_only(faults, "/wal-");
  unsigned failed = 0;
  for (unsigned nth = 1;; nth++) { /* each read of the tail in turn */
    fault_env_fail(faults, FAULT_PREAD, nth, DW_NO_MEMORY, false);
    int rc = engine_promote(e, epoch);
    fault_env_fail(faults, FAULT_PREAD, 0, 0, false);
    if (rc == DW_OK) break;
    failed++;
    ck_assert_int_eq(rc, DW_NO_MEMORY);
    still_a_follower(commit);
  }
  ck_assert_uint_gt(failed, 0);
  put_to(e, &async, "primary now");
}
END_TEST

START_TEST(a_promotion_that_can_not_write_its_epoch_has_committed_nothing) {
  open_follower_with_tail();
  dw_lsn commit = at(e).commit_lsn;
  uint64_t epoch = promise_self();
  fault_env_only(faults, "/wal-");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, false);
  ck_assert_int_ne(engine_promote(e, epoch), DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 0, 0, false);
  still_a_follower(commit); /* of the tail nothing: the next primary may have another one */
  ck_assert(!has("tail"));
  reopen(DW_FOLLOWER);
  engine_replica_commit(e, 4);
  await_lsn(applied, 4);
}
END_TEST

START_TEST(a_tail_that_is_cut_after_a_failed_promotion_takes_its_epochs_along) {
  open_follower();
  const struct wal_pos shared = at(e).tail;
  acks(source, 3, 3);
  struct answer a = {0};
  dw_batch *b = dw_batch_create();
  dw_batch_put(b, "tail", 4, "v", 1);
  ck_assert_int_eq(dw_write_async(source, &sync1, b, on_commit, &a), DW_OK);
  dw_batch_destroy(b);
  AWAIT("the write", at(source).tail.lsn >= 4);
  ck_assert_int_eq(engine_close(source), DW_OK);
  open_source(); /* its second epoch begins behind a commit that waits */
  ck_assert_int_eq(feed(source), DW_OK);
  ck_assert_uint_eq(at(e).commit_lsn, 3);
  ck_assert_uint_gt(at(e).epoch, 1);
  uint64_t epoch = promise_self();
  fault_env_only(faults, "/wal-");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, false);
  ck_assert_int_ne(engine_promote(e, epoch), DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 0, 0, false);
  struct epoch_record r[8];
  ck_assert_uint_eq(engine_epochs(e, r, 8), 2);
  int rc = engine_replica_truncate(e, &(struct engine_parting){.at = shared});
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_uint_eq(engine_epochs(e, r, 8), 1);
}
END_TEST

START_TEST(a_promotion_whose_syncs_fail_stops_the_log_and_says_so) {
  options.sync_interval_ms = 3600000; /* the promotion must meet the failing sync, not the background job */
  for (unsigned nth = 1;; nth++) {
    env_remove_tree(env_posix(), root);
    env_posix()->ops->mkdir(env_posix(), root);
    if (e) close_engine();
    if (source) engine_close(source);
    source = NULL;
    open_follower_with_tail();
    uint64_t epoch = promise_self();
    fault_env_only(faults, "/wal-");
    fault_env_fail(faults, FAULT_FDATASYNC, nth, DW_IO, false);
    int rc = engine_promote(e, epoch);
    fault_env_fail(faults, FAULT_FDATASYNC, 0, 0, false);
    if (rc == DW_OK) {
      ck_assert_uint_gt(nth, 1);
      break;
    }
    ck_assert_int_eq(rc, DW_IO);
    dw_status s = status();
    ck_assert_int_eq(s.role, DW_FOLLOWER);
    ck_assert_int_eq(s.failed, 1);
    ck_assert_int_eq(engine_promote(e, epoch), DW_CLOSED);
    engine_close(e);
    e = NULL;
    open_node(DW_FOLLOWER); /* what the disk has is decided now, and it can be promoted */
    ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
    put_to(e, &async, "primary now");
  }
}
END_TEST

/* ---- what others see while it goes on ---------------------------------------------------------- */

static dw_lsn commit_then;
static unsigned looks;

static void take_mutex(void *arg) {
  (void)arg;
  struct timespec until;
  clock_gettime(CLOCK_REALTIME, &until);
  until.tv_sec += 60;
  looks++;
  ck_assert_int_eq(pthread_mutex_timedlock(&e->mu, &until), 0);
  pthread_mutex_unlock(&e->mu);
}

START_TEST(nobody_waits_while_a_promotion_reads_the_tail) {
  open_follower_with_tail();
  uint64_t epoch = promise_self();
  looks = 0;
  fault_env_only(faults, "/wal-");
  fault_env_meanwhile(faults, FAULT_PREAD, 1, take_mutex, NULL);
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  ck_assert_uint_eq(looks, 1);
  await_lsn(applied, 4);
}
END_TEST

static void look_at_commit(void *arg) {
  (void)arg;
  looks++;
  commit_then = at(e).commit_lsn;
}

/* Who follows this node would apply it, and the promotion may fail still. */
START_TEST(nobody_hears_of_an_async_tail_as_committed_before_the_epoch_is_durable) {
  open_follower_with_tail();
  dw_lsn commit = at(e).commit_lsn;
  uint64_t epoch = promise_self();
  looks = 0;
  fault_env_only(faults, "/wal-");
  fault_env_meanwhile(faults, FAULT_PWRITEV, 1, look_at_commit, NULL);
  ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
  ck_assert_uint_eq(looks, 1);
  ck_assert_uint_eq(commit_then, commit);
  ck_assert_uint_eq(at(e).commit_lsn, 4);
}
END_TEST

int main(void) {
  Suite *s = suite_create("promotion");
  TCase *t = tcase_create("promotion");
  tcase_add_checked_fixture(t, role_fixture_start, role_fixture_end);
  tcase_add_test(t, a_promoted_follower_goes_on_writing_in_the_next_term);
  tcase_add_test(t, a_promoted_follower_waits_for_acks_of_a_sync_tail);
  tcase_add_test(t, a_promoted_follower_commits_an_async_tail_at_once);
  tcase_add_test(t, who_ships_the_log_hears_of_the_new_epoch_and_of_what_it_commits);
  tcase_add_test(t, promotion_is_refused_without_a_promise_to_oneself_without_data_and_on_a_primary);
  tcase_add_test(t, a_candidate_takes_back_only_what_it_promised_itself_and_has_not_begun);
  tcase_add_test(t, roles_can_change_while_others_look_on);
  tcase_add_test(t, a_promotion_without_memory_leaves_a_follower_that_follows_on);
  tcase_add_test(t, a_promotion_that_can_not_write_its_epoch_has_committed_nothing);
  tcase_add_test(t, a_tail_that_is_cut_after_a_failed_promotion_takes_its_epochs_along);
  tcase_add_test(t, a_promotion_whose_syncs_fail_stops_the_log_and_says_so);
  tcase_add_test(t, nobody_waits_while_a_promotion_reads_the_tail);
  tcase_add_test(t, nobody_hears_of_an_async_tail_as_committed_before_the_epoch_is_durable);
  tcase_add_test(t, a_promotion_waits_for_a_store_that_refuses_for_a_moment);
  suite_add_tcase(s, t);
  return check_main(s);
}
