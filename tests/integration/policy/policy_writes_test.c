/* Tests that every way to write through the C API meets the policies, by reading what each log block waits for. */
#include <stdio.h>
#include <string.h>

#include "dabbawal_collections.h"
#include "dabbawal_members.h"
#include "dabbawal_policy.h"
#include "engine/admission/admission_run.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())

static struct cluster c;
static dw_engine *e;
static struct wal_pos log_start;
static const dw_write_options async = {.mode = DW_ASYNC};

static int set(const char *prefix, dw_policy p) {
  p.name_len = (uint32_t)snprintf(p.name, sizeof p.name, "%s", prefix);
  return dw_policy_set(e, NULL, &p);
}

static void start(void) {
  struct engine_positions now;
  cluster_init(&c);
  cluster_of_three(&c);
  cluster_open_three(&c);
  e = c.node[0].e;
  for (const uint64_t until = now_ms() + AWAIT_MS; set("pay:", (dw_policy){.mode = DW_SYNC, .acks = 2});)
    ck_assert_msg(now_ms() < until, "%s", dw_last_error()); /* until all nodes have reported their features */
  OK(set("log:", (dw_policy){.mode = DW_ASYNC}));
  OK(set("pay:old:", (dw_policy){.priority = DW_POLICY_BULK}));
  engine_positions(e, &now);
  log_start = now.applied;
}

static void stop(void) {
  cluster_free(&c);
}

/* Returns the number of followers that the commit has waited for. */
static unsigned acks_of(dw_lsn lsn) {
  struct wal_cursor *cursor;
  struct block_header h = {0};
  OK(wal_cursor_open(engine_wal(e), &log_start, &cursor));
  for (struct wal_block *b; h.first_lsn + h.commit_count <= lsn; wal_block_unref(b)) {
    OK(wal_cursor_next(cursor, UINT64_MAX, &b));
    h = b->h;
  }
  wal_cursor_close(cursor);
  ck_assert(h.first_lsn <= lsn && h.need.mode == (h.need.acks ? DW_SYNC : DW_ASYNC));
  return h.need.acks;
}

static unsigned acks_of_put(const dw_write_options *wo, const char *key) {
  dw_lsn lsn;
  OK(dw_put(e, wo, key, strlen(key), "1", 1, &lsn));
  return acks_of(lsn);
}

static unsigned acks_of_batch(const dw_write_options *wo, dw_batch *b) {
  dw_lsn lsn;
  OK(dw_write(e, wo, b, &lsn));
  dw_batch_clear(b);
  return acks_of(lsn);
}

START_TEST(every_kind_of_write_meets_the_minimum) {
  static char large[2 << 20];
  dw_batch *b = dw_batch_create();
  dw_txn *txn;
  dw_token id;
  dw_lsn lsn;
  ck_assert_uint_eq(acks_of_put(&async, "pay:1"), 2);
  ck_assert_uint_eq(acks_of_put(&async, "pay:old:1"), 2); /* inherited */
  ck_assert_uint_eq(acks_of_put(&async, "pay"), 0);
  ck_assert_uint_eq(acks_of_put(NULL, "other"), 1);
  ck_assert_uint_eq(acks_of_put(NULL, "log:1"), 0);
  ck_assert_uint_eq(acks_of_put(&(dw_write_options){.acks = 2}, "log:1"), 2);

  OK(dw_batch_put(b, "log:1", 5, "", 0) || dw_batch_put(b, "other", 5, "", 0));
  ck_assert_uint_eq(acks_of_batch(NULL, b), 1);
  OK(dw_batch_put(b, "log:1", 5, large, sizeof large) || dw_batch_delete(b, "pay:2", 5));
  ck_assert_uint_eq(acks_of_batch(&async, b), 2);
  OK(dw_batch_put(b, "log:1", 5, "", 0) || dw_batch_add(b, "pay:1", 5, 9, NULL));
  ck_assert_uint_eq(acks_of_batch(NULL, b), 2);
  OK(batch_delete_range(b, NS_USER, &(dw_range){"log:", 4, "pay:", 4}));
  ck_assert_uint_eq(acks_of_batch(&async, b), 0);
  OK(batch_delete_range(b, NS_DATABASE_1, NULL));
  ck_assert_uint_eq(acks_of_batch(&async, b), 2);
  dw_batch_destroy(b);

  OK(dw_txn_begin(e, NULL, &txn) || dw_txn_put(txn, "pay:3", 5, "", 0) || dw_txn_commit(txn, &async, &lsn));
  dw_txn_destroy(txn);
  ck_assert_uint_eq(acks_of(lsn), 2);
  OK(dw_token_make(&id) || dw_reserve(e, &async, &id, "pay:1", 5, 1, 3600000, &lsn));
  ck_assert_uint_eq(acks_of(lsn), 2);
  OK(dw_confirm(e, &async, &id, &lsn));
  ck_assert_uint_eq(acks_of(lsn), 2);

  OK(dw_policy_remove(e, NULL, DW_POLICY_PREFIX, "pay:", 4));
  ck_assert_uint_eq(acks_of_put(&async, "pay:old:1"), 0);
}
END_TEST

static void keep_lsn(void *slot, int rc, dw_lsn lsn) {
  *(dw_lsn *)slot = rc ? 0 : lsn;
}

/* The log leader learns these keys only when it decides, and then needs more blocks than one group may have. */
START_TEST(alternating_conditional_writes_each_get_their_own_need) {
  enum { WRITES = 600 };
  static dw_lsn lsn[WRITES];
  dw_batch *b = dw_batch_create();
  OK(dw_overload_target_set(e, DW_MAX_OVERLOAD_TARGET_MS)); /* admission control must not refuse a write for a delay */
  for (unsigned i = 0; i < WRITES; i++) {
    dw_batch_clear(b);
    OK(dw_batch_add(b, i % 2 ? "pay:n" : "log:n", 5, 1, NULL));
    const dw_write_options patient = {.timeout_ms = AWAIT_MS};
    OK(dw_write_async(e, &patient, b, keep_lsn, &lsn[i]));
  }
  dw_batch_destroy(b);
  OK(dw_drain(e, AWAIT_MS));
  for (unsigned i = 0; i < WRITES; i++) {
    ck_assert_uint_eq(lsn[i], lsn[0] + i);
    ck_assert_uint_eq(acks_of(lsn[i]), i % 2 * 2);
  }
  ck_assert_str_eq(node_get(&c.node[0], NULL, "pay:n"), "300");
}
END_TEST

START_TEST(policies_and_membership_changes_do_not_break_each_other) {
  size_t count;
  ck_assert_int_eq(set("a", (dw_policy){.mode = DW_SYNC, .acks = 3, .ack_regions = 1}), DW_INVALID);
  ck_assert_int_eq(set("a", (dw_policy){.mode = DW_ASYNC, .acks = 1}), DW_INVALID);
  ck_assert_int_eq(set("a", (dw_policy){0}), DW_INVALID);
  ck_assert_int_eq(dw_policy_remove(e, NULL, DW_POLICY_USER, "pay:", 4), DW_NOT_FOUND);
  ck_assert_int_eq(dw_member_remove(e, c.node[2].listen, NULL), DW_INVALID);
  ck_assert_msg(strstr(dw_last_error(), "would break the policy for the prefix 'pay:'"), "%s", dw_last_error());
  OK(set("pay:", (dw_policy){.mode = DW_SYNC, .acks = 1}));
  ck_assert_int_eq(dw_cluster_set(e, "acks", "2", NULL), DW_INVALID);
  OK(set("pay:", (dw_policy){.mode = DW_SYNC}));
  OK(dw_cluster_set(e, "acks", "2", &(dw_member_options){.timeout_ms = AWAIT_MS}));
  ck_assert_int_eq(set("a", (dw_policy){.mode = DW_SYNC, .acks = 1}), DW_INVALID);
  ck_assert_uint_eq(acks_of_put(&(dw_write_options){.mode = DW_SYNC, .acks = 1}, "pay:1"), 2);
  OK(dw_policy_list(e, NULL, 0, &count));
  ck_assert_uint_eq(count, 3);
}
END_TEST

/* Each of these writes finds its keys only when it is decided. Returns their common result. */
static int write_counters_and_a_set(const char *counter, const char *set_key) {
  dw_batch *b = dw_batch_create();
  dw_token id;
  const size_t n = strlen(counter);
  OK(dw_token_make(&id) || dw_batch_add(b, counter, n, 1, NULL));
  const int rc = dw_add(e, NULL, counter, n, 1, NULL, NULL, NULL);
  ck_assert_int_eq(dw_write(e, NULL, b, NULL), rc);
  ck_assert_int_eq(dw_reserve(e, NULL, &id, counter, n, 1, 3600000, NULL), rc);
  ck_assert_int_eq(dw_set_add(e, NULL, NULL, set_key, strlen(set_key), &(dw_bytes){"m", 1}, 1, NULL, NULL), rc);
  dw_batch_destroy(b);
  return rc;
}

START_TEST(counters_and_collections_on_an_async_prefix_need_no_follower) {
  node_close(&c.node[1]);
  node_close(&c.node[2]);
  AWAIT("a refusal", dw_add(e, &(dw_write_options){.timeout_ms = 50}, "x", 1, 0, &(dw_bounds){1, 1}, NULL, NULL) ==
                         DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_int_eq(write_counters_and_a_set("log:n", "log:set"), DW_OK);
  dw_token ids[2];
  OK(dw_put(e, NULL, "log:n", 5, "9", 1, NULL));
  for (int i = 0; i < 2; i++) OK(dw_token_make(&ids[i]) || dw_reserve(e, NULL, &ids[i], "log:n", 5, 1, 3600000, NULL));
  for (int repeat = 0; repeat < 2; repeat++)
    OK(dw_confirm(e, NULL, &ids[0], NULL) || dw_cancel(e, NULL, &ids[1], NULL));
}
END_TEST

/* Pretends that the class has more writes in flight than any window allows. */
static void fill_window(enum write_priority priority) {
  engine_lock(e);
  e->admission.in_flight[priority] += 1ull << 40;
  e->admission.total += 1ull << 40;
  engine_unlock(e);
}

START_TEST(overload_refuses_bulk_then_normal_writes_and_the_end_of_a_reservation_last) {
  dw_token ids[3];
  OK(set("vip:", (dw_policy){.priority = DW_POLICY_CRITICAL}));
  OK(dw_put(e, NULL, "pay:old:n", 9, "9", 1, NULL));
  for (int i = 0; i < 3; i++)
    OK(dw_token_make(&ids[i]) || dw_reserve(e, NULL, &ids[i], "pay:old:n", 9, 1, 3600000, NULL));
  fill_window(PRIORITY_BULK);
  ck_assert_int_eq(write_counters_and_a_set("pay:old:n", "pay:old:set"), DW_OVERLOADED);
  OK(dw_add(e, NULL, "n", 1, 1, NULL, NULL, NULL));
  fill_window(PRIORITY_NORMAL);
  ck_assert_int_eq(write_counters_and_a_set("n", "set"), DW_OVERLOADED);
  ck_assert_int_eq(write_counters_and_a_set("vip:n", "vip:set"), DW_OK);
  OK(dw_confirm(e, NULL, &ids[0], NULL) || dw_cancel(e, NULL, &ids[1], NULL));
  fill_window(PRIORITY_CRITICAL);
  ck_assert_int_eq(dw_confirm(e, NULL, &ids[2], NULL), DW_OVERLOADED);
  OK(dw_policy_remove(e, NULL, DW_POLICY_PREFIX, "vip:", 4)); /* an operator can always intervene */
}
END_TEST

static void hold_log(bool held) {
  engine_lock(e);
  pipeline_throttle(e, held);
  engine_unlock(e);
}

START_TEST(a_critical_write_is_logged_before_those_of_other_connections_only) {
  static const char *const keys[] = {"a", "vip:1", "vip:2"};
  struct write_stream streams[2] = {0};
  dw_lsn lsn[3];
  dw_batch *b = dw_batch_create();
  OK(set("vip:", (dw_policy){.priority = DW_POLICY_CRITICAL}));
  ck_assert_int_eq(dw_overload_target_set(e, DW_MAX_OVERLOAD_TARGET_MS + 1), DW_INVALID);
  OK(dw_overload_target_set(e, DW_MAX_OVERLOAD_TARGET_MS));
  hold_log(true);
  for (int i = 0; i < 3; i++) {
    dw_batch_clear(b);
    write_source_of_thread.stream = &streams[i / 2];
    OK(dw_batch_put(b, keys[i], strlen(keys[i]), "", 0) || dw_write_async(e, NULL, b, keep_lsn, &lsn[i]));
  }
  write_source_of_thread.stream = NULL;
  hold_log(false);
  OK(dw_drain(e, AWAIT_MS));
  dw_batch_destroy(b);
  ck_assert(lsn[2] && lsn[2] < lsn[0] && lsn[0] < lsn[1]);
}
END_TEST

static dw_lsn oldest_lsn(struct cluster_node *n) {
  dw_status status;
  node_status(n, &status);
  return status.oldest_lsn;
}

START_TEST(a_follower_gets_the_policies_with_a_checkpoint) {
  struct cluster_node *primary = &c.node[0], *follower = &c.node[1];
  size_t count;
  cluster_init(&c);
  primary->opt.segment_bytes = primary->opt.retain_bytes = primary->opt.memtable_bytes = 65536;
  node_open(primary);
  e = primary->e;
  OK(set("pay:", (dw_policy){.read = DW_POLICY_READ_STRONG}));
  const dw_lsn lsn = node_put(primary, "a", "1");
  for (unsigned from = 0; oldest_lsn(primary) <= lsn; from += 100) node_fill(primary, from, 100, 2000);
  node_follow(follower, primary);
  node_open(follower);
  OK(dw_policy_list(follower->e, NULL, 0, &count)); /* caches the empty table, unless the checkpoint is faster */
  await_bootstraps(follower, 1);
  OK(dw_policy_list(follower->e, NULL, 0, &count));
  ck_assert_uint_eq(count, 1);
  cluster_free(&c);
}
END_TEST

int main(void) {
  Suite *s = suite_create("policy_writes");
  TCase *t = tcase_create("core");
  tcase_set_timeout(t, 180);
  tcase_add_checked_fixture(t, start, stop);
  tcase_add_test(t, every_kind_of_write_meets_the_minimum);
  tcase_add_test(t, alternating_conditional_writes_each_get_their_own_need);
  tcase_add_test(t, policies_and_membership_changes_do_not_break_each_other);
  tcase_add_test(t, counters_and_collections_on_an_async_prefix_need_no_follower);
  tcase_add_test(t, overload_refuses_bulk_then_normal_writes_and_the_end_of_a_reservation_last);
  tcase_add_test(t, a_critical_write_is_logged_before_those_of_other_connections_only);
  suite_add_tcase(s, t);
  t = tcase_create("bootstrap");
  tcase_set_timeout(t, 180);
  tcase_add_test(t, a_follower_gets_the_policies_with_a_checkpoint);
  suite_add_tcase(s, t);
  return check_main(s);
}
