/* The `bounded` and `script` merge rules, with real clusters and links on loopback. */
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "dabbawal_links.h"
#include "dabbawal_merge.h"
#include "engine/admission/admission_run.h"
#include "engine/conditional/long_write.h"
#include "engine/core/internal.h"
#include "replication/archive/backup/restore.h"
#include "replication/server/resp/server.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/has_lua.h"
#include "tests/support/resp_talk.h"

#define OK(x) ck_assert_msg((x) == DW_OK, "%s: %s", #x, dw_last_error())
#define STOCK "stock:tea"

struct region {
  const char *name;
  struct cluster cluster;
  dw_engine *e; /* the primary */
  struct resp_server *server;
  char address[32];
  int fd;
};

static struct region regions[3], *const A = regions, *const B = regions + 1, *const C = regions + 2;
static unsigned regions_n;

static void serve(struct region *r, struct cluster_node *primary) {
  r->e = primary->e;
  OK(resp_server_start(r->e, &(struct resp_options){.listen = r->address, .threads = 1}, &r->server));
  snprintf(r->address, sizeof r->address, "127.0.0.1:%u", resp_server_port(r->server));
  r->fd = talk_connect(resp_server_port(r->server));
}

static void stop_serving(struct region *r) {
  close(r->fd);
  resp_server_stop(r->server);
}

static void set_links(int (*change)(dw_engine *, const dw_write_options *, const char *), struct region *r) {
  for (unsigned i = 0; i < regions_n; i++)
    if (&regions[i] != r) OK(change(r->e, NULL, regions[i].name));
}

static int add_link(dw_engine *e, const dw_write_options *options, const char *name) {
  return dw_link_add(e, options, name, &(dw_link_options){.remotes = regions[name[0] - 'a'].address});
}

static void open_region(struct region *r) {
  cluster_init(&r->cluster);
  node_open(&r->cluster.node[0]);
  snprintf(r->address, sizeof r->address, "127.0.0.1:0");
  serve(r, &r->cluster.node[0]);
  OK(dw_upgrade_finish(r->e, NULL));
  OK(dw_merge_set_name(r->e, r->name));
  OK(dw_merge_set_rule(r->e, "stock:", 6, "bounded", 0));
  OK(dw_merge_set_rule(r->e, "cart:", 5, "script:a", 0));
}

static bool shows(struct region *r, const char *key, const char *value) {
  for (unsigned i = 0; i < CLUSTER_NODES; i++)
    if (r->cluster.node[i].e == r->e) return strcmp(node_get(&r->cluster.node[i], NULL, key), value) == 0;
  return false;
}

static void await_everywhere(const char *key, const char *value) {
  for (unsigned i = 0; i < regions_n; i++) AWAIT(value, shows(&regions[i], key, value));
}

static void put(struct region *r, const char *key, const char *value) {
  OK(dw_put(r->e, NULL, key, strlen(key), value, strlen(value), NULL));
}

/* Returns when each cluster has everything that the others had written. */
static void await_exchange(void) {
  static unsigned round;
  char text[16];
  snprintf(text, sizeof text, "%u", ++round);
  for (unsigned i = 0; i < regions_n; i++) put(&regions[i], regions[i].name, text);
  for (unsigned i = 0; i < regions_n; i++) await_everywhere(regions[i].name, text);
}

static void begin(unsigned n) {
  static const char *const names[] = {"a", "b", "c"};
  for (regions_n = 0; regions_n < n; regions_n++) {
    regions[regions_n].name = names[regions_n];
    open_region(&regions[regions_n]);
  }
  for (unsigned i = 0; i < n; i++) set_links(add_link, &regions[i]);
  await_exchange();
}

static void end(void) {
  for (unsigned i = 0; i < regions_n; i++) stop_serving(&regions[i]);
  for (unsigned i = 0; i < regions_n; i++) cluster_free(&regions[i].cluster);
}

static void cut(void) {
  for (unsigned i = 0; i < regions_n; i++) set_links(dw_link_pause, &regions[i]);
}

static void reconnect(void) {
  for (unsigned i = 0; i < regions_n; i++) set_links(dw_link_resume, &regions[i]);
}

/* ---- bounded --------------------------------------------------------------------------------------- */

static int add(struct region *r, int64_t delta) {
  return dw_add(r->e, NULL, STOCK, strlen(STOCK), delta, NULL, NULL, NULL);
}

static int64_t share(struct region *r) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  return dw_merge_shares(r->e, 0, STOCK, strlen(STOCK), shares, &n) == DW_OK ? shares[0].amount : -1;
}

START_TEST(clusters_that_are_cut_off_sell_exactly_the_stock) {
  unsigned sold = 0;
  begin(3);
  OK(add(A, 90));
  AWAIT("shares everywhere", share(B) >= 15 && share(C) >= 15);
  await_exchange();
  await_exchange();
  cut();
  for (unsigned i = 0; i < regions_n; i++)
    while (sold < 200 && add(&regions[i], -1) == DW_OK) sold++;
  ck_assert(sold > 30 && sold <= 90);
  reconnect();
  AWAIT("the rest", sold == 90 || (sold += add(C, -1) == DW_OK) == 90);
  await_everywhere(STOCK, "0");
  for (unsigned i = 0; i < regions_n; i++) ck_assert_int_eq(add(&regions[i], -1), DW_CONFLICT);
  talk(B->fd, "DEL " STOCK "\r\n", ":1\r\n");
  await_everywhere(STOCK, "DW_NOT_FOUND");
}
END_TEST

START_TEST(a_sale_that_is_larger_than_the_share_gathers_the_stock) {
  char reply[512];
  begin(2);
  talk(A->fd, "DW.SHARES " STOCK "\r\nINCRBY " STOCK " 10\r\n", "*0\r\n:10\r\n");
  AWAIT("an even share", share(B) == 5);
  talk(B->fd, "DW.SHARES " STOCK "\r\n", "*2\r\n*3\r\n$1\r\nb\r\n:5\r\n:0\r\n*3\r\n$1\r\na\r\n:5\r\n:0\r\n");
  OK(dw_link_pause(A->e, NULL, "b"));
  talk_send(B->fd, "DECRBY " STOCK " 9\r\n");
  talk_reply(B->fd, reply, sizeof reply);
  ck_assert_msg(strstr(reply, "-CONFLICT") && strstr(reply, "5 of 10"), "%s", reply);
  OK(dw_link_resume(A->e, NULL, "b"));
  AWAIT("the requested stock", share(B) == 9);
  talk(B->fd, "DECRBY " STOCK " 9\r\n", ":1\r\n");
  await_everywhere(STOCK, "1");
  ck_assert_int_eq(dw_put(A->e, NULL, STOCK, strlen(STOCK), "50", 2, NULL), DW_UNSUPPORTED);
  talk_send(A->fd, "DW.SHARES cart:1\r\n");
  talk_reply(A->fd, reply, sizeof reply);
  ck_assert_msg(strstr(reply, "has no shares"), "%s", reply);
}
END_TEST

START_TEST(sales_and_moves_wait_for_the_follower_of_an_async_cluster) {
  struct cluster_node *primary = &A->cluster.node[0], *follower = &A->cluster.node[1];
  dw_status status;
  dw_lsn lsn;
  begin(2);
  node_follow(follower, primary);
  node_open(follower);
  await_streaming(primary, 1);
  node_close(follower);
  await_streaming(primary, 0);
  OK(add(A, 10));
  await_everywhere(STOCK, "10");
  ck_assert_int_eq(add(A, -1), DW_NOT_ENOUGH_FOLLOWERS);
  await_exchange();
  ck_assert_int_eq(share(B), 0);
  node_open(follower);
  AWAIT("the move", share(B) == 5);
  OK(dw_add(A->e, NULL, STOCK, strlen(STOCK), -1, NULL, NULL, &lsn));
  node_status(follower, &status);
  ck_assert_uint_ge(status.durable_lsn, lsn);
  talk(A->fd, "DW.POLICY SET PREFIX stock: mode=async\r\n", "+OK\r\n");
  node_close(follower);
  await_streaming(primary, 0);
  ck_assert_int_eq(add(A, -1), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_int_eq(dw_merge_set_rule(A->e, "h:", 2, "home:a", 0), DW_OK);
  ck_assert_int_eq(dw_merge_set_rule(A->e, "h:", 2, "home:b", 0), DW_NOT_ENOUGH_FOLLOWERS);
}
END_TEST

static void restore(struct region *r, const char *url, struct cluster_node *to) {
  struct restore_options options = {
      .cluster = r->e->node.cluster_id, .node_id = to->opt.node_id, .target = {.kind = TIMELINE_TO_END}};
  struct restore_report report;
  struct bucket *bucket;
  stop_serving(r);
  node_close(&r->cluster.node[0]);
  node_wipe(to);
  OK(bucket_open(env_posix(), url, &bucket));
  OK(restore_run(env_posix(), bucket, to->dir, &options, &report));
  bucket_close(bucket);
  node_open(to);
  serve(r, to);
}

START_TEST(a_restored_cluster_does_not_sell_its_share_again) {
  char url[400];
  begin(3);
  OK(add(A, 90));
  AWAIT("shares everywhere", share(B) >= 15 && share(C) >= 15);
  await_exchange();
  snprintf(url, sizeof url, "file://%s/archive", A->cluster.root);
  set_links(dw_link_pause, A);
  OK(dw_backup(A->e, url, NULL, NULL));
  set_links(dw_link_resume, A);
  OK(add(A, -10));
  await_everywhere(STOCK, "80");
  set_links(dw_link_pause, C);
  restore(A, url, &A->cluster.node[0]);
  ck_assert(shows(A, STOCK, "90") && share(A) > 0);
  ck_assert_int_eq(add(A, -1), DW_CONFLICT);
  dw_merge_status restored;
  OK(dw_merge_get_status(A->e, &restored));
  OK(dw_merge_replace(B->e, restored.name, restored.incarnation));
  set_links(dw_link_resume, A);
  await_everywhere(STOCK, "80");
  ck_assert_int_eq(add(A, -1), DW_CONFLICT); /* c has not seen the restored cluster yet */
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "restored"));
  set_links(dw_link_resume, C);
  AWAIT("a sale", add(A, -1) == DW_OK);
  await_everywhere(STOCK, "79");
}
END_TEST

/* ---- script ---------------------------------------------------------------------------------------- */

static void conflict(const char *key, const char *in_a, const char *in_b) {
  cut();
  put(A, key, in_a);
  put(B, key, in_b);
  reconnect();
  await_exchange();
}

/* Its result differs each time, so a loop would never end. */
static int count_calls(void *arg, const dw_merge_conflict *c, dw_merge_version *result) {
  static char text[64];
  const unsigned call = atomic_fetch_add((atomic_uint *)arg, 1) + 1;
  const int n = snprintf(text, sizeof text, "call %u: %zu versions, %zu bytes", call, c->count,
                         c->versions[0].value.size + c->versions[1].value.size);
  result->value = (dw_bytes){text, (size_t)n};
  return DW_OK;
}

START_TEST(only_the_designated_cluster_runs_the_resolver_and_only_once) {
  static atomic_uint calls[2];
  begin(2);
  OK(dw_merge_set_resolver(A->e, NULL, NULL));
  OK(dw_merge_set_resolver(B->e, count_calls, &calls[1]));
  conflict("cart:1", "tea", "rice");
  AWAIT("one value", shows(A, "cart:1", "tea") == shows(B, "cart:1", "tea"));
  OK(dw_merge_set_resolver(A->e, count_calls, &calls[0]));
  await_everywhere("cart:1", "call 1: 2 versions, 7 bytes");
  put(B, "cart:1", "no conflict");
  await_everywhere("cart:1", "no conflict");
  await_exchange();
  ck_assert(calls[0] == 1 && calls[1] == 0);
}
END_TEST

START_TEST(a_lua_resolver_merges_and_a_broken_one_loses_nothing) {
  char reply[512];
  begin(2);
  if (!has_lua()) return;
  talk_send(A->fd, "DW.RESOLVER SET cart: 'return +'\r\n");
  talk_reply(A->fd, reply, sizeof reply);
  ck_assert_msg(strstr(reply, "the script failed"), "%s", reply);
  talk(A->fd, "DW.RESOLVER SET cart: \"table.sort(ARGV) return KEYS[1] .. '=' .. table.concat(ARGV, '+')\"\r\n",
       "+OK\r\n");
  conflict("cart:1", "tea", "rice");
  await_everywhere("cart:1", "cart:1=rice+tea");
  talk(A->fd, "DW.RESOLVER SET cart:x \"return redis.call('GET', 'a')\"\r\n", "+OK\r\n");
  conflict("cart:x", "2", "3");
  await_log(&A->cluster.node[0], "a resolver cannot run commands");
  talk(A->fd, "DW.RESOLVER SET cart:x 'return ARGV[1] + ARGV[2]'\r\n", "+OK\r\n");
  await_everywhere("cart:x", "5");
  talk(A->fd, "DW.RESOLVER SET cart:x \"return redis.status_reply('DELETE')\"\r\n", "+OK\r\n");
  conflict("cart:x", "2", "3");
  await_everywhere("cart:x", "DW_NOT_FOUND");
  talk(A->fd, "DW.RESOLVER REMOVE cart:\r\nDW.RESOLVER LIST\r\n",
       "+OK\r\n*2\r\n$6\r\ncart:x\r\n$35\r\nreturn redis.status_reply('DELETE')\r\n");
}
END_TEST

/* Adds to the cost of A's pretended bulk writes in flight. Returns when admission control was last asked. */
static uint64_t pretend_bulk_writes(uint64_t cost) {
  pthread_mutex_lock(&A->e->mu);
  struct admission *a = &A->e->admission;
  a->total += cost;
  a->in_flight[PRIORITY_BULK] += cost;
  const uint64_t asked_ns = a->now_ns;
  pthread_mutex_unlock(&A->e->mu);
  return asked_ns;
}

START_TEST(under_overload_a_link_waits_and_loses_nothing) {
  const uint64_t flood = 1ull << 40;
  begin(2);
  pretend_bulk_writes(flood);
  engine_set_overload_target(A->e, 60000);
  put(B, "b", "late");
  for (int i = 0; i < 5; i++) {
    const uint64_t asked_ns = pretend_bulk_writes(0);
    AWAIT("the link to ask", pretend_bulk_writes(0) > asked_ns);
  }
  ck_assert(!shows(A, "b", "late") && !engine_overloaded(A->e));
  pretend_bulk_writes(-flood);
  await_everywhere("b", "late");
}
END_TEST

START_TEST(a_large_batch_with_a_sale_and_a_token_gets_its_records_on_a_worker) {
  dw_batch *batch = dw_batch_create();
  dw_token token;
  char key[16];
  begin(2);
  OK(dw_add(A->e, NULL, STOCK, strlen(STOCK), 100, NULL, NULL, NULL));
  for (unsigned i = 0; i < 3000; i++) OK(dw_batch_put(batch, key, (size_t)sprintf(key, "order:%u", i), "paid", 4));
  OK(dw_batch_put_for(batch, "order:lease", 11, "held", 4, 3600000));
  OK(dw_batch_add(batch, STOCK, strlen(STOCK), -1, NULL));
  OK(dw_token_make(&token));
  OK(dw_batch_token(batch, &token));
  for (int attempt = 0; attempt < 2; attempt++) OK(dw_write(A->e, NULL, batch, NULL));
  dw_batch_destroy(batch);
  ck_assert_uint_ge(long_write_stats_get(A->e).started, 1);
  await_everywhere(key, "paid");
  await_everywhere(STOCK, "99");
  await_everywhere("order:lease", "held");
  put(B, key, "shipped");
  await_everywhere(key, "shipped");
}
END_TEST

int main(void) {
  Suite *s = suite_create("links_rules");
  TCase *t = tcase_create("links_rules");
  tcase_set_timeout(t, 200);
  tcase_add_checked_fixture(t, NULL, end);
  tcase_add_test(t, clusters_that_are_cut_off_sell_exactly_the_stock);
  tcase_add_test(t, a_sale_that_is_larger_than_the_share_gathers_the_stock);
  tcase_add_test(t, sales_and_moves_wait_for_the_follower_of_an_async_cluster);
  tcase_add_test(t, a_restored_cluster_does_not_sell_its_share_again);
  tcase_add_test(t, only_the_designated_cluster_runs_the_resolver_and_only_once);
  tcase_add_test(t, a_lua_resolver_merges_and_a_broken_one_loses_nothing);
  tcase_add_test(t, under_overload_a_link_waits_and_loses_nothing);
  tcase_add_test(t, a_large_batch_with_a_sale_and_a_token_gets_its_records_on_a_worker);
  suite_add_tcase(s, t);
  return check_main(s);
}
