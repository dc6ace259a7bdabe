/* A follower that is not listed in `peers` does not vote in promotions, so its acknowledgements must not count. A
 * listed follower counts immediately, also after nodes, directories or settings change. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/ports.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1], *const f2 = &c.node[2],
                                  *const stranger = &c.node[3];

static void setup(void) {
  cluster_init(&c);
  cluster_of_three(&c);
}
static void teardown(void) {
  cluster_free(&c);
}

static int put(struct cluster_node *n, const dw_write_options *wo, const char *key) {
  return dw_put(n->e, wo, key, strlen(key), "1", 1, NULL);
}

/* As long as somebody follows who is named, no write may be refused, nor be left in doubt. */
static void takes_writes(struct cluster_node *n, const char *key) {
  int rc = put(n, NULL, key);
  ck_assert_msg(rc == DW_OK, "%s: %s: %s", key, dw_rc_name(rc), dw_last_error());
}

static bool counts_all_but(struct cluster_node *n, const dw_status *s, uint64_t uncounted) {
  uint64_t id = 0;
  (void)s;
  return dw_uncounted_followers(n->e, &id, 1) == (uncounted != 0) && id == uncounted;
}

/* Follows it still, and nobody else does. */
static bool is_alone(struct cluster_node *n, const dw_status *s, uint64_t node_id) {
  bool there = false;
  (void)n;
  for (uint32_t i = 0; i < s->follower_count; i++) {
    if (s->followers[i].node_id != node_id && s->followers[i].state != DW_PEER_DISCONNECTED) return false;
    there |= s->followers[i].node_id == node_id && s->followers[i].state == DW_PEER_STREAMING;
  }
  return there;
}

START_TEST(a_write_that_only_an_unnamed_follower_has_is_not_acknowledged) {
  node_open(p);
  node_open(f1);
  node_open(f2);
  node_follow(stranger, p);
  node_open(stranger);
  await_streaming(p, 3);
  takes_writes(p, "a");
  await_status(p, "the stranger is known for what it is", counts_all_but, 4);
  await_log(p, "(node 4): its acknowledgements do not count");
  node_close(f1);
  node_close(f2);
  await_status(p, "only the stranger is left", is_alone, 4);
  static const dw_ack levels[] = {DW_ACK_RECEIVED, DW_ACK_DURABLE, DW_ACK_APPLIED};
  for (size_t i = 0; i < 3; i++) {
    ck_assert_int_eq(put(p, &(dw_write_options){.mode = DW_SYNC, .ack = levels[i], .acks = 1, .timeout_ms = 500}, "b"),
                     DW_NOT_ENOUGH_FOLLOWERS);
    ck_assert_msg(strstr(dw_last_error(), "acks of node 4 are ignored: add it to --peers on all nodes") != NULL, "%s",
                  dw_last_error());
  }
  /* The timeout also limits the wait for the store after the write has committed. */
  ck_assert_int_eq(put(p, &(dw_write_options){.mode = DW_SEMI_SYNC, .acks = 1, .timeout_ms = 3000}, "c"), DW_OK);
  dw_status s;
  node_status(p, &s);
  ck_assert_uint_eq(s.degraded_commits, 1); /* nobody whose word counts has acknowledged it */
  node_forget_log(p);
  node_reopen(stranger);
  await_streaming(p, 1);
  await_same(p, stranger);
  ck_assert(!node_logged(p, "do not count")); /* said once */
  node_open(f1);
  await_streaming(p, 2);
  takes_writes(p, "d");
}
END_TEST

START_TEST(without_peers_every_follower_counts) {
  p->opt.peers = NULL;
  node_open(p);
  node_follow(stranger, p);
  node_open(stranger);
  await_streaming(p, 1);
  takes_writes(p, "a");
  ck_assert_uint_eq(dw_uncounted_followers(p->e, NULL, 0), 0);
}
END_TEST

static void forget_known(struct cluster_node *n) {
  char path[500];
  snprintf(path, sizeof path, "%s/KNOWN", n->dir);
  ck_assert_int_eq(unlink(path), 0);
}

static bool is_followed(struct cluster_node *n, const dw_status *s, uint64_t arg) {
  (void)n, (void)arg;
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].state == DW_PEER_STREAMING) return true;
  return false;
}

START_TEST(restarts_and_promotions_refuse_no_write_that_a_peer_can_confirm) {
  cluster_open_three(&c);
  takes_writes(p, "a");
  node_reopen(p);
  await_status(p, "a follower", is_followed, 0);
  takes_writes(p, "after a restart");
  node_close(p);
  forget_known(p); /* as an older program leaves its directory */
  node_open(p);
  await_status(p, "a follower", is_followed, 0);
  takes_writes(p, "after an upgrade");
  await_same(p, f1);
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.handover = 1, .timeout_ms = 20000}), DW_OK);
  await_status(f1, "a follower", is_followed, 0);
  takes_writes(f1, "after a switchover");
  await_streaming(f1, 2); /* the old primary must have changed its role before the next promotion needs it */
  await_same(f1, f2);
  node_close(f1);
  ck_assert_int_eq(dw_promote(f2->e, &(dw_promote_options){.timeout_ms = 20000}), DW_OK);
  await_streaming(f2, 1);
  takes_writes(f2, "after a failover");
}
END_TEST

START_TEST(a_peer_that_is_made_anew_under_its_address_counts_and_the_old_one_does_not) {
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  takes_writes(p, "a");
  node_close(f1);
  await_streaming(p, 0); /* otherwise the next wait could see the old connection */
  node_wipe(f1);         /* another incarnation */
  node_open(f1);
  await_streaming(p, 1);
  takes_writes(p, "b");
  node_close(f1);
  await_streaming(p, 0);
  node_wipe(f1);
  f1->opt.node_id = 12; /* and another id */
  node_open(f1);
  await_streaming(p, 1);
  takes_writes(p, "c");
  await_log(p, "now has id 12 instead of 2");
}
END_TEST

START_TEST(an_unnamed_node_that_is_promoted_is_told_by_those_who_do_not_name_it) {
  node_open(p);
  node_open(f1);
  node_open(f2);
  stranger->opt.listen = stranger->listen;
  stranger->opt.peers = p->listen;
  node_follow(stranger, p);
  node_open(stranger);
  await_streaming(p, 3);
  takes_writes(p, "a");
  await_same(p, stranger);
  ck_assert(!node_logged(f1, "the primary (node"));
  ck_assert_int_eq(dw_promote(stranger->e, &(dw_promote_options){.handover = 1, .timeout_ms = 20000}), DW_OK);
  ck_assert_int_eq(dw_follow(f1->e, stranger->listen), DW_OK);
  await_log(f1, ") was not found at any address in --peers");
}
END_TEST

START_TEST(an_address_that_leaves_the_list_takes_its_node_with_it) {
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  takes_writes(p, "a");
  node_close(p);
  char all[sizeof p->peers];
  memcpy(all, p->peers, sizeof all);
  memcpy(p->peers, f2->listen, sizeof f2->listen);
  node_open(p);
  node_open(f2);
  await_log(p, "(node 2) is no longer listed in --peers");
  await_streaming(p, 2);
  await_status(p, "node 2 is not counted", counts_all_but, 2);
  takes_writes(p, "b"); /* the other one is there */
  node_close(f2);
  await_status(p, "only node 2 is left", is_alone, 2);
  ck_assert_int_ne(put(p, &(dw_write_options){.timeout_ms = 100}, "c"), DW_OK);
  node_close(p);
  memcpy(p->peers, all, sizeof all);
  node_open(p);
  await_streaming(p, 1);
  takes_writes(p, "d");
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_unnamed");
  TCase *t = tcase_create("unnamed");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_write_that_only_an_unnamed_follower_has_is_not_acknowledged);
  tcase_add_test(t, without_peers_every_follower_counts);
  tcase_add_test(t, restarts_and_promotions_refuse_no_write_that_a_peer_can_confirm);
  tcase_add_test(t, a_peer_that_is_made_anew_under_its_address_counts_and_the_old_one_does_not);
  tcase_add_test(t, an_unnamed_node_that_is_promoted_is_told_by_those_who_do_not_name_it);
  tcase_add_test(t, an_address_that_leaves_the_list_takes_its_node_with_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
