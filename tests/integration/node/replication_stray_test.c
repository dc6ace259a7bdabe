/* What one peer says that is wrong, late, or no peer of this cluster's: it must not stop, move or fool a node. */
#include <check.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/models/raw_peer.h"

#define STRANGER 99u

static struct cluster c;
static struct cluster_node *p, *f1, *f2;
static struct raw_peer stray;

static void setup(void) {
  cluster_init(&c);
  p = &c.node[0];
  f1 = &c.node[1];
  f2 = &c.node[2];
  cluster_of_three(&c);
}

static void teardown(void) {
  cluster_free(&c);
}

static int put_async(struct cluster_node *n) {
  return dw_put(n->e, &(dw_write_options){.mode = DW_ASYNC}, "k", 1, "v", 1, NULL);
}

static struct msg_fenced ask(enum fence_what what, uint64_t epoch) {
  struct msg_fence m = {.what = (uint8_t)what,
                        .epoch = epoch,
                        .durable = {.lsn = 1u << 30, .epoch = stray.me.epoch},
                        .address = "127.0.0.1:9"};
  return raw_fence(&stray, &m);
}

static void refused(struct cluster_node *n, int code, const char *text) {
  int rc = dw_promote(n->e, NULL);
  ck_assert_msg(rc == code && strstr(dw_last_error(), text), "%s, '%s' is not in: %s", dw_rc_name(rc), text,
                dw_last_error());
}

/* A promised epoch that can't be was believed as far as that nothing was acknowledged any more. */
START_TEST(a_follower_that_says_goodbye_with_an_impossible_epoch_stops_no_primary) {
  struct frame f;
  struct buf b = {0};
  node_open(p);
  ck_assert_int_eq(put_async(p), DW_OK);
  raw_dial(&stray, p, STRANGER);
  struct wal_pos genesis = wal_genesis(&stray.cluster_id);
  struct msg_hello h = raw_hello(&stray, &genesis);
  ck_assert_int_eq(msg_put_hello(&b, &stray.me, &h), DW_OK);
  stray.me.epoch = UINT64_MAX;
  struct msg_refuse m = {.code = DW_FENCED, .lsn = STRANGER, .text = "I have promised the last epoch there is"};
  ck_assert_int_eq(msg_put_refuse(&b, &stray.me, &m), DW_OK);
  raw_say(&stray, &b);
  while (raw_hear(&stray, &f)) {
  }
  ck_assert_msg(put_async(p) == DW_OK, "%s", dw_last_error());
  raw_hang_up(&stray);
}
END_TEST

static atomic_int warnings;

static void count_warning(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_WARN && strstr(line, "(node 99)")) atomic_fetch_add(&warnings, 1);
}

START_TEST(who_is_refused_again_and_again_is_warned_of_once) {
  struct frame f;
  p->opt.log = count_warning;
  node_open(p);
  ck_assert_int_eq(put_async(p), DW_OK);
  for (int i = 0; i < 3; i++) {
    struct buf b = {0};
    raw_dial(&stray, p, STRANGER);
    struct wal_pos nowhere = {.lsn = 1, .epoch = 1, .chain = {{9, 9, 9}}};
    struct msg_hello h = raw_hello(&stray, &nowhere);
    ck_assert_int_eq(msg_put_hello(&b, &stray.me, &h), DW_OK);
    raw_say(&stray, &b);
    ck_assert(raw_hear(&stray, &f) && f.h.type == MSG_REFUSE);
    raw_hang_up(&stray);
  }
  engine_log_flush(p->e, AWAIT_MS);
  node_close(p);
  ck_assert_int_eq(atomic_load(&warnings), 1);
}
END_TEST

/* Between the two it may have logged what the other lacks. */
START_TEST(a_primary_follows_by_itself_the_epoch_that_it_paused_for_and_no_later_one) {
  dw_status s;
  node_open(p);
  raw_dial(&stray, p, STRANGER);
  ask(FENCE_PAUSE, 0);
  ck_assert_int_eq(ask(FENCE_PROMISE, 1ull << 32 | 77).verdict, FENCE_PROMISED);
  /* That promotion has failed; another one comes about. */
  ck_assert_int_eq(ask(FENCE_BEGUN, 2ull << 32 | 77).verdict, FENCE_PROMISED);
  refused(p, DW_INVALID, "cannot promote a fenced primary");
  /* Nor does a pause of one that is fenced already mean anything. */
  ask(FENCE_PAUSE, 0);
  ck_assert_int_eq(ask(FENCE_PROMISE, 3ull << 32 | 77).verdict, FENCE_PROMISED);
  ck_assert_int_eq(ask(FENCE_BEGUN, 3ull << 32 | 77).verdict, FENCE_PROMISED);
  refused(p, DW_INVALID, "cannot promote a fenced primary");
  node_status(p, &s);
  ck_assert(s.role == DW_PRIMARY && s.fenced);
  raw_hang_up(&stray);
}
END_TEST

START_TEST(nobody_else_has_begun_a_primarys_own_epoch) {
  p->opt.auto_rejoin = 1;
  node_open(p);
  raw_dial(&stray, p, STRANGER);
  ck_assert_int_eq(ask(FENCE_BEGUN, stray.me.epoch).verdict, FENCE_REFUSED);
  refused(p, DW_INVALID, "this node is already the primary");
  ck_assert_int_eq(put_async(p), DW_OK);
  raw_hang_up(&stray);
}
END_TEST

/* As directories may hold that were opened by an older version: an older copy was put back, and took the same number.
 */
START_TEST(who_has_another_epoch_of_the_same_number_is_promised_nothing_without_force) {
  node_open(p);
  ck_assert_int_eq(put_async(p), DW_OK);
  raw_dial(&stray, p, STRANGER);
  struct msg_fence m = {.what = FENCE_PROMISE,
                        .epoch = 1ull << 32 | 77,
                        .durable = {.lsn = 1u << 30, .epoch = stray.me.epoch},
                        .address = "127.0.0.1:9",
                        .epoch_hash = engine_epoch_hash(p->e, stray.me.epoch) + 1};
  struct msg_fenced a = raw_fence(&stray, &m);
  ck_assert_int_eq(a.verdict, FENCE_REFUSED);
  ck_assert_ptr_nonnull(strstr(a.text, "has another history for epoch"));
  ck_assert_int_eq(put_async(p), DW_OK); /* not fenced */
  m.epoch_hash--;
  ck_assert_int_eq(raw_fence(&stray, &m).verdict, FENCE_PROMISED);
  m.epoch_hash++;
  m.epoch++;
  m.force = true;
  ck_assert_int_eq(raw_fence(&stray, &m).verdict, FENCE_PROMISED);
  raw_hang_up(&stray);
}
END_TEST

/* As after `dabbawal rejoin` from a log that was trimmed too far: what it had acknowledged is not here yet. */
START_TEST(a_node_that_lacks_what_it_had_promises_nothing_until_that_is_here_again) {
  struct node_file node;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  node_fill(p, 0, 10, 100);
  await_same(p, f1);
  node_close(f1);
  await_streaming(p, 0); /* otherwise the next wait could see the old connection */
  ck_assert_int_eq(node_file_load(env_posix(), f1->dir, &node), DW_OK);
  node.lacks_lsn = 12;
  node.lacks_epoch = 1;
  ck_assert_int_eq(node_file_save(env_posix(), f1->dir, &node), DW_OK);
  node_open(f1);
  await_streaming(p, 1);
  raw_dial(&stray, f1, STRANGER);
  struct msg_fenced m = ask(FENCE_PROMISE, 1ull << 32 | 77);
  ck_assert(m.verdict == FENCE_REFUSED && !m.has_data);
  ck_assert_ptr_nonnull(strstr(m.text, "until it has received the commits that it dropped"));
  refused(f1, DW_STALE, "until it has received the commits that it dropped");
  node_fill(p, 10, 2, 100);
  await_same(p, f1);
  m = ask(FENCE_PROMISE, 1ull << 32 | 77);
  ck_assert(m.verdict == FENCE_PROMISED && m.has_data);
  raw_hang_up(&stray);
  node_close(f1);
  node_open(f1);
  node_close(f1);
  ck_assert_int_eq(node_file_load(env_posix(), f1->dir, &node), DW_OK);
  ck_assert(node.lacks_lsn == 0 && node.lacks_epoch == 0); /* an older program can open it again */
}
END_TEST

START_TEST(connections_that_say_nothing_keep_no_follower_out) {
  struct raw_peer silent[200];
  p->opt.peer_timeout_ms = 3600000;
  node_open(p);
  for (int i = 0; i < 200; i++) raw_dial(&silent[i], p, STRANGER);
  node_open(f1);
  await_streaming(p, 1);
  for (int i = 0; i < 200; i++) raw_hang_up(&silent[i]);
}
END_TEST

/* In a cluster of containers a name easily has more than fifty characters. */
START_TEST(a_new_primary_with_a_long_name_is_followed_under_all_of_it) {
  static char name[64];
  int port = atoi(strrchr(f1->listen, ':') + 1);
  snprintf(name, sizeof name, "%051o.0.0.1:%d", 127u, port); /* the same address, in one of its older spellings */
  f1->opt.listen = name;
  cluster_open_three(&c);
  node_put(p, "a", "1");
  await_same(p, f1);
  await_same(p, f2);
  node_close(p);
  ck_assert_msg(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
  await_streaming(f1, 1);
  dw_status s;
  node_status(f2, &s);
  ck_assert_str_eq(s.primary, name);
}
END_TEST

START_TEST(a_peer_whose_name_is_too_long_to_be_followed_is_refused_at_once) {
  char peers[200];
  snprintf(peers, sizeof peers, "%070o.0.0.1:7000", 127u);
  p->opt.peers = peers;
  ck_assert_int_eq(node_try_open(p), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "option peers"));
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "longer than 63 bytes"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_stray");
  TCase *t = tcase_create("stray");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_follower_that_says_goodbye_with_an_impossible_epoch_stops_no_primary);
  tcase_add_test(t, who_is_refused_again_and_again_is_warned_of_once);
  tcase_add_test(t, a_primary_follows_by_itself_the_epoch_that_it_paused_for_and_no_later_one);
  tcase_add_test(t, nobody_else_has_begun_a_primarys_own_epoch);
  tcase_add_test(t, who_has_another_epoch_of_the_same_number_is_promised_nothing_without_force);
  tcase_add_test(t, a_node_that_lacks_what_it_had_promises_nothing_until_that_is_here_again);
  tcase_add_test(t, connections_that_say_nothing_keep_no_follower_out);
  tcase_add_test(t, a_new_primary_with_a_long_name_is_followed_under_all_of_it);
  tcase_add_test(t, a_peer_whose_name_is_too_long_to_be_followed_is_refused_at_once);
  suite_add_tcase(s, t);
  return check_main(s);
}
