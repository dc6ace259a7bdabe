/* Tests how features are enabled, and what an engine without a required feature does (engine/format/features.h). */
#include <stdio.h>
#include <string.h>

#include "engine/commit/submit/large_write.h"
#include "engine/core/internal.h"
#include "engine/format/features.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

/* These flags have no meaning, so any commit can require them. */
#define FIRST 0x40000000u
#define SECOND 0x80000000u

static void setup(void) {
  engine_fixture_start();
  config.features = FIRST | SECOND;
  open_engine();
}

static void upgrade(void) {
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_OK);
}

static void expect_error(int rc, const char *text) {
  ck_assert_int_eq(rc, DW_UNSUPPORTED);
  ck_assert_msg(strstr(dw_last_error(), text) != NULL, "%s", dw_last_error());
}

static dw_batch *batch_with(uint32_t feature, const char *key) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, key, strlen(key), "1", 1), DW_OK);
  ck_assert_int_eq(features_require(e, b, feature), DW_OK);
  return b;
}

static dw_lsn commit(dw_batch *b) {
  dw_lsn lsn;
  ck_assert_msg(dw_write(e, NULL, b, &lsn) == DW_OK, "%s", dw_last_error());
  dw_batch_destroy(b);
  return lsn;
}

/* Copies the whole log. Returns the number of blocks; the caller releases them. */
#define BLOCKS_MAX 16
static size_t read_log(struct wal_block *blocks[BLOCKS_MAX]) {
  const struct wal_pos from = at(e).oldest;
  struct wal_cursor *c;
  size_t n = 0;
  ck_assert_int_eq(wal_cursor_open(engine_wal(e), &from, &c), DW_OK);
  while (n < BLOCKS_MAX && wal_cursor_next(c, UINT64_MAX, &blocks[n]) == DW_OK) n++;
  wal_cursor_close(c);
  return n;
}

static void release(struct wal_block **blocks, size_t n) {
  while (n) wal_block_unref(blocks[--n]);
}

static void expect_block(dw_lsn lsn, unsigned version, uint32_t flags) {
  struct wal_block *blocks[BLOCKS_MAX];
  struct block_header h = {0};
  const size_t n = read_log(blocks);
  for (size_t i = 0; i < n; i++)
    if (blocks[i]->h.first_lsn == lsn) h = blocks[i]->h;
  release(blocks, n);
  ck_assert_uint_eq(h.version, version);
  ck_assert_uint_eq(h.flags, flags);
}

/* Release 0 reads only format 2. Release 1 reads format 3, but does not support FIRST. */
static void become_release(int release) {
  config.reads = release ? 0 : 2;
  config.features = SECOND;
}

START_TEST(only_a_commit_that_uses_a_feature_raises_the_format_to_3) {
  dw_batch *early = dw_batch_create();
  expect_error(features_require(e, early, FIRST), "requires the upgrade to data format 2");
  dw_batch_destroy(early);
  upgrade();
  upgrade();
  const uint64_t tag = e->value_tag;
  dw_batch *b = batch_with(FIRST, "a");
  ck_assert(engine_format(e) == 2 && engine_features(e) == 0);
  expect_block(commit(b), 3, FIRST);
  ck_assert(engine_format(e) == 3 && engine_features(e) == FIRST && e->value_tag == tag);
  expect_block(put("plain", "1"), 1, 0);
  b = batch_with(FIRST, "b");
  ck_assert_uint_eq(dw_batch_count(b), 1); /* the feature is not enabled again */
  expect_block(commit(b), 3, FIRST);
  upgrade();
  close_engine();
  open_engine();
  ck_assert(engine_format(e) == 3 && engine_features(e) == FIRST && e->value_tag == tag);
}
END_TEST

START_TEST(features_that_are_enabled_at_the_same_time_are_both_stored) {
  upgrade();
  dw_batch *first = batch_with(FIRST, "a"), *second = batch_with(SECOND, "b");
  commit(first);
  commit(second);
  ck_assert_uint_eq(engine_features(e), FIRST | SECOND);
  close_engine();
  open_engine();
  ck_assert_uint_eq(engine_features(e), FIRST | SECOND);
}
END_TEST

static void expect_success(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  ck_assert_int_eq(rc, DW_OK);
}

START_TEST(a_batch_keeps_its_feature_when_it_is_escaped_or_built_ahead) {
  static char large[LARGE_WRITE_BYTES];
  upgrade();
  memcpy(large, &(uint64_t){e->value_tag}, 8); /* such a value needs escaping */
  dw_batch *b = batch_with(FIRST, "a");
  ck_assert_int_eq(dw_batch_put(b, "large", 5, large, sizeof large), DW_OK);
  if (_i) engine_write_ahead(e, b);
  ck_assert_int_eq(engine_write_taking(e, NULL, b, expect_success, NULL), DW_OK);
  ck_assert_int_eq(dw_drain(e, 60000), DW_OK);
  dw_batch_destroy(b);
  expect_block(2, 3, FIRST);
}
END_TEST

static int decide_with_feature(void *arg, struct write_view *view, dw_batch *out) {
  (void)arg, (void)view;
  return features_require(e, out, FIRST);
}

START_TEST(a_conditional_write_can_require_a_feature) {
  dw_lsn lsn;
  upgrade();
  ck_assert_int_eq(conditional_write(e, NULL, NULL, &(struct conditional_write){.decide = decide_with_feature}, &lsn),
                   DW_OK);
  expect_block(lsn, 3, FIRST);
  ck_assert_uint_eq(engine_features(e), FIRST);
}
END_TEST

START_TEST(a_feature_waits_for_all_known_nodes_but_the_upgrade_to_format_2_does_not) {
  engine_known_follower(e, 7, NULL, "127.0.0.1:7");
  engine_known_reads(e, 7, 2, 2);
  ck_assert_int_eq(engine_upgrade(e, false, NULL), DW_OK);
  expect_error(features_check(e, FIRST),
               "waiting for node 7 (127.0.0.1:7), which has not reported support for 'bit-30'");
  engine_known_reads(e, 7, 3, 3);
  engine_known_features(e, 7, FIRST | SECOND, SECOND);
  close_engine(); /* the report survives a restart */
  open_engine();
  expect_error(features_check(e, FIRST), "waiting for a follower of node 7");
  ck_assert_int_eq(features_check(e, SECOND), DW_OK);
  commit(batch_with(FIRST, "forced"));
  ck_assert_int_eq(features_check(e, FIRST), DW_OK);
  expect_error(features_check(e, BLOCK_FEATURE_MEMBERSHIP), "this node does not support the feature 'membership'");
}
END_TEST

START_TEST(a_release_without_the_feature_does_not_open_the_store) {
  upgrade();
  commit(batch_with(FIRST, "a"));
  close_engine();
  const struct engine_config supporting = config;
  become_release(_i);
  expect_error(engine_open(dir, &options, &config, &e), "the store requires the feature 'bit-30'");
  config.read_only = true;
  config.threads = false;
  expect_error(engine_open(dir, &options, &config, &e), "the store requires the feature 'bit-30'");
  config = supporting;
  open_engine();
  expect("a", "1");
}
END_TEST

START_TEST(a_read_only_engine_finds_the_feature_in_the_log) {
  struct engine_config reader = {.read_only = true, .features = FIRST};
  struct engine_condition condition;
  dw_engine *other;
  upgrade();
  commit(batch_with(FIRST, "a"));
  put("b", "1");
  ck_assert_int_eq(engine_open(dir, &options, &reader, &other), DW_OK);
  ck_assert(engine_format(other) == 3 && engine_features(other) == FIRST);
  ck_assert_int_eq(engine_close(other), DW_OK);
  reader.features = SECOND;
  ck_assert_int_eq(engine_open(dir, &options, &reader, &other), DW_OK);
  engine_condition(other, &condition);
  ck_assert_msg(condition.newer && strstr(condition.why, "requires the feature 'bit-30'"), "%s", condition.why);
  ck_assert_uint_eq(at(other).applied.lsn, 1);
  ck_assert_int_eq(engine_close(other), DW_OK);
}
END_TEST

/* ---- followers --------------------------------------------------------------------------------- */

static struct wal_block *enabling; /* LSN 2, which enables FIRST */
static struct wal_pos before_enabling;

/* Replaces the primary by a follower that has applied the primary's log up to `enabling`. */
static void open_follower(void) {
  struct wal_block *blocks[BLOCKS_MAX];
  struct engine_identity primary;
  upgrade();
  before_enabling = at(e).tail;
  commit(batch_with(FIRST, "a"));
  const size_t n = read_log(blocks) - 1;
  enabling = blocks[n];
  engine_identity(e, &primary);
  close_engine();
  snprintf(dir, sizeof dir, "%s/follower", root);
  options.role = DW_FOLLOWER;
  open_engine();
  ck_assert_int_eq(engine_adopt_cluster(e, &primary.cluster_id), DW_OK);
  ck_assert_int_eq(engine_replica_append(e, blocks, n), DW_OK);
  release(blocks, n);
  engine_replica_commit(e, 1);
  AWAIT("the upgrade", at(e).applied.lsn == 1);
}

static int append_enabling(void) {
  const int rc = engine_replica_append(e, &enabling, 1);
  wal_block_unref(enabling);
  return rc;
}

START_TEST(a_release_without_the_feature_does_not_append_its_block) {
  open_follower();
  close_engine();
  become_release(_i);
  open_engine();
  expect_error(append_enabling(), "the received log requires the feature 'bit-30'");
  ck_assert_uint_eq(at(e).tail.lsn, 1);
}
END_TEST

START_TEST(an_unapplied_block_requires_its_feature_until_it_is_truncated) {
  open_follower();
  ck_assert_int_eq(append_enabling(), DW_OK);
  ck_assert_uint_eq(engine_features(e), 0);
  close_engine();
  const struct engine_config supporting = config;
  become_release(_i);
  expect_error(engine_open(dir, &options, &config, &e), "the log requires the feature 'bit-30'");
  config = supporting;
  open_engine();
  ck_assert_uint_eq(at(e).tail.lsn, 2);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = before_enabling}), DW_OK);
  close_engine();
  become_release(_i);
  open_engine();
  ck_assert(engine_format(e) == 2 && engine_features(e) == 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_features");
  TCase *t = tcase_create("features");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, only_a_commit_that_uses_a_feature_raises_the_format_to_3);
  tcase_add_test(t, features_that_are_enabled_at_the_same_time_are_both_stored);
  tcase_add_loop_test(t, a_batch_keeps_its_feature_when_it_is_escaped_or_built_ahead, 0, 2);
  tcase_add_test(t, a_conditional_write_can_require_a_feature);
  tcase_add_test(t, a_feature_waits_for_all_known_nodes_but_the_upgrade_to_format_2_does_not);
  tcase_add_loop_test(t, a_release_without_the_feature_does_not_open_the_store, 0, 2);
  tcase_add_test(t, a_read_only_engine_finds_the_feature_in_the_log);
  tcase_add_loop_test(t, a_release_without_the_feature_does_not_append_its_block, 0, 2);
  tcase_add_loop_test(t, an_unapplied_block_requires_its_feature_until_it_is_truncated, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
