/* The membership record overrides the options peers, acks, priority and region wherever a node uses them. */
#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "engine/membership/membership.h"
#include "replication/failover/machine_node.h"
#include "replication/health/quorum_report.h"
#include "tests/support/check_main.h"
#include "tests/support/member_changes.h"

static struct cluster c;
static struct cluster_node *p, *f1, *f2, *added;

static void setup(void) {
  cluster_init(&c);
  cluster_of_three(&c);
  p = &c.node[0];
  f1 = &c.node[1];
  f2 = &c.node[2];
  added = &c.node[3];
  added->opt.listen = added->listen;
  added->opt.mode = DW_SYNC;
  cluster_open_three(&c);
}

static void teardown(void) {
  cluster_free(&c);
}

static const dw_status *status(struct cluster_node *n) {
  static dw_status s;
  node_status(n, &s);
  return &s;
}

static bool shows(struct cluster_node *at, const struct cluster_node *of, uint32_t priority, const char *region) {
  const dw_status *s = status(at);
  for (uint32_t i = 0; i < s->member_count; i++)
    if (s->members[i].node_id == of->opt.node_id)
      return s->members[i].priority == priority && strcmp(s->members[i].region, region) == 0;
  return false;
}

static struct failover_membership for_failover(struct cluster_node *n) {
  struct failover_status st = {0};
  failover_see_membership(n->e, status(n), &st);
  return st.membership;
}

static const struct quorum_report *quorum(struct cluster_node *n) {
  static struct quorum_report q;
  quorum_report_get(n->e, &q);
  return &q;
}

static bool readiness_says(struct cluster_node *n, const char *words) {
  char text[400];
  (void)dw_failover_ready(n->e, text, sizeof text);
  return strstr(text, words) != NULL;
}

static void add_fourth_voter(void) {
  CHANGE(dw_member_add(p->e, added->listen, &patient));
  for (int i = 0; i < 4; i++) AWAIT("four voters", engine_voters(c.node[i].e) == 4);
}

START_TEST(priority_and_region_change_on_all_nodes_without_a_reconnection) {
  dw_follower_status follower;
  CHANGE(dw_member_set(p->e, f1->listen, "priority", "7", &patient));
  CHANGE(dw_member_set(p->e, f1->listen, "region", "pune", &patient));
  for (int i = 0; i < 3; i++) AWAIT("the new values", shows(&c.node[i], f1, 7, "pune"));
  AWAIT("the follower's region", node_as_follower(p, f1, &follower) && strcmp(follower.region, "pune") == 0);
  ck_assert(shows(p, f2, 100, ""));
  await_same(p, f1); /* the primary's list of members can show the region before the record arrives */
  node_reopen(f1);
  ck_assert_str_eq(status(f1)->region, "pune");
  const struct failover_membership m = for_failover(f1);
  ck_assert(m.priority == 7 && strcmp(m.region, "pune") == 0 && m.voter_count == 3 && !m.no_vote);
}
END_TEST

START_TEST(a_node_without_peers_has_no_priority_until_it_gets_its_vote) {
  char text[400];
  node_open(added);
  ck_assert(for_failover(added).no_vote);
  CHANGE(dw_cluster_set(p->e, "acks", "1", &patient));
  AWAIT("priority 0", shows(p, added, 0, "") && shows(added, added, 0, ""));
  ck_assert(for_failover(added).no_vote);
  add_fourth_voter();
  for (int i = 0; i < 4; i++) AWAIT("its own priority", shows(&c.node[i], added, 100, ""));
  ck_assert(!for_failover(added).no_vote);
  ck_assert_uint_eq(dw_settings_differ(p->e, text, sizeof text), 0);
  AWAIT("it is ready", dw_failover_ready(added->e, NULL, 0) == 1);
}
END_TEST

START_TEST(outdated_options_are_overridden_after_a_restart) {
  char text[300];
  node_open(added);
  add_fourth_voter();
  CHANGE(dw_cluster_set(p->e, "acks", "3", &patient));
  node_close(f2);
  node_forget_log(p);
  node_reopen(p);
  await_log(p, "membership record overrides --peers and --acks");
  ck_assert_uint_eq(status(p)->acks, 3);
  AWAIT("too few followers",
        dw_problems(p->e, text, sizeof text) && strstr(text, "requires 3 followers; connected: 2"));
  AWAIT("the quorum", quorum(p)->count == 3 && quorum(p)->promises == 1);
  ck_assert_int_eq(dw_forget(p->e, f2->opt.node_id), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "dabbawal member remove"));
}
END_TEST

START_TEST(a_learner_does_not_count_for_failover_readiness) {
  CHANGE(dw_member_add(p->e, added->listen, &patient));
  AWAIT("the learner", quorum(p)->count == 3);
  ck_assert(quorum(p)->peer[2].learner && quorum(p)->promises == 2 && quorum(p)->votes);
  AWAIT("ready", dw_failover_ready(p->e, NULL, 0) == 1);
  node_close(f2);
  AWAIT("not ready", readiness_says(p, "needs 2 promises (votes), and the cluster has only 1"));
  ck_assert(!readiness_says(p, added->listen));
}
END_TEST

START_TEST(another_node_at_the_address_of_a_voter_is_reported) {
  CHANGE(dw_cluster_set(p->e, "acks", "1", &patient));
  await_same(p, f1);
  node_close(f2);
  node_wipe(f2);
  f2->opt.node_id = 9;
  node_follow(f2, f1); /* so that it does not get the vote */
  node_open(f2);
  node_reopen(p); /* which then asks all addresses */
  AWAIT("the other node", readiness_says(p, "another node answers at"));
  const struct quorum_report *q = quorum(p);
  const struct quorum_peer *peer = &q->peer[strcmp(q->peer[0].address, f2->listen) != 0];
  ck_assert(peer->node_id == 3 && peer->replaced_by == 9);
}
END_TEST

START_TEST(without_a_lease_writes_need_the_acks_of_the_record_at_once) {
  dw_lsn lsn;
  CHANGE(dw_cluster_set(p->e, "acks", "2", &patient));
  engine_restrict(p->e, 1);
  ck_assert_int_eq(dw_put(p->e, &(dw_write_options){.acks = 1}, "k", 1, "v", 1, &lsn), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "at least 2 followers"));
  engine_restrict(p->e, 0);
  CHANGE(dw_cluster_set(p->e, "acks", "1", &patient));
  engine_restrict(p->e, 2);
  node_put(p, "k", "v");
}
END_TEST

/* The record is in the directory, so it applies even to a program that names no other node. */
START_TEST(a_directory_with_a_record_opens_without_replication) {
  dw_options plain;
  dw_options_init(&plain);
  plain.log = p->opt.log;
  plain.log_arg = p;
  CHANGE(dw_cluster_set(p->e, "acks", "1", &patient));
  node_put(p, "k", "v");
  await_same(p, f1);
  for (int i = 2; i >= 0; i--) node_close(&c.node[i]);
  ck_assert_int_eq(dw_open(f1->dir, &plain, &f1->e), DW_OK);
  ck_assert_int_eq(status(f1)->role, DW_FOLLOWER);
  ck_assert_int_eq(dw_open(p->dir, &plain, &p->e), DW_OK);
  ck_assert_str_eq(node_get(p, NULL, "k"), "v");
  node_put(p, "k", "alone");
  ck_assert_int_eq(dw_cluster_set(p->e, "acks", "2", NULL), DW_INVALID);
}
END_TEST

int main(void) {
  Suite *s = suite_create("membership_options");
  TCase *t = tcase_create("options");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, priority_and_region_change_on_all_nodes_without_a_reconnection);
  tcase_add_test(t, a_node_without_peers_has_no_priority_until_it_gets_its_vote);
  tcase_add_test(t, outdated_options_are_overridden_after_a_restart);
  tcase_add_test(t, a_learner_does_not_count_for_failover_readiness);
  tcase_add_test(t, another_node_at_the_address_of_a_voter_is_reported);
  tcase_add_test(t, without_a_lease_writes_need_the_acks_of_the_record_at_once);
  tcase_add_test(t, a_directory_with_a_record_opens_without_replication);
  suite_add_tcase(s, t);
  return check_main(s);
}
