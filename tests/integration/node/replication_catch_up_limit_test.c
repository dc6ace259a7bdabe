/* Tests to whom dw_options.catch_up_bytes_per_s applies. The limit is one byte per second, so a limited follower gets
 * its first message and then nothing, and no test depends on speed. */
#include "engine/core/live_options.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define RECORDS 300u
#define VALUE_BYTES 2000u

enum backlog { LOG, CHECKPOINT, BACKLOGS };

static struct cluster c;
static struct cluster_node *p, *live, *late;
static dw_status status;

static void setup(void) {
  test_clock_start();
  cluster_init(&c);
  cluster_of_three(&c);
  p = &c.node[0], live = &c.node[1], late = &c.node[2];
  p->opt.catch_up_bytes_per_s = 1;
  p->opt.ack_timeout_ms = AWAIT_MS;
}

static void teardown(void) {
  test_clock_end();
  cluster_free(&c);
}

static const dw_status *primary_status(void) {
  node_status(p, &status);
  return &status;
}

static dw_peer_state state_of_late(void) {
  dw_follower_status f;
  return node_as_follower(p, late, &f) ? f.state : DW_PEER_DISCONNECTED;
}

/* Opens `late` after the others have written records without it. */
static void join_late(enum backlog backlog) {
  if (backlog == CHECKPOINT) {
    p->opt.segment_bytes = p->opt.memtable_bytes = p->opt.retain_bytes = 65536;
    p->opt.retain_ms = 1;
  }
  node_open(p);
  node_open(live);
  await_streaming(p, 1);
  /* A block is sent whole, so a backlog that was committed as one group would arrive in the first message. */
  for (unsigned i = 0; i < RECORDS; i += RECORDS / 10) node_fill(p, i, RECORDS / 10, VALUE_BYTES);
  if (backlog == CHECKPOINT)
    AWAIT("a trimmed log", (node_fill(p, 0, 20, VALUE_BYTES), primary_status()->oldest_lsn > 1));
  /* A voter is exempt if writes lacked a follower at the primary's latest tick, so a tick must follow the writes. */
  await_same(p, live);
  await_streaming(p, 1);
  test_clock_skip_ms(p->opt.heartbeat_ms);
  node_open(late);
}

static bool is_limited(enum backlog backlog) {
  return primary_status()->catch_up_limited == 1 &&
         state_of_late() == (backlog == LOG ? DW_PEER_CATCHING_UP : DW_PEER_BOOTSTRAPPING);
}

static void await_limited(enum backlog backlog) {
  AWAIT("the limit", is_limited(backlog));
}

static void join_limited_voter(enum backlog backlog) {
  join_late(backlog);
  await_limited(backlog);
}

static void assert_catches_up(void) {
  await_same(p, late);
  assert_equal_data(p, late);
}

START_TEST(a_late_follower_waits_until_the_limit_is_removed_and_a_live_one_does_not) {
  p->opt.peers = live->listen; /* `late` has no vote, so a slow commit does not exempt it */
  join_late((enum backlog)_i);
  await_limited((enum backlog)_i);
  const uint64_t sent = status.catch_up_sent_bytes;
  ck_assert_uint_gt(sent, 0);
  node_fill(p, 0, RECORDS, VALUE_BYTES);
  await_same(p, live);
  ck_assert_uint_eq(primary_status()->catch_up_bytes_per_s, 1);
  ck_assert_uint_lt(status.catch_up_sent_bytes, sent + 2048);
  await_limited((enum backlog)_i);

  p->opt.catch_up_bytes_per_s = 0;
  OK(engine_set_live_options(p->e, &p->opt));
  assert_catches_up();
  AWAIT("no limited follower", primary_status()->catch_up_limited == 0);
}

START_TEST(a_follower_catches_up_under_a_limit) {
  p->opt.catch_up_bytes_per_s = 4u << 20;
  join_late((enum backlog)_i);
  assert_catches_up();
  AWAIT("the count", primary_status()->catch_up_sent_bytes > RECORDS * VALUE_BYTES / 10);
}

START_TEST(the_last_voter_is_exempt) {
  join_limited_voter((enum backlog)_i);
  node_close(live);
  assert_catches_up();
  AWAIT("a sync write", dw_put(p->e, NULL, "k", 1, "v", 1, NULL) == DW_OK);
}

START_TEST(a_follower_that_a_write_waits_for_is_exempt) {
  join_limited_voter(LOG);
  const dw_write_options both = {.acks = 2};
  AWAIT("a write to both followers", dw_put(p->e, &both, "k", 1, "v", 1, NULL) == DW_OK);
}

START_TEST(the_target_of_a_switchover_is_exempt) {
  join_limited_voter(LOG);
  await_applied(late, 1);
  OK(dw_promote(late->e, &(dw_promote_options){.handover = 1, .timeout_ms = AWAIT_MS}));
  ck_assert_uint_eq(node_records(late, &(struct hash128){0}), RECORDS);
}

START_TEST(only_a_follower_in_another_region_is_limited) {
  p->opt.region = "mumbai";
  late->opt.region = "chennai";
  join_limited_voter(LOG);
  node_close(late);
  late->opt.region = "mumbai";
  node_open(late);
  assert_catches_up();
}

int main(void) {
  Suite *s = suite_create("replication: the limit on catch-up");
  TCase *t = tcase_create("limit");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 180);
  tcase_add_loop_test(t, a_late_follower_waits_until_the_limit_is_removed_and_a_live_one_does_not, 0, BACKLOGS);
  tcase_add_loop_test(t, a_follower_catches_up_under_a_limit, 0, BACKLOGS);
  tcase_add_loop_test(t, the_last_voter_is_exempt, 0, BACKLOGS);
  tcase_add_test(t, a_follower_that_a_write_waits_for_is_exempt);
  tcase_add_test(t, the_target_of_a_switchover_is_exempt);
  tcase_add_test(t, only_a_follower_in_another_region_is_limited);
  suite_add_tcase(s, t);
  return check_main(s);
}
