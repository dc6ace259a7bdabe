/* Nodes report when their settings differ. A promotion needs as many votes as the lowest acks setting in the cluster
 * requires, even on a node that was reopened and cannot reach any peer. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/role/known_nodes.h"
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

/* That the primary, node 1, waits for so many, by what f1 has on its disk. */
static void await_noted(unsigned acks) {
  static struct known_nodes list;
  for (int i = 0; i < 30000; i++, usleep(1000)) {
    const struct known_node *k = known_nodes_load(env_posix(), f1->dir, &list) == 0 ? known_nodes_find(&list, 1) : NULL;
    if (k && k->peer && k->settings.acks == acks) return;
  }
  ck_abort_msg("acks %u of the primary are not noted", acks);
}

START_TEST(a_node_that_was_cut_off_counts_with_the_acks_of_its_primary) {
  char text[400];
  f1->opt.acks = f2->opt.acks = 2;
  p->opt.name = "db1";
  f1->opt.name = "db2";
  cluster_open_three(&c);
  node_put(p, "a", "1");
  for (int i = 0; i < 3; i++) await_log(&c.node[i], "--acks is 1 on node db1");
  ck_assert_uint_eq(dw_settings_differ(f1->e, text, sizeof text), strlen(text));
  ck_assert_msg(strstr(text, "2 on node db2") && !strstr(text, "--mode"), "%s", text);
  await_noted(1);
  node_close(f1);
  node_close(f2);
  node_close(p);
  node_open(f1);
  ck_assert_int_eq(dw_promote(f1->e, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_msg(strstr(dw_last_error(), "the promotion needs 2 promises"), "%s", dw_last_error());

  p->opt.acks = 2; /* now they are alike, so one promise is enough again */
  node_open(p);
  node_open(f2);
  await_streaming(p, 2);
  await_noted(2);
  node_put(p, "b", "2");
  await_same(p, f1);
  node_close(f2);
  node_close(p);
  ck_assert_msg(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
}
END_TEST

START_TEST(a_node_in_mode_async_counts_with_the_acks_of_its_primary) {
  f1->opt.mode = DW_ASYNC;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  await_log(f1, "--mode is sync on node 127.0.0.1:");
  await_noted(1);
  node_close(p);
  ck_assert_int_eq(dw_promote(f1->e, NULL), DW_NOT_ENOUGH_FOLLOWERS);
}
END_TEST

START_TEST(the_log_calls_nodes_by_name_or_else_by_listening_address) {
  char line[200];
  p->opt.name = "db1";
  f1->opt.name = "db2";
  cluster_open_three(&c);
  await_log(p, "follower db2: has caught up");
  await_log(f2, "the primary is db1 (node 1)");
  snprintf(line, sizeof line, "follower %s: has caught up", f2->listen);
  await_log(p, line);
  node_close(f1);
  await_log(p, "follower db2 (node 2): disconnected");
}
END_TEST

START_TEST(an_invalid_name_is_refused_before_anything_is_opened) {
  dw_engine *e = NULL;
  p->opt.name = "db 1";
  ck_assert_int_eq(dw_open(p->dir, &p->opt, &e), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "option name is not valid: use 1 to 47"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_settings");
  TCase *t = tcase_create("settings");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_node_that_was_cut_off_counts_with_the_acks_of_its_primary);
  tcase_add_test(t, a_node_in_mode_async_counts_with_the_acks_of_its_primary);
  tcase_add_test(t, the_log_calls_nodes_by_name_or_else_by_listening_address);
  tcase_add_test(t, an_invalid_name_is_refused_before_anything_is_opened);
  suite_add_tcase(s, t);
  return check_main(s);
}
