/* Tests the requests that dw_follow must refuse, and two nodes that have the same identity. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/cluster_clock.h"
#include "tests/support/ports.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1], *const f2 = &c.node[2];

static void setup(void) {
  test_clock_start();
  cluster_init(&c);
}
static void teardown(void) {
  test_clock_end();
  cluster_free(&c);
}

static void refused(struct cluster_node *n, const char *primary, const char *why) {
  test_clock_slow_down(SLOWDOWN); /* the check for a cycle gives up after a second */
  ck_assert_int_eq(dw_follow(n->e, primary), DW_INVALID);
  test_clock_resume();
  ck_assert_msg(strstr(dw_last_error(), why) != NULL, "%s", dw_last_error());
}

/* Under another name than the one it listens on. */
static const char *alias(const struct cluster_node *n) {
  static char name[64];
  snprintf(name, sizeof name, "localhost:%s", strrchr(n->listen, ':') + 1);
  return name;
}

START_TEST(a_node_follows_neither_itself_nor_who_follows_it) {
  f1->opt.listen = f1->listen;
  f2->opt.listen = f2->listen;
  node_open(p);
  node_open(f1);
  node_follow(f2, f1);
  node_open(f2);
  await_streaming(p, 1);
  await_streaming(f1, 1);
  await_primary_state(f2, DW_PEER_STREAMING); /* it answers the check for a cycle only after it has joined */
  refused(p, p->listen, "that is this node's own address");
  refused(p, alias(p), "that is this node's own address");
  refused(p, f1->listen, "follows this node, so there would be no primary");
  refused(p, alias(f1), "follows this node, so there would be no primary");
  refused(p, f2->listen, "follows this node through other nodes");
  refused(f1, f2->listen, "follows this node, so there would be no primary");
  node_put(p, "a", "1"); /* everybody is what he was */
  await_same(p, f2);
  ck_assert_int_eq(dw_follow(f2->e, p->listen), DW_OK);
  await_streaming(p, 2);
  char nobody[40];
  snprintf(nobody, sizeof nobody, "127.0.0.1:%d", test_pick_port());
  ck_assert_int_eq(dw_follow(f2->e, nobody), DW_OK); /* it may be about to start */
}
END_TEST

START_TEST(an_empty_node_follows_without_sending_an_invalid_message) {
  node_open(p);
  f1->opt.listen = f1->listen;
  f1->opt.primary = NULL;
  node_open(f1);
  refused(f1, f1->listen, "that is this node's own address");
  ck_assert_int_eq(dw_follow(f1->e, p->listen), DW_OK);
  await_log(p, "streaming from LSN");
  ck_assert(!node_logged(p, "invalid FENCE"));
}
END_TEST

static void expect_primary(struct cluster_node *n, const char *primary) {
  dw_status s;
  AWAIT(primary, (node_status(n, &s), strcmp(s.primary, primary) == 0));
  ck_assert_int_eq(s.role, DW_FOLLOWER);
}

START_TEST(whom_a_node_was_told_to_follow_holds_over_restarts_until_the_settings_change) {
  f1->opt.listen = f1->listen;
  f2->opt.listen = f2->listen;
  cluster_open_three(&c);
  node_put(p, "a", "1");
  await_same(p, f1);
  await_same(p, f2);
  ck_assert_int_eq(dw_follow(f2->e, f1->listen), DW_OK);
  node_reopen(f2);
  expect_primary(f2, f1->listen);
  node_close(f2);
  snprintf(f2->primary, sizeof f2->primary, "%s", alias(p)); /* another setting */
  node_open(f2);
  expect_primary(f2, f2->primary);
  /* A primary that was set to be one, and told to follow. */
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}), DW_OK);
  ck_assert_int_eq(dw_follow(p->e, f1->listen), DW_OK);
  node_reopen(p);
  expect_primary(p, f1->listen);
  node_reopen(f1); /* set to follow p: nobody would be the primary */
  dw_status s;
  node_status(f1, &s);
  ck_assert_int_eq(s.role, DW_PRIMARY);
  await_same(f1, p);
  ck_assert_int_eq(dw_promote(p->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}), DW_OK);
  node_reopen(p);
  node_status(p, &s);
  ck_assert_int_eq(s.role, DW_PRIMARY);
}
END_TEST

START_TEST(a_copied_directory_is_named_as_the_cause_and_does_not_push_the_original_out) {
  char command[1300]; /* without PLACE it knows no more than a copy on another machine */
  dw_status s;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  node_put(p, "a", "1");
  await_same(p, f1);
  node_close(f1);
  snprintf(command, sizeof command, "cp -r '%s' '%s' && rm '%s/PLACE'", f1->dir, f2->dir, f2->dir);
  ck_assert_int_eq(system(command), 0); /* NOLINT(cert-env33-c) */
  f2->opt.node_id = 0;
  node_open(f1);
  node_open(f2);
  await_log(p, "because a data directory was copied");
  struct cluster_node *refused = NULL;
  AWAIT("one of them says why it is refused", (node_status(f1, &s), s.primary_state == DW_PEER_REFUSED) ? (refused = f1)
                                              : (node_status(f2, &s), s.primary_state == DW_PEER_REFUSED)
                                                  ? (refused = f2)
                                                  : NULL);
  ck_assert_msg(strstr(s.error, "dabbawal new-identity") != NULL, "%s", s.error);
  await_streaming(p, 1); /* the other one stays */
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_follow");
  TCase *t = tcase_create("follow");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_node_follows_neither_itself_nor_who_follows_it);
  tcase_add_test(t, an_empty_node_follows_without_sending_an_invalid_message);
  tcase_add_test(t, a_copied_directory_is_named_as_the_cause_and_does_not_push_the_original_out);
  tcase_add_test(t, whom_a_node_was_told_to_follow_holds_over_restarts_until_the_settings_change);
  suite_add_tcase(s, t);
  return check_main(s);
}
