/* Tests a cluster with nodes of two releases. A node that reads only format 1 blocks the upgrade to format 2, connected
 * or not, until an operator finishes the upgrade. The tests also check what then happens to that node. */
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1], *const f2 = &c.node[2];

static void setup(void) {
  cluster_init(&c);
  cluster_of_three(&c);
}
static void teardown(void) {
  cluster_free(&c);
}

static void open_three(void) {
  node_open(p);
  node_follow(f1, p);
  node_follow(f2, p);
  f1->reads = 1; /* as the release before */
  node_open(f1);
  node_open(f2);
  await_streaming(p, 2);
  node_put(p, "before", "1");
}

static bool goes_over(void) {
  const int rc = engine_upgrade(p->e, false, NULL);
  ck_assert_msg(rc == DW_OK || rc == DW_UNSUPPORTED || rc == DW_STALE, "%s", dw_last_error());
  return rc == DW_OK;
}

static void write_newer(const char *value) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(batch_put_head(b, p->e->value_tag, NS_USER, "newer", 5,
                                  &(struct value_head){.deadline_ms = UINT64_MAX}, value, strlen(value)),
                   DW_OK);
  ck_assert_int_eq(batch_put_in(b, NS_DATABASE_1, "k", 1, "v", 1), DW_OK);
  ck_assert_msg(dw_write(p->e, NULL, b, NULL) == DW_OK, "%s", dw_last_error());
  dw_batch_destroy(b);
}

static void expect_all_over(void) {
  write_newer("2");
  for (int i = 0; i < 3; i++) {
    await_same(p, &c.node[i]);
    ck_assert_uint_eq(engine_format(c.node[i].e), 2);
    ck_assert_str_eq(node_get(&c.node[i], NULL, "newer"), "2");
    assert_equal_data(p, &c.node[i]);
  }
}

START_TEST(an_older_node_holds_the_step_up_until_it_is_upgraded) {
  open_three();
  AWAIT("only the older one is waited for",
        engine_upgrade(p->e, false, NULL) == DW_UNSUPPORTED && strstr(dw_last_error(), "waiting for node 2 (") &&
            !strstr(dw_last_error(), " more node") && !strstr(dw_last_error(), "and 1 more"));
  node_close(f1); /* who is away is waited for as well */
  ck_assert(!goes_over());
  f1->reads = 0;
  node_open(f1);
  AWAIT("the step", goes_over());
  expect_all_over();
}
END_TEST

START_TEST(after_finish_an_older_node_keeps_what_it_has_until_it_is_upgraded) {
  open_three();
  await_same(p, f1);
  node_close(f1);
  AWAIT("the other one has said what it reads", dw_upgrade_finish(p->e, NULL) == DW_OK);
  write_newer("1");
  node_open(f1);
  await_primary_state(f1, DW_PEER_REFUSED);
  ck_assert_str_eq(node_get(f1, NULL, "before"), "1");
  ck_assert_str_eq(node_get(f1, NULL, "newer"), "DW_NOT_FOUND");
  ck_assert_uint_eq(engine_format(f1->e), 1);
  f1->reads = 0;
  node_reopen(f1);
  expect_all_over();
}
END_TEST

int main(void) {
  Suite *s = suite_create("upgrade");
  TCase *t = tcase_create("upgrade");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_older_node_holds_the_step_up_until_it_is_upgraded);
  tcase_add_test(t, after_finish_an_older_node_keeps_what_it_has_until_it_is_upgraded);
  suite_add_tcase(s, t);
  return check_main(s);
}
