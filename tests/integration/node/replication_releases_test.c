/* Simulates a cluster of mixed releases by changing the formats that each node reports. Every node learns which formats
 * all others read, even those that it never connects to, and remembers this for disconnected nodes. */
#include <string.h>
#include <unistd.h>

#include "engine/core/engine.h"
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
  await_known(p, f1, 2);
  await_known(p, f2, 1);
  await_known(f1, f2, 1);
  await_known(f1, p, 2);
  await_known(f2, f1, 2);
  node_close(f2);
  node_reopen(p);
  ck_assert_uint_eq(known(p, f2), 1); /* it is away, and has said so */
  reopen_as(f2, 0);
  await_known(p, f2, 2);
  await_known(f1, f2, 2);
}
END_TEST

START_TEST(a_relay_answers_for_those_behind_it) {
  f1->opt.listen = f1->listen;
  f2->reads = 1;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  await_known(p, f1, 2);
  node_follow(f2, f1);
  node_open(f2);
  await_known(p, f1, 1);
  await_known(f1, f2, 1);
  node_close(f2);
  node_reopen(f1); /* it remembers the absent one from the first moment */
  await_streaming(p, 1);
  ck_assert_uint_eq(known(p, f1), 1);
  reopen_as(f2, 0);
  await_known(p, f1, 2);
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
  return strstr(follower_reason(&reasons, follower->opt.node_id), text) != NULL;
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

int main(void) {
  Suite *s = suite_create("replication_releases");
  TCase *t = tcase_create("releases");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, every_node_learns_what_the_others_read);
  tcase_add_test(t, a_relay_answers_for_those_behind_it);
  tcase_add_test(t, an_older_follower_and_its_primary_say_why_it_gets_no_more);
  tcase_add_test(t, an_older_follower_gets_no_newer_checkpoint);
  suite_add_tcase(s, t);
  return check_main(s);
}
