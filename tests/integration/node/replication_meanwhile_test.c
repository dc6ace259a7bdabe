/* While a worker is busy for minutes, or has done what the loop has not heard of yet: what a node says and does in
 * between. A disk that holds its callers makes such moments as long as a test needs them. */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "engine/core/engine.h"
#include "replication/protocol/checkpoint_manifest.h"
#include "replication/node/node.h"
#include "tests/integration/node/paused_primary.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/cluster_clock.h"
#include "tests/support/faults/fault_env.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/models/raw_peer.h"
#include "wal/base/status.h"

static struct cluster c;
static struct cluster_node *p, *f1, *f2;
static struct fault_env *disk;
static struct proxy *proxy;

static void setup(void) {
  test_clock_start();
  cluster_init(&c);
  p = &c.node[0];
  f1 = &c.node[1];
  f2 = &c.node[2];
  cluster_of_three(&c);
  disk = fault_env_create(env_posix());
}

static void teardown(void) {
  test_clock_end();
  fault_env_hold(disk, NULL);
  proxy_stop(proxy);
  proxy = NULL;
  cluster_free(&c);
  fault_env_destroy(disk);
}

static void open_on_disk(struct cluster_node *n) {
  struct engine_config config = {.threads = true, .env = fault_env_env(disk)};
  ck_assert_msg(node_open_engine(n->dir, &n->opt, &config, &n->e) == DW_OK, "%s", dw_last_error());
  dw_status s;
  node_status(n, &s);
  n->port = s.listen_port;
}

static void put_async(struct cluster_node *n, const char *key) {
  dw_write_options async = {.mode = DW_ASYNC};
  ck_assert_int_eq(dw_put(n->e, &async, key, strlen(key), "x", 1, NULL), DW_OK);
}

/* p has ten commits that the others lack; f1 is primary since. */
static void part(void) {
  cluster_open_three(&c);
  node_fill(p, 0, 50, 100);
  await_same(p, f1);
  await_same(p, f2);
  node_close(f1);
  node_close(f2);
  for (int i = 0; i < 10; i++) put_async(p, "lost");
  node_close(p);
  node_open(f1);
  node_open(f2);
  ck_assert_msg(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
  await_streaming(f1, 1);
  node_put(f1, "new", "1");
  p->opt.auto_rejoin = 1;
}

static bool follows_f1(struct cluster_node *n, const dw_status *s, uint64_t arg) {
  (void)n, (void)arg;
  return s->role == DW_FOLLOWER && strcmp(s->primary, f1->listen) == 0 && s->primary_state == DW_PEER_STREAMING;
}

static void await_rejoined(void) {
  await_status(p, "a follower of node 1", follows_f1, 0);
  await_same(f1, p);
  assert_equal_data(f1, p);
}

/* ---- a demotion of which the loop has not heard ------------------------------------------------- */

static bool is_older_than(struct cluster_node *n, const dw_status *s, uint64_t ms) {
  (void)n;
  return s->staleness_ms >= ms;
}

START_TEST(a_primary_that_was_demoted_just_now_confirms_nothing_any_more) {
  node_open(p);
  f1->opt.peer_timeout_ms = 60000; /* it does not look for another one */
  node_open(f1);
  await_streaming(p, 1);
  node_put(p, "a", "1");
  await_same(p, f1);
  ck_assert_int_eq(engine_demote(p->e), DW_OK); /* as the worker does, whose answer never comes */
  await_status(f1, "its data gets older", is_older_than, 500);
}
END_TEST

/* ---- a log that is being replaced ---------------------------------------------------------------- */

static struct wal_pos end_of(struct cluster_node *n) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  return pos.tail;
}

/* The old log's commit mark, told of the new log, makes a follower apply what is not committed. */
START_TEST(who_connects_while_the_log_is_replaced_hears_no_commit_mark_of_the_old_one) {
  struct raw_peer early, later;
  struct msg_welcome w;
  struct frame f;
  struct buf b = {0};
  part();
  fault_env_hold(disk, "/wal-000002"); /* of the generation that the checkpoint begins */
  open_on_disk(p);
  AWAIT("the checkpoint is being installed", fault_env_held(disk) > 0);
  raw_dial(&early, p, 77);
  raw_dial(&later, p, 78);
  raw_fence(&later, &(struct msg_fence){.what = FENCE_ASK}); /* answered: the one before it was accepted, too */
  fault_env_hold(disk, NULL);
  await_rejoined();
  struct wal_pos end = end_of(p);
  struct msg_hello h = raw_hello(&early, &end);
  early.me.epoch = end.epoch;
  ck_assert_int_eq(msg_put_hello(&b, &early.me, &h), DW_OK);
  (void)!send(early.fd, b.data, b.len, MSG_NOSIGNAL); /* it may be closed */
  buf_free(&b);
  if (raw_hear(&early, &f) && f.h.type == MSG_WELCOME) {
    ck_assert_int_eq(msg_get_welcome(&f, &w), DW_OK);
    ck_assert_msg(w.commit_lsn <= w.tail_lsn, "committed is LSN %llu, its log ends at LSN %llu",
                  (unsigned long long)w.commit_lsn, (unsigned long long)w.tail_lsn);
  }
  raw_hang_up(&early);
  raw_hang_up(&later);
}
END_TEST

/* A follower that has applied what nobody has, and wants a checkpoint: the id of the one that it is given. */
static struct hash128 take_checkpoint(struct cluster_node *from, uint64_t node_id, const struct hash128 *resume) {
  struct raw_peer r;
  struct frame f;
  struct buf b = {0};
  struct ckpt_manifest m;
  raw_dial(&r, from, node_id);
  struct wal_pos nowhere = {.lsn = 3, .epoch = 1, .chain = {{9, 9, 9}}};
  struct msg_hello h = raw_hello(&r, &nowhere);
  h.rejoin = true;
  h.resume = *resume;
  ck_assert_int_eq(msg_put_hello(&b, &r.me, &h), DW_OK);
  raw_say(&r, &b);
  while (raw_hear(&r, &f) && f.h.type != MSG_CKPT_MANIFEST) ck_assert_int_ne(f.h.type, MSG_REFUSE);
  ck_assert_int_eq(msg_get_ckpt_manifest(&f, &m), DW_OK);
  struct hash128 id = m.id;
  ckpt_manifest_free(&m);
  raw_hang_up(&r);
  return id;
}

/* Whoever took it would have what the cluster never had, and be refused for good. */
START_TEST(a_checkpoint_of_the_history_that_was_given_up_is_not_resumed) {
  node_open(p);
  node_close(p);
  p->opt.auto_rejoin = 1;
  node_open(p);
  node_open(f1);
  await_streaming(p, 1);
  node_fill(p, 0, 50, 100);
  await_same(p, f1);
  node_close(f1);
  for (int i = 0; i < 10; i++) put_async(p, "lost");
  struct hash128 none = {{0}}, old = take_checkpoint(p, 77, &none), again = take_checkpoint(p, 77, &old);
  ck_assert(hash128_eq(&old, &again)); /* it waits for its follower */
  proxy = proxy_start(p->port);
  proxy_mode(proxy, PROXY_CUT);
  node_follow_port(f1, proxy_port(proxy));
  f1->opt.peer_timeout_ms = 60000;
  node_open(f1);
  /* The candidate tries a handover for three quarters of its timeout. */
  const dw_promote_options force = {.force = 1, .timeout_ms = 40000};
  test_clock_slow_down(3);
  ck_assert_msg(promote_and_skip(f1, &force, p, 30000) == DW_OK, "%s", dw_last_error());
  test_clock_resume();
  await_bootstraps(p, 1);
  await_status(p, "a follower of node 1", follows_f1, 0);
  again = take_checkpoint(p, 77, &old);
  ck_assert(!hash128_eq(&old, &again));
}
END_TEST

/* ---- workers that are busy ----------------------------------------------------------------------- */

/* Its stream can't end before the worker is back: so nobody is asked for a promise, and it follows again. */
START_TEST(a_promotion_that_can_not_end_its_own_stream_ends_in_time_and_changes_nothing) {
  part();
  fault_env_hold(disk, "/incoming/store/");
  open_on_disk(p);
  AWAIT("it prepares for the checkpoint", fault_env_held(disk) > 0);
  dw_promote_options opt = {.force = 1, .timeout_ms = 300};
  ck_assert_int_eq(dw_promote(p->e, &opt), DW_TIMEOUT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "stopping its replication stream"));
  fault_env_hold(disk, NULL);
  await_rejoined();
  node_put(f1, "after", "2"); /* nobody has fenced it */
}
END_TEST

/* Whoever joins the thread that asked, before dw_close, waits as long as it does. */
START_TEST(a_change_of_role_that_waits_for_a_worker_ends_when_the_engine_is_stopped) {
  struct role_request r = {0};
  int rc = DW_OK;
  part();
  fault_env_hold(disk, "/incoming/store/");
  open_on_disk(p);
  AWAIT("it prepares for the checkpoint", fault_env_held(disk) > 0);
  struct node *n = engine_replication(p->e);
  node_forget_log(f1);
  ck_assert_int_eq(change_role_begin(n, &r), DW_OK);
  await_log(f1, "(node 1): disconnected"); /* it is under way */
  dw_stop(p->e);
  AWAIT("an answer", change_role_poll(n, &r, &rc));
  ck_assert_int_eq(rc, DW_CLOSED);
  change_role_end(n, &r);
  fault_env_hold(disk, NULL);
}
END_TEST

/* Else closing a node, or following another one, takes as long as reading a store. */
START_TEST(nothing_is_hashed_for_a_follower_that_has_left) {
  struct raw_peer r;
  struct frame f;
  struct buf b = {0};
  open_on_disk(p);
  node_open(f1);
  await_streaming(p, 1);
  node_fill(p, 0, 5000, 1000); /* more than a memtable: there is a table file of some size */
  fault_env_only(disk, "/checkpoints/");
  fault_env_hold(disk, "/checkpoints/");
  raw_dial(&r, p, 77);
  struct wal_pos nowhere = {.lsn = 1, .epoch = 1, .chain = {{9, 9, 9}}};
  struct msg_hello h = raw_hello(&r, &nowhere);
  h.rejoin = h.hashes = true;
  ck_assert_int_eq(msg_put_hello(&b, &r.me, &h), DW_OK);
  raw_say(&r, &b);
  ck_assert(raw_hear(&r, &f) && f.h.type == MSG_WELCOME);
  AWAIT("it is being made", fault_env_held(disk) > 0);
  node_forget_log(p);
  raw_hang_up(&r);
  await_log(p, "(node 77): disconnected");
  unsigned before = fault_env_calls(disk, FAULT_PREAD);
  fault_env_hold(disk, NULL);
  node_close(p);
  ck_assert_uint_le(fault_env_calls(disk, FAULT_PREAD) - before, 1);
}
END_TEST

/* Hashing a store takes minutes, and there are four workers. */
START_TEST(many_checkpoints_at_once_keep_nobody_else_from_being_served) {
  struct raw_peer many[6];
  struct frame f;
  struct buf b = {0};
  open_on_disk(p);
  put_async(p, "a");
  fault_env_hold(disk, "/checkpoints/");
  struct wal_pos nowhere = {.lsn = 1, .epoch = 1, .chain = {{9, 9, 9}}};
  for (uint64_t i = 0; i < 6; i++) {
    raw_dial(&many[i], p, 70 + i);
    struct msg_hello h = raw_hello(&many[i], &nowhere);
    h.rejoin = h.hashes = true;
    ck_assert_int_eq(msg_put_hello(&b, &many[i].me, &h), DW_OK);
    raw_say(&many[i], &b);
    if (i < 4) ck_assert(raw_hear(&many[i], &f) && f.h.type == MSG_WELCOME);
  }
  AWAIT("one is being made", fault_env_held(disk) > 0);
  node_open(f1);
  await_streaming(p, 1);
  node_put(p, "b", "2");
  fault_env_hold(disk, NULL);
  for (int i = 0; i < 4; i++) {
    ck_assert(raw_hear(&many[i], &f)); /* one after the other they get theirs */
    ck_assert_int_eq(f.h.type, MSG_CKPT_MANIFEST);
  }
  for (int i = 0; i < 6; i++) raw_hang_up(&many[i]);
}
END_TEST

/* ---- a handover whose end is not heard ------------------------------------------------------------ */

static void cut_link(void *arg) {
  (void)arg;
  proxy_mode(proxy, PROXY_CUT);
}

/* It is fenced, and has nothing that the new primary lacks: nobody needs to be asked. */
START_TEST(a_primary_that_handed_over_follows_also_if_nobody_tells_it_that_the_epoch_has_begun) {
  p->opt.peer_timeout_ms = 30000;
  node_open(p);
  node_open(f2);
  proxy = proxy_start(p->port);
  snprintf(f1->peers, sizeof f1->peers, "127.0.0.1:%u,%s", proxy_port(proxy), f2->listen);
  node_follow(f1, p);
  f1->opt.primary = f1->primary;
  open_on_disk(f1);
  await_streaming(p, 2);
  node_put(p, "a", "1");
  await_same(p, f1);
  fault_env_only(disk, "/NODE");
  fault_env_meanwhile(disk, FAULT_RENAME, 2, cut_link, NULL); /* the first: its own promise; this: it begins */
  ck_assert_msg(dw_promote(f1->e, &(dw_promote_options){.handover = 1, .timeout_ms = AWAIT_MS}) == DW_OK, "%s",
                dw_last_error());
  ck_assert_int_eq(proxy_mode_now(proxy), PROXY_CUT);
  test_clock_skip_ms(p->opt.peer_timeout_ms); /* it then looks for its successor */
  await_rejoined();
}
END_TEST

static void stall_link(void *arg) {
  (void)arg;
  proxy_mode(proxy, PROXY_STALL);
}

/* A node that loses its lease just after its promotion cannot wait the two seconds that a silent peer gets. */
START_TEST(a_new_primary_stands_down_at_once_though_a_peer_hears_nothing) {
  dw_status s;
  node_open(p);
  node_open(f2);
  proxy = proxy_start(f2->port);
  proxy_mode(proxy, PROXY_CUT); /* the election would wait for a silent peer */
  snprintf(f1->peers, sizeof f1->peers, "%s,127.0.0.1:%u", p->listen, proxy_port(proxy));
  node_follow(f1, p);
  f1->opt.primary = f1->primary;
  open_on_disk(f1);
  await_streaming(p, 2);
  await_applied(f1, node_put(p, "a", "1"));
  fault_env_only(disk, "/NODE");
  fault_env_meanwhile(disk, FAULT_RENAME, 2, stall_link, NULL); /* when the epoch begins */
  ck_assert_msg(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
  test_clock_slow_down(SLOWDOWN);
  ck_assert_int_eq(proxy_mode_now(proxy), PROXY_STALL);
  const uint64_t start = controlled_ms();
  ck_assert_int_eq(dw_follow(f1->e, NULL), DW_OK);
  ck_assert_uint_lt(controlled_ms() - start, 1000);
  AWAIT("a follower", (node_status(f1, &s), s.role == DW_FOLLOWER));
}
END_TEST

/* ---- a candidate that could not lead ------------------------------------------------------------- */

static struct store_ops full;
static int (*real_open)(const char *, const struct store_options *, struct store **);

static int refuse_write(struct store *s, const struct store_body *b, size_t n, const struct wal_op *system,
                        size_t n_system, const struct wal_pos *marker) {
  (void)s, (void)b, (void)n, (void)system, (void)n_system, (void)marker;
  return dw_fail(DW_NO_SPACE, "the disk is full");
}

static int open_full(const char *dir, const struct store_options *o, struct store **out) {
  int rc = real_open(dir, o, out);
  if (rc == DW_OK) (*out)->ops = &full;
  return rc;
}

static bool has_failed(struct cluster_node *n, const dw_status *s, uint64_t arg) {
  (void)n, (void)arg;
  return s->failed;
}

START_TEST(a_follower_whose_store_takes_nothing_is_not_promoted_and_fences_nobody) {
  node_open(p);
  full = *store_rocksdb();
  real_open = full.open;
  full.open = open_full;
  full.write = refuse_write;
  struct engine_config config = {.threads = true, .store = &full};
  node_follow(f1, p);
  f1->opt.primary = f1->primary;
  ck_assert_msg(node_open_engine(f1->dir, &f1->opt, &config, &f1->e) == DW_OK, "%s", dw_last_error());
  node_open(f2);
  await_streaming(p, 2);
  node_put(p, "a", "1");
  await_status(f1, "it can't apply that", has_failed, 0);
  int rc = dw_promote(f1->e, NULL);
  node_put(p, "b", "2"); /* nobody has fenced it */
  ck_assert_int_eq(rc, DW_NO_SPACE);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_meanwhile");
  TCase *t = tcase_create("meanwhile");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_primary_that_was_demoted_just_now_confirms_nothing_any_more);
  tcase_add_test(t, who_connects_while_the_log_is_replaced_hears_no_commit_mark_of_the_old_one);
  tcase_add_test(t, a_checkpoint_of_the_history_that_was_given_up_is_not_resumed);
  tcase_add_test(t, a_promotion_that_can_not_end_its_own_stream_ends_in_time_and_changes_nothing);
  tcase_add_test(t, a_follower_whose_store_takes_nothing_is_not_promoted_and_fences_nobody);
  tcase_add_test(t, a_change_of_role_that_waits_for_a_worker_ends_when_the_engine_is_stopped);
  tcase_add_test(t, nothing_is_hashed_for_a_follower_that_has_left);
  tcase_add_test(t, many_checkpoints_at_once_keep_nobody_else_from_being_served);
  tcase_add_test(t, a_primary_that_handed_over_follows_also_if_nobody_tells_it_that_the_epoch_has_begun);
  tcase_add_test(t, a_new_primary_stands_down_at_once_though_a_peer_hears_nothing);
  suite_add_tcase(s, t);
  return check_main(s);
}
