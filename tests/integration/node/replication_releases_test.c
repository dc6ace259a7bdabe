/* Simulates a cluster of mixed releases by changing the formats that each node reports. Every node learns which formats
 * all others read, even those that it never connects to, and remembers this for disconnected nodes. */
#include <string.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "engine/format/features.h"
#include "replication/stream/follower_reasons.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1], *const f2 = &c.node[2];

static void setup(void) {
  cluster_init(&c);
}
static void teardown(void) {
  cluster_free(&c);
}

static uint8_t known(struct cluster_node *at, const struct cluster_node *of) {
  static struct known_nodes list;
  engine_known_nodes(at->e, &list);
  const struct known_node *k = known_nodes_find(&list, of->opt.node_id);
  return k ? k->all_read : 0;
}

static void await_known(struct cluster_node *at, const struct cluster_node *of, uint8_t reads) {
  for (unsigned i = 0; known(at, of) != reads; i++, usleep(1000))
    if (i == AWAIT_MS)
      ck_abort_msg("node %d knows that node %d reads %u, not %u", at->number, of->number, known(at, of), reads);
}

static void reopen_as(struct cluster_node *n, uint8_t reads) {
  node_close(n);
  n->reads = reads;
  node_open(n);
}

START_TEST(every_node_learns_what_the_others_read) {
  cluster_of_three(&c);
  f2->reads = 1;
  cluster_open_three(&c);
  await_known(p, f1, ENGINE_READS);
  await_known(p, f2, 1);
  await_known(f1, f2, 1);
  await_known(f1, p, ENGINE_READS);
  await_known(f2, f1, ENGINE_READS);
  node_close(f2);
  node_reopen(p);
  ck_assert_uint_eq(known(p, f2), 1); /* it is away, and has said so */
  reopen_as(f2, 0);
  await_known(p, f2, ENGINE_READS);
  await_known(f1, f2, ENGINE_READS);
}
END_TEST

START_TEST(a_relay_answers_for_those_behind_it) {
  f1->opt.listen = f1->listen;
  f2->reads = 1;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  await_known(p, f1, ENGINE_READS);
  node_follow(f2, f1);
  node_open(f2);
  await_known(p, f1, 1);
  await_known(f1, f2, 1);
  node_close(f2);
  node_reopen(f1); /* it remembers the absent one from the first moment */
  await_streaming(p, 1);
  ck_assert_uint_eq(known(p, f1), 1);
  reopen_as(f2, 0);
  await_known(p, f1, ENGINE_READS);
  dw_status s;
  node_status(p, &s);
  ck_assert_uint_eq(s.follower_count, 1);
}
END_TEST

static bool says(struct cluster_node *n, const char *text) {
  dw_status s;
  node_status(n, &s);
  return strstr(s.error, text) != NULL;
}

static bool shows(struct cluster_node *n, const struct cluster_node *follower, const char *text) {
  static struct follower_reasons reasons;
  follower_reasons_get(n->e, &reasons);
  return strstr(follower_reason(&reasons, follower->opt.node_id)->why, text) != NULL;
}

START_TEST(an_older_follower_and_its_primary_say_why_it_gets_no_more) {
  f1->reads = 1;
  node_open(p);
  node_open(f1);
  node_put(p, "a", "1");
  await_streaming(p, 1);
  ck_assert_msg(dw_upgrade_finish(p->e, NULL) == DW_OK, "%s", dw_last_error());
  node_put(p, "b", "2");
  AWAIT("the reason at the follower",
        says(f1, "the log uses format 2 from LSN 2 on, but node 2 reads only up to format 1"));
  AWAIT("the reason at the primary",
        shows(p, f1, "node 2 reads only up to format 1; upgrade that node. Its data is kept"));
  await_applied(f1, 1);
  ck_assert_str_eq(node_get(f1, NULL, "a"), "1");
  ck_assert_str_eq(node_get(f1, NULL, "b"), "DW_NOT_FOUND");
  node_reopen(f1); /* nothing of it is damaged */
  ck_assert_str_eq(node_get(f1, NULL, "a"), "1");
  reopen_as(f1, 0);
  await_same(p, f1);
  assert_equal_data(p, f1);
}
END_TEST

START_TEST(an_older_follower_gets_no_newer_checkpoint) {
  dw_status s;
  p->opt.segment_bytes = p->opt.retain_bytes = 65536;
  node_open(p);
  ck_assert_msg(dw_upgrade_finish(p->e, NULL) == DW_OK, "%s", dw_last_error());
  for (unsigned i = 0; node_status(p, &s), s.oldest_lsn < 2; i++) node_fill(p, 500 * i, 500, 1000);
  f1->reads = 1;
  node_open(f1);
  AWAIT("the reason at the follower",
        says(f1, "uses format 2, but node 2 reads only up to format 1; upgrade that node"));
  ck_assert_msg(!says(f1, "LSN 0"), "it does not say what the primary has");
  node_status(p, &s);
  ck_assert_uint_eq(s.bootstraps, 0);
  reopen_as(f1, 0);
  await_same(p, f1);
  assert_equal_data(p, f1);
}
END_TEST

/* ---- features ---------------------------------------------------------------------------------- */

#define FEATURE 0x80000000u /* has no meaning; only nodes that are opened with open_supporting know it */

static void open_supporting(struct cluster_node *n) {
  if (n->e) node_close(n);
  n->reads = ENGINE_READS;
  n->features = block_features_known() | FEATURE;
  node_open(n);
}

/* Release 0 reads only format 2. Release 1 reads format 3, but does not support the feature. */
static void open_lacking(struct cluster_node *n, int release) {
  n->reads = release ? 0 : 2;
  node_open(n);
}

static bool blocked_by(const char *text) {
  return features_check(p->e, FEATURE) == DW_UNSUPPORTED && strstr(dw_last_error(), text);
}

static dw_lsn use_feature(void) {
  dw_batch *b = dw_batch_create();
  dw_lsn lsn;
  ck_assert_msg(dw_upgrade_finish(p->e, NULL) == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(dw_batch_put(b, "featured", 8, "1", 1), DW_OK);
  ck_assert_int_eq(features_require(p->e, b, FEATURE), DW_OK);
  ck_assert_msg(dw_write(p->e, NULL, b, &lsn) == DW_OK, "%s", dw_last_error());
  dw_batch_destroy(b);
  return lsn;
}

START_TEST(a_follower_behind_a_relay_blocks_a_feature_even_while_it_is_offline) {
  f1->opt.listen = f1->listen;
  open_supporting(p);
  open_supporting(f1);
  await_streaming(p, 1);
  AWAIT("the relay's support", features_check(p->e, FEATURE) == DW_OK);
  node_follow(f2, f1);
  open_lacking(f2, _i);
  AWAIT("the relay's report", blocked_by("waiting for a follower of node 2 ("));
  node_close(f2);
  node_reopen(f1);
  await_streaming(p, 1);
  ck_assert(blocked_by("waiting for a follower of node 2 ("));
  open_supporting(f2);
  AWAIT("the support of all nodes", features_check(p->e, FEATURE) == DW_OK);
}
END_TEST

START_TEST(a_follower_without_a_feature_acknowledges_nothing_from_its_block_on) {
  const dw_write_options sync = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 50};
  open_supporting(p);
  open_lacking(f1, _i);
  node_put(p, "a", "1");
  await_streaming(p, 1);
  AWAIT("the follower's name", blocked_by("waiting for node 2 ("));
  const dw_lsn lsn = use_feature();
  const int rc = dw_put(p->e, &sync, "b", 1, "2", 1, NULL);
  ck_assert(rc == DW_TIMEOUT || rc == DW_NOT_ENOUGH_FOLLOWERS);
  AWAIT("the reason at the follower", says(f1, "the log requires the feature 'bit-31' (format 3) from LSN 3 on"));
  AWAIT("the reason at the primary",
        shows(p, f1, _i ? "node 2 does not support it" : "node 2 reads only up to format 2"));
  await_applied(f1, lsn - 1);
  node_reopen(f1);
  dw_status s;
  node_status(f1, &s);
  ck_assert(s.written_lsn == lsn - 1 && s.format <= 2);
  ck_assert_str_eq(node_get(f1, NULL, "a"), "1");
  open_supporting(f1);
  await_applied(f1, lsn);
  ck_assert_str_eq(node_get(f1, NULL, "featured"), "1");
  node_status(f1, &s);
  ck_assert_uint_eq(s.format, 3);
  ck_assert_str_eq(s.features, "bit-31");
}
END_TEST

START_TEST(a_follower_without_a_feature_gets_no_checkpoint_that_requires_it) {
  dw_status s;
  p->opt.segment_bytes = p->opt.retain_bytes = 65536;
  open_supporting(p);
  const dw_lsn lsn = use_feature();
  for (unsigned i = 0; node_status(p, &s), s.oldest_lsn <= lsn; i++) node_fill(p, 500 * i, 500, 1000);
  open_lacking(f1, _i);
  AWAIT("the reason at the follower", says(f1, "requires the feature 'bit-31' (format 3), but node 2 "));
  node_status(p, &s);
  ck_assert_uint_eq(s.bootstraps, 0);
  open_supporting(f1);
  await_same(p, f1);
  assert_equal_data(p, f1);
  ck_assert_uint_eq(engine_features(f1->e), FEATURE); /* from the installed store */
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_releases");
  TCase *t = tcase_create("releases");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, every_node_learns_what_the_others_read);
  tcase_add_test(t, a_relay_answers_for_those_behind_it);
  tcase_add_test(t, an_older_follower_and_its_primary_say_why_it_gets_no_more);
  tcase_add_test(t, an_older_follower_gets_no_newer_checkpoint);
  tcase_add_loop_test(t, a_follower_behind_a_relay_blocks_a_feature_even_while_it_is_offline, 0, 2);
  tcase_add_loop_test(t, a_follower_without_a_feature_acknowledges_nothing_from_its_block_on, 0, 2);
  tcase_add_loop_test(t, a_follower_without_a_feature_gets_no_checkpoint_that_requires_it, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
