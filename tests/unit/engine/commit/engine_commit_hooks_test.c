/* What the engine tells its replication of commits: which of them somebody waits for followers to hear of. */
#include <check.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "tests/support/check_main.h"

static char dir[256];
static dw_engine *e;
static unsigned moves, awaited_moves, grown, shipped;
static struct engine_positions at_ship;

static void hook_grew(void *ctx, bool awaited) {
  (void)ctx, (void)awaited, grown++;
}
static void hook_ship(void *ctx) {
  (void)ctx, shipped++;
  engine_positions(e, &at_ship); /* no lock is held */
}
static void hook_commit(void *ctx, bool awaited) {
  (void)ctx, moves++, awaited_moves += awaited;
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
static const struct replication_ops ops = {.log_grew = hook_grew,
                                           .ship = hook_ship,
                                           .commit_moved = hook_commit,
                                           .applied_moved = hook_nothing,
                                           .strong_point = hook_strong,
                                           .status = hook_status};

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-commit-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  dw_options o;
  dw_options_init(&o);
  o.durability = DW_DURABILITY_OS;
  o.sync_interval_ms = 3600000; /* a background sync could come between an append and its shipping */
  ck_assert_int_eq(engine_open(dir, &o, NULL, &e), DW_OK);
  engine_attach(e, &ops, NULL);
}

static void teardown(void) {
  engine_attach(e, NULL, NULL);
  engine_close(e);
  env_remove_tree(env_posix(), dir);
}

/* A write that waits for a follower of level `ack`, which says it has everything as soon as the log has it. */
static unsigned awaited_after(dw_mode mode, dw_ack ack) {
  dw_write_options wo = {.mode = mode, .acks = mode == DW_ASYNC ? 0u : 1u, .ack = ack, .timeout_ms = 60000};
  struct ack_marks all = {.connected = 1};
  for (int level = 0; level < 3; level++) all.mark[level][0] = UINT64_MAX;
  engine_acks(e, &all);
  moves = awaited_moves = grown = shipped = 0;
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, NULL), DW_OK);
  ck_assert_uint_ge(moves, 1);
  return awaited_moves;
}

START_TEST(only_a_write_that_waits_for_appliers_makes_its_commit_urgent) {
  ck_assert_uint_eq(awaited_after(DW_ASYNC, DW_ACK_DEFAULT), 0);
  ck_assert_uint_eq(awaited_after(DW_SYNC, DW_ACK_RECEIVED), 0);
  ck_assert_uint_eq(awaited_after(DW_SYNC, DW_ACK_DURABLE), 0);
  ck_assert_uint_eq(awaited_after(DW_SYNC, DW_ACK_APPLIED), 1);
}
END_TEST

START_TEST(a_writer_that_waits_for_followers_ships_in_its_own_call_before_it_syncs) {
  awaited_after(DW_ASYNC, DW_ACK_DEFAULT);
  ck_assert_uint_eq(shipped, 0);
  ck_assert_uint_eq(grown, 1);
  awaited_after(DW_SYNC, DW_ACK_DURABLE);
  ck_assert_uint_eq(shipped, 1);
  ck_assert_uint_eq(grown, 0);
  ck_assert_uint_eq(at_ship.tail.lsn, 2);
  ck_assert_uint_lt(at_ship.durable_lsn, 2);
}
END_TEST

static void answered(void *arg, int rc, dw_lsn lsn) {
  (void)lsn;
  atomic_store((atomic_int *)arg, rc == DW_OK ? 1 : -1);
}

/* Whoever logs for them is let out of the engine after dw_close has detached replication; and large ones are sent
 * beside the sync. */
START_TEST(asynchronous_and_large_writes_are_left_to_the_loop) {
  awaited_after(DW_SYNC, DW_ACK_DURABLE);
  static char large[100000];
  const dw_write_options wo = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 60000};
  grown = shipped = 0;
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, large, sizeof large, NULL), DW_OK);
  ck_assert_uint_eq(shipped, 0);
  ck_assert_uint_eq(grown, 1);
  atomic_int done = 0;
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "k", 1, "v", 1), DW_OK);
  ck_assert_int_eq(dw_write_async(e, &wo, b, answered, &done), DW_OK);
  dw_batch_destroy(b);
  ck_assert_int_eq(dw_drain(e, 60000), DW_OK);
  ck_assert_int_eq(done, 1);
  ck_assert_uint_eq(shipped, 0);
  ck_assert_uint_eq(grown, 2);
}
END_TEST

int main(void) {
  Suite *s = suite_create("urgent commits");
  TCase *t = tcase_create("engine");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, only_a_write_that_waits_for_appliers_makes_its_commit_urgent);
  tcase_add_test(t, a_writer_that_waits_for_followers_ships_in_its_own_call_before_it_syncs);
  tcase_add_test(t, asynchronous_and_large_writes_are_left_to_the_loop);
  suite_add_tcase(s, t);
  return check_main(s);
}
