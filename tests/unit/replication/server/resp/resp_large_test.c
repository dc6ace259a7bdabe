/* Tests reads of large values alongside other commands. The tests block RocksDB's read for as long as they need. */
#include <dlfcn.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "replication/server/resp/server.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/resp_talk.h"

#define BIG ((size_t)1 << 20)

static struct cluster cluster;
static struct resp_server *server;
static int one, other;
static atomic_bool held, hold_files, filing, hold_batch;
static atomic_int waiting, seen;

/* In place of RocksDB's. */
void *rocksdb_get_pinned(void *db, const void *options, const char *key, size_t n, char **err);
void *rocksdb_get_pinned(void *db, const void *options, const char *key, size_t n, char **err) {
  void *(*real)(void *, const void *, const char *, size_t, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_get_pinned");
  void *found = real(db, options, key, n, err);
  if (n == 4 && memcmp(key + 1, "big", 3) == 0) {
    atomic_fetch_add(&waiting, 1);
    atomic_fetch_add(&seen, 1);
    AWAIT("the test", !atomic_load(&held));
    atomic_fetch_sub(&waiting, 1);
  }
  return found;
}

/* Likewise: the store's files are being written as long as a test wants. */
void rocksdb_sstfilewriter_finish(void *writer, char **err);
void rocksdb_sstfilewriter_finish(void *writer, char **err) {
  void (*real)(void *, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_sstfilewriter_finish");
  if (atomic_load(&hold_files)) {
    atomic_store(&filing, true);
    AWAIT("the test", !atomic_load(&hold_files));
  }
  real(writer, err);
}

/* A worker that has built a large batch releases the command's pages with this call. */
int madvise(void *start, size_t n, int advice) {
  AWAIT("the test", advice != MADV_DONTNEED || !atomic_load(&hold_batch));
  return (int)syscall(SYS_madvise, start, n, advice);
}

static void start(void) {
  atomic_store(&filing, false);
  atomic_store(&seen, 0);
  struct resp_options options = {.listen = "127.0.0.1:0", .threads = 1};
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &options, &server), DW_OK);
  one = talk_connect(resp_server_port(server));
  other = talk_connect(resp_server_port(server));
}

static void stop(void) {
  close(one);
  close(other);
  resp_server_stop(server);
}

/* The value is in the store's files, and the node has been started anew since. */
static void setup(void) {
  cluster_init(&cluster);
  cluster.node[0].opt.durability = DW_DURABILITY_OS;
  cluster.node[0].opt.ack_timeout_ms = 120000;
  cluster.node[0].opt.memtable_bytes = 2 * BIG; /* two large values, and the store has to write files */
  node_open(&cluster.node[0]);
  char *value = malloc(BIG + 1);
  ck_assert_ptr_nonnull(value);
  memset(value, 'v', BIG);
  value[BIG] = 0;
  node_put(&cluster.node[0], "big", value);
  node_put(&cluster.node[0], "small", "1");
  free(value);
  node_close(&cluster.node[0]);
  node_open(&cluster.node[0]);
  start();
}

static void teardown(void) {
  atomic_store(&held, false);
  atomic_store(&hold_files, false);
  atomic_store(&hold_batch, false);
  stop();
  cluster_free(&cluster);
}

static void expect_big(int fd) {
  char *value = malloc(BIG + 1);
  ck_assert_ptr_nonnull(value);
  memset(value, 'v', BIG);
  value[BIG] = 0;
  talk_expect(fd, "$1048576\r\n");
  talk_expect(fd, value);
  talk_expect(fd, "\r\n");
  free(value);
}

START_TEST(nobody_waits_for_a_large_value_of_others) {
  static const char *const commands[] = {
      "GET big\r\n", "MGET small big none\r\n", "STRLEN big\r\n",       "EXISTS big\r\n",     "TYPE big\r\n",
      "TTL big\r\n", "OBJECT ENCODING big\r\n", "MEMORY USAGE big\r\n", "OBJECT FREQ big\r\n"};
  atomic_store(&held, true);
  talk_send(one, commands[_i]);
  AWAIT("the read", atomic_load(&waiting) == 1);
  talk(other, "PING\r\nGET small\r\nSET small 2\r\nGET small\r\n", "+PONG\r\n$1\r\n1\r\n+OK\r\n$1\r\n2\r\n");
  atomic_store(&held, false);
  switch (_i) {
  case 0: expect_big(one); break;
  case 1:
    talk_expect(one, "*3\r\n$1\r\n2\r\n"); /* all at one point, so it was read again */
    expect_big(one);
    talk_expect(one, "$-1\r\n");
    break;
  case 2: talk_expect(one, ":1048576\r\n"); break;
  case 3: talk_expect(one, ":1\r\n"); break;
  case 4: talk_expect(one, "+string\r\n"); break;
  case 6: talk_expect(one, "$3\r\nraw\r\n"); break;
  case 7: talk_expect(one, ":1048579\r\n"); break;
  case 8:
    talk_expect(one,
                "-ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when "
                "switching between policies at runtime LRU and LFU data will take some time to adjust.\r\n");
    break;
  default: talk_expect(one, ":-1\r\n"); break;
  }
  talk(one, "PING\r\n", "+PONG\r\n");
}
END_TEST

/* Look and write are one step, although others go on between them: of two that meet either may come first. */
START_TEST(nobody_waits_for_a_look_at_a_large_value_but_who_asked_for_it) {
  static const struct {
    const char *say, *hear;
  } rows[] = {{"DEL small big none\r\n", ":2\r\n"}, {"SETNX big x\r\n", ":0\r\n"}, {"SET big x XX\r\n", "+OK\r\n"}};
  int writer = talk_connect(resp_server_port(server));
  char reply[100] = "", now[100] = "";
  atomic_store(&held, true);
  talk_send(one, rows[_i].say);
  AWAIT("the look", atomic_load(&waiting) == 1);
  talk(other, "PING\r\nSET another 2\r\nGET another\r\nDEL another\r\n", "+PONG\r\n+OK\r\n$1\r\n2\r\n:1\r\n");
  talk_send(writer, "SET big z XX\r\n");
  talk(other, "PING\r\n", "+PONG\r\n");
  atomic_store(&held, false);
  talk_expect(one, rows[_i].hear);
  talk_reply(writer, reply, sizeof reply);
  ck_assert(strcmp(reply, "+OK\r\n") == 0 || (_i == 0 && strcmp(reply, "$-1\r\n") == 0));
  talk_send(one, "GET big\r\n");
  talk_reply(one, now, sizeof now);
  ck_assert_msg(_i == 0 ? strcmp(now, "$-1\r\n") == 0 : strstr(now, "\nz\r") || (_i == 2 && strstr(now, "\nx\r")), "%s",
                now);
  close(writer);
}
END_TEST

static void send_large_set(int fd, const char *key) {
  char head[64], *value = calloc(1, BIG);
  ck_assert_ptr_nonnull(value);
  snprintf(head, sizeof head, "*4\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$1048576\r\n", strlen(key), key);
  talk_send(fd, head);
  talk_send_n(fd, value, BIG);
  free(value);
}

/* Until it has no room for another large value before a file is written. */
static void fill_the_store(void) {
  atomic_store(&hold_files, true);
  for (int i = 0; i < 2; i++) {
    send_large_set(other, "another");
    talk(other, "\r\n$7\r\nKEEPTTL\r\n", "+OK\r\n");
  }
  AWAIT("a file, of the first one", atomic_load(&filing));
}

/* The first write of an epoch goes to RocksDB at once, which takes until nobody reads any more. */
static void first_of_the_epoch(void) {
  const dw_batch large = {.body.len = DW_MAX_BATCH_BYTES};
  talk(other, "SET small 1\r\nSET small 2\r\n", "+OK\r\n+OK\r\n");
  AWAIT("the store to have done so", engine_takes_now(cluster.node[0].e, &large));
}

START_TEST(nobody_waits_for_a_large_write_that_has_looked_and_waits_for_the_store) {
  first_of_the_epoch();
  fill_the_store();
  send_large_set(one, "big");
  talk_send(one, "\r\n$2\r\nXX\r\n");
  AWAIT("the look", atomic_load(&seen) > 0);
  for (int i = 0; i < 20; i++) talk(other, "PING\r\nGET small\r\n", "+PONG\r\n$1\r\n2\r\n");
  atomic_store(&hold_files, false);
  talk_expect(one, "+OK\r\n");
}
END_TEST

START_TEST(nobody_waits_for_a_transaction_that_reads_large_values) {
  atomic_store(&held, true);
  talk(one, "MULTI\r\nGET small\r\nGET big\r\nPING\r\nMEMORY USAGE big\r\n",
       "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
  talk_send(one, "EXEC\r\nPING\r\n");
  AWAIT("the read", atomic_load(&waiting) == 1);
  talk(other, "PING\r\nSET small 2\r\nGET small\r\n", "+PONG\r\n+OK\r\n$1\r\n2\r\n");
  atomic_store(&held, false);
  talk_expect(one, "*4\r\n$1\r\n2\r\n"); /* all at one point, so it was read again */
  expect_big(one);
  talk_expect(one, "+PONG\r\n:1048579\r\n+PONG\r\n");
}
END_TEST

START_TEST(a_transaction_is_one_step_although_others_go_on_meanwhile) {
  int writer = talk_connect(resp_server_port(server));
  atomic_store(&held, true);
  talk(one, "MULTI\r\nSTRLEN big\r\nSET small seen\r\nDEL big\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
  talk_send(one, "EXEC\r\n");
  AWAIT("the look", atomic_load(&waiting) == 1);
  talk(other, "PING\r\nSET another 2\r\nGET another\r\n", "+PONG\r\n+OK\r\n$1\r\n2\r\n");
  talk(writer, "SET small before GET\r\nGET small\r\n", "$1\r\n1\r\n$6\r\nbefore\r\n");
  atomic_store(&held, false);
  talk_expect(one, "*3\r\n:1048576\r\n+OK\r\n:1\r\n");
  talk(one, "MGET big small\r\n", "*2\r\n$-1\r\n$4\r\nseen\r\n");
  close(writer);
}
END_TEST

START_TEST(a_transaction_that_waits_for_the_store_hears_at_once_that_the_node_is_no_primary_any_more) {
  first_of_the_epoch();
  fill_the_store();
  talk(one, "MULTI\r\nSTRLEN big\r\n", "+OK\r\n+QUEUED\r\n");
  send_large_set(one, "new");
  talk(one, "\r\n$7\r\nKEEPTTL\r\n", "+QUEUED\r\n");
  talk_send(one, "EXEC\r\n");
  AWAIT("the look", atomic_load(&seen) == 1);
  ck_assert_int_eq(dw_follow(cluster.node[0].e, NULL), DW_OK);
  char reply[200] = "";
  talk_reply(one, reply, sizeof reply);
  ck_assert_msg(strncmp(reply, "-FENCED ", 8) == 0 || strncmp(reply, "-READONLY ", 10) == 0, "%s", reply);
}
END_TEST

static void *grow_and_shrink(void *stop) {
  char value[30001] = "";
  memset(value, 'w', sizeof value - 1);
  for (int i = 0; !atomic_load((atomic_bool *)stop); i++) node_put(&cluster.node[0], "small", i % 6 ? "1" : value);
  return NULL;
}

/* In the end it is decided in the log's order, where it may find a larger value than it has made room for. */
START_TEST(a_transaction_is_done_once_although_a_value_grows_meanwhile) {
  enum { TIMES = 300 };
  static char said[40000];
  atomic_bool stop = false;
  pthread_t writer;
  ck_assert_int_eq(pthread_create(&writer, NULL, grow_and_shrink, &stop), 0);
  for (int i = 1; i <= TIMES; i++) {
    char begins[40];
    const int n = snprintf(begins, sizeof begins, "*3\r\n:%d\r\n:1048576\r\n", i);
    talk(one, "MULTI\r\nINCR n\r\nSTRLEN big\r\nGET small\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    talk_send(one, "EXEC\r\n");
    said[talk_reply(one, said, sizeof said - 1)] = 0;
    ck_assert_msg(strncmp(said, begins, (size_t)n) == 0, "%d: %.60s", i, said);
  }
  atomic_store(&stop, true);
  pthread_join(writer, NULL);
}
END_TEST

START_TEST(a_server_that_finishes_waits_for_a_transaction_that_looks_at_large_values) {
  talk(one, "MULTI\r\nSTRLEN big\r\nSET small 2\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
  atomic_store(&held, true);
  talk_send(one, "EXEC\r\n");
  AWAIT("the look", atomic_load(&waiting) == 1);
  ck_assert(!resp_server_finish(server, 300));
  atomic_store(&held, false);
  ck_assert(resp_server_finish(server, 60000));
  talk_expect(one, "*2\r\n:1048576\r\n+OK\r\n");
}
END_TEST

static size_t held_by_clients(void) {
  struct resp_metrics m = {0};
  resp_server_metrics(server, &m);
  return m.memory;
}

START_TEST(the_batch_of_a_transaction_counts_as_its_clients) {
  char *value = calloc(1, BIG);
  ck_assert_ptr_nonnull(value);
  atomic_store(&held, true);
  talk(one, "MULTI\r\nSTRLEN big\r\n", "+OK\r\n+QUEUED\r\n");
  talk_send(one, "*3\r\n$3\r\nSET\r\n$3\r\nnew\r\n$1048576\r\n");
  talk_send_n(one, value, BIG);
  talk(one, "\r\nPING\r\n", "+QUEUED\r\n+QUEUED\r\n");
  AWAIT("the input to be let go", held_by_clients() < 2 * BIG);
  const size_t queued = held_by_clients();
  talk_send(one, "EXEC\r\n");
  AWAIT("the look", atomic_load(&waiting) == 1);
  ck_assert_uint_gt(held_by_clients(), queued + BIG);
  atomic_store(&held, false);
  talk_expect(one, "*3\r\n:1048576\r\n+OK\r\n+PONG\r\n");
  AWAIT("its end", held_by_clients() == 0);
  free(value);
}
END_TEST

static size_t unsent(void) {
  char list[4000];
  talk_send(other, "CLIENT LIST\r\n");
  list[talk_reply(other, list, sizeof list - 1)] = 0;
  size_t most = 0;
  for (const char *p = list; (p = strstr(p, " obl=")); p++) {
    const size_t n = strtoul(p + 5, NULL, 10);
    if (n > most) most = n;
  }
  return most;
}

START_TEST(a_transaction_that_has_written_nothing_keeps_no_keys_from_others_while_its_client_does_not_read) {
  enum { VALUE = 100000 };
  char *value = calloc(1, VALUE + 1);
  ck_assert_ptr_nonnull(value);
  memset(value, 'v', VALUE);
  node_put(&cluster.node[0], "small", value);
  int asked = 0;
  for (; unsent() < 2 * VALUE; asked++) talk_send(one, "GET small\r\n"); /* the kernel takes no more */
  talk_send(one, "MULTI\r\nSET big x NX\r\nEXEC\r\n");
  AWAIT("the transaction", atomic_load(&seen) > 0 && !atomic_load(&waiting));
  talk(other, "SET big y\r\nGET big\r\n", "+OK\r\n$1\r\ny\r\n");
  for (; asked; asked--) {
    talk_expect(one, "$100000\r\n");
    talk_expect(one, value);
    talk_expect(one, "\r\n");
  }
  talk_expect(one, "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n");
  free(value);
}
END_TEST

START_TEST(transactions_with_large_writes_keep_their_order) {
  char *value = malloc(BIG + 1);
  ck_assert_ptr_nonnull(value);
  memset(value, 'v', BIG);
  value[BIG] = 0;
  talk_send(one, "SET small 0\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$3\r\nnew\r\n$1048576\r\n");
  talk_send(one, value);
  talk_send(one, "\r\nGET small\r\nGET new\r\nSET small 3\r\nEXEC\r\nGET small\r\nSET new y\r\nGET new\r\n");
  talk_expect(one, "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*4\r\n+OK\r\n$1\r\n0\r\n");
  expect_big(one);
  talk_expect(one, "+OK\r\n$1\r\n3\r\n+OK\r\n$1\r\ny\r\n");
  free(value);
}
END_TEST

START_TEST(replies_keep_their_order) {
  talk_send(one, "PING\r\nGET big\r\nGET small\r\nGET big\r\nSET big x\r\nGET big\r\nMGET big small\r\nPING end\r\n");
  talk_expect(one, "+PONG\r\n");
  expect_big(one);
  talk_expect(one, "$1\r\n1\r\n");
  expect_big(one);
  talk_expect(one, "+OK\r\n$1\r\nx\r\n*2\r\n$1\r\nx\r\n$1\r\n1\r\n$3\r\nend\r\n");
}
END_TEST

START_TEST(a_scan_steps_over_large_values_and_keeps_its_place) {
  char said[200], ask[100];
  unsigned long long cursor;
  talk(one, "SCAN 0 MATCH s*\r\nPING\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$5\r\nsmall\r\n+PONG\r\n");
  talk_send(one, "SCAN 0 COUNT 1\r\n");
  talk_reply(one, said, sizeof said);
  const char *number = strstr(said, "\r\n$");
  ck_assert_msg(number && (number = strstr(number + 3, "\r\n")) && sscanf(number, "%llu", &cursor) == 1, "%s", said);
  ck_assert_msg(strstr(said, "\r\nbig\r\n") != NULL, "%s", said);
  snprintf(ask, sizeof ask, "SCAN %llu\r\n", cursor);
  talk(one, ask, "*2\r\n$1\r\n0\r\n*1\r\n$5\r\nsmall\r\n");
  talk(one, "SCAN 12345\r\nPING\r\n", "-ERR ");
}
END_TEST

/* Their batches are made elsewhere, while the commands behind them have come already. */
START_TEST(large_writes_keep_their_order_too) {
  char *value = malloc(BIG + 1);
  ck_assert_ptr_nonnull(value);
  memset(value, 'v', BIG);
  value[BIG] = 0;
  talk_send(one, "SET small 0\r\n*3\r\n$3\r\nSET\r\n$3\r\nnew\r\n$1048576\r\n");
  talk_send(one, value);
  talk_send(one, "\r\nSTRLEN new\r\n*5\r\n$4\r\nMSET\r\n$5\r\nsmall\r\n$1\r\n3\r\n$3\r\nbig\r\n$1048576\r\n");
  talk_send(one, value);
  talk_send(one, "\r\nGET small\r\nSET new y\r\n*3\r\n$5\r\nSETNX\r\n$3\r\nnew\r\n$1048576\r\n");
  talk_send(one, value);
  talk_send(one, "\r\nGET new\r\nGET big\r\n");
  talk_expect(one, "+OK\r\n+OK\r\n:1048576\r\n+OK\r\n$1\r\n3\r\n+OK\r\n:0\r\n$1\r\ny\r\n");
  expect_big(one);
  free(value);
}
END_TEST

START_TEST(a_client_that_leaves_meanwhile_leaves_nothing) {
  static const char *const says[] = {"GET big\r\n", "MULTI\r\nSET big x GET\r\nSET small x\r\nEXEC\r\n"};
  atomic_store(&held, true);
  talk_send(one, says[_i]);
  AWAIT("the read", atomic_load(&waiting) == 1);
  if (_i == 1)
    ck_assert_int_eq(setsockopt(one, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger)), 0);
  close(one); /* a transaction's client is reset, so nobody could hear of its commit */
  talk(other, "PING\r\n", "+PONG\r\n");
  if (_i == 1) talk(other, "SET small 2\r\n", "+OK\r\n");
  atomic_store(&held, false);
  struct resp_metrics m = {.memory = 1};
  AWAIT("its end", (resp_server_metrics(server, &m), m.memory == 0 && m.connections == 1));
  one = talk_connect(resp_server_port(server));
  if (_i == 1) talk(one, "GET small\r\nSTRLEN big\r\n", "$1\r\n2\r\n:1048576\r\n");
}
END_TEST

START_TEST(a_batch_that_waits_counts_as_its_clients) {
  const size_t n = (size_t)4 << 20; /* it must contain a whole huge page, or the worker releases nothing */
  struct resp_metrics m = {0};
  char *value = calloc(1, n);
  ck_assert_ptr_nonnull(value);
  atomic_store(&hold_batch, true);
  talk_send(other, "*3\r\n$3\r\nSET\r\n$3\r\nbig\r\n$4194304\r\n");
  talk_send_n(other, value, n);
  talk_send(other, "\r\n");
  AWAIT("command and batch", (resp_server_metrics(server, &m), m.memory > 2 * n));
  atomic_store(&hold_batch, false);
  talk_expect(other, "+OK\r\n");
  AWAIT("their end", (resp_server_metrics(server, &m), m.memory == 0));
  free(value);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_large");
  TCase *t = tcase_create("large values");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, nobody_waits_for_a_large_value_of_others, 0, 9);
  tcase_add_test(t, nobody_waits_for_a_large_write_that_has_looked_and_waits_for_the_store);
  tcase_add_test(t, nobody_waits_for_a_transaction_that_reads_large_values);
  tcase_add_test(t, a_transaction_is_one_step_although_others_go_on_meanwhile);
  tcase_add_test(t, a_transaction_that_waits_for_the_store_hears_at_once_that_the_node_is_no_primary_any_more);
  tcase_add_test(t, the_batch_of_a_transaction_counts_as_its_clients);
  tcase_add_test(t, a_transaction_that_has_written_nothing_keeps_no_keys_from_others_while_its_client_does_not_read);
  tcase_add_test(t, transactions_with_large_writes_keep_their_order);
  tcase_add_loop_test(t, nobody_waits_for_a_look_at_a_large_value_but_who_asked_for_it, 0, 3);
  tcase_add_test(t, replies_keep_their_order);
  tcase_add_test(t, a_scan_steps_over_large_values_and_keeps_its_place);
  tcase_add_test(t, large_writes_keep_their_order_too);
  tcase_add_loop_test(t, a_client_that_leaves_meanwhile_leaves_nothing, 0, 2);
  tcase_add_test(t, a_batch_that_waits_counts_as_its_clients);
  suite_add_tcase(s, t);
  t = tcase_create("meanwhile");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_transaction_is_done_once_although_a_value_grows_meanwhile);
  tcase_add_test(t, a_server_that_finishes_waits_for_a_transaction_that_looks_at_large_values);
  suite_add_tcase(s, t);
  return check_main(s);
}
