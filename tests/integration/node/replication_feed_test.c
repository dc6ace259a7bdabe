/* Tests the change feed across nodes: after a failover, during a bootstrap, and with a gap that the archive fills. */
#include <stdio.h>
#include <string.h>

#include "dabbawal_feed.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())

static struct cluster cluster;
static struct cluster_node *const first = &cluster.node[0], *const second = &cluster.node[1];
static dw_feed *feed;
static dw_status status;

static void setup(void) {
  cluster_init(&cluster);
  first->opt.durability = DW_DURABILITY_OS;
}

static void teardown(void) {
  cluster_free(&cluster);
  dw_feed_close(feed);
  feed = NULL;
}

static void open_feed(struct cluster_node *n, const dw_position *from) {
  dw_feed_close(feed);
  OK(dw_feed_open(n->e, &(dw_feed_options){.from = from}, &feed));
}

/* Reads the commits up to `last`, each of which must put one key that begins with `initial`. */
static dw_position read_until(dw_lsn last, char initial) {
  const dw_change *c;
  dw_position p;
  OK(dw_feed_position(feed, &p));
  while (p.lsn < last) {
    OK(dw_feed_next(feed, AWAIT_MS, &c));
    ck_assert(c->kind == DW_CHANGE_STRING && c->lsn == p.lsn + 1 && *(const char *)c->key.data == initial);
    OK(dw_feed_next(feed, 0, &c));
    ck_assert_int_eq(c->kind, DW_CHANGE_COMMIT);
    p = *c->position;
  }
  return p;
}

static void expect_dropped(dw_lsn from, dw_lsn to, dw_position *resume) {
  const dw_change *c;
  dw_dropped dropped;
  ck_assert_int_eq(dw_feed_next(feed, AWAIT_MS, &c), DW_DIVERGED);
  OK(dw_feed_dropped(feed, &dropped));
  ck_assert(dropped.exact && dropped.first == from && dropped.last == to && dropped.resume.lsn == from - 1);
  *resume = dropped.resume;
}

START_TEST(a_reader_is_told_which_commits_a_failover_has_dropped) {
  const dw_change *c;
  dw_position resume;
  second->opt.listen = second->listen;
  node_open(first);
  node_follow(second, first);
  node_open(second);
  await_applied(second, node_fill(first, 0, 10, 10));
  node_close(second);
  open_feed(first, &(dw_position){0});
  const dw_position lost = read_until(node_fill(first, 10, 5, 10), 'k');
  node_close(first);

  node_open(second);
  open_feed(second, &lost);
  ck_assert_int_eq(dw_feed_next(feed, 1, &c), DW_TIMEOUT); /* the follower may only be behind */
  OK(dw_promote(second->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}));
  expect_dropped(11, 15, &resume);
  ck_assert_int_eq(dw_consumer_create(second->e, NULL, "c", &(dw_consumer_options){.from = &lost}), DW_DIVERGED);
  open_feed(second, &resume);
  const dw_position current = read_until(node_put(second, "new", "1"), 'n');

  /* A feed stays open while the old primary replaces its data with a checkpoint. */
  node_open(first);
  open_feed(first, &lost);
  char address[32];
  snprintf(address, sizeof address, "127.0.0.1:%u", second->port);
  OK(dw_rejoin(first->e, address));
  expect_dropped(11, 15, &resume);
  open_feed(first, &current);
  read_until(node_put(second, "newer", "2"), 'n');
}
END_TEST

START_TEST(the_archive_fills_a_gap_across_epochs) {
  const dw_change *c;
  char url[400];
  snprintf(url, sizeof url, "file://%s/archive", cluster.root);
  first->opt.archive = url;
  first->opt.archive_ms = 20;
  first->opt.segment_bytes = first->opt.memtable_bytes = 65536;
  first->opt.retain_bytes = 1;
  node_open(first);
  open_feed(first, NULL);
  const dw_position early = read_until(node_fill(first, 0, 3, 10), 'k');
  dw_lsn last = 0;
  for (int openings = 0; openings < 2; openings++) {
    node_fill(first, 0, 20, 10);
    node_reopen(first);
  }
  do {
    last = node_fill(first, 0, 5, 4096);
    AWAIT("the log is archived", (node_status(first, &status), status.archived_lsn == last));
  } while (status.oldest_lsn < 60);
  open_feed(first, &early);
  read_until(last, 'k');

  first->opt.archive = NULL;
  node_reopen(first);
  open_feed(first, &early);
  ck_assert_int_eq(dw_feed_next(feed, 0, &c), DW_STALE);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_feed");
  TCase *t = tcase_create("feed");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_reader_is_told_which_commits_a_failover_has_dropped);
  tcase_add_test(t, the_archive_fills_a_gap_across_epochs);
  suite_add_tcase(s, t);
  return check_main(s);
}
