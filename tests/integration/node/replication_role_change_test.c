/* Tests dw_options.on_role_change, the probe write and dw_status.last_failover, on real sockets and disks. */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "engine/commit/submit/probe_write.h"
#include "engine/core/engine.h"
#include "replication/node/role/role_events.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/cluster_clock.h"

#define EVENTS 100

struct recorder {
  atomic_uint count; /* of `event`; it includes the call that `hangs` holds up */
  atomic_bool hangs;
  unsigned checked;
  dw_role_event event[EVENTS];
};

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1], *const f2 = &c.node[2];
static struct recorder recorders[3];

static void record(void *arg, const dw_role_event *event) {
  struct recorder *r = arg;
  const bool hangs = r->hangs;
  if (r->count == EVENTS) return;
  r->event[r->count] = *event;
  r->count++;
  while (hangs && r->hangs) poll(NULL, 0, 5);
}

static void setup(void) {
  test_clock_start();
  memset(recorders, 0, sizeof recorders);
  cluster_init(&c);
  cluster_of_three(&c);
  for (int i = 0; i < 3; i++) {
    c.node[i].opt.on_role_change = record;
    c.node[i].opt.on_role_change_arg = &recorders[i];
  }
}

static void teardown(void) {
  test_clock_end();
  for (int i = 0; i < 3; i++) recorders[i].hangs = false;
  cluster_free(&c);
}

static struct recorder *recorder_of(const struct cluster_node *n) {
  return &recorders[n - c.node];
}

static const dw_role_event *expect(struct cluster_node *n, dw_role_event_kind kind, dw_role role) {
  struct recorder *r = recorder_of(n);
  AWAIT("the next event", r->count > r->checked);
  const dw_role_event *event = &r->event[r->checked++];
  ck_assert_msg(event->kind == kind && event->role == role, "expected kind %d, role %d: %s", kind, role, event->text);
  return event;
}

/* Closing waits only two seconds for the callback, and then drops the remaining events. */
static void close_primary(struct cluster_node *n) {
  test_clock_slow_down(SLOWDOWN);
  node_close(n);
  test_clock_resume();
  expect(n, DW_ROLE_DEMOTED, DW_FOLLOWER);
}

static dw_failover last_failover(struct cluster_node *n) {
  dw_status s;
  node_status(n, &s);
  return s.last_failover;
}

static dw_lsn written_lsn(struct cluster_node *n) {
  dw_status s;
  node_status(n, &s);
  return s.written_lsn;
}

static void open_with_ten_writes(void) {
  cluster_open_three(&c);
  expect(p, DW_ROLE_STARTUP, DW_PRIMARY);
  expect(f1, DW_ROLE_STARTUP, DW_FOLLOWER);
  expect(f2, DW_ROLE_STARTUP, DW_FOLLOWER);
  node_fill(p, 0, 10, 10);
  await_same(p, f1);
  await_same(p, f2);
}

static const dw_failover *promote(struct cluster_node *n, dw_promote_options opt) {
  opt.timeout_ms = AWAIT_MS;
  ck_assert_msg(dw_promote(n->e, &opt) == DW_OK, "%s", dw_last_error());
  expect(n, DW_ROLE_STARTED, DW_FOLLOWER);
  return &expect(n, DW_ROLE_COMPLETED, DW_PRIMARY)->failover;
}

START_TEST(a_switchover_is_verified_and_changes_no_data) {
  struct hash128 before, after;
  dw_status s;
  open_with_ten_writes();
  node_records(p, &before);
  ck_assert_int_eq(dw_promote(p->e, NULL), DW_INVALID); /* no event */
  const dw_failover *f = promote(f1, (dw_promote_options){.handover = 1});
  ck_assert(f->cause == DW_FAILOVER_SWITCHOVER && f->old_primary == 1 && f->start_lsn == 10 && !f->probe_lsn);
  expect(p, DW_ROLE_DEMOTED, DW_FOLLOWER);
  f = &expect(f1, DW_ROLE_VERIFIED, DW_PRIMARY)->failover;
  ck_assert(f->probe_lsn == 11 && f->rto_ms >= f->promotion_ms && f->loss_final && !f->lost_last_lsn);
  await_log(f1, "failover verified: a probe write committed at LSN 11");
  await_applied(p, 11);
  ck_assert_uint_eq(node_records(p, &after), 10);
  ck_assert(hash128_eq(&before, &after));
  node_status(f1, &s);
  ck_assert(s.format == 1 && s.written_lsn == 11 && s.last_failover.rto_ms == f->rto_ms);

  memset(&s, 0xff, sizeof s); /* a program that was compiled before the field existed */
  ck_assert_int_eq(dw_status_get_sized(f1->e, &s, offsetof(dw_status, last_failover)), DW_OK);
  ck_assert_uint_eq(s.last_failover.epoch, UINT64_MAX);
  close_primary(f1);
}
END_TEST

START_TEST(without_the_callback_there_is_no_probe) {
  f1->opt.on_role_change = NULL;
  cluster_open_three(&c);
  await_applied(f1, node_put(p, "a", "1"));
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.handover = 1, .timeout_ms = AWAIT_MS}), DW_OK);
  await_streaming(f1, 2);
  ck_assert_uint_eq(node_put(f1, "b", "2"), 2);
  ck_assert_uint_eq(last_failover(f1).epoch, 0);
}
END_TEST

START_TEST(the_probe_waits_for_followers_without_holding_up_the_log) {
  dw_lsn lsn;
  open_with_ten_writes();
  node_close(f2);
  node_close(p);
  ck_assert_int_eq(dw_promote(f1->e, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  expect(f1, DW_ROLE_STARTED, DW_FOLLOWER);
  ck_assert_ptr_nonnull(strstr(expect(f1, DW_ROLE_FAILED, DW_FOLLOWER)->text, "DW_NOT_ENOUGH_FOLLOWERS"));
  ck_assert_uint_eq(last_failover(f1).epoch, 0);

  const dw_failover *f = promote(f1, (dw_promote_options){.force = 1});
  ck_assert(f->cause == DW_FAILOVER_MANUAL && f->forced && !f->sync_writes_safe && !f->loss_final);
  ck_assert_int_eq(dw_put(f1->e, &(dw_write_options){.mode = DW_ASYNC}, "a", 1, "1", 1, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 11);
  ck_assert_uint_eq(last_failover(f1).probe_lsn, 0);
  node_follow(f2, f1);
  node_open(f2);
  f = &expect(f1, DW_ROLE_VERIFIED, DW_PRIMARY)->failover;
  ck_assert(f->probe_lsn == 12 && f->rto_ms > 0 && written_lsn(f1) == 12);
}
END_TEST

static struct probe_result poll_probe(struct probe_write *probe) {
  return probe_write_poll(probe, env_posix()->ops->mono_ns(env_posix()));
}

static void acknowledge(dw_engine *e, dw_lsn lsn) {
  engine_acks(e, &(struct ack_marks){.connected = 1, .known = 1, .mark = {{lsn}, {lsn}, {lsn}}});
}

START_TEST(a_probe_in_doubt_is_not_repeated_and_lets_a_switchover_go_on) {
  dw_options opt;
  bool writing;
  dw_options_init(&opt);
  opt.mode = DW_SYNC;
  ck_assert_int_eq(dw_open(p->dir, &opt, &p->e), DW_OK); /* without replication: the test plays the follower */
  ck_assert_int_eq(dw_put(p->e, &(dw_write_options){.mode = DW_ASYNC}, "a", 1, "1", 1, NULL), DW_OK);
  struct probe_write *probe = probe_write_create(p->e, 1, 1);
  acknowledge(p->e, 0);
  ck_assert(!poll_probe(probe).in_progress);
  acknowledge(p->e, 1);
  ck_assert(poll_probe(probe).in_progress);
  AWAIT("the timeout", !poll_probe(probe).in_progress && written_lsn(p) == 2);
  engine_pause(p->e, 0, &writing);
  ck_assert(!writing && !poll_probe(probe).lsn);
  acknowledge(p->e, 2);
  AWAIT("the commit", poll_probe(probe).lsn == 2);
  ck_assert_uint_eq(written_lsn(p), 2);
  probe_write_destroy(probe);
}
END_TEST

START_TEST(a_returning_primary_reveals_the_loss_and_does_not_claim_the_role) {
  open_with_ten_writes();
  node_close(f1);
  node_close(f2);
  for (int i = 0; i < 3; i++)
    ck_assert_int_eq(dw_put(p->e, &(dw_write_options){.mode = DW_ASYNC}, "a", 1, "1", 1, NULL), DW_OK);
  close_primary(p);
  node_open(f1);
  node_open(f2);
  expect(f1, DW_ROLE_STARTUP, DW_FOLLOWER);
  promote(f1, (dw_promote_options){0});
  const dw_failover *f = &expect(f1, DW_ROLE_VERIFIED, DW_PRIMARY)->failover;
  ck_assert(f->sync_writes_safe && !f->rto_ms && !f->lost_last_lsn && !f->loss_final);

  p->opt.auto_rejoin = 1;
  node_open(p);
  expect(p, DW_ROLE_STARTUP, DW_FOLLOWER);
  f = &expect(f1, DW_ROLE_LOSS, DW_PRIMARY)->failover;
  ck_assert(f->lost_first_lsn == 11 && f->lost_last_lsn == 13);
  AWAIT("the final loss", last_failover(f1).loss_final);
}
END_TEST

START_TEST(a_primary_that_returns_to_its_role_reports_a_failover_only_if_it_was_replaced) {
  open_with_ten_writes();
  ck_assert_int_eq(dw_follow(p->e, NULL), DW_OK);
  expect(p, DW_ROLE_DEMOTED, DW_FOLLOWER);
  ck_assert_uint_eq(promote(p, (dw_promote_options){0})->old_primary, 1);
  await_streaming(p, 2);
  ck_assert_uint_eq(node_put(p, "a", "1"), 11);
  ck_assert_uint_eq(last_failover(p).epoch, 0);

  await_same(p, f1);
  await_same(p, f2);
  slow_clock_with_fresh(f2);
  promote(f1, (dw_promote_options){0});
  test_clock_resume();
  expect(f1, DW_ROLE_VERIFIED, DW_PRIMARY);
  expect(p, DW_ROLE_DEMOTED, DW_FOLLOWER);
  node_close(f1);
  ck_assert_int_eq(dw_follow(p->e, NULL), DW_OK);
  const dw_failover *f = promote(p, (dw_promote_options){.force = 1});
  ck_assert(f->old_primary == 2 && f->lost_first_lsn == 12 && f->lost_last_lsn == 12 && !f->sync_writes_safe);
}
END_TEST

START_TEST(a_callback_that_hangs_does_not_hold_up_a_failover) {
  open_with_ten_writes();
  recorder_of(p)->hangs = recorder_of(f1)->hangs = true;
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.handover = 1, .timeout_ms = AWAIT_MS}), DW_OK);
  AWAIT("the probe", last_failover(f1).probe_lsn);
  expect(f1, DW_ROLE_STARTED, DW_FOLLOWER);
  ck_assert_uint_eq(recorder_of(f1)->count, 2);
  recorder_of(f1)->hangs = false;
  expect(f1, DW_ROLE_COMPLETED, DW_PRIMARY);
  expect(f1, DW_ROLE_VERIFIED, DW_PRIMARY);
}
END_TEST

START_TEST(a_full_queue_drops_its_oldest_events) {
  struct recorder *r = &recorders[0];
  struct role_events *q;
  r->hangs = true;
  ck_assert_int_eq(role_events_create(env_posix(), record, r, &q), DW_OK);
  for (uint64_t i = 0; i <= ROLE_EVENTS_MAX + 5; i++) {
    role_events_add(q, &(dw_role_event){.epoch = i});
    AWAIT("the first call", r->count);
  }
  r->hangs = false;
  role_events_close(q, AWAIT_MS);
  ck_assert_uint_eq(r->count, 1 + ROLE_EVENTS_MAX);
  for (unsigned i = 1; i <= ROLE_EVENTS_MAX; i++)
    ck_assert(r->event[i].epoch == i + 5 && r->event[i].dropped == (i == 1 ? 5 : 0));
}
END_TEST

int main(void) {
  Suite *s = suite_create("role_change");
  TCase *t = tcase_create("role_change");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_switchover_is_verified_and_changes_no_data);
  tcase_add_test(t, without_the_callback_there_is_no_probe);
  tcase_add_test(t, the_probe_waits_for_followers_without_holding_up_the_log);
  tcase_add_test(t, a_probe_in_doubt_is_not_repeated_and_lets_a_switchover_go_on);
  tcase_add_test(t, a_returning_primary_reveals_the_loss_and_does_not_claim_the_role);
  tcase_add_test(t, a_primary_that_returns_to_its_role_reports_a_failover_only_if_it_was_replaced);
  tcase_add_test(t, a_callback_that_hangs_does_not_hold_up_a_failover);
  tcase_add_test(t, a_full_queue_drops_its_oldest_events);
  suite_add_tcase(s, t);
  return check_main(s);
}
