/* Commands that wait for keys: who is served, when, and how waiting ends. tests/clients/versus.py checks the replies of
 * commands that do not have to wait. */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "tests/integration/resp/resp_users_fixture.h"
#include "tests/support/await.h"
#include "tests/support/faults/proxy.h"

#define NIL "*-1\r\n"
#define GOT(key, element) "*2\r\n$1\r\n" key "\r\n$1\r\n" element "\r\n"
#define ENTRY(id) "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n" id "\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
#define WRONG_TYPE "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
#define DEMOTED "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"

static struct cluster_node *const primary = &cluster.node[0], *const follower = &cluster.node[1];

static uint64_t blocked_at(struct resp_server *s) {
  static struct resp_metrics m;
  resp_server_metrics(s, &m);
  return m.blocked_clients;
}

static uint64_t blocked(void) {
  return blocked_at(server);
}

/* Sends the commands, and returns once the client is blocked. */
static int block_at(struct resp_server *s, int client, const char *commands) {
  const uint64_t before = blocked_at(s);
  talk_send(client, commands);
  talk_send(client, "\r\n");
  for (const double deadline = mono_s() + 60 * PATIENCE; blocked_at(s) <= before; usleep(100))
    if (mono_s() > deadline) ck_abort_msg("not blocked: %s", commands);
  return client;
}

static int block(int client, const char *commands) {
  return block_at(server, client, commands);
}

static void ends_with(int client, const char *answer) {
  talk_expect(client, answer);
  close(client);
}

static dw_lsn written_lsn(void) {
  static dw_status s;
  node_status(primary, &s);
  return s.written_lsn;
}

/* A client that waits for the format upgrade also counts as blocked. */
static void upgrade_format(void) {
  ANSWERS(fd, "$-1\r\n", "LPOP missing");
}

/* ---- who is served --------------------------------------------------------------------------------- */

/* The clients are on both loops. In the second round they alternate between two timeouts, so that each pop needs its
 * own block and the pops do not fit into one group. */
START_TEST(test_clients_are_served_in_arrival_order_before_any_later_command) {
  enum { CLIENTS = 100 };
  char push[600] = "RPUSH q", expected[40];
  int clients[CLIENTS];
  for (int i = 0; i < CLIENTS; i++) {
    clients[i] = stranger();
    if (_i) ANSWERS(clients[i], OK, "DW.MODE ASYNC TIMEOUT %d", 60000 + i % 2);
    block(clients[i], i % 3 ? "BLPOP q 0" : "BLPOP other q q 0");
    if (i < CLIENTS - 1) sprintf(push + strlen(push), " %02d", i);
  }
  sprintf(push + strlen(push), "\r\nLPOP q\r\n");
  talk(fd, push, ":99\r\n$-1\r\n");
  for (int i = 0; i < CLIENTS - 1; i++) {
    snprintf(expected, sizeof expected, "*2\r\n$1\r\nq\r\n$2\r\n%02d\r\n", i);
    ends_with(clients[i], expected);
  }
  MENTIONS(fd, "blocked_clients:1\r\n", "INFO clients");
  MENTIONS(fd, "flags=b ", "CLIENT LIST");
  ANSWERS(fd, ":1\r\n", "RPUSH q z");
  ends_with(clients[CLIENTS - 1], GOT("q", "z"));
}
END_TEST

START_TEST(test_a_client_gets_the_element_of_the_first_pipelined_push) {
  const int client = block(stranger(), "BLPOP q 0");
  ANSWERS(fd, OK, "SET other 1"); /* after this, the log leader has seen the BLPOP */
  talk(fd, "*3\r\n$5\r\nLPUSH\r\n$1\r\nq\r\n$1\r\na\r\n*3\r\n$5\r\nLPUSH\r\n$1\r\nq\r\n$1\r\nb\r\n", ":1\r\n:1\r\n");
  ends_with(client, GOT("q", "a"));
}
END_TEST

START_TEST(test_a_client_with_several_keys_does_not_overtake_at_another_key) {
  const int first = block(stranger(), "BLPOP a 0"), second = block(stranger(), "BLPOP a b 0");
  talk(fd, "MULTI\r\nRPUSH b 2\r\nRPUSH a 1\r\nEXEC\r\n", OK "+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1\r\n");
  ends_with(first, GOT("a", "1"));
  ends_with(second, GOT("b", "2"));
}
END_TEST

START_TEST(test_every_way_to_create_the_key_wakes_a_client) {
  static const char *const ways[] = {"RENAME from q", "COPY from q", "SORT from ALPHA STORE q",
                                     "LMOVE from q LEFT LEFT"};
  for (size_t i = 0; i < sizeof ways / sizeof *ways; i++) {
    const int client = block(stranger(), "BRPOP q 0");
    ask(fd, "DEL from");
    ANSWERS(fd, ":1\r\n", "RPUSH from x");
    ask(fd, "%s", ways[i]);
    ends_with(client, GOT("q", "x"));
  }
  const int client = block(stranger(), "BLPOP q 0");
  talk(fd, "SET q string\r\nZADD z 1 m\r\nRENAME z q\r\nDEL q\r\n", OK ":1\r\n" OK ":1\r\n"); /* it keeps waiting */
  talk(fd, "SELECT 1\r\nRPUSH q y\r\nLLEN q\r\nMOVE q 0\r\n", OK ":1\r\n:1\r\n:1\r\n");
  ends_with(client, GOT("q", "y"));
}
END_TEST

START_TEST(test_lists_and_sorted_sets_have_separate_queues) {
  const int list = block(stranger(), "BLMPOP 0 1 k RIGHT COUNT 2"), zset = block(stranger(), "BZPOPMAX k 0");
  ANSWERS(fd, ":2\r\n", "ZADD k 1 a 2 b");
  ends_with(zset, "*3\r\n$1\r\nk\r\n$1\r\nb\r\n$1\r\n2\r\n");
  talk(fd, "DEL k\r\nRPUSH k 1 2 3\r\n", ":1\r\n:3\r\n");
  ends_with(list, "*2\r\n$1\r\nk\r\n*2\r\n$1\r\n3\r\n$1\r\n2\r\n");
}
END_TEST

START_TEST(test_a_moved_element_wakes_the_next_client_and_a_failed_move_takes_nothing) {
  ANSWERS(fd, OK, "SET string v");
  const int last = block(stranger(), "BLPOP c 0"), fails = block(stranger(), "BRPOPLPUSH a string 0"),
            second = block(stranger(), "BLMOVE b c LEFT LEFT 0"), first = block(stranger(), "BRPOPLPUSH a b 0");
  talk(fd, "RPUSH a x\r\nEXISTS a b c\r\n", ":1\r\n:0\r\n");
  ends_with(fails, WRONG_TYPE);
  ends_with(first, "$1\r\nx\r\n");
  ends_with(second, "$1\r\nx\r\n");
  ends_with(last, GOT("c", "x"));
}
END_TEST

/* The second element is too large for the log leader to remember, so the pop may have to wait for the store. */
START_TEST(test_pipelined_commands_wait_behind_a_blocked_one) {
  static char large[9000];
  const int client = block(stranger(), "SET k 1\r\nBLPOP q 0\r\nINCR k\r\nBLPOP q 0");
  talk_expect(client, OK);
  talk(fd, "GET k\r\nRPUSH q a\r\n", "$1\r\n1\r\n:1\r\n");
  talk_expect(client, GOT("q", "a") ":2\r\n");
  AWAIT("the second pop", blocked() == 1);
  snprintf(large, sizeof large, "RPUSH q %08000d\r\nLPOP q\r\n", 7);
  talk(fd, large, ":1\r\n$-1\r\n");
  snprintf(large, sizeof large, "*2\r\n$1\r\nq\r\n$8000\r\n%08000d\r\n", 7);
  ends_with(client, large);
}
END_TEST

/* Timeouts race with pushes all the time. */
START_TEST(test_each_element_is_delivered_exactly_once) {
  enum { CLIENTS = 4, ROUNDS = 150 };
  bool seen[ROUNDS] = {false};
  int clients[CLIENTS], delivered = 0;
  for (int i = 0; i < CLIENTS; i++) clients[i] = stranger();
  for (int round = 0; round < ROUNDS; round++) {
    for (int i = 0; i < CLIENTS; i++) talk_send(clients[i], "BLPOP q 0.001\r\n");
    usleep((unsigned)round * 15);
    ask(fd, "RPUSH q %03d", round);
    for (int i = 0; i < CLIENTS; i++) {
      reply[talk_reply(clients[i], reply, sizeof reply - 1)] = 0;
      if (strcmp(reply, NIL) == 0) continue;
      const long element = strtol(reply + strlen("*2\r\n$1\r\nq\r\n$3\r\n"), NULL, 10);
      ck_assert_msg(*reply == '*' && element < ROUNDS && !seen[element], "%s", reply);
      seen[element] = true;
      delivered++;
    }
  }
  ck_assert_int_eq(delivered + talk_int(fd, "LLEN q\r\n"), ROUNDS);
  for (int i = 0; i < CLIENTS; i++) close(clients[i]);
}
END_TEST

/* ---- how waiting ends ------------------------------------------------------------------------------ */

START_TEST(test_a_client_that_timed_out_or_was_unblocked_takes_nothing) {
  const int client = stranger();
  const long long id = talk_int(client, "CLIENT ID\r\n");
  talk(fd, "RPUSH q x\r\nLPOP q\r\n", ":1\r\n$1\r\nx\r\n");
  const dw_lsn lsn = written_lsn();
  const double began = mono_s();
  ANSWERS(client, NIL, "BRPOPLPUSH q to 0.02");
  ck_assert(mono_s() - began >= 0.02);
  ANSWERS(client, NIL, "XREAD BLOCK 1 STREAMS s $");
  ANSWERS(fd, ":0\r\n", "CLIENT UNBLOCK %lld", id);
  block(client, "XREAD BLOCK 0 STREAMS s $");
  ANSWERS(fd, ":1\r\n", "CLIENT UNBLOCK %lld ERROR", id);
  talk_expect(client, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
  block(client, "BLPOP q 0");
  ck_assert_uint_eq(written_lsn(), lsn);
  ANSWERS(fd, ":1\r\n", "CLIENT UNBLOCK %lld", id);
  talk(fd, "RPUSH q x\r\nLLEN q\r\n", ":1\r\n:1\r\n");
  ends_with(client, NIL);
}
END_TEST

/* The last client has sent so much that the server no longer reads its socket. */
START_TEST(test_a_client_that_disconnects_takes_nothing) {
  static char pings[300000];
  const int closes = block(stranger(), "BLPOP q 0\r\nLPOP full"), resets = block(stranger(), "BLPOP q 0"),
            reads = block(stranger(), "XREAD BLOCK 0 STREAMS s $"), killed = stranger();
  const long long id = talk_int(killed, "CLIENT ID\r\n");
  block(killed, "BLPOP q 1000");
  ANSWERS(fd, ":1\r\n", "RPUSH full x");
  shutdown(closes, SHUT_WR);
  talk_expect(closes, NIL);
  talk_expect_end(closes);
  setsockopt(resets, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
  close(closes);
  close(resets);
  close(reads);
  ANSWERS(fd, ":1\r\n", "CLIENT KILL ID %lld", id);
  AWAIT("the clients' end", blocked() == 0);
  close(killed);
  const int unread = block(stranger(), "BLPOP q 0");
  for (size_t i = 0; i < sizeof pings; i++) pings[i] = "PING\r\n"[i % 6];
  talk_send_n(unread, pings, sizeof pings);
  shutdown(unread, SHUT_WR);
  struct tcp_info info;
  socklen_t n = sizeof info;
  AWAIT("the server's kernel has the end of the stream",
        getsockopt(unread, IPPROTO_TCP, TCP_INFO, &info, &n) == 0 && info.tcpi_state != TCP_FIN_WAIT1);
  talk(fd, "RPUSH q x\r\nLLEN q\r\nLLEN full\r\n", ":1\r\n:1\r\n:1\r\n");
  close(unread);
}
END_TEST

START_TEST(test_a_client_that_loses_its_permission_takes_nothing) {
  const int narrowed = block(user("narrowed", PATTERNS), "BLPOP a:q 0"), kept = user("kept", PATTERNS),
            deleted = block(user("deleted", PATTERNS), "BLPOP a:idle 0"),
            reads = block(user("reads", PATTERNS), "XREAD BLOCK 0 STREAMS r:s $");
  ANSWERS(kept, NOT_HIS_KEY, "BLPOP a:q w:q 0");
  ANSWERS(kept, NOT_HIS_KEY, "BLMPOP 0 2 a:q r:q LEFT");
  ANSWERS(kept, NOT_HIS_KEY, "BRPOPLPUSH a:q r:q 0");
  block(kept, "BRPOPLPUSH a:q w:q 0");
  talk(fd, "ACL SETUSER narrowed resetkeys ~b:*\r\nRPUSH a:q x\r\n", OK ":1\r\n");
  ends_with(narrowed, NOT_HIS_KEY);
  ends_with(kept, "$1\r\nx\r\n");
  ANSWERS(fd, ":2\r\n", "ACL DELUSER deleted reads");
  ends_with(deleted, TAKEN_AWAY);
  ends_with(reads, TAKEN_AWAY);
}
END_TEST

START_TEST(test_a_shutdown_releases_clients) {
  const int pops = block(stranger(), "BLPOP q 0"), reads = block(stranger(), "XREAD BLOCK 99999 STREAMS s $");
  if (_i) {
    ck_assert(resp_server_finish(server, AWAIT_MS));
    talk_expect(pops, "-UNBLOCKED the server is shutting down; nothing was done\r\n");
    talk_expect(reads, "-UNBLOCKED the server is shutting down; nothing was done\r\n");
  }
  stop_server();
  talk_expect_end(pops);
  talk_expect_end(reads);
  close(pops);
  close(reads);
  start_server();
  talk(fd, "RPUSH q x\r\nLLEN q\r\n", ":1\r\n:1\r\n");
}
END_TEST

START_TEST(test_a_command_with_too_many_keys_cannot_wait) {
  static char command[20000] = "BLPOP";
  for (size_t i = 0; i < 5000; i++) memcpy(command + 5 + 2 * i, " q", 3);
  sprintf(command + strlen(command), " 0\r\n");
  talk(fd, command, "-ERR a command that has to wait can have at most 4096 keys and 262144 bytes of arguments\r\n");
  ANSWERS(fd, ":1\r\n", "RPUSH q x");
  talk(fd, command, GOT("q", "x"));
}
END_TEST

/* ---- tokens and streams ---------------------------------------------------------------------------- */

START_TEST(test_a_token_is_used_only_by_a_pop_and_serves_a_retry_that_waits) {
  char command[100];
  snprintf(command, sizeof command, "DW.ONCE %.36s BLPOP q 0.001", ask(fd, "DW.TOKEN") + 5);
  ANSWERS(fd, NIL, "%s", command);
  command[strlen(command) - strlen(".001")] = 0;
  const int first = block(stranger(), command), other = block(stranger(), "BLPOP q 0"),
            retry = block(stranger(), command);
  ANSWERS(fd, ":1\r\n", "RPUSH q x");
  ends_with(first, GOT("q", "x"));
  ends_with(retry, GOT("q", "x"));
  ANSWERS(fd, ":2\r\n", "RPUSH q y z");
  ends_with(other, GOT("q", "y"));
  ANSWERS(fd, GOT("q", "x"), "%s", command);
  ANSWERS(fd, ":1\r\n", "LLEN q");
}
END_TEST

START_TEST(test_an_entry_goes_to_every_reader_and_to_one_consumer_of_each_group) {
  talk(fd, "XGROUP CREATE s g $ MKSTREAM\r\nXGROUP CREATE s h $\r\n", OK OK);
  const int g1 = block(stranger(), "XREADGROUP GROUP g one BLOCK 0 STREAMS s >"),
            g2 = block(stranger(), "XREADGROUP GROUP g two BLOCK 0 STREAMS s >"),
            h = block(stranger(), "XREADGROUP GROUP h one BLOCK 0 STREAMS s >"),
            reader = block(stranger(), "XREAD BLOCK 0 STREAMS s $"),
            piped = block(stranger(), "SET a 1\r\nXREAD BLOCK 0 STREAMS s $\r\nSET a 2");
  ANSWERS(fd, "$3\r\n1-1\r\n", "XADD s 1-1 f v");
  ends_with(g1, ENTRY("1-1"));
  ends_with(h, ENTRY("1-1"));
  ends_with(reader, ENTRY("1-1"));
  ends_with(piped, OK ENTRY("1-1") OK);
  ck_assert_uint_eq(blocked(), 1);
  ask(fd, "%s", (const char *[]){"DEL s", "FLUSHDB", "PEXPIRE s 1", "SET s v"}[_i]);
  ends_with(g2, _i == 3 ? "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
                        : "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
}
END_TEST

/* ---- with a follower ------------------------------------------------------------------------------- */

static struct proxy *proxy;

static void setup_pair(void) {
  setup_open();
  proxy = proxy_start(primary->port);
  follower->opt.durability = DW_DURABILITY_OS;
  node_follow_port(follower, proxy_port(proxy));
  node_open(follower);
  await_streaming(primary, 1);
  talk(fd, "RPUSH first x\r\n", ":1\r\n");
  await_same(primary, follower);
}

static void teardown_pair(void) {
  node_close(follower);
  proxy_stop(proxy);
  teardown();
}

START_TEST(test_an_element_is_delivered_only_once_its_pop_is_committed) {
  const int client = stranger();
  ANSWERS(client, OK, "DW.MODE SYNC 1 TIMEOUT 60000");
  block(client, "BLPOP q 0");
  proxy_mode(proxy, PROXY_STALL);
  ANSWERS(fd, ":1\r\n", "RPUSH q x"); /* an asynchronous write */
  ANSWERS(fd, ":1\r\n", "LLEN q");
  ck_assert_uint_eq(blocked(), 0);
  ck_assert_int_eq(poll(&(struct pollfd){.fd = client, .events = POLLIN}, 1, 0), 0);
  proxy_mode(proxy, PROXY_PASS);
  talk_expect(client, GOT("q", "x"));

  block(client, "BLPOP q 0");
  node_close(follower);
  ANSWERS(fd, OK, "DW.MODE SYNC 1");
  AWAIT("sync writes are refused", *ask(fd, "LPOP missing") == '-');
  talk(fd, "DW.MODE ASYNC\r\nRPUSH q y\r\nLLEN q\r\n", OK ":1\r\n:1\r\n");
  ends_with(client, "-NOREPLICAS");
}
END_TEST

START_TEST(test_a_follower_wakes_its_readers) {
  struct resp_server *s;
  ck_assert_int_eq(resp_server_start(follower->e, &(struct resp_options){.listen = "127.0.0.1:0"}, &s), DW_OK);
  const int client = block_at(s, talk_connect(resp_server_port(s)), "XREAD BLOCK 0 STREAMS s $");
  ANSWERS(fd, "$3\r\n1-1\r\n", "XADD s 1-1 f v");
  talk_expect(client, ENTRY("1-1"));
  MENTIONS(client, "-READONLY", "BLPOP q 0");
  close(client);
  resp_server_stop(s);
}
END_TEST

START_TEST(test_clients_are_released_when_the_node_stops_being_primary) {
  const int pops = block(stranger(), "BLPOP q 0"), reads = block(stranger(), "XREAD BLOCK 0 STREAMS s $");
  ck_assert_int_eq(engine_promise(primary->e, 1ull << 40, 2, ""), DW_OK);
  if (_i) ck_assert_int_eq(engine_demote(primary->e), DW_OK);
  talk_expect(pops, DEMOTED);
  talk_expect_end(pops);
  close(pops);
  ends_with(reads, DEMOTED);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_blocking");
  TCase *t = tcase_create("alone"), *u = tcase_create("users"), *pair = tcase_create("pair");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup_open, teardown);
  tcase_add_checked_fixture(t, upgrade_format, NULL);
  tcase_add_loop_test(t, test_clients_are_served_in_arrival_order_before_any_later_command, 0, 2);
  tcase_add_test(t, test_a_client_gets_the_element_of_the_first_pipelined_push);
  tcase_add_test(t, test_a_client_with_several_keys_does_not_overtake_at_another_key);
  tcase_add_test(t, test_every_way_to_create_the_key_wakes_a_client);
  tcase_add_test(t, test_lists_and_sorted_sets_have_separate_queues);
  tcase_add_test(t, test_a_moved_element_wakes_the_next_client_and_a_failed_move_takes_nothing);
  tcase_add_test(t, test_pipelined_commands_wait_behind_a_blocked_one);
  tcase_add_test(t, test_each_element_is_delivered_exactly_once);
  tcase_add_test(t, test_a_client_that_timed_out_or_was_unblocked_takes_nothing);
  tcase_add_test(t, test_a_client_that_disconnects_takes_nothing);
  tcase_add_loop_test(t, test_a_shutdown_releases_clients, 0, 2);
  tcase_add_test(t, test_a_command_with_too_many_keys_cannot_wait);
  tcase_add_test(t, test_a_token_is_used_only_by_a_pop_and_serves_a_retry_that_waits);
  tcase_add_loop_test(t, test_an_entry_goes_to_every_reader_and_to_one_consumer_of_each_group, 0, 4);
  tcase_add_loop_test(t, test_clients_are_released_when_the_node_stops_being_primary, 0, 2);
  suite_add_tcase(s, t);
  tcase_set_timeout(u, 60);
  tcase_add_checked_fixture(u, setup, teardown);
  tcase_add_checked_fixture(u, upgrade_format, NULL);
  tcase_add_test(u, test_a_client_that_loses_its_permission_takes_nothing);
  suite_add_tcase(s, u);
  tcase_set_timeout(pair, 60);
  tcase_add_checked_fixture(pair, setup_pair, teardown_pair);
  tcase_add_test(pair, test_an_element_is_delivered_only_once_its_pop_is_committed);
  tcase_add_test(pair, test_a_follower_wakes_its_readers);
  suite_add_tcase(s, pair);
  return check_main(s);
}
