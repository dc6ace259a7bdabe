/* Tests a cluster of mixed releases: which data each node is sent, and how nodes learn which formats the others read.
 * The shipper and the receiver run together, as in replication_pair_test.c. */
#include <check.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/models/repl_sim.h"

static const struct msg_formats newer = {.reads = 2, .holds = 1, .lowest = 2};
static struct sim sim;
static void setup(void) {
  sim_init(&sim, 7);
}
static void teardown(void) {
  sim_free(&sim);
}

static void upgrade(struct sim_node *n) {
  n->formats = newer;
  sim_restart(n);
}

START_TEST(an_older_follower_gets_all_that_it_can_read_and_is_told_why_no_more) {
  for (unsigned round = 0; round < 3; round++) {
    sim.fragment = round == 1 ? 100 : 0;
    sim.pack_rate = round == 2 ? 1u << 30 : 0;
    struct sim_node *p = sim_primary(&sim, "p", 1), *f = sim_follower(&sim, "f", 2, p);
    if (round) sim_pass(&sim, 100);
    for (int i = 0; i < 20; i++) sim_write(p, i % 2 ? sim_async : sim_durable, 100);
    sim_write(p, sim_regional, 100);
    for (int i = 0; i < 5; i++) sim_write(p, sim_async, 100);
    sim_pass(&sim, 1000);
    ck_assert(sim_is_prefix(f, p));
    ck_assert_uint_eq(f->log.end.lsn, 20);
    ck_assert_uint_eq(f->applied.lsn, 20);
    ck_assert_uint_eq(sim_known(p, 2)->durable, 20);
    ck_assert_int_eq(f->last_close_code, DW_UNSUPPORTED);
    ck_assert_int_eq(receiver_state(f->recv), DW_PEER_REFUSED);
    const char *why = "the log uses format 2 from LSN 21 on, but node 2 reads only up to format 1; upgrade that node. "
                      "Its data is kept";
    ck_assert_msg(strstr(receiver_refusal(f->recv), why) != NULL, "%s", receiver_refusal(f->recv));
    ck_assert_msg(strstr(p->last_ship_close, why) != NULL || strstr(f->last_close, why) != NULL, "%s", f->last_close);
    const unsigned connects = f->connects;
    sim_pass(&sim, 40000); /* it tries again, and nothing changes */
    ck_assert(f->connects > connects && f->connects < connects + 6);
    ck_assert_uint_eq(f->log.end.lsn, 20);
    upgrade(f);
    sim_pass(&sim, 1000);
    ck_assert(sim_equal(f, p));
    ck_assert_int_eq(receiver_state(f->recv), DW_PEER_STREAMING);
    teardown();
    setup();
  }
}
END_TEST

START_TEST(a_newer_checkpoint_is_not_sent_to_an_older_follower) {
  struct sim_node *p = sim_primary(&sim, "p", 1);
  for (int i = 0; i < 20; i++) sim_write(p, sim_async, 100);
  memlog_trim(&p->log, 10);
  p->formats = (struct msg_formats){.reads = 2, .holds = 2, .lowest = 2};
  struct sim_node *f = sim_follower(&sim, "f", 2, p);
  sim_pass(&sim, 1000);
  ck_assert_int_eq(f->last_close_code, DW_UNSUPPORTED);
  ck_assert_msg(strstr(f->last_close, "uses format 2, but node 2 reads only up to format 1; upgrade that node") != NULL,
                "%s", f->last_close);
  ck_assert_uint_eq(f->chunk_bytes_written, 0);
  ck_assert_uint_eq(f->installs, 0);
  upgrade(f);
  sim_pass(&sim, 1000);
  ck_assert_uint_eq(f->installs, 1);
  ck_assert_uint_eq(f->applied.lsn, p->log.end.lsn);
}
END_TEST

START_TEST(what_has_changed_behind_a_relay_is_told_upwards) {
  struct sim_node *p = sim_primary(&sim, "p", 1), *f = sim_follower(&sim, "f", 2, p);
  upgrade(f);
  sim_pass(&sim, 1000);
  ck_assert_uint_eq(shipper_hello(f->link.ship)->formats.lowest, 2);
  ck_assert_uint_eq(f->link.formats_heard, 0); /* the HELLO said it */
  receiver_formats(f->recv, &(struct msg_formats){.reads = 2, .holds = 1, .lowest = 1}, sim.now);
  sim_pass(&sim, 100);
  ck_assert_uint_eq(f->link.formats_heard, 1);
  ck_assert_uint_eq(shipper_hello(f->link.ship)->formats.lowest, 1);
  ck_assert_uint_eq(shipper_hello(f->link.ship)->formats.reads, 2);
  sim_write(p, sim_regional, 100); /* it can read that itself */
  sim_pass(&sim, 100);
  ck_assert(sim_equal(f, p));
}
END_TEST

START_TEST(the_primarys_clock_comes_through_relays_and_a_followers_goes_up) {
  struct sim_node *p = sim_primary(&sim, "p", 1), *r = sim_follower(&sim, "r", 2, p);
  sim_pass(&sim, 1000);
  struct sim_node *f = sim_follower(&sim, "f", 3, r);
  sim_pass(&sim, 1000);
  ck_assert_uint_eq(r->last_clock.node_id, 1);
  ck_assert_uint_eq(f->last_clock.node_id, 1);
  ck_assert(f->last_clock.wall_ns <= SIM_WALL_NS + sim.now && f->last_clock.wall_ns > SIM_WALL_NS);
  ck_assert_uint_eq(r->probe_wall_ns, SIM_WALL_NS + r->probe_mono_ns);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_formats");
  TCase *t = tcase_create("formats");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_older_follower_gets_all_that_it_can_read_and_is_told_why_no_more);
  tcase_add_test(t, a_newer_checkpoint_is_not_sent_to_an_older_follower);
  tcase_add_test(t, what_has_changed_behind_a_relay_is_told_upwards);
  tcase_add_test(t, the_primarys_clock_comes_through_relays_and_a_followers_goes_up);
  suite_add_tcase(s, t);
  return check_main(s);
}
