/* Tests the RESP server: the order of replies, atomicity between clients, SCAN during writes, and start and stop. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/patience.h"
#include "tests/support/resp_talk.h"
#include "tests/unit/replication/server/resp/resp_server_helpers.h"

/* ---- order ----------------------------------------------------------------------------------------- */

START_TEST(test_a_pipelined_get_sees_the_set_before_it) {
  struct text say = {0}, hear = {0};
  for (int i = 0; i < 2000; i++) {
    add(&say, "SET k%d v%d\r\nSET k v%d\r\nGET k\r\n", i, i, i);
    char v[16];
    snprintf(v, sizeof v, "v%d", i);
    add(&hear, "+OK\r\n+OK\r\n$%zu\r\n%s\r\n", strlen(v), v);
  }
  talk(fd, say.s, hear.s);
  free(say.s);
  free(hear.s);
}
END_TEST

START_TEST(test_a_pipelined_transaction_of_reads_sees_the_set_before_it) {
  struct text say = {0}, hear = {0};
  for (int i = 1000; i < 3000; i++) {
    add(&say, "SET k %d\r\nMULTI\r\nGET k\r\nEXEC\r\n", i);
    add(&hear, "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$4\r\n%d\r\n", i);
  }
  talk(fd, say.s, hear.s);
  free(say.s);
  free(hear.s);
}
END_TEST

/* Their keys are looked for ahead: so in all forms, and however much of them has come. */
START_TEST(test_a_pipeline_of_gets_gets_its_answers_whatever_stands_between_them) {
  struct text say = {0}, hear = {0};
  char key[8], longer[300];
  memset(longer, 'l', sizeof longer - 1);
  longer[sizeof longer - 1] = 0;
  for (int i = 0; i < 200; i++) {
    const size_t n = (size_t)snprintf(key, sizeof key, "k%d", i);
    if (i % 3) add(&say, "*3\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n", n, key, n, key), add(&hear, "+OK\r\n");
  }
  for (int i = 0; i < 200; i++) {
    const size_t n = (size_t)snprintf(key, sizeof key, "k%d", i);
    add(&say, "*2\r\n$3\r\n%s\r\n$%zu\r\n%s\r\n", i % 2 ? "GET" : "get", n, key);
    if (i % 3)
      add(&hear, "$%zu\r\n%s\r\n", n, key);
    else
      add(&hear, "$-1\r\n");
    if (i % 50 == 9) add(&say, "GET %s\r\n*1\r\n$4\r\nPING\r\n", "none"), add(&hear, "$-1\r\n+PONG\r\n");
    if (i % 50 == 19)
      add(&say, "*2\r\n$3\r\nGET\r\n$0\r\n\r\n"), add(&hear, "-ERR empty key: keys are 1 to 65536 bytes\r\n");
    if (i % 50 == 29) add(&say, "*2\r\n$3\r\nGET\r\n$299\r\n%s\r\n", longer), add(&hear, "$-1\r\n");
  }
  talk(fd, say.s, hear.s);
  for (size_t at = 0, n; at < say.n; at += n) {
    n = 1 + at * 7 % 113 < say.n - at ? 1 + at * 7 % 113 : say.n - at;
    talk_send_n(fd, say.s + at, n);
  }
  talk_expect(fd, hear.s);
  free(say.s);
  free(hear.s);
}
END_TEST

START_TEST(test_a_transaction_knows_the_writes_before_it) {
  for (int i = 1; i <= 50; i++) {
    char hear[100];
    snprintf(hear, sizeof hear, "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:%d\r\n", i);
    talk(fd, "SET a 1\r\nMULTI\r\nDW.LSN\r\nEXEC\r\n", hear);
  }
}
END_TEST

START_TEST(test_a_reply_never_overtakes_a_write_that_still_waits) {
  /* The SET waits until the follower is opened; what comes behind it is known at once. */
  talk(fd, "DW.MODE SEMISYNC 1 TIMEOUT 600000\r\n", "+OK\r\n");
  talk_send(
      fd,
      "SET a 1\r\nSET \"\" x\r\nMSET a\r\nDEL nosuch\r\nSETNX b 1\r\nMULTI\r\nPING\r\nEXEC\r\nPING\r\nFOO\r\n*x\r\n");
  node_open(&cluster.node[1]);
  talk_expect(fd, "+OK\r\n-ERR empty key: keys are 1 to 65536 bytes\r\n-ERR wrong number of arguments for 'mset' "
                  "command\r\n:0\r\n:1\r\n"
                  "+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n+PONG\r\n-ERR unknown command 'FOO', with args beginning with: \r\n"
                  "-ERR Protocol error: invalid multibulk length\r\n");
  talk_expect_end(fd);
}
END_TEST

START_TEST(test_a_protocol_error_does_not_overtake_a_write_that_still_waits) {
  talk(fd, "DW.MODE SEMISYNC 1 TIMEOUT 600000\r\n", "+OK\r\n");
  talk_send(fd, "SET a 1\r\n*x\r\n");
  node_open(&cluster.node[1]);
  talk_expect(fd, "+OK\r\n-ERR Protocol error: invalid multibulk length\r\n");
  talk_expect_end(fd);
}
END_TEST

START_TEST(test_one_connections_waiting_holds_up_nobody_else) {
  int other = talk_connect(port());
  talk_send(fd, "SET a 1\r\nWAIT 1 0\r\n");
  talk_expect(fd, "+OK\r\n");
  for (int i = 0; i < 20; i++) talk(other, "SET b 1\r\nGET b\r\nDBSIZE\r\n", "+OK\r\n$1\r\n1\r\n:2\r\n");
  close(other);
}
END_TEST

START_TEST(test_a_peer_that_has_closed_its_side_gets_its_answers) {
  struct text say = {0}, hear = {0};
  for (int i = 0; i < 500; i++) {
    add(&say, "SET k%d 1\r\nGET k%d\r\n", i, i);
    add(&hear, "+OK\r\n$1\r\n1\r\n");
  }
  talk_send(fd, say.s);
  talk_send(fd, "GET unfinish");
  shutdown(fd, SHUT_WR);
  talk_expect(fd, hear.s);
  talk_expect_end(fd);
  free(say.s);
  free(hear.s);
}
END_TEST

static void await_connections(unsigned n) { /* the test's time-out is the limit */
  for (struct resp_metrics m;;) {
    resp_server_metrics(server, &m);
    if (m.connections == n) break;
    talk(fd, "PING\r\n", "+PONG\r\n");
  }
}

START_TEST(test_a_client_gone_in_wait_is_forgotten) {
  int other = talk_connect(port());
  talk_send(other, "WAIT 1 0\r\n");
  talk(fd, "PING\r\n", "+PONG\r\n");
  close(other);
  await_connections(1);
}
END_TEST

START_TEST(test_a_client_gone_before_it_waits_is_forgotten) {
  static const char *const waits[] = {"WAIT 1 0\r\n", "DW.READ SESSION 1000 WAIT 86400000\r\nGET a\r\n",
                                      "DW.MODE SYNC 1\r\nDW.WAIT 1 86400000\r\n"};
  for (size_t i = 0; i < sizeof waits / sizeof *waits; i++) {
    int other = talk_connect(port());
    talk(other, "DW.MODE SEMISYNC 1 TIMEOUT 300\r\n", "+OK\r\n");
    talk_send(other, "SET a 1\r\n"); /* held back: nobody follows */
    talk_send(other, waits[i]);
    close(other);
    await_connections(1);
  }
}
END_TEST

/* So much waits behind it that its socket is not read: 4 x 64 KiB are. */
START_TEST(test_a_client_gone_in_wait_with_much_more_to_say_is_forgotten) {
  static const char *const waits[] = {"WAIT 1 0\r\n", "DW.READ SESSION 1000 WAIT 86400000\r\nGET a\r\n"};
  for (size_t i = 0; i < sizeof waits / sizeof *waits; i++) {
    struct text more = {0};
    int other = talk_connect(port());
    add(&more, "%s", waits[i]);
    for (int k = 0; k < 50000; k++) add(&more, "PING\r\n");
    talk_send(other, more.s);
    close(other);
    await_connections(1);
    free(more.s);
  }
}
END_TEST

START_TEST(test_a_peer_that_has_closed_its_side_hears_how_things_stand) {
  talk(fd, "SET a 1\r\n", "+OK\r\n");
  talk_send(fd, "WAIT 1 0\r\nDW.READ SESSION 1000 WAIT 86400000\r\nGET a\r\nPING\r\n");
  shutdown(fd, SHUT_WR);
  talk_expect(fd, ":0\r\n+OK\r\n-STALE applied_lsn=1 wanted_lsn=1000\r\n+PONG\r\n");
  talk_expect_end(fd);
}
END_TEST

/* ---- between clients --------------------------------------------------------------------------------- */

#define CLIENTS 8
#define ROUNDS 200

struct client {
  pthread_t thread;
  int fd;
  const char *say;
  long long sum;
};

static void *repeat(void *arg) {
  struct client *c = arg;
  for (int i = 0; i < ROUNDS; i++) c->sum += talk_int(c->fd, c->say);
  return NULL;
}

static void run_clients(struct client *clients) {
  for (int i = 0; i < CLIENTS; i++) {
    clients[i].fd = talk_connect(port());
    pthread_create(&clients[i].thread, NULL, repeat, &clients[i]);
  }
  for (int i = 0; i < CLIENTS; i++) {
    pthread_join(clients[i].thread, NULL);
    close(clients[i].fd);
  }
}

START_TEST(test_a_lock_is_taken_and_released_by_one_client_at_a_time) {
  struct client clients[CLIENTS] = {0};
  long long taken = 0, released = 0;
  for (int i = 0; i < CLIENTS; i++) clients[i].say = i % 2 ? "DEL lock\r\n" : "SETNX lock 1\r\n";
  run_clients(clients);
  for (int i = 0; i < CLIENTS; i++) *(i % 2 ? &released : &taken) += clients[i].sum;
  taken -= talk_int(fd, "EXISTS lock\r\n");
  ck_assert_int_eq(taken, released);
}
END_TEST

/* EXEC reads and writes in one step: each transaction that finds the lock free takes it and counts. */
static void *move_coin(void *arg) {
  struct client *c = arg;
  char got[512];
  for (int i = 0; i < ROUNDS; i++) {
    talk_send(c->fd, c->say);
    for (int k = 0; k < 4; k++) talk_reply(c->fd, got, sizeof got); /* OK QUEUED QUEUED array */
    c->sum += strstr(got, ":1\r\n") != NULL;
  }
  return NULL;
}

START_TEST(test_a_transaction_is_one_step_to_other_clients) {
  struct client clients[CLIENTS] = {0};
  for (int i = 0; i < CLIENTS; i++) { /* takes the coin away from one key and puts it on the other, blindly */
    clients[i].say =
        i % 2 ? "MULTI\r\nDEL left\r\nSET right 1\r\nEXEC\r\n" : "MULTI\r\nDEL right\r\nSET left 1\r\nEXEC\r\n";
    clients[i].fd = talk_connect(port());
  }
  talk(fd, "SET left 1\r\n", "+OK\r\n");
  for (int i = 0; i < CLIENTS; i++) pthread_create(&clients[i].thread, NULL, move_coin, &clients[i]);
  for (int i = 0; i < 4 * ROUNDS; i++) ck_assert_int_eq(talk_int(fd, "EXISTS left right\r\n"), 1);
  for (int i = 0; i < CLIENTS; i++) {
    pthread_join(clients[i].thread, NULL);
    close(clients[i].fd);
  }
}
END_TEST

/* Somebody beside this server, as an embedder would be: sets both keys in one commit, again and again. */
static void *set_both(void *arg) {
  struct client *c = arg;
  dw_batch *b = dw_batch_create();
  for (unsigned i = 0; !__atomic_load_n(&c->sum, __ATOMIC_SEQ_CST); i++) {
    dw_batch_clear(b);
    dw_batch_put(b, "left", 4, &i, sizeof i);
    dw_batch_put(b, "right", 5, &i, sizeof i);
    dw_write(cluster.node[0].e, NULL, b, NULL);
  }
  dw_batch_destroy(b);
  return NULL;
}

/* The next array's first and last element are the same; between them are only nils. */
static void expect_equal_ends(int from) {
  char got[8192];
  size_t n = talk_reply(from, got, sizeof got);
  char *first = strchr(got, '\n') + 1, *nils = memmem(first, n, "$-1\r\n", 5);
  ck_assert_ptr_nonnull(nils);
  size_t one = (size_t)(nils - first);
  ck_assert_msg(n > one && memcmp(first, got + n - one, one) == 0, "the ends of the array differ");
}

/* Few keys are read by gets (replication/server/resp/exec/reads/read_command.h), many through an iterator. */
START_TEST(test_mget_and_exec_never_see_half_of_a_commit) {
  const int between[] = {50, 200};
  struct client c = {0};
  struct text mget = {0}, exec = {0}, queued = {0};
  talk(fd, "MSET left x right x\r\n", "+OK\r\n");
  add(&mget, "MGET left");
  add(&exec, "MULTI\r\nGET left\r\n");
  add(&queued, "+OK\r\n+QUEUED\r\n");
  for (int i = 0; i < between[_i]; i++) { /* takes some time between the two */
    add(&mget, " none");
    add(&exec, "GET none\r\n");
    add(&queued, "+QUEUED\r\n");
  }
  add(&mget, " right\r\n");
  add(&exec, "GET right\r\nEXEC\r\n");
  add(&queued, "+QUEUED\r\n");
  pthread_create(&c.thread, NULL, set_both, &c);
  for (int i = 0; i < 200 / PATIENCE; i++) {
    talk_send(fd, mget.s);
    expect_equal_ends(fd);
    talk(fd, exec.s, queued.s);
    expect_equal_ends(fd);
  }
  __atomic_store_n(&c.sum, 1, __ATOMIC_SEQ_CST);
  pthread_join(c.thread, NULL);
  free(mget.s);
  free(exec.s);
  free(queued.s);
}
END_TEST

/* ---- SCAN -------------------------------------------------------------------------------------------- */

#define STAYING 3000

/* One SCAN call: marks the staying keys that it returns. Returns the next cursor. */
static unsigned long long scan_once(unsigned long long cursor, const char *options_text, unsigned *seen, size_t *keys) {
  static char got[1 << 20];
  char say[128];
  snprintf(say, sizeof say, "SCAN %llu %s\r\n", cursor, options_text);
  talk_send(fd, say);
  talk_reply(fd, got, sizeof got);
  ck_assert_msg(strncmp(got, "*2\r\n$", 5) == 0, "%s", got);
  char *p = strchr(got + 4, '\n') + 1;
  unsigned long long next = strtoull(p, &p, 10);
  for (p = strstr(p, "\r\nk"); p; p = strstr(p + 1, "\r\nk")) {
    char *end;
    unsigned long k = strtoul(p + 3, &end, 10);
    if (*end == '\r') seen[k]++; /* not those that come and go */
    ++*keys;
  }
  return next;
}

START_TEST(test_scan_returns_every_key_that_stays_exactly_once_while_others_come_and_go) {
  static unsigned seen[STAYING];
  for (unsigned i = 0; i < STAYING; i++) {
    char key[16];
    snprintf(key, sizeof key, "k%u", i);
    node_put(&cluster.node[0], key, "x");
  }
  unsigned long long cursor = 0;
  size_t calls = 0, keys = 0;
  do {
    cursor = scan_once(cursor, calls % 2 ? "COUNT 37" : "COUNT 100 MATCH *", seen, &keys);
    char come[96], go[96]; /* around the place where it stands, the key to go on at included */
    snprintf(come, sizeof come, "MSET a%zu 1 k%zux 1 z%zu 1\r\n", calls, calls * 40, calls);
    snprintf(go, sizeof go, "DEL a%zu k%zux z%zu\r\n", calls / 2, calls / 2 * 40, calls / 2);
    talk(fd, come, "+OK\r\n");
    talk_int(fd, go);
    calls++;
  } while (cursor);
  for (unsigned i = 0; i < STAYING; i++) ck_assert_msg(seen[i] == 1, "k%u was returned %u times", i, seen[i]);
  ck_assert_uint_ge(calls, STAYING / 100);
}
END_TEST

START_TEST(test_scan_goes_on_where_its_key_was_deleted) {
  static unsigned seen[16];
  size_t keys = 0;
  talk(fd, "MSET k0 1 k1 1 k2 1 k3 1\r\n", "+OK\r\n");
  unsigned long long cursor = scan_once(0, "COUNT 2", seen, &keys);
  talk(fd, "DEL k2\r\n", ":1\r\n");
  ck_assert_uint_eq(scan_once(cursor, "COUNT 2", seen, &keys), 0);
  ck_assert(seen[0] == 1 && seen[1] == 1 && seen[2] == 0 && seen[3] == 1);
}
END_TEST

START_TEST(test_a_scan_call_looks_at_count_keys_even_if_none_matches) {
  static unsigned seen[16];
  size_t keys = 0;
  for (unsigned i = 0; i < 50; i++) {
    char key[16];
    snprintf(key, sizeof key, "k%u", i);
    node_put(&cluster.node[0], key, "x");
  }
  unsigned long long cursor = 0;
  int calls = 0;
  do {
    cursor = scan_once(cursor, "MATCH *nothing COUNT 10", seen, &keys);
    calls++;
  } while (cursor);
  ck_assert_int_eq(calls, 5);
  ck_assert_uint_eq(keys, 0);
}
END_TEST

START_TEST(test_a_scan_outlives_any_number_of_calls_and_beginnings_of_others) {
  static unsigned seen[16], others[16];
  size_t keys = 0;
  talk(fd, "MSET k0 1 k1 1 k2 1 k3 1\r\n", "+OK\r\n");
  unsigned long long slow = scan_once(0, "COUNT 1", seen, &keys);
  for (int i = 0; i < 1000; i++) { /* whole scans, and one that is given up */
    for (unsigned long long busy = scan_once(0, "COUNT 1", others, &keys); busy;)
      busy = scan_once(busy, "COUNT 1", others, &keys);
    ck_assert_uint_ne(scan_once(0, "COUNT 3", others, &keys), 0);
  }
  while (slow) slow = scan_once(slow, "COUNT 1", seen, &keys);
  for (int i = 0; i < 4; i++) ck_assert_uint_eq(seen[i], 1);
}
END_TEST

/* ---- begin and end ------------------------------------------------------------------------------------- */

START_TEST(test_a_port_in_use_is_named) {
  char listen[64];
  snprintf(listen, sizeof listen, "127.0.0.1:%u", port());
  struct resp_options opt = {.listen = listen};
  struct resp_server *second = NULL;
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &opt, &second), DW_IO);
  ck_assert_msg(strstr(dw_last_error(), listen) != NULL, "%s", dw_last_error());
  opt.listen = "127.0.0.1:99999";
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &opt, &second), DW_INVALID);
}
END_TEST

START_TEST(test_the_server_ends_under_clients_in_every_state) {
  enum { N = 7 };
  static const char *const say[N] = {"WAIT 1 0\r\n",
                                     "DW.MODE SYNC 1\r\nDW.WAIT 1 86400000\r\n",
                                     "DW.READ SESSION 1000 WAIT 86400000\r\nGET a\r\n",
                                     "MULTI\r\nSET a 1\r\n",
                                     "*2\r\n$3\r\nGET\r\n$1000\r\nabc",
                                     "DW.CHECKSUM\r\nDBSIZE\r\nDW.CHECKSUM\r\n",
                                     ""};
  int fds[N];
  talk(fd, "DW.MODE SEMISYNC 1 TIMEOUT 3000\r\n", "+OK\r\n");
  talk_send(fd, "SET a 1\r\nGET a\r\n");
  dw_status s;
  AWAIT("the write in flight", (node_status(&cluster.node[0], &s), s.written_lsn > 0));
  for (int i = 0; i < N; i++) {
    fds[i] = talk_connect(port());
    talk(fds[i], "PING\r\n", "+PONG\r\n");
    talk_send(fds[i], say[i]);
  }
  uint64_t begin = now_ms();
  resp_server_stop(server);
  ck_assert_uint_lt(now_ms() - begin, 10000);
  for (int i = 0; i < N; i++) close(fds[i]);
  close(fd);
  start_server(); /* for the fixture; and another one begins where this one ended */
  talk(fd, "GET a\r\n", "$1\r\n1\r\n");
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_server");
  TCase *t = tcase_create("order");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, test_a_pipelined_get_sees_the_set_before_it);
  tcase_add_test(t, test_a_pipelined_transaction_of_reads_sees_the_set_before_it);
  tcase_add_test(t, test_a_pipeline_of_gets_gets_its_answers_whatever_stands_between_them);
  tcase_add_test(t, test_a_transaction_knows_the_writes_before_it);
  tcase_add_test(t, test_a_reply_never_overtakes_a_write_that_still_waits);
  tcase_add_test(t, test_a_protocol_error_does_not_overtake_a_write_that_still_waits);
  tcase_add_test(t, test_one_connections_waiting_holds_up_nobody_else);
  tcase_add_test(t, test_a_peer_that_has_closed_its_side_gets_its_answers);
  tcase_add_test(t, test_a_client_gone_in_wait_is_forgotten);
  tcase_add_test(t, test_a_client_gone_before_it_waits_is_forgotten);
  tcase_add_test(t, test_a_client_gone_in_wait_with_much_more_to_say_is_forgotten);
  tcase_add_test(t, test_a_peer_that_has_closed_its_side_hears_how_things_stand);
  suite_add_tcase(s, t);
  t = tcase_create("between clients");
  tcase_set_timeout(t, 60); /* a limit for hangs; beside others' builds they take half of it */
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, test_a_lock_is_taken_and_released_by_one_client_at_a_time);
  tcase_add_test(t, test_a_transaction_is_one_step_to_other_clients);
  tcase_add_loop_test(t, test_mget_and_exec_never_see_half_of_a_commit, 0, 2);
  suite_add_tcase(s, t);
  t = tcase_create("scan");
  tcase_set_timeout(t, 30);
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, test_scan_returns_every_key_that_stays_exactly_once_while_others_come_and_go);
  tcase_add_test(t, test_scan_goes_on_where_its_key_was_deleted);
  tcase_add_test(t, test_a_scan_call_looks_at_count_keys_even_if_none_matches);
  tcase_add_test(t, test_a_scan_outlives_any_number_of_calls_and_beginnings_of_others);
  suite_add_tcase(s, t);
  t = tcase_create("begin and end");
  tcase_set_timeout(t, 30);
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, test_a_port_in_use_is_named);
  tcase_add_test(t, test_the_server_ends_under_clients_in_every_state);
  suite_add_tcase(s, t);
  return check_main(s);
}
