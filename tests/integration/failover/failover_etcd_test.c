/* The client of etcd against a real etcd: leases, transactions, listings, and an etcd that is slow, dead or none at
 * all. And a daemon that asks it as what to open. */
#include <arpa/inet.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "dabbawal.h"
#include "replication/cli/commands.h"
#include "replication/server/config/config.h"
#include "replication/failover/coordinator.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "tests/support/etcd_proc.h"
#include "tests/support/ports.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define CALL_MS 30000   /* for calls that must succeed */
#define LEASE_MS 120000 /* for leases that must not expire */

static char dir[256];
static struct etcd_proc etcd;
static struct daemon_proc node, stranger;
static struct coordinator *c;
static bool done;

static uint64_t now_ms(void) {
  struct timespec ts;
  clock_gettime(CLOCK_MONOTONIC, &ts);
  return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static void connect_to(const char *fmt, int port) {
  char url[200];
  snprintf(url, sizeof url, fmt, port, etcd.client_port);
  if (c) c->ops->destroy(c);
  c = NULL;
  ck_assert_int_eq(coordinator_open(url, &c), DW_OK);
}

static void setup(void) {
  signal(SIGPIPE, SIG_IGN);
  snprintf(dir, sizeof dir, "%s/dw-etcd-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  memset(&etcd, 0, sizeof etcd);
  memset(&node, 0, sizeof node);
  memset(&stranger, 0, sizeof stranger);
  etcd_start(&etcd, dir);
  connect_to("etcd://127.0.0.1:%d", etcd.client_port);
}
static void teardown(void) {
  if (c) c->ops->destroy(c);
  c = NULL;
  daemon_kill9(&node);
  daemon_kill9(&stranger);
  etcd_pause(&etcd, 0);
  etcd_kill9(&etcd);
  env_remove_tree(env_posix(), dir);
}

static int put(const char *key, const char *value, uint64_t lease) {
  struct coord_change change = {.key = key, .value = value, .lease = lease};
  return c->ops->txn(c, NULL, 0, &change, 1, CALL_MS, &done);
}
static struct coord_entries list(void) {
  struct coord_entries l;
  int rc = c->ops->list(c, "/t/", CALL_MS, &l);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  return l;
}
static int64_t revision_of(const char *name, uint64_t *lease) {
  struct coord_entries l = list();
  int64_t r = 0;
  for (size_t i = 0; i < l.count; i++)
    if (strcmp(l.e[i].key, name) == 0) {
      r = l.e[i].revision;
      if (lease) *lease = l.e[i].lease;
    }
  coord_entries_free(&l);
  return r;
}
static uint64_t grant(uint64_t ttl_ms) {
  uint64_t lease = 0, ttl = 0;
  int rc = c->ops->grant(c, ttl_ms, CALL_MS, &lease, &ttl);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_uint_ge(ttl, ttl_ms);
  return lease;
}

START_TEST(keys_come_back_with_values_revisions_and_leases) {
  uint64_t lease = grant(LEASE_MS), seen = 0;
  ck_assert_int_eq(put("/t/a", "{\"x\":\"caf\xc3\xa9\"}", lease), DW_OK);
  ck_assert_int_eq(put("/t/b", "", 0), DW_OK);
  ck_assert_int_eq(put("/u/c", "other", 0), DW_OK);
  struct coord_entries l = list();
  ck_assert_uint_eq(l.count, 2);
  ck_assert_str_eq(l.e[0].key, "a");
  ck_assert_str_eq(l.e[0].value, "{\"x\":\"caf\xc3\xa9\"}");
  ck_assert_uint_eq(l.e[0].lease, lease);
  ck_assert_str_eq(l.e[1].value, "");
  ck_assert_uint_eq(l.e[1].lease, 0);
  ck_assert_int_gt(l.e[1].revision, l.e[0].revision);
  coord_entries_free(&l);
  ck_assert_int_eq(put("/t/a", NULL, 0), DW_OK);
  ck_assert_int_eq(revision_of("a", &seen), 0);
}
END_TEST

START_TEST(a_transaction_is_done_only_if_all_comparisons_hold) {
  uint64_t lease = grant(LEASE_MS), other = grant(LEASE_MS);
  struct coord_change put_a = {.key = "/t/a", .value = "1", .lease = lease};
  struct coord_compare none = {.key = "/t/a"};
  ck_assert_int_eq(c->ops->txn(c, &none, 1, &put_a, 1, CALL_MS, &done), DW_OK);
  ck_assert(done);
  ck_assert_int_eq(c->ops->txn(c, &none, 1, &put_a, 1, CALL_MS, &done), DW_OK);
  ck_assert(!done); /* it exists */
  int64_t rev = revision_of("a", NULL);
  struct coord_compare two[2] = {{.key = "/t/a", .revision = rev}, {.key = "/t/a", .by_lease = true, .lease = other}};
  ck_assert_int_eq(c->ops->txn(c, two, 2, &put_a, 1, CALL_MS, &done), DW_OK);
  ck_assert(!done); /* the lease is another's */
  two[1].lease = lease;
  struct coord_change both[2] = {{.key = "/t/a", .value = "2", .lease = lease}, {.key = "/t/b", .value = "3"}};
  ck_assert_int_eq(c->ops->txn(c, two, 2, both, 2, CALL_MS, &done), DW_OK);
  ck_assert(done);
  ck_assert_int_eq(revision_of("a", NULL), revision_of("b", NULL)); /* at once */
  ck_assert_int_gt(revision_of("a", NULL), rev);
  ck_assert_int_eq(c->ops->txn(c, two, 1, both, 2, CALL_MS, &done), DW_OK);
  ck_assert(!done); /* the revision has moved */
}
END_TEST

START_TEST(keys_go_with_their_lease) {
  uint64_t lease = grant(5000), ttl = 0, began = now_ms(), renewed = began;
  ck_assert_int_eq(put("/t/a", "1", lease), DW_OK);
  while (now_ms() - began < 7000) { /* renewed, it outlives its TTL */
    renewed = now_ms();
    ck_assert_int_eq(c->ops->keepalive(c, lease, CALL_MS, &ttl), DW_OK);
    ck_assert_uint_eq(ttl, 5000);
    poll(NULL, 0, 200);
  }
  ck_assert_int_ne(revision_of("a", NULL), 0);
  AWAIT("the key to go", !revision_of("a", NULL));
  ck_assert_uint_ge(now_ms() - renewed, 4900);
  ck_assert_int_eq(c->ops->keepalive(c, lease, CALL_MS, &ttl), DW_NOT_FOUND);
  ck_assert_int_eq(put("/t/a", "1", lease), DW_NOT_FOUND);
  ck_assert_int_eq(c->ops->revoke(c, lease, CALL_MS), DW_NOT_FOUND);
  lease = grant(LEASE_MS);
  ck_assert_int_eq(put("/t/b", "1", lease), DW_OK);
  ck_assert_int_eq(c->ops->revoke(c, lease, CALL_MS), DW_OK);
  ck_assert_int_eq(revision_of("b", NULL), 0);
}
END_TEST

/* A put changes nothing of a lease's age, a renewal changes nothing but that. */
START_TEST(a_lease_tells_how_long_ago_it_was_renewed) {
  uint64_t began = now_ms(), lease = grant(LEASE_MS), idle = 0, ttl;
  ck_assert_int_eq(put("/t/a", "1", lease), DW_OK);
  int64_t revision = revision_of("a", NULL);
  AWAIT("the lease to age", c->ops->age(c, lease, CALL_MS, &idle) == DW_OK && idle);
  ck_assert_uint_eq(idle % 1000, 0);
  ck_assert_uint_le(idle, now_ms() - began);
  const uint64_t renewed = now_ms();
  ck_assert_int_eq(c->ops->keepalive(c, lease, CALL_MS, &ttl), DW_OK);
  ck_assert_int_eq(c->ops->age(c, lease, CALL_MS, &idle), DW_OK);
  ck_assert_uint_le(idle, now_ms() - renewed);
  ck_assert_int_eq(revision_of("a", NULL), revision);
  ck_assert_int_eq(c->ops->revoke(c, lease, CALL_MS), DW_OK);
  ck_assert_int_eq(c->ops->age(c, lease, CALL_MS, &idle), DW_NOT_FOUND);
  struct coord_survey s;
  ck_assert_int_eq(c->ops->survey(c, CALL_MS, &s), DW_OK);
  ck_assert(s.never_compacted && !s.full && s.used_bytes > 0);
}
END_TEST

START_TEST(an_endpoint_that_is_dead_is_passed_over) {
  connect_to("etcd://127.0.0.1:%d,127.0.0.1:%d", test_pick_port());
  ck_assert_int_eq(put("/t/a", "1", 0), DW_OK);
  etcd_kill9(&etcd);
  ck_assert_int_eq(put("/t/a", "1", 0), DW_IO);
  ck_assert(strstr(dw_last_error(), "127.0.0.1") != NULL);
  etcd_start(&etcd, dir);
  ck_assert_int_eq(put("/t/a", "2", 0), DW_OK);
}
END_TEST

/* Some other service at one of the addresses, content with whatever it is sent. */
static void *answer_anything(void *arg) {
  static const char ok[] = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";
  char asked[4096];
  for (int fd; (fd = accept(*(int *)arg, NULL, NULL)) >= 0; close(fd))
    if (recv(fd, asked, sizeof asked, 0) > 0) (void)!send(fd, ok, sizeof ok - 1, MSG_NOSIGNAL);
  return NULL;
}

START_TEST(an_endpoint_that_is_no_etcd_is_left_for_the_next_one) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t n = sizeof at;
  pthread_t thread;
  int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  ck_assert(bind(fd, (struct sockaddr *)&at, n) == 0 && listen(fd, 16) == 0);
  ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&at, &n), 0);
  pthread_create(&thread, NULL, answer_anything, &fd);
  connect_to("etcd://127.0.0.1:%d,127.0.0.1:%d", ntohs(at.sin_port));
  ck_assert_int_eq(put("/t/a", "1", 0), DW_CORRUPT);
  ck_assert_int_eq(put("/t/a", "1", 0), DW_OK);
  shutdown(fd, SHUT_RDWR);
  pthread_join(thread, NULL);
  close(fd);
}
END_TEST

START_TEST(an_etcd_that_hangs_costs_no_more_than_the_time_out) {
  ck_assert_int_eq(put("/t/a", "1", 0), DW_OK);
  etcd_pause(&etcd, 1);
  uint64_t began = now_ms(), lease, ttl;
  struct coord_change change = {.key = "/t/a", .value = "2"};
  ck_assert_int_eq(c->ops->txn(c, NULL, 0, &change, 1, 300, &done), DW_TIMEOUT);
  ck_assert_uint_ge(now_ms() - began, 290);
  ck_assert_uint_lt(now_ms() - began, 10000);
  ck_assert_int_eq(c->ops->grant(c, 5000, 200, &lease, &ttl), DW_TIMEOUT);
  etcd_pause(&etcd, 0);
  ck_assert_int_eq(put("/t/a", "3", 0), DW_OK);
}
END_TEST

START_TEST(too_many_keys_are_refused_not_cut) {
  char key[40];
  for (int i = 0; i < (int)COORD_ENTRIES; i++) {
    snprintf(key, sizeof key, "/t/%04d", i);
    ck_assert_int_eq(put(key, "x", 0), DW_OK);
  }
  struct coord_entries l = list();
  ck_assert_uint_eq(l.count, COORD_ENTRIES);
  coord_entries_free(&l);
  ck_assert_int_eq(put("/t/more", "x", 0), DW_OK);
  ck_assert_int_eq(c->ops->list(c, "/t/", CALL_MS, &l), DW_CORRUPT);
  coord_entries_free(&l);
}
END_TEST

static bool status_has(const struct daemon_proc *d, const char *text) {
  char reply[20000];
  resp_once(d->resp_port, reply, sizeof reply, "DW.STATUS");
  return strstr(reply, text) != NULL;
}
static bool opened_as(const char *role) {
  char quoted[40];
  snprintf(quoted, sizeof quoted, "\"role\":\"%s\"", role);
  return status_has(&node, quoted);
}

static void lone_node(struct daemon_proc *d, const char *cluster, unsigned lease_ms) {
  d->exe = "dabbawal-primary";
  snprintf(d->data, sizeof d->data, "%s/%s", dir, d == &node ? "n1" : "n2");
  d->flag_count = 0;
  daemon_add_flag(d, "--node-id=1");
  daemon_add_flag(d, "--peers=127.0.0.1:%d", test_pick_port()); /* nobody is there */
  daemon_add_flag(d, "--coordinator=etcd://127.0.0.1:%d", etcd.client_port);
  daemon_add_flag(d, "--cluster-name=%s", cluster);
  daemon_add_flag(d, "--lease-ttl-ms=%u", lease_ms);
}
static void only_node(unsigned lease_ms) {
  lone_node(&node, "shop", lease_ms);
}

/* Stopping it steps down, which it notes, so it opens as a follower. */
START_TEST(a_primary_that_was_stopped_and_started_leads_again_well_within_a_lease) {
  char line[1000];
  only_node(300000);
  daemon_start(&node);
  AWAIT("it leads", opened_as("primary"));
  ck_assert_int_eq(daemon_stop(&node), 0);
  daemon_start(&node);
  AWAIT("it leads again", opened_as("primary"));
  ck_assert_int_eq(daemon_stop(&node), 0); /* all lines are written then */
  snprintf(line, sizeof line, "%s/audit.log", node.data);
  FILE *f = fopen(line, "r");
  ck_assert_ptr_nonnull(f);
  while (fgets(line, sizeof line, f)) ck_assert_msg(!strstr(line, "fenced"), "%s", line); /* nobody was */
  fclose(f);
}
END_TEST

/* A first primary records its epoch after it has opened. Until then, its next start counts as the first one. */
static bool epoch_is_recorded(void) {
  struct coord_entries l;
  bool recorded = false;
  ck_assert_int_eq(c->ops->list(c, "/dabbawal/shop/", CALL_MS, &l), DW_OK);
  for (size_t i = 0; i < l.count; i++)
    recorded |= strcmp(l.e[i].key, "epoch") == 0 && !strstr(l.e[i].value, "\"epoch\":\"0\"");
  coord_entries_free(&l);
  return recorded;
}

/* The record still names it. What a restart finds is no more than what the restart before made: an empty follower. */
START_TEST(a_primary_whose_directory_was_emptied_begins_no_second_cluster_however_often_it_starts) {
  char reply[200];
  only_node(LEASE_MS);
  daemon_start(&node);
  AWAIT("it leads", opened_as("primary"));
  resp_once(node.resp_port, reply, sizeof reply, "SET k v");
  ck_assert_str_eq(reply, "+OK");
  AWAIT("the record", epoch_is_recorded());
  daemon_kill9(&node);
  daemon_start(&node);
  AWAIT("with its data it comes back", opened_as("primary"));
  daemon_kill9(&node);
  ck_assert_int_eq(env_remove_tree(env_posix(), node.data), DW_OK);
  for (int i = 0; i < 3; i++) {
    daemon_start(&node);
    ck_assert_msg(opened_as("follower"), "start %d", i);
    daemon_kill9(&node);
  }
}
END_TEST

static int release_name(void) {
  char url[80], command[] = "release", name[] = "--cluster-name=shop";
  snprintf(url, sizeof url, "--coordinator=etcd://127.0.0.1:%d", etcd.client_port);
  return cli_run("release", 3, (char *[]){command, url, name, NULL});
}

START_TEST(a_name_is_one_cluster_s_until_it_is_released) {
  only_node(LEASE_MS);
  daemon_start(&node);
  AWAIT("it leads", opened_as("primary"));
  lone_node(&stranger, "test", LEASE_MS);
  daemon_start(&stranger);
  AWAIT("so does the other one", status_has(&stranger, "\"state\":\"leading\""));
  ck_assert_int_eq(daemon_stop(&stranger), 0);
  lone_node(&stranger, "shop", LEASE_MS);
  daemon_start(&stranger);
  AWAIT("it is told", status_has(&stranger, "\"stranger\":true"));
  ck_assert(status_has(&stranger, "\"role\":\"follower\"") && status_has(&stranger, "--data"));
  ck_assert_int_eq(release_name(), EXIT_RUNTIME); /* it is in use */
  ck_assert(status_has(&node, "\"stranger\":false") && status_has(&node, "\"state\":\"leading\""));
  ck_assert_int_eq(daemon_stop(&node), 0);
  ck_assert(status_has(&stranger, "\"stranger\":true"));
  const struct coord_compare absent = {.key = "/dabbawal/shop/regions"};
  ck_assert_int_eq(put(absent.key, "{}", 0), DW_OK);
  ck_assert_int_eq(release_name(), EXIT_OK);
  ck_assert_int_eq(c->ops->txn(c, &absent, 1, &(struct coord_change){.key = absent.key}, 1, CALL_MS, &done), DW_OK);
  ck_assert_msg(done, "the next cluster would inherit the record of the regions");
  AWAIT("the name is its own", status_has(&stranger, "\"state\":\"leading\""));
  daemon_start(&node);
  AWAIT("and no more the first one's", status_has(&node, "\"stranger\":true"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("etcd");
  TCase *t = tcase_create("etcd");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, keys_come_back_with_values_revisions_and_leases);
  tcase_add_test(t, a_transaction_is_done_only_if_all_comparisons_hold);
  tcase_add_test(t, keys_go_with_their_lease);
  tcase_add_test(t, a_lease_tells_how_long_ago_it_was_renewed);
  tcase_add_test(t, an_endpoint_that_is_dead_is_passed_over);
  tcase_add_test(t, an_endpoint_that_is_no_etcd_is_left_for_the_next_one);
  tcase_add_test(t, an_etcd_that_hangs_costs_no_more_than_the_time_out);
  tcase_add_test(t, too_many_keys_are_refused_not_cut);
  tcase_add_test(t, a_primary_that_was_stopped_and_started_leads_again_well_within_a_lease);
  tcase_add_test(t, a_primary_whose_directory_was_emptied_begins_no_second_cluster_however_often_it_starts);
  tcase_add_test(t, a_name_is_one_cluster_s_until_it_is_released);
  suite_add_tcase(s, t);
  return check_main(s);
}
